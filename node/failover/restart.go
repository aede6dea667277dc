package failover

import (
	"context"
	"errors"
	"time"

	"github.com/clsync/clsync/node/lease"
	"github.com/clsync/clsync/node/shell"
	"github.com/clsync/clsync/node/unit"
	"github.com/clsync/clsync/node/workload"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/clock"
)

// resume claims again what was held here when the last run of the daemon ended: what
// runs in it may have gone on.
func (l *Leases) resume(ctx context.Context) {
	for u, s := range l.units {
		if term, expiry, turn := s.term, s.oldExpiry, s.turn; s.saved {
			l.background.Go(func() error { return l.resumeUnit(ctx, u, term, expiry, turn) })
		}
	}
}

// resumeUnit does that. turn is from the start: who has let the unit go since, or claimed it then,
// answers for what runs there.
func (l *Leases) resumeUnit(ctx context.Context, u lease.Unit, term savedTerm, expiry time.Duration, turn uint64) error {
	us, err := l.awaitTree(ctx, u.Tree)
	if err != nil {
		if ctx.Err() != nil {
			return nil
		}
		l.log.Error("a lease was held here, and its tree does not run", "tree", u.Tree, "unit", signature.Quote(u.Name), "err", err)
		return nil
	}
	name := unit.Name(u.Name)
	gone := !us.tree.Config().Lease
	if !gone && us.tree.HasHook(workload.Running) {
		runs, err := us.Hooks.IsRunning(ctx, name)
		gone = err == nil && !runs
	}
	if gone {
		us.tree.Log.Info("lease was held here, and nothing runs, or the tree has no leases any more: let go", "unit", name.Quote())
		return shell.UnlessDone(ctx, l.recordAndRelease(ctx, us, name, turn))
	}
	back, why := l.reacquire(ctx, u, term, expiry)
	if back || ctx.Err() != nil {
		return nil
	}
	over := false
	if err := l.call(ctx, func(run context.Context) {
		if over = l.unit(u).turn != turn; !over {
			l.unit(u).losing = true
			l.publish(run)
		}
	}); err != nil || over {
		return shell.UnlessDone(ctx, err)
	}
	us.tree.Log.Error("lease was held here and cannot be had again; what runs is being stopped", "unit", name.Quote(), "err", why)
	left := expiry - clock.SinceBoot()
	return l.finishStop(ctx, u, l.stopWorkload(ctx, u, term.epoch, max(0, left)))
}

// reacquire claims a unit that was held here when the last run of the daemon ended, until what
// runs in it must be stopped: as if that run had gone on. One that another node has held
// since is not claimed.
func (l *Leases) reacquire(ctx context.Context, u lease.Unit, term savedTerm, end time.Duration) (back bool, err error) {
	if end < clock.SinceBoot() { // it is late already, and perhaps nobody wants the unit
		end = clock.SinceBoot() + 2*lease.StopTime(l.ttl)
	}
	end -= lease.StopTime(l.ttl)
	// Asked before the others are connected, a question would take all the time there is.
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
		case r.OK || !noted: // or somebody has let it go
			return true, nil
		case r.Passed:
			return false, errors.New("another node has held it since")
		case clock.SinceBoot() >= end:
			return false, l.refused(l.node.TreeUnits()[u.Tree], unit.Name(u.Name), r)
		}
		if !shell.Sleep(ctx, RetryEvery) {
			return false, context.Cause(ctx)
		}
	}
}
