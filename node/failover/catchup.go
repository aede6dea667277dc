package failover

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/clsync/clsync/node/control"
	"github.com/clsync/clsync/node/lease"
	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/node/shell"
	"github.com/clsync/clsync/node/unit"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/clock"
)

// A pendingClaim is a granted lease whose workload may not start yet, because the unit is still catching up.
type pendingClaim struct {
	options claimOptions
	blocked bool                   // nothing more may be applied
	start   *control.StartingPoint // once done is closed
	done    chan struct{}
	err     error // once done is closed
}

const (
	// stallTimeout is how long a claim waits without progress before it does without the remaining changes.
	stallTimeout = 10 * time.Second
	stallCheck   = time.Second
	recheckEvery = 5 * time.Millisecond
)

// enter completes a claim: it catches up, blocks further applies, saves the term and begins it in the
// core. err is not nil if the voters refused. On a failure before the term begins, it releases the
// lease.
func (l *Leases) enter(ctx context.Context, us *Units, u lease.Unit, pending *pendingClaim, err error) error {
	name := unit.Name(u.Name)
	if err == nil {
		defer us.tree.Deliver(replica.PausePoints{Unit: u.Name})
		err = l.prepare(ctx, us, u, pending)
	}
	begun := false
	var term savedTerm
	saving := func(run context.Context) step {
		s := l.unit(u)
		return step{
			before: func() bool {
				if h := s.holder; err == nil && (h == nil || h.Phase() != lease.Holding || !h.Holds(clock.SinceBoot())) {
					err = fmt.Errorf("%w: the lease of %s was lost again before its latest changes were here", control.ErrRefused, name.Quote())
				}
				if err != nil {
					return false
				}
				s.noteTerm()
				l.expiriesDue = true // the daemon may restart before the first renewal
				return true
			},
			after: func(unsaved error) {
				s.entering, err = nil, errors.Join(err, unsaved)
				if begun = err == nil; !begun {
					l.yield(run, u, signature.NodeID{})
					return
				}
				s.turn++
				term = l.termOf(u, s.term)
				l.publish(run, u)
			},
		}
	}
	ended := l.call(context.WithoutCancel(ctx), func(run context.Context) { l.steps = append(l.steps, saving(run)) })
	err = errors.Join(err, ended)
	if begun {
		us.Points.Maker(name).Claimed()
		us.noteClaim(name, term, pending)
		us.tree.Deliver(replica.TermBegun{Unit: u.Name, Epoch: term.epoch, Alone: term.alone, Own: pending.options.frozen})
		err = us.tree.Until(context.WithoutCancel(ctx), us.inTerm(name, true))
	}
	pending.err = err
	close(pending.done)
	return err
}

// prepare catches up with a unit whose lease was granted, and blocks further applies. If the tree stops meanwhile, it
// returns the lease.
func (l *Leases) prepare(claiming context.Context, us *Units, u lease.Unit, pending *pendingClaim) (err error) {
	name := unit.Name(u.Name)
	ctx, done := whenStopped(claiming, us.whyStopped, stallTimeout, func() {
		_ = l.call(claiming, func(run context.Context) { l.returnLease(run, u) }) // otherwise enter does
	})
	defer func() {
		if done(); errors.Is(context.Cause(ctx), errStopped) {
			err = shell.Refused(context.Cause(ctx))
		}
	}()
	if err = us.catchUp(ctx, name, pending.options); err == nil && pending.options.frozen {
		err = us.checkNotOvertaken(ctx, name, pending.options)
	}
	if err == nil {
		err = us.Points.PauseApplying(ctx, name)
	}
	if err == nil {
		err = l.call(ctx, func(run context.Context) { pending.blocked = true; l.publish(run, u) })
	}
	if err == nil {
		err = us.awaitApplies(ctx)
	}
	if err == nil && !pending.options.frozen && pending.options.from.IsZero() {
		pending.start, err = us.Points.StartingPoint(ctx, name)
	}
	if err == nil && !pending.options.frozen {
		err = shell.Refused(us.root.WhyStopped())
	}
	return err
}

// inTerm returns a condition for Until: the core has begun a term of the unit, or has ended it.
func (us *Units) inTerm(u unit.Name, want bool) func() string {
	return func() string {
		if _, held := us.tree.Core().Term(string(u)); held != want {
			return "the term of " + u.Quote()
		}
		return ""
	}
}

// checkNotOvertaken returns ErrOvertaken if a unit that is frozen here must not resume: a peer has
// changed it beyond a.undone, or a node has held it since without knowing all its changes.
func (us *Units) checkNotOvertaken(ctx context.Context, u unit.Name, a claimOptions) error {
	overtaken := false
	err := us.tree.Call(ctx, func() {
		split, undecided := us.tree.Core().SplitWaits(string(u))
		part := us.tree.Core().Progress(string(u), a.undone)
		overtaken = split != "" && !undecided || us.tree.Core().Overtaken(string(u), a.heir) || part.Pending > part.Behind
	})
	if err == nil && overtaken {
		err = ErrOvertaken
	}
	return err
}

