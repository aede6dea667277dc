package failover

import (
	"context"
	"errors"
	"time"

	"github.com/clsync/clsync/node/lease"
	"github.com/clsync/clsync/node/shell"
	"github.com/clsync/clsync/node/unit"
	"github.com/clsync/clsync/node/workload"
	"github.com/clsync/clsync/signature/clock"
)

// resume handles the leases that were held here before a restart. Their workloads may still run.
func (l *Leases) resume(ctx context.Context) {
	for u, s := range l.units {
		if term, expiry, turn := s.term, s.oldExpiry, s.turn; s.saved {
			l.background.Go(func() error { return l.resumeUnit(ctx, u, term, expiry, turn) })
		}
	}
}

// resumeUnit releases the lease if the workload has ended. Otherwise it reacquires the lease or,
// failing that, stops the workload. turn is from the daemon's start: whoever has released or claimed
// the unit since is responsible for it.
func (l *Leases) resumeUnit(ctx context.Context, u lease.Unit, term savedTerm, expiry time.Duration, turn uint64) error {
	name := unit.Name(u.Name)
	log := l.log.With("tree", u.Tree, "unit", name.Quote())
	hooks, err := l.hooksOf(u.Tree)
	if err != nil {
		log.Error("a lease was held here, and what runs may STILL RUN HERE: end it by hand", "err", err)
		return nil
	}
	c, _ := l.node.Config().Tree(u.Tree)
	gone := !c.Lease
	if !gone && hooks.Has(workload.Running) {
		runs, err := hooks.IsRunning(ctx, name)
		gone = err == nil && !runs
	}
	if gone {
		log.Info("lease was held here, and nothing runs, or the tree has no leases any more: let go")
		return shell.UnlessDone(ctx, l.releaseOnceTreeRuns(ctx, u, turn))
	}
	back, why := l.reacquire(ctx, u, term, expiry)
	if back || ctx.Err() != nil {
		return nil
	}
	over := false
	if err := l.call(ctx, func(run context.Context) {
		if over = l.unit(u).turn != turn; !over {
			l.unit(u).losing = true
			l.publish(run, u)
		}
	}); err != nil || over {
		return shell.UnlessDone(ctx, err)
	}
	log.Error("lease was held here and cannot be had again; what runs is being stopped", "err", why)
	left := expiry - clock.SinceBoot()
	return l.finishStop(ctx, u, l.stopWorkload(ctx, u, term.epoch, max(0, left)))
}

// AwaitResumed waits while the lease of a unit from before a restart is being claimed again, for a ttl at most.
func (us *Units) AwaitResumed(ctx context.Context, u unit.Name) {
	ctx, cancel := context.WithTimeout(ctx, us.Leases.ttl)
	defer cancel()
	for us.Leases.whyBlocked(us.tree.Config(), string(u)) == heldBefore && shell.Sleep(ctx, RetryEvery/10) {
	}
}

// reacquire tries to renew a lease from before a restart, which expires at end. It gives up when the
// workload must be stopped, as if there had been no restart, or if another node has held the unit
// since.
func (l *Leases) reacquire(ctx context.Context, u lease.Unit, term savedTerm, end time.Duration) (back bool, err error) {
	if end < clock.SinceBoot() { // expired already, but the unit may still be free
		end = clock.SinceBoot() + 2*lease.StopTime(l.ttl)
	}
	end -= lease.StopTime(l.ttl)
	// Wait for a majority to connect: an unanswered round would use up all the time.
	for have := 0; have < lease.Majority(len(l.voters)) && !term.alone; have, _ = l.present() {
		if clock.SinceBoot() >= end {
			return false, errors.New("no majority of the voters is connected")
		}
		if !shell.Sleep(ctx, RetryEvery/10) {
			return false, context.Cause(ctx)
		}
	}
	for {
		noted := true
		r, err := l.ask(ctx, u, func(h *lease.Holder) (fx lease.Effects, begun bool) {
			if noted = l.unit(u).saved; noted {
				fx = h.Resume(clock.SinceBoot(), term.alone, term.epoch)
			}
			return fx, noted
		})
		switch {
		case err != nil:
			return false, err
		case r.OK || !noted: // or it was released meanwhile
			return true, nil
		case r.Passed:
			return false, errors.New("another node has held it since")
		case clock.SinceBoot() >= end:
			return false, l.refused(u.Tree, unit.Name(u.Name), r)
		}
		if !shell.Sleep(ctx, RetryEvery) {
			return false, context.Cause(ctx)
		}
	}
}
