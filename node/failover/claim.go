package failover

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/clsync/clsync/node/control"
	"github.com/clsync/clsync/node/lease"
	"github.com/clsync/clsync/node/shell"
	"github.com/clsync/clsync/node/unit"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/clock"
)

// claimOptions are what a claimant vouches for.
type claimOptions struct {
	alone    bool // no majority is needed
	stopped  bool // the workload does not run, whatever the hook running says
	outdated bool // it may start without changes that a sound peer has
	// frozen: the workload is frozen here after a failed handover, so nothing may be applied.
	frozen bool
	heir   signature.NodeID // if frozen: the node that it was handed to
	// undone, if frozen, covers what heir changed before it gave up. Those changes lose.
	undone  signature.VersionVector
	from    signature.NodeID // the node that hands the unit over to this one
	flushed flushed
}

type claimResult struct {
	lease.Result
	start   *control.StartingPoint // nil: the unit has all changes
	unheard []control.Unheard
}

// ErrOvertaken says that a frozen workload must not resume, because the unit has run elsewhere since.
var ErrOvertaken = errors.New("the unit has gone on elsewhere while it stood frozen here")

// Claim carries out "clsync units claim".
func (us *Units) Claim(ctx context.Context, u unit.Name, a control.ClaimAsk) (control.Claimed, error) {
	var err error
	var r claimResult
	if why := us.whyNoClaim(u); why != nil {
		err = shell.Refused(why)
	} else if a.DryRun {
		r.Result, err = us.Leases.wouldHold(ctx, us, u, a.Alone)
	} else {
		r, err = us.claimAfterPeers(ctx, u, a)
	}
	if err != nil {
		return control.Claimed{DryRun: a.DryRun}, err
	}
	c := control.Claimed{Tree: us.tree.Name, Unit: string(u), DryRun: a.DryRun, Epoch: r.Epoch, Alone: r.Alone, Point: r.start, Absent: []control.Absence{}, Unheard: r.unheard}
	err = us.tree.Call(ctx, func() {
		part := us.tree.Core().Progress(string(u), nil)
		c.Pending, c.PendingBytes = int64(part.Pending), part.PendingBytes
		c.Absent = us.tree.Absent()
	})
	return c, err
}

// claimAfterPeers claims a unit once the peers have flushed it, and one with a newer point has had its chance.
func (us *Units) claimAfterPeers(ctx context.Context, u unit.Name, a control.ClaimAsk) (r claimResult, err error) {
	f, err := us.flushPeers(ctx, u)
	if _, again := us.outdated.get(u); again && err == nil && f != nil && !a.Outdated {
		err = us.refuseIfOutdated(ctx, u, f.sound(slices.Collect(maps.Keys(f))))
	}
	if err == nil {
		err = us.letNewestFirst(ctx, u, a.Alone)
	}
	if err == nil {
		err = shell.Refused(us.whyNoClaim(u)) // minutes may have passed
	}
	if err == nil {
		r, err = us.Leases.claim(ctx, us, u, claimOptions{alone: a.Alone, stopped: a.Stopped, outdated: a.Outdated, flushed: f})
	}
	if err == nil {
		r.unheard = us.reportUnheard(u, f)
	}
	return r, err
}

// whyNoClaim says why a unit must not start here. One that is held may start again while the index cannot be written.
func (us *Units) whyNoClaim(u unit.Name) error {
	if us.LeaseHeld(u) {
		return us.root.WhyStopped()
	}
	if us.tree.Node.Drained() {
		return us.errDrained()
	}
	return us.whyStopped()
}

// newestFirst is how long a claim lets a node with a newer point go first.
const newestFirst = 10 * time.Second

// letNewestFirst waits, before a claim, while the unit is free and another node has a newer point.
func (us *Units) letNewestFirst(ctx context.Context, u unit.Name, alone bool) error {
	for end := clock.SinceBoot() + newestFirst; clock.SinceBoot() < end; {
		if s, err := us.Points.StartingPoint(ctx, u); err != nil || s == nil || s.Newest == "" {
			return err
		}
		if _, err := us.Leases.wouldHold(ctx, us, u, alone); err != nil {
			return err
		}
		if !shell.Sleep(ctx, shell.AskPause) {
			return context.Cause(ctx)
		}
	}
	return nil
}