// catchUp waits until this node has applied all changes of a unit that the connected nodes know,
// except missing contents. For a frozen unit it waits only until the changes are known.
func (us *Units) catchUp(ctx context.Context, u unit.Name, how claimOptions) error {
	if _, err := us.tree.Submit(ctx, replica.RetryUnit{Unit: string(u)}); err != nil { // the next try may come after stallTimeout
		return err
	}
	last, err := us.progress(ctx, u, nil, nil)
	if err == nil && how.from.IsZero() && !how.frozen {
		err = us.awaitReconnects(ctx, how.alone)
	}
	if err != nil {
		return err
	}
	peers, err := us.tree.ConnectedPeers(ctx)
	if err != nil {
		return err
	}
	if slices.Contains(peers, how.from) { // it has all of the unit, which stands frozen
		peers = []signature.NodeID{how.from}
	}
	peers = slices.DeleteFunc(peers, func(id signature.NodeID) bool { return shell.IsSilence(how.flushed[id]) }) // once is enough
	k, peers, err := us.gather(ctx, u, peers)
	if err != nil {
		return err
	}
	sources := peers
	checkCurrent := func() error {
		if how.frozen || how.outdated || !how.from.IsZero() {
			return nil
		}
		return us.refuseIfOutdated(ctx, u, how.flushed.sound(peers))
	}
	for checked, rested, stalled := clock.SinceBoot(), time.Duration(0), time.Duration(0); ; {
		now, err := us.progress(ctx, u, k, sources)
		if err == nil && now.branch != last.branch { // a new branch brings all its versions with it
			last = now
			if err = us.tree.Call(ctx, func() { k.Join(us.tree.Core().Known()) }); err == nil {
				continue
			}
		}
		if err != nil || how.frozen && now.known {
			return err
		}
		if now == last {
			rested = clock.SinceBoot()
		}
		switch {
		case now.done():
			return checkCurrent()
		case now.asksAgain(last, clock.SinceBoot()-rested):
		case now != last || now.working:
			last, checked, stalled = now, clock.SinceBoot(), 0
		case stalled >= stallTimeout:
			if err := checkCurrent(); err != nil {
				return err
			}
			return now.mayStartStalled(us, u, how)
		case clock.SinceBoot()-checked >= stallCheck:
			// A long step of a loop, ours or a peer's, is no standstill. So only the time between their answers counts.
			if _, peers, err = us.gather(ctx, u, peers); err != nil {
				return err
			}
			checked, stalled = clock.SinceBoot(), stalled+stallCheck
		}
		if why := us.WhyBlockedNow(ctx, u); why != "" && !how.frozen {
			return fmt.Errorf("%w: %d paths of %s that others changed cannot land here: %s", control.ErrRefused, now.left, u.Quote(), why)
		}
		if !shell.Sleep(ctx, recheckEvery) {
			return context.Cause(ctx)
		}
	}
}

// progress says how far a unit has caught up.
type progress struct {
	known     bool // all records are here
	left      int  // paths to apply whose content is available
	bytes     int64
	working   bool   // they are being fetched or applied, or wait for their turn
	records   uint64 // grows with those that have come
	pages     uint64 // of changesets that are arriving
	branch    signature.Dot
	split     string // what a split brain of it waits for
	undecided bool
	guarded   bool // the disk is at a point
}

func (l progress) done() bool { return l.known && l.left == 0 && l.split == "" }

// asksAgain reports whether the only news since last, which still held a time ago, is that missing contents are asked for once more.
// That recurs within every stallTimeout, and is no progress. A fetch that lasts may be delivering one.
func (l progress) asksAgain(last progress, ago time.Duration) bool {
	busy := l != last
	l.left, l.working = 0, false
	return busy && l == last && ago < stallCheck
}

// mayStartStalled returns nil if a unit may start although catching up has stalled. A unit that is to
// be replaced by another variant may not, unless it waits for a point of that variant which will not
// come, or the claimant accepts an older state.
func (l progress) mayStartStalled(us *Units, u unit.Name, how claimOptions) error {
	if l.split != "" && !l.undecided && !l.guarded && !how.outdated {
		return fmt.Errorf("%w: %s cannot begin on %s: %s. Start it where the winner's variant is, or wait for that. To start from the older state here: clsync units claim %s --outdated",
			control.ErrRefused, u.Quote(), us.tree.Node.Name(), l.split, u.ShellWord())
	}
	us.tree.Log.Warn("a unit begins without the latest that others changed in it", "unit", u.Quote(), "paths", l.left)
	return nil
}

// progress measures against k, which the sources have named.
func (us *Units) progress(ctx context.Context, u unit.Name, k signature.VersionVector, sources []signature.NodeID) (l progress, err error) {
	err = us.tree.Call(ctx, func() {
		part := us.tree.Core().Progress(string(u), k)
		l = progress{known: us.tree.Core().Known().CoversAll(k), left: us.tree.Core().ToApply(string(u), k), bytes: part.PendingBytes, working: part.Fetching > 0 || part.Queued || part.Landing}
		peers := us.tree.Peers()
		if slices.ContainsFunc(sources, func(id signature.NodeID) bool { return !peers[id].Open }) {
			l.left = max(l.left, part.Behind) // it may only be restarting
		}
		l.branch, l.guarded = us.tree.Core().Branch(string(u)), us.tree.Core().Following(string(u)).Guarded()
		l.split, l.undecided = us.tree.Core().SplitWaits(string(u))
		// Only awaited records count. Otherwise any running neighbour would keep a stuck claim, and its lease, for ever.
		for a, seq := range k {
			l.records += min(seq, us.tree.Core().Known()[a])
		}
		if !l.known || us.tree.Core().Settles(string(u)) {
			for _, p := range peers {
				l.pages += p.Pages
			}
		}
	})
	return l, err
}
