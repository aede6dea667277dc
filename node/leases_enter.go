package node

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/clsync/clsync/node/control"
	"github.com/clsync/clsync/node/lease"
	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/node/unit"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/clock"
	"github.com/clsync/clsync/transfer/message"
)

// An entry is a unit that was granted to this node and in which nothing may begin yet: what
// others know of it still lands.
type entry struct {
	asked asked
	shut  bool                   // nothing lands any more
	start *control.StartingPoint // once done is closed
	done  chan struct{}
	err   error // once done is closed
}

const (
	// gatherPatience is how long another node may take to end what it ran in the unit.
	gatherPatience = 10 * time.Second
	// stillMost is how long nothing more may land before a claim goes on without the rest.
	stillMost = 10 * time.Second
	enterLook = 5 * time.Millisecond
)

// enter brings a unit up to date that was just granted, and begins a term of it. err is why
// it was not granted. Whatever fails lets it go again.
func (l *leases) enter(ctx context.Context, t *tree, u lease.Unit, e *entry, err error) error {
	name := unit.Name(u.Name)
	if err == nil {
		if err = t.takeIn(ctx, name, e.asked.frozen); err == nil && e.asked.frozen {
			err = t.asItWas(ctx, name, e.asked)
		}
		if err == nil {
			defer t.deliver(replica.PausePoints{Unit: u.Name})
			err = t.stay(ctx, name)
		}
		if err == nil {
			err = l.call(ctx, func(run context.Context) { e.shut = true; l.publish(run) })
		}
		if err == nil {
			err = t.drained(ctx)
		}
		if err == nil && !e.asked.frozen && e.asked.from.IsZero() {
			e.start, err = t.startingPoint(ctx, name)
		}
	}
	begun := false
	var term heldNote
	err = errors.Join(err, l.call(context.WithoutCancel(ctx), func(run context.Context) {
		l.unit(u).entering = nil
		h := l.unit(u).holder
		if err == nil && (h == nil || h.Phase() != lease.Holding || !h.Holds(clock.SinceBoot())) {
			err = fmt.Errorf("%w: the lease of %s was lost again before its latest changes were here", control.ErrRefused, name.Quote())
		}
		if err == nil {
			err = l.writeNotes(true)
		}
		if begun = err == nil; !begun {
			l.yield(run, u, signature.NodeID{})
			return
		}
		l.noteEnds(clock.SinceBoot()) // the daemon may be started anew before the first renewal
		l.unit(u).turn++
		term = l.termOf(u, l.unit(u).term)
		l.publish(run)
	}))
	if begun {
		t.pointMaker(name).claimed()
		t.noteClaim(name, term, e)
		t.deliver(replica.TermBegun{Unit: u.Name, Epoch: term.epoch, Alone: term.alone, Own: e.asked.frozen})
		err = t.until(context.WithoutCancel(ctx), t.inTerm(name, true))
	}
	e.err = err
	close(e.done)
	return err
}

// inTerm waits for the core to go by a term, or to have ended it.
func (t *tree) inTerm(u unit.Name, want bool) func() string {
	return func() string {
		if _, held := t.core.Term(string(u)); held != want {
			return "the term of " + u.Quote()
		}
		return ""
	}
}

// endTerm has the core count what is changed in a unit from now on to no term of this node, or
// to another that has begun meanwhile.
func (t *tree) endTerm(ctx context.Context, u unit.Name) error {
	t.tellAuthority(ctx, string(u))
	over := t.inTerm(u, false)
	return t.until(ctx, func() string {
		if t.leaseHeld(u) {
			return ""
		}
		return over()
	})
}

// asItWas makes sure that a unit which stands frozen here is still what others know of it, but
// for what was undone, and that nobody has held it since who did not know all of it.
func (t *tree) asItWas(ctx context.Context, u unit.Name, a asked) error {
	gone := false
	err := t.call(ctx, func() {
		split, undecided := t.core.SplitWaits(string(u))
		part := t.core.Progress(u.Folder(), a.undone)
		gone = split != "" && !undecided || t.core.Overtaken(string(u), a.heir) || part.Pending > part.Behind
	})
	if err == nil && gone {
		err = errGoneOn
	}
	return err
}