// claim acquires a unit's lease. On success the unit has caught up, and nothing is applied into it any
// more. Concurrent claims of one unit share the work of the first.
func (l *Leases) claim(ctx context.Context, us *Units, u unit.Name, how claimOptions) (claimResult, error) {
	if !us.tree.Config().Lease {
		return claimResult{}, l.errNoLeases(us)
	}
	key := us.leaseKey(u)
	if err := l.endOldTerm(ctx, us, key, how.stopped || how.frozen); err != nil {
		return claimResult{}, err
	}
	var pending *pendingClaim // nil: it was held before
	first := false
	granted, err := l.ask(ctx, key, func(h *lease.Holder) (lease.Effects, bool) {
		if s := l.unit(key); !s.saved {
			if pending = s.entering; pending == nil {
				pending, first = &pendingClaim{options: how, blocked: how.frozen, done: make(chan struct{})}, true
				s.entering = pending
			}
		}
		fx := h.Claim(clock.SinceBoot(), how.alone)
		if pending == nil && fx.Result != nil && fx.Result.OK {
			l.unit(key).turn++
		}
		return fx, true
	})
	r := claimResult{Result: granted}
	if err == nil && !r.OK {
		err = l.refused(us.tree.Name, u, granted)
	}
	switch {
	case pending == nil && err == nil:
		return r, us.awaitApplies(ctx)
	case first:
		err = l.enter(ctx, us, key, pending, err)
		return claimResult{Result: granted, start: pending.start}, err
	case err != nil:
		return r, err
	}
	select {
	case <-pending.done:
		return claimResult{Result: granted, start: pending.start}, pending.err
	case <-ctx.Done():
		return r, context.Cause(ctx)
	}
}

// Inherit claims a unit that another node hands over. The voters reserve it for this node, but some
// may not have heard that yet, so a refusal is retried.
func (l *Leases) Inherit(ctx context.Context, us *Units, u unit.Name, from signature.NodeID) error {
	turn, err := l.turn(ctx, us.leaseKey(u))
	if err != nil {
		return err
	}
	for end := clock.SinceBoot() + shell.AskTimeout; ; {
		_, err := l.claim(ctx, us, u, claimOptions{from: from})
		if err == nil {
			return nil
		}
		if !errors.Is(err, control.ErrRefused) || clock.SinceBoot() > end {
			_, rerr := l.release(ctx, us.tree.Name, u, signature.NodeID{}, turn) // so that the sender can claim it back
			return errors.Join(err, rerr)
		}
		if !shell.Sleep(ctx, RetryEvery) {
			return context.Cause(ctx)
		}
	}
}

// endOldTerm ends a leftover term of this node: one that expired and could not be ended, or one from
// before a restart.
func (l *Leases) endOldTerm(ctx context.Context, us *Units, u lease.Unit, stopped bool) error {
	left, turn := false, uint64(0)
	if err := l.call(ctx, func(context.Context) {
		s := l.unit(u)
		left = s.saved && (s.holder == nil || s.holder.Phase() == lease.Idle) && !s.losing
		turn = s.turn
	}); err != nil || !left {
		return err
	}
	name := unit.Name(u.Name)
	if !stopped {
		runs, err := us.Hooks.IsRunning(ctx, name)
		if err != nil {
			return fmt.Errorf("%w: %w", control.ErrRefused, err)
		}
		if runs {
			return fmt.Errorf("%w: %s runs here since before its lease was lost, or the daemon was started anew", control.ErrRefused, name.Quote())
		}
	}
	return l.recordAndRelease(ctx, us, name, turn)
}

// ask runs begin on the unit's holder in the lease goroutine. If that begins a claim, it waits for the result.
func (l *Leases) ask(ctx context.Context, u lease.Unit, begin func(*lease.Holder) (fx lease.Effects, begun bool)) (lease.Result, error) {
	ended := make(chan lease.Result, 1)
	if err := l.call(context.WithoutCancel(ctx), func(run context.Context) { // the caller must know whether begin ran
		if l.unit(u).losing || l.unit(u).leaving {
			ended <- lease.Result{}
			return
		}
		h := l.holder(u)
		fx, begun := begin(h)
		if !begun {
			ended <- lease.Result{}
			return
		}
		l.unit(u).claims = append(l.unit(u).claims, ended)
		l.perform(run, u, h, fx)
	}); err != nil {
		return lease.Result{}, err
	}
	select {
	case r := <-ended:
		return r, nil
	case <-ctx.Done():
		return lease.Result{}, context.Cause(ctx)
	}
}

// ClaimFrozen claims back a unit that is frozen here after a failed handover to heir. undone
// covers what heir changed before it gave up.
func (us *Units) ClaimFrozen(ctx context.Context, u unit.Name, heir signature.NodeID, undone signature.VersionVector) (lease.Result, error) {
	r, err := us.Leases.claim(ctx, us, u, claimOptions{frozen: true, heir: heir, undone: undone})
	return r.Result, err
}
