package node

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/clsync/clsync/node/config"
	"github.com/clsync/clsync/node/lease"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/clock"
	"github.com/clsync/clsync/transfer/message"
)

// leases votes, and holds leases for this node. The goroutine of run owns voter, holders
// and the file; what others ask for often is published under mu.
type leases struct {
	node    *Node
	log     *slog.Logger
	path    string
	members []string // sorted
	ttl     time.Duration

	calls      chan func(context.Context) // run with run's; questions and answers; a frame that finds it full is lost, as on the way
	voter      *lease.Voter
	units      map[lease.Unit]*unitLease
	written    map[lease.Unit]time.Duration // the expiries as last written for the guard
	waits      map[uint64]leaseWait
	last       uint64
	polls      map[uint64]*poll
	lastPoll   uint64
	background errgroup.Group // all end with run's ctx
	ended      chan struct{}  // closed when no call is taken any more

	mu        sync.Mutex
	views     map[lease.Unit]leaseView
	without   time.Time // since when there is no majority; zero: there is one
	missed    time.Time // when there was none last
	isolated  bool      // for so long that it counts
	unwritten error     // why the file cannot be written
	twice     []string  // units that are held here and elsewhere
	mute      string    // why this node does not vote
}

// A unitLease is this node's state of one unit's lease. The lease goroutine owns it.
type unitLease struct {
	holder    *lease.Holder       // nil until the unit is first claimed or released
	saved     bool                // leases.json says that the unit is held here,
	term      heldNote            // and in which term
	oldExpiry time.Duration       // of the lease held before the daemon restarted; 0: long ago
	turn      uint64              // counts the claims and releases here
	claims    []chan lease.Result // callers that wait for the result of a claim

	entering    *entry // granted, and still catching up
	leaving     bool   // being released
	losing      bool   // not renewed; the workload is being stopped
	rivalLogged bool
}

// A leaseView is what other goroutines may read of a unit's lease.
type leaseView struct {
	held    bool      // here, or before a restart and not released since
	term    heldNote  // if held
	blocked string    // why nothing may be applied into the unit; empty: it may
	stopped bool      // being entered, and the claimant vouches that nothing runs yet
	polled  authority // what the voters last said, if not held
}

// unit returns the state of a unit's lease. It runs in the lease goroutine.
func (l *leases) unit(u lease.Unit) *unitLease {
	if l.units[u] == nil {
		l.units[u] = &unitLease{}
	}
	return l.units[u]
}

// holders yields the units that have a holder.
func (l *leases) holders(yield func(lease.Unit, *lease.Holder) bool) {
	for u, s := range l.units {
		if s.holder != nil && !yield(u, s.holder) {
			return
		}
	}
}

// A leaseWait is a question to another voter whose answer has not come.
type leaseWait struct {
	to    signature.NodeID
	name  string
	unit  lease.Unit
	round uint64
	learn bool
	poll  bool
	at    time.Duration
}

const (
	learnEvery  = 250 * time.Millisecond
	quorumEvery = time.Second
)

func newLeases(n *Node, c *config.Config) (*leases, error) {
	l := &leases{
		node: n, log: n.log, path: n.stateDir("leases.json"), members: c.Voters, ttl: time.Duration(c.LeaseTTL),
		calls: make(chan func(context.Context), 256), ended: make(chan struct{}), without: clock.Now(), missed: clock.Now(),
		units: map[lease.Unit]*unitLease{}, views: map[lease.Unit]leaseView{}, waits: map[uint64]leaseWait{}, polls: map[uint64]*poll{},
	}
	if len(l.members) == 0 {
		return l, nil
	}
	mem, notes, err := readLeases(l.path, n.log)
	if err != nil {
		return nil, err
	}
	if err := l.readEnds(); err != nil {
		l.log.Warn("when the leases end that were held here is not known", "err", err)
	}
	for u, note := range notes {
		s := l.unit(u)
		s.saved, s.term = true, note
		l.views[u] = leaseView{held: true, term: l.termOf(u, note), blocked: heldBefore}
	}
	l.voter = lease.NewVoter(clock.SinceBoot(), lease.VoterConfig{Self: n.id, Name: n.name, Members: l.members, TTL: l.ttl}, mem)
	return l, l.write()
}

