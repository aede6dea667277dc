package failover

import (
	"context"
	"errors"
	"log/slog"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/clsync/clsync/node/config"
	"github.com/clsync/clsync/node/control"
	"github.com/clsync/clsync/node/lease"
	"github.com/clsync/clsync/node/shell"
	"github.com/clsync/clsync/node/unit"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/clock"
)

// A Node is what Leases needs of the daemon.
type Node interface {
	shell.Node
	Voter(name string) (signature.NodeID, bool)
	TreeUnits() map[string]*Units
}

// Leases votes on leases and holds those of this node, by driving the pure machines of node/lease. Run
// is "the lease goroutine": it owns the voter, the units and leases.json, and publishes under mu what
// other goroutines often read.
type Leases struct {
	node   Node
	log    *slog.Logger
	path   string
	voters []string // sorted
	ttl    time.Duration

	calls      chan func(context.Context) // run with Run's ctx; a frame that finds it full is dropped
	voter      *lease.Voter
	unwritten  map[lease.Unit]bool // grants that the file lacks; the zero unit, that of a Learn, stands for what was learned
	units      map[lease.Unit]*unitLease
	written    map[lease.Unit]time.Duration // the expiries as last written for the guard
	waits      map[uint64]leaseWait
	lastAsk    uint64
	polls      map[uint64]*poll
	lastPoll   uint64
	background errgroup.Group // all end with Run's ctx
	ended      chan struct{}  // closed when no call is taken any more

	mu            sync.Mutex
	views         map[lease.Unit]leaseView
	minoritySince time.Time // since when there is no majority; zero: there is one
	lastMinority  time.Time // the last time without a majority
	isolated      bool      // without a majority for a whole ttl
	writeErr      error     // why the file cannot be written
	heldTwice     []string  // units that are held here and elsewhere
	notVoting     string    // why this node does not vote
}

// A unitLease is this node's state of one unit's lease. The lease goroutine owns it.
type unitLease struct {
	holder    *lease.Holder       // nil until the unit is first claimed or released
	saved     bool                // leases.json says that the unit is held here,
	term      savedTerm           // and in which term
	oldExpiry time.Duration       // of the lease held before the daemon restarted; 0: long ago
	turn      uint64              // counts the claims and releases here
	claims    []chan lease.Result // callers that wait for the result of a claim

	entering    *pendingClaim // granted, and still catching up
	leaving     bool          // being released
	losing      bool          // not renewed; the workload is being stopped
	ended       bool          // the workload of the saved term has ended
	rivalLogged bool
}

// A leaseView is what other goroutines may read of a unit's lease.
type leaseView struct {
	held    bool            // here, or before a restart and not released since
	term    savedTerm       // if held
	ended   bool            // if held: as in unitLease
	blocked string          // why nothing may be applied into the unit; empty: it may
	stopped bool            // being entered, and the claimant vouches that nothing runs yet
	polled  polledAuthority // what the voters last said, if not held
}

// unit returns the state of a unit's lease. It runs in the lease goroutine.
func (l *Leases) unit(u lease.Unit) *unitLease {
	if l.units[u] == nil {
		l.units[u] = &unitLease{}
	}
	return l.units[u]
}

// holders yields the units that have a holder.
func (l *Leases) holders(yield func(lease.Unit, *lease.Holder) bool) {
	for u, s := range l.units {
		if s.holder != nil && !yield(u, s.holder) {
			return
		}
	}
}

const (
	RetryEvery  = 250 * time.Millisecond
	quorumEvery = time.Second
)

// NewLeases loads the voter's memory and the saved terms. Their units stay blocked until Run resumes them.
func NewLeases(n Node, c *config.Config, log *slog.Logger) (*Leases, error) {
	l := &Leases{
		node: n, log: log, path: filepath.Join(c.StateDir, "leases.json"), voters: c.Voters, ttl: time.Duration(c.LeaseTTL),
		calls: make(chan func(context.Context), 256), ended: make(chan struct{}), minoritySince: clock.Now(), lastMinority: clock.Now(),
		unwritten: map[lease.Unit]bool{}, units: map[lease.Unit]*unitLease{}, views: map[lease.Unit]leaseView{}, waits: map[uint64]leaseWait{}, polls: map[uint64]*poll{},
	}
	if len(l.voters) == 0 {
		return l, nil
	}
	mem, notes, err := readLeases(l.path, log)
	if err != nil {
		return nil, err
	}
	if err := l.readExpiries(); err != nil {
		l.log.Warn("when the leases end that were held here is not known", "err", err)
	}
	for u, term := range notes {
		s := l.unit(u)
		s.saved, s.term = true, term
		l.views[u] = leaseView{held: true, term: l.termOf(u, term), blocked: heldBefore}
	}
	l.voter = lease.NewVoter(clock.SinceBoot(), lease.VoterConfig{Self: n.ID(), Name: n.Name(), Members: l.voters, TTL: l.ttl}, mem)
	if err := l.write(); err != nil && !l.voter.Votes() { // it must remember that it misses grants
		return nil, err
	} else if err != nil { // it may still have workloads to stop; what was read need not be durable
		l.unwritten[lease.Unit{}] = true
		for u := range mem.Grants {
			l.unwritten[u] = true
		}
	}
	return l, nil
}