// letGo lets a unit go in which nothing runs any more, once all that was changed in its term
// is known for such. turn is as release has it.
func (l *leases) letGo(ctx context.Context, t *tree, u unit.Name, turn uint64) error {
	if _, err := t.pointMaker(u).last(ctx); err != nil {
		return err
	}
	_, err := l.release(ctx, t.name, u, signature.NodeID{}, turn)
	return err
}

// takeIn brings a unit up to date in which something is about to begin: all that any node
// knows of it that can be reached is on this disk then, but for what nobody can give. Of one
// that is frozen it is only known.
func (t *tree) takeIn(ctx context.Context, u unit.Name, frozen bool) error {
	last, err := t.landing(ctx, u, nil)
	if err != nil {
		return err
	}
	k, err := t.gather(ctx, u)
	if err != nil {
		return err
	}
	for moved := clock.Now(); ; {
		now, err := t.landing(ctx, u, k)
		if err == nil && now.line != last.line { // all that is listed has come with it
			last = now
			if err = t.call(ctx, func() { k.Join(t.core.Known()) }); err == nil {
				continue
			}
		}
		if err != nil || now.over() || frozen && now.known {
			return err
		}
		if now != last || now.fetching > 0 {
			last, moved = now, clock.Now()
		} else if time.Since(moved) > stillMost {
			return now.short(t, u)
		}
		if why := t.shutNow(ctx, u); why != "" && !frozen {
			return fmt.Errorf("%w: %d paths of %s that others changed cannot land here: %s", control.ErrRefused, now.left, u.Quote(), why)
		}
		if !wait(ctx, enterLook) {
			return context.Cause(ctx)
		}
	}
}

// A landing is how far a unit is up to date.
type landing struct {
	known     bool // all records are here
	left      int  // paths to land that somebody can give
	bytes     int64
	fetching  int
	cuts      uint64
	line      signature.Dot
	split     string // what a split brain of it waits for
	undecided bool
	guarded   bool // this disk shows a point
}

func (l landing) over() bool { return l.known && l.left == 0 && l.split == "" }

// short says whether a unit may begin that gets no further. One that is to be replaced by
// another variant may not, unless it waits for a point of that which will not come.
func (l landing) short(t *tree, u unit.Name) error {
	if l.split != "" && !l.undecided && !l.guarded {
		return fmt.Errorf("%w: %s cannot begin on %s: %s", control.ErrRefused, u.Quote(), t.node.name, l.split)
	}
	t.log.Warn("a unit begins without the latest that others changed in it", "unit", u.Quote(), "paths", l.left)
	return nil
}

func (t *tree) landing(ctx context.Context, u unit.Name, k signature.VersionVector) (l landing, err error) {
	err = t.call(ctx, func() {
		part := t.core.Progress(u.Folder(), k)
		l = landing{known: t.core.Known().CoversAll(k), left: t.core.ToApply(string(u), k), bytes: part.PendingBytes, fetching: part.Fetching, cuts: t.core.Counters().ChangesetsMerged}
		l.line, l.guarded = t.core.Branch(string(u)), t.core.Following(string(u)).Guarded()
		l.split, l.undecided = t.core.SplitWaits(string(u))
	})
	return l, err
}

// greetPatience is how long a claim waits for the first head of a node that is connected. One
// that has left the tree sends none.
const greetPatience = time.Second

// greeted waits until every node that has the tree and is connected has sent its head: a session
// may have begun this very moment, with the node that held the unit last.
func (t *tree) greeted(ctx context.Context) error {
	for end := clock.SinceBoot() + greetPatience; ; {
		waits := false
		if err := t.call(ctx, func() {
			peers := t.peers()
			for id := range t.core.Members() {
				waits = waits || peers[id].Connected && !peers[id].Open
			}
		}); err != nil || !waits || clock.SinceBoot() >= end {
			return err
		}
		if !wait(ctx, enterLook) {
			return context.Cause(ctx)
		}
	}
}