// run runs until ctx ends. Where nobody votes there is nothing to do.
func (l *leases) run(ctx context.Context) error {
	if len(l.members) == 0 {
		return nil
	}
	l.noteEnds(clock.SinceBoot()) // which tells the guard how long leases last
	l.resume(ctx)
	quorum := time.NewTicker(quorumEvery)
	defer quorum.Stop()
	timer := time.NewTimer(0)
	defer timer.Stop()
	var learned time.Duration
	for {
		select {
		case <-ctx.Done():
			close(l.ended)
			return l.background.Wait()
		case f := <-l.calls:
			f(ctx)
		case <-quorum.C:
			l.seeQuorum(ctx)
		case <-timer.C:
		}
		now := clock.SinceBoot()
		for u, h := range l.holders {
			if at, ok := h.Wake(); ok && now >= at {
				l.perform(ctx, u, h, h.Tick(now))
			}
		}
		next := l.learn(now, &learned)
		l.mu.Lock()
		l.mute = l.whyMute()
		l.mu.Unlock()
		for _, h := range l.holders {
			if at, ok := h.Wake(); ok {
				next = min(next, at-now)
			}
		}
		timer.Reset(max(next, time.Millisecond))
	}
}

// learn asks the other voters what they remember, while this one does not.
func (l *leases) learn(now time.Duration, last *time.Duration) (next time.Duration) {
	ask := l.voter.Learning(now)
	if len(ask) == 0 && l.voter.Memory().Known {
		return time.Hour
	}
	if now < *last+learnEvery {
		return *last + learnEvery - now
	}
	*last = now
	for _, m := range ask {
		l.send(m, lease.Unit{}, 0, lease.Ask{Verb: lease.Learn})
	}
	if l.voter.Settle(now) {
		l.settled()
	}
	return learnEvery
}

func (l *leases) settled() {
	if err := l.write(); err != nil {
		l.log.Error("what was learned about leases cannot be written", "err", err)
		return
	}
	l.log.Info("votes on leases", "voters", l.members)
}

var errLeasesEnded = errors.New("the daemon is ending")