// Run is the lease goroutine. It returns when ctx ends, or at once if there are no voters.
func (l *Leases) Run(ctx context.Context) error {
	if len(l.voters) == 0 {
		return nil
	}
	l.writeExpiries(clock.SinceBoot()) // which tells the guard how long leases last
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
			l.checkQuorum(ctx)
			l.writeAgain()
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
		l.notVoting = l.whyNotVoting()
		l.mu.Unlock()
		for _, h := range l.holders {
			if at, ok := h.Wake(); ok {
				next = min(next, at-now)
			}
		}
		timer.Reset(max(next, time.Millisecond))
	}
}

var errLeasesEnded = errors.New("the daemon is ending")

// call runs f in the lease goroutine, with Run's context, and waits for it.
func (l *Leases) call(ctx context.Context, f func(run context.Context)) error {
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

// perform carries out a holder's effects: save, publish, answer claims, expire, ask the voters.
func (l *Leases) perform(ctx context.Context, u lease.Unit, h *lease.Holder, fx lease.Effects) {
	if err := l.saveTerms(fx.Save); err != nil && fx.Result != nil && fx.Result.OK {
		l.log.Error("a lease cannot be noted, and is let go", "tree", u.Tree, "unit", signature.Quote(u.Name), "err", err)
		fx.Result = &lease.Result{Refused: map[string]lease.Answer{}}
		back := h.Yield(clock.SinceBoot(), signature.NodeID{})
		fx.Asks = append(fx.Asks, back.Asks...)
	}
	l.writeExpiries(clock.SinceBoot())
	l.publish(ctx)
	switch r, twice := h.Rival(); {
	case !twice:
		l.unit(u).rivalLogged = false
	case !l.unit(u).rivalLogged:
		l.unit(u).rivalLogged = true
		l.log.Error("another node holds this unit too, one of them without a majority: end what runs on one of the two, and there: clsync units yield",
			"tree", u.Tree, "unit", signature.Quote(u.Name), "peer", l.node.KnownName(r.Holder), "epoch", r.Epoch)
	}
	if fx.Result != nil {
		if fx.Result.OK {
			l.log.Info("lease is held here", "tree", u.Tree, "unit", signature.Quote(u.Name), "epoch", fx.Result.Epoch, "alone", fx.Result.Alone)
		}
		for _, c := range l.unit(u).claims {
			c <- *fx.Result // capacity 1
		}
		l.unit(u).claims = nil
	}
	if fx.GiveUp {
		l.expire(ctx, u, h)
	}
	if fx.Lost {
		l.log.Error("lease is lost", "tree", u.Tree, "unit", signature.Quote(u.Name))
	}
	for _, o := range fx.Asks {
		if o.To != l.node.Name() {
			l.send(o.To, u, o.Round, o.Ask)
			continue
		}
		now := clock.SinceBoot()
		if ans, err := l.vote(now, l.node.ID(), o.Ask); err == nil {
			l.perform(ctx, u, h, h.Answered(now, o.To, o.Round, ans))
		}
	}
}

// publish derives the views from the units' state, and tells the trees of new terms.
func (l *Leases) publish(ctx context.Context) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.heldTwice = l.heldTwice[:0]
	now := clock.SinceBoot()
	for u, s := range l.units {
		was, h, pending := l.views[u], s.holder, s.entering
		v := leaseView{polled: was.polled, stopped: pending != nil && pending.options.stopped && !pending.blocked}
		if h != nil {
			if _, twice := h.Rival(); twice && h.Holds(now) {
				l.heldTwice = append(l.heldTwice, u.Name)
			}
		}
		if s.saved && !s.leaving {
			v.held, v.term, v.ended = true, l.termOf(u, s.term), s.ended
			if !was.held || was.term != v.term {
				l.postOwnAuthority(ctx, u)
			}
		}
		switch holding := h != nil && h.Phase() >= lease.Holding; {
		case h != nil && s.losing:
			v.blocked = "its lease is lost, and what runs in it is being stopped here"
		case holding && (pending == nil || pending.blocked):
			v.blocked = heldHere
		case !holding && s.saved:
			v.blocked = heldBefore
		}
		l.views[u] = v
	}
	slices.Sort(l.heldTwice)
}

