package failover

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/clsync/clsync/node/lease"
	"github.com/clsync/clsync/node/shell"
	"github.com/clsync/clsync/node/unit"
	"github.com/clsync/clsync/node/workload"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/clock"
)

// minStopTime is the timeout of the hook lease-lost if the lease has already expired, and the least
// timeout of the hook stop. Stopping late is better than not at all.
const minStopTime = 2 * time.Second

// expire runs in the lease goroutine when a holder gives up renewing, shortly before its lease runs
// out. In order:
//
//  1. The unit is blocked, and claims of it are refused.
//  2. stopWorkload runs the hook lease-lost and, if that is not enough, the hook stop.
//  3. finishStop records the last changes and releases the lease.
func (l *Leases) expire(ctx context.Context, u lease.Unit, h *lease.Holder) {
	if l.unit(u).losing {
		return
	}
	l.unit(u).losing = true
	l.publish(ctx, u)
	epoch, _ := h.Note()
	left := h.Left(clock.SinceBoot())
	l.log.Error("lease cannot be renewed; what runs is being stopped", "tree", u.Tree, "unit", signature.Quote(u.Name), "epoch", epoch, "left", left)
	l.background.Go(func() error {
		err := l.stopWorkload(ctx, u, epoch, left)
		return l.finishStop(ctx, u, err)
	})
}

// finishStop records the last changes of a stopped workload as part of its term, and releases the
// lease. If err says that stopping failed, the term is not ended and the unit stays blocked.
func (l *Leases) finishStop(ctx context.Context, u lease.Unit, err error) error {
	if err == nil {
		var turn uint64 // cannot change by a claim while losing is set
		if turn, err = l.turn(ctx, u); err == nil {
			err = l.releaseOnceTreeRuns(ctx, u, turn)
		}
		if err != nil {
			err = fmt.Errorf("what was changed in it is not known: %w", err)
		}
	}
	if ctx.Err() != nil {
		return nil // the term is still saved, so the next start goes on
	}
	if err != nil {
		l.log.Error("lease is lost, and what runs may STILL RUN HERE: end it by hand, then: clsync units yield", "tree", u.Tree, "unit", signature.Quote(u.Name), "err", err)
	} else {
		l.log.Warn("lease is lost; nothing runs here any more", "tree", u.Tree, "unit", signature.Quote(u.Name))
	}
	return shell.UnlessDone(ctx, l.call(ctx, func(run context.Context) { l.unit(u).losing = false; l.publish(run, u) }))
}

// stopWorkload stops a unit's workload in the time that is left of its lease. It cancels a point in
// progress, gives the hook lease-lost half of the time and, if the workload still runs, the hook stop
// the rest.
func (l *Leases) stopWorkload(ctx context.Context, u lease.Unit, epoch uint64, left time.Duration) error {
	hooks, err := l.hooksOf(u.Tree)
	if err != nil {
		return err
	}
	name := unit.Name(u.Name)
	f := hooks.Facts(name, "")
	f.Epoch, f.Seconds = epoch, left.Seconds()
	var errs error
	end := clock.SinceBoot() + left
	if us := l.node.TreeUnits()[u.Tree]; us != nil {
		defer us.NoteMove(name, "stopped: its lease could not be renewed")
		thawing, cancel := context.WithTimeout(ctx, left/10) // a frozen workload cannot shut down cleanly
		defer us.Points.Maker(name).Pause(thawing)()
		cancel()
	}
	if hooks.Has(workload.LeaseLost) {
		half := left / 2
		if half <= 0 {
			half = minStopTime
		}
		orderly, cancel := context.WithTimeoutCause(ctx, half, fmt.Errorf("half of what was left of the lease, %s, has passed", half))
		err := hooks.RunWith(orderly, workload.LeaseLost, f, half)
		if err == nil {
			var runs bool
			if runs, err = hooks.IsRunning(orderly, name); err == nil && !runs {
				cancel()
				return nil
			}
		}
		cancel()
		errs = errors.Join(errs, err)
	}
	if !hooks.Has(workload.Stop) {
		if errs == nil && hooks.Has(workload.LeaseLost) {
			return nil
		}
		return errors.Join(errs, fmt.Errorf("there is no hook %q for tree %s", workload.Stop, u.Tree))
	}
	f.Seconds = max(0, end-clock.SinceBoot()).Seconds()
	if err := hooks.RunWith(ctx, workload.Stop, f, max(end-clock.SinceBoot(), minStopTime)); err != nil {
		return errors.Join(errs, err)
	}
	if err := hooks.AwaitExit(ctx, name); err != nil {
		return errors.Join(errs, err)
	}
	return nil
}

// hooksOf returns the hooks of a tree, even if that does not run. A workload goes on when its tree fails, as on a full disk.
func (l *Leases) hooksOf(tree string) (*workload.Hooks, error) {
	if us := l.node.TreeUnits()[tree]; us != nil {
		return us.Hooks, nil
	}
	c, ok := l.node.Config().Tree(tree)
	if !ok {
		return nil, errNoTree(tree)
	}
	return workload.New(shell.NewTree(nil, l.node, &c, l.log)), nil
}

func errNoTree(name string) error { return fmt.Errorf("there is no tree %s any more", name) }

// treePoll is how often a term that is over looks for its tree.
const treePoll = 50 * time.Millisecond

// releaseOnceTreeRuns is recordAndRelease for a tree that may be starting or failing. It waits as long as that takes.
func (l *Leases) releaseOnceTreeRuns(ctx context.Context, u lease.Unit, turn uint64) error {
	if err := l.call(ctx, func(run context.Context) {
		if s := l.unit(u); s.turn == turn && s.saved {
			s.ended = true
			l.publish(run, u)
		}
	}); err != nil {
		return err
	}
	for {
		if us := l.node.TreeUnits()[u.Tree]; us != nil && us.tree.Opened.Load() {
			if err := l.recordAndRelease(ctx, us, unit.Name(u.Name), turn); !errors.Is(err, shell.ErrTreeEnded) {
				return err
			}
		} else if _, ok := l.node.Config().Tree(u.Tree); !ok {
			return errNoTree(u.Tree)
		}
		if !shell.Sleep(ctx, treePoll) {
			return context.Cause(ctx)
		}
	}
}