// call runs f in the goroutine that owns the leases, with its context, and waits for it.
func (l *leases) call(ctx context.Context, f func(run context.Context)) error {
	done := make(chan struct{})
	select {
	case l.calls <- func(run context.Context) { f(run); close(done) }:
	case <-l.ended:
		return errLeasesEnded
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	select {
	case <-done:
		return nil
	case <-l.ended:
		return errLeasesEnded
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// frame takes in a frame about leases. It is of no consequence if it is lost.
func (l *leases) frame(from signature.NodeID, typ byte, payload []byte) error {
	var f func(context.Context)
	switch typ {
	case message.TypeLeaseAsk:
		a, err := message.DecodeLeaseAsk(payload)
		if err != nil {
			return err
		}
		f = func(context.Context) { l.asked(from, a) }
	case message.TypeLeaseAnswer:
		a, err := message.DecodeLeaseAnswer(payload)
		if err != nil {
			return err
		}
		f = func(ctx context.Context) { l.answered(ctx, from, a) }
	}
	if len(l.members) == 0 { // who asks counts us in; we do not
		if typ == message.TypeLeaseAsk {
			a, _ := message.DecodeLeaseAsk(payload) // read once already
			l.reply(from, message.LeaseAnswer{ID: a.ID, Why: uint8(lease.NoVote)})
		}
		return nil
	}
	select {
	case l.calls <- f:
	default:
		l.log.Debug("frame about leases dropped", "peer", l.node.peerName(from))
	}
	return nil
}

// asked answers another node. What is promised is on disk first.
func (l *leases) asked(from signature.NodeID, a message.LeaseAsk) {
	ans, save := l.voter.Answer(clock.SinceBoot(), from, lease.Ask{
		Verb: lease.Verb(a.Verb), Unit: lease.Unit{Tree: a.Tree, Name: a.Unit}, Epoch: a.Epoch, TTL: a.TTL, Members: a.Members, Heir: a.Heir,
	})
	if save {
		if err := l.write(); err != nil {
			l.log.Error("a vote on a lease cannot be written, and is not given", "peer", l.node.peerName(from), "err", err)
			return
		}
	}
	l.reply(from, message.LeaseAnswer{
		ID: a.ID, Yes: ans.Yes, Why: uint8(ans.Why), Epoch: ans.Epoch, Holder: ans.Holder, Left: min(ans.Left, lease.MaxTTL),
		Known: ans.Known, Adopted: ans.Adopted, Configured: ans.Configured,
	})
}

func (l *leases) reply(to signature.NodeID, a message.LeaseAnswer) {
	if err := l.node.hub.Send(to, message.TypeLeaseAnswer, a.Encode()); err != nil {
		l.log.Debug("lease not answered", "peer", l.node.peerName(to), "err", err) // it asks again
	}
}

func (l *leases) answered(ctx context.Context, from signature.NodeID, m message.LeaseAnswer) {
	w, ok := l.waits[m.ID]
	if !ok || w.to != from {
		return // too late, or never asked
	}
	delete(l.waits, m.ID)
	a := lease.Answer{
		Yes: m.Yes, Why: lease.Why(m.Why), Epoch: m.Epoch, Holder: m.Holder, Left: m.Left,
		Known: m.Known, Adopted: m.Adopted, Configured: m.Configured,
	}
	now := clock.SinceBoot()
	if w.learn {
		if m.Yes && l.voter.Learned(now, w.name, w.at, a) {
			l.settled()
		}
		return
	}
	if w.poll {
		l.polled(w.round, w.name, a)
		return
	}
	if h := l.unit(w.unit).holder; h != nil {
		l.perform(ctx, w.unit, h, h.Answered(now, w.name, w.round, a))
	}
}

// send asks another voter. A question that cannot be sent is lost.
func (l *leases) send(to string, u lease.Unit, round uint64, a lease.Ask) {
	l.sendAs(to, a, leaseWait{unit: u, round: round, learn: a.Verb == lease.Learn})
}

// sendAs tells whether the question is on its way.
func (l *leases) sendAs(to string, a lease.Ask, w leaseWait) bool {
	now := clock.SinceBoot()
	for id, w := range l.waits {
		if now-w.at > l.ttl {
			delete(l.waits, id)
		}
	}
	id, ok := l.node.connectedAs(to)
	if !ok {
		return false
	}
	for l.last == 0 { // an answer to an earlier run of the daemon must find nobody who asked
		l.last = rand.Uint64() >> 1
	}
	l.last++
	w.to, w.name, w.at = id, to, now
	l.waits[l.last] = w
	err := l.node.hub.Send(id, message.TypeLeaseAsk, message.LeaseAsk{
		Tree: w.unit.Tree, ID: l.last, Verb: uint8(a.Verb), Unit: w.unit.Name, Epoch: a.Epoch, TTL: a.TTL, Members: a.Members, Heir: a.Heir,
	}.Encode())
	if err != nil {
		l.log.Debug("lease not asked for", "peer", to, "err", err)
	}
	return err == nil
}

// connectedAs returns the node that is connected under a name, if it votes as we do.
func (n *Node) connectedAs(name string) (signature.NodeID, bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for id, p := range n.peers {
		if p.connected && p.votes && p.name == name {
			return id, true
		}
	}
	return signature.NodeID{}, false
}

// perform carries out what a holder wants, in its order.
func (l *leases) perform(ctx context.Context, u lease.Unit, h *lease.Holder, fx lease.Effects) {
	if err := l.writeNotes(fx.Save); err != nil && fx.Result != nil && fx.Result.OK {
		l.log.Error("a lease cannot be noted, and is let go", "tree", u.Tree, "unit", signature.Quote(u.Name), "err", err)
		fx.Result = &lease.Result{Refused: map[string]lease.Answer{}}
		back := h.Yield(clock.SinceBoot(), signature.NodeID{})
		fx.Asks = append(fx.Asks, back.Asks...)
	}
	l.noteEnds(clock.SinceBoot())
	l.publish(ctx)
	switch r, twice := h.Rival(); {
	case !twice:
		l.unit(u).rivalLogged = false
	case !l.unit(u).rivalLogged:
		l.unit(u).rivalLogged = true
		l.log.Error("another node holds this unit too, one of them without a majority: end what runs on one of the two, and there: clsync units yield",
			"tree", u.Tree, "unit", signature.Quote(u.Name), "peer", l.node.knownName(r.Holder), "epoch", r.Epoch)
	}
	if fx.Result != nil {
		if fx.Result.OK {
			l.log.Info("lease is held here", "tree", u.Tree, "unit", signature.Quote(u.Name), "epoch", fx.Result.Epoch, "alone", fx.Result.Alone)
		}
		for _, c := range l.unit(u).claims {
			c <- *fx.Result // of one
		}
		l.unit(u).claims = nil
	}
	if fx.GiveUp {
		l.lose(ctx, u, h)
	}
	if fx.Lost {
		l.log.Error("lease is lost", "tree", u.Tree, "unit", signature.Quote(u.Name))
	}
	for _, o := range fx.Asks {
		if o.To != l.node.name {
			l.send(o.To, u, o.Round, o.Ask)
			continue
		}
		now := clock.SinceBoot()
		ans, save := l.voter.Answer(now, l.node.id, o.Ask)
		if save {
			if err := l.write(); err != nil {
				l.log.Error("this node's own vote on a lease cannot be written, and is not counted", "err", err)
				continue
			}
		}
		l.perform(ctx, u, h, h.Answered(now, o.To, o.Round, ans))
	}
}

// publish tells the gates, and the trees, what is held here.
func (l *leases) publish(ctx context.Context) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.twice = l.twice[:0]
	now := clock.SinceBoot()
	for u, s := range l.units {
		was, h, e := l.views[u], s.holder, s.entering
		v := leaseView{polled: was.polled, stopped: e != nil && e.asked.stopped && !e.shut}
		if h != nil {
			if _, twice := h.Rival(); twice && h.Holds(now) {
				l.twice = append(l.twice, u.Name)
			}
		}
		if s.saved && !s.leaving {
			v.held, v.term = true, l.termOf(u, s.term)
			if !was.held || was.term != v.term {
				l.tellOwn(ctx, u)
			}
		}
		switch holding := h != nil && h.Phase() >= lease.Holding; {
		case h != nil && s.losing:
			v.blocked = "its lease is lost, and what runs in it is being stopped here"
		case holding && (e == nil || e.shut):
			v.blocked = heldHere
		case !holding && s.saved:
			v.blocked = heldBefore
		}
		l.views[u] = v
	}
	slices.Sort(l.twice)
}

// termOf is what counts for what is changed in a unit while this node holds it. Where two may
// hold it at once (alone = "claim") no epoch does, unless a majority granted it.
func (l *leases) termOf(u lease.Unit, note heldNote) heldNote {
	if t, ok := l.node.config().Tree(u.Tree); ok && note.alone && t.Alone == config.AloneClaim {
		return heldNote{alone: true}
	}
	return note
}

const (
	heldHere   = "its lease is held here"
	heldBefore = "its lease was held here, and what ran in it may still run"
)

// closed says why nothing may be applied into a unit, as far as leases and majorities go.
func (l *leases) closed(t *config.Tree, unit string) string {
	l.mu.Lock()
	defer l.mu.Unlock()
	if why := l.views[lease.Unit{Tree: t.Name, Name: unit}].blocked; why != "" {
		return why
	}
	if l.isolated && t.Minority == config.MinorityHold {
		return `this side has no majority of the voters, and minority = "hold"`
	}
	return ""
}

// stands tells whether nothing runs in a unit, whatever its program says: who claims it, to
// start it then, has given word.
func (l *leases) stands(tree, unit string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.views[lease.Unit{Tree: tree, Name: unit}].stopped
}

// whyMute says why this node does not vote though it should.
func (l *leases) whyMute() string {
	switch m := l.voter.Memory(); {
	case !l.voter.Votes():
		return ""
	case l.voter.Leaps():
		return fmt.Sprintf("does not vote: its voters were %s and are now %s. Change one at a time, on all nodes", strings.Join(m.Members, ", "), strings.Join(l.members, ", "))
	case !m.Known:
		return "does not vote yet: it is new or has lost its memory of leases, and learns from a majority of the other voters, or, where none of them knows anything either, from all"
	case !slices.Equal(m.Members, l.members):
		return fmt.Sprintf("does not vote yet: its voters were %s and are now %s, which a majority of the former must have too", strings.Join(m.Members, ", "), strings.Join(l.members, ", "))
	}
	return ""
}

func (l *leases) votes(name string) bool { return slices.Contains(l.members, name) }