// termOf returns the term under which the core records a unit's changes. If two nodes may hold the
// unit at once (alone = "claim"), an epoch counts only if a majority granted it.
func (l *Leases) termOf(u lease.Unit, term savedTerm) savedTerm {
	if t, ok := l.node.Config().Tree(u.Tree); ok && term.alone && t.Alone == config.AloneClaim {
		return savedTerm{alone: true}
	}
	return term
}

const (
	heldHere   = "its lease is held here"
	heldBefore = "its lease was held here, and what ran in it may still run"
)

// whyBlocked says why nothing may be applied into a unit, as far as leases and majorities go.
func (l *Leases) whyBlocked(t *config.Tree, unit string) string {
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

// vouchedStopped reports whether a pending claim vouches that the workload does not run yet, whatever
// the hook running says.
func (l *Leases) vouchedStopped(tree, unit string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.views[lease.Unit{Tree: tree, Name: unit}].stopped
}

// holder returns a unit's holder, creating it if need be. It runs in the lease goroutine.
func (l *Leases) holder(u lease.Unit) *lease.Holder {
	h := l.unit(u).holder
	if h == nil {
		c := lease.Config{Self: l.node.ID(), Name: l.node.Name(), Members: l.voters, TTL: l.ttl}
		if t, ok := l.node.Config().Tree(u.Tree); ok {
			c.Alone = t.Alone == config.AloneClaim
		}
		h = lease.NewHolder(c, u)
		l.unit(u).holder = h
	}
	return h
}

// turn returns a counter that changes whenever a unit is claimed or released here. See release.
func (l *Leases) turn(ctx context.Context, u lease.Unit) (turn uint64, err error) {
	if len(l.voters) == 0 {
		return 0, nil
	}
	err = l.call(ctx, func(context.Context) {
		if s := l.units[u]; s != nil {
			turn = s.turn
		}
	})
	return turn, err
}

// Holds reports whether this node holds a unit now.
func (l *Leases) Holds(ctx context.Context, tree string, u unit.Name) (holds bool, err error) {
	if len(l.voters) == 0 {
		return false, nil
	}
	err = l.call(ctx, func(context.Context) {
		h := l.unit(lease.Unit{Tree: tree, Name: string(u)}).holder
		holds = h != nil && h.Holds(clock.SinceBoot()) && h.Phase() == lease.Holding
	})
	return holds, err
}

// contested reports whether another node also holds a unit that is held here.
func (l *Leases) contested(ctx context.Context, u lease.Unit) (rival bool, err error) {
	err = l.call(ctx, func(context.Context) {
		if h := l.unit(u).holder; h != nil {
			_, rival = h.Rival()
		}
	})
	return rival, err
}

// Status says who holds a unit, as far as this node knows.
func (l *Leases) Status(ctx context.Context, tree string, u unit.Name) (s *control.Lease, err error) {
	if len(l.voters) == 0 {
		return nil, nil
	}
	key := lease.Unit{Tree: tree, Name: string(u)}
	err = l.call(ctx, func(context.Context) {
		now := clock.SinceBoot()
		s = &control.Lease{}
		if h := l.unit(key).holder; h != nil && h.Holds(now) {
			epoch, _ := h.Note()
			s.Here, s.Holder, s.Epoch, s.Alone = true, l.node.Name(), epoch, h.Alone()
			s.Losing = h.Phase() == lease.Losing
			if !s.Alone {
				s.Seconds = h.Left(now).Seconds()
			}
			if r, ok := h.Rival(); ok {
				s.Rival, s.RivalEpoch = l.node.KnownName(r.Holder), r.Epoch
			}
			return
		}
		if old := l.unit(key); old.saved && now < old.oldExpiry { // a restart does not end a lease
			s.Here, s.Holder, s.Epoch, s.Alone = true, l.node.Name(), old.term.epoch, old.term.alone
			s.Losing = old.losing
			if !s.Alone {
				s.Seconds = (old.oldExpiry - now).Seconds()
			}
			return
		}
		if g, left, ok := l.voter.Grant(now, key); ok {
			s.Epoch = g.Epoch
			if left > 0 && g.Holder != l.node.ID() {
				s.Holder, s.Seconds = l.node.KnownName(g.Holder), left.Seconds()
			}
		}
	})
	return s, err
}