// gather asks all nodes that are connected what they know, and returns all of it, with what is
// known here.
func (t *tree) gather(ctx context.Context, u unit.Name) (signature.VersionVector, error) {
	if err := t.greeted(ctx); err != nil {
		return nil, err
	}
	peers, err := t.openPeers(ctx)
	if err != nil {
		return nil, err
	}
	type answer struct {
		k   signature.VersionVector
		err error
	}
	answers := make(chan answer, len(peers))
	for _, id := range peers {
		go func() {
			r, err := t.askUntil(ctx, id, message.Ask{Verb: message.Knows, Unit: string(u)}, gatherPatience)
			switch {
			case err != nil: // it has gone: what it told others counts
				t.log.Warn("a node does not say what it knows of a unit that is claimed here", "unit", u.Quote(), "peer", t.node.peerName(id), "err", err)
				answers <- answer{}
			case !r.Yes:
				answers <- answer{err: fmt.Errorf("%w: %s", control.ErrRefused, r.Text)}
			default:
				k, err := message.DecodeKnown(r.Body)
				answers <- answer{k, err}
			}
		}()
	}
	k := signature.VersionVector{}
	for range peers {
		a := <-answers
		k.Join(a.k)
		err = errors.Join(err, a.err)
	}
	return k, errors.Join(err, t.call(ctx, func() { k.Join(t.core.Known()) }))
}

// openPeers returns the peers that have the tree and are connected.
func (t *tree) openPeers(ctx context.Context) (peers []signature.NodeID, err error) {
	err = t.call(ctx, func() {
		for id, s := range t.peers() {
			if s.Open {
				peers = append(peers, id)
			}
		}
	})
	return peers, err
}

// askRound is how long one question of a claim or yield may take. A peer works on few at once,
// and many units may come or go together: so what takes longer is asked again.
const askRound = 2 * time.Second

// askRest is how long it waits after a no.
const askRest = 100 * time.Millisecond

// askUntil asks a peer until it says yes, or for so long.
func (t *tree) askUntil(ctx context.Context, id signature.NodeID, q message.Ask, most time.Duration) (r message.Reply, err error) {
	for end := clock.SinceBoot() + most; ; {
		q.Patience = max(0, min(askRound, end-clock.SinceBoot()))
		err := hold(ctx, t.enquiries, func() (err error) {
			r, err = t.askPeer(ctx, id, q)
			return err
		})
		if err != nil || r.Yes || clock.SinceBoot() >= end {
			return r, err
		}
		if !wait(ctx, askRest) {
			return r, context.Cause(ctx)
		}
	}
}

// yieldPatience is how long a unit that is let go is kept for another node to have it all.
const yieldPatience = 30 * time.Second

// landedElsewhere waits until the disk of another node shows all that k covers of a unit, and
// names that node: this one may be about to be switched off. Empty: there is none.
func (t *tree) landedElsewhere(ctx context.Context, u unit.Name, k signature.VersionVector) (string, error) {
	peers, err := t.openPeers(ctx)
	if err != nil {
		return "", err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	answers := make(chan string, len(peers))
	for _, id := range peers {
		go func() {
			r, err := t.askUntil(ctx, id, message.Ask{Verb: message.Applied, Unit: string(u), Known: k}, yieldPatience)
			if err != nil || !r.Yes {
				t.log.Debug("a unit that is let go has not landed", "unit", u.Quote(), "peer", t.node.peerName(id), "err", err, "why", r.Text)
				answers <- ""
				return
			}
			answers <- t.node.peerName(id)
		}()
	}
	for range peers {
		if name := <-answers; name != "" {
			return name, nil
		}
	}
	return "", nil
}

// known answers a node that is about to hold a unit, once no term of this node is left
// there.
func (t *tree) known(ctx context.Context, u unit.Name) (k signature.VersionVector, err error) {
	for t.leaseHeld(u) {
		if !wait(ctx, enterLook) {
			return nil, fmt.Errorf("%s may still run on %s, which held it before: end it there, and then: clsync units yield %s", u.Quote(), t.node.name, u.ShellWord())
		}
	}
	err = t.call(ctx, func() { k = t.core.Known().Clone() })
	return k, err
}
