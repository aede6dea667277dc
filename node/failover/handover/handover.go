package handover

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/clsync/clsync/node/control"
	"github.com/clsync/clsync/node/shell"
	"github.com/clsync/clsync/node/unit"
	"github.com/clsync/clsync/node/workload"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/transfer/message"
)

// Bounds of a handover's phases beside hook_timeout and freeze_max.
const (
	hotTimeout   = 30 * time.Minute // for the first pass, while the unit still runs
	startTimeout = 10 * time.Minute // for the peer to start it: its own hook_timeout counts first
	askAgain     = 2 * time.Second
)

// HandOver begins to move a unit to the node named to. peer is its ID, or zero if it is not connected.
func (ops *Operations) HandOver(ctx context.Context, u unit.Name, to string, peer signature.NodeID, dry bool) error {
	if to == ops.tree.Node.Name() {
		runs, err := ops.hooks.IsRunning(ctx, u)
		if err == nil && runs {
			err = fmt.Errorf("%s runs on %s already", u.Quote(), to)
		} else if err == nil {
			err = ops.units.RunsElsewhere(ctx, u, "handover "+u.ShellWord()+" "+to)
		}
		return shell.Refused(err)
	}

	if peer.IsZero() {
		return fmt.Errorf("%w: no node %q is connected; see: clsync nodes list", control.ErrRefused, to)
	}
	if peers, err := ops.tree.ConnectedPeers(ctx); err != nil || !slices.Contains(peers, peer) {
		return errors.Join(err, fmt.Errorf("%w: %s does not have tree %s", control.ErrRefused, to, ops.tree.Name))
	}
	if err := ops.tree.AwaitOpen(ctx, peer); err != nil {
		return fmt.Errorf("%w: %s cannot take it over: %w. Look at clsync status there", control.ErrRefused, to, err)
	}
	if dry {
		return shell.Refused((&operation{ops: ops, unit: u, peer: peer}).mayHandOver(ctx))
	}
	op, err := ops.reserve("handover", u, to)
	if err != nil {
		return err
	}
	op.peer = peer
	ops.begin(op, op.handOver)
	return nil
}

// HandBack hands a unit over to the peer that asks for it, and waits for the end of that.
func (ops *Operations) HandBack(ctx context.Context, u unit.Name, to signature.NodeID) error {
	op, err := ops.reserve("handover", u, ops.tree.Node.KnownName(to))
	if err != nil {
		return err
	}
	op.peer = to
	return ops.await(ctx, op, op.handOver)
}

// handOver moves a unit's workload to the peer:
//
//  1. Check the preconditions on both nodes.
//  2. Replicate most changes while it runs (the hot pass).
//  3. Freeze it and replicate the rest.
//  4. Release the lease, and have the peer start it.
//  5. Stop the frozen workload here.
//
// After a failure before step 4 it resumes here. For later failures see recover.go.
func (op *operation) handOver(ctx context.Context) (err error) {
	ops := op.ops
	if err := op.phase("check", func() error { return op.check(ctx) }); err != nil {
		return err
	}
	if err := op.phase("hot pass", func() error { return op.hotPass(ctx, op.peer) }); err != nil {
		return err
	}
	delta := func(ctx context.Context) error {
		if err := op.phase("delta", func() error {
			return op.pass(ctx, []signature.NodeID{op.peer}, time.Duration(ops.tree.Config().FreezeMax), true)
		}); err != nil {
			return err
		}
		return op.writeNote(stageHanded)
	}
	if err := op.freezeAnd(ctx, delta); err != nil {
		return err
	}
	// From here on the workload may run on the peer. Only the peer's answer can tell.
	var notStarted error
	var undone signature.VersionVector
	if err := op.phase("start", func() error {
		// The peer claims the lease before it starts the workload.
		if notStarted = ops.units.ReleaseTo(ctx, op.unit, op.peer); notStarted != nil {
			return notStarted
		}
		r, err := ops.tree.Ask(ctx, op.peer, message.Ask{Verb: message.Start, Unit: string(op.unit), Timeout: startTimeout})
		if err == nil && !r.Yes {
			notStarted = errors.New(r.Text)
			if len(r.Body) > 0 { // empty if the peer did not get as far as trying
				var err error
				undone, err = message.DecodeKnown(r.Body)
				notStarted = errors.Join(notStarted, err)
			}
			return notStarted
		}
		return err
	}); err != nil {
		if notStarted == nil { // no answer: ask until the outcome is known
			if notStarted, err = op.askWhetherStarted(ctx); err != nil {
				return err
			}
		}
		if notStarted != nil {
			return op.failure(fmt.Errorf("%s did not take over: %w", ops.tree.Node.KnownName(op.peer), notStarted), op.takeBack(ctx, undone))
		}
	}
	return op.phase("stop", func() error { return op.stop(ctx) })
}

// check runs mayHandOver, and meanwhile makes points if the peer waits for one. A peer that has just
// returned is not ready without a point, and the maker is paused.
func (op *operation) check(ctx context.Context) error {
	checked, m := make(chan error, 1), op.ops.points.Maker(op.unit)
	go func() { checked <- op.mayHandOver(ctx) }()
	for rest := shell.AskPause; ; {
		select {
		case err := <-checked:
			return err
		case <-time.After(rest):
		}
		if !m.Active() || op.ops.tree.Node.IsFirstRelease(op.peer) {
			continue
		}
		if r, err := op.ops.points.Ask(ctx, op.peer, op.unit, message.PointOnDisk, nil); err == nil && r.Waits != "" {
			m.MakeNow(ctx)
			rest = askAgain
		}
	}
}

// mayHandOver checks the preconditions of a handover on both nodes.
func (op *operation) mayHandOver(ctx context.Context) error {
	ops := op.ops
	for _, h := range []string{workload.Freeze, workload.Thaw, workload.Stop, workload.Running} {
		if !ops.tree.HasHook(h) {
			return workload.MissingHook(h, ops.tree.Name)
		}
	}
	runs, err := ops.hooks.IsRunning(ctx, op.unit)
	if err == nil && runs && ops.tree.Config().Lease {
		var holds bool
		ops.units.AwaitResumed(ctx, op.unit)
		if holds, err = ops.units.Leases.Holds(ctx, ops.tree.Name, op.unit); err == nil && !holds {
			err = fmt.Errorf("the lease of %s is not held on %s: clsync units claim %s", op.unit.Quote(), ops.tree.Node.Name(), op.unit.ShellWord())
		}
	}
	if err == nil && !runs {
		err = ops.units.RunsElsewhere(ctx, op.unit, "handover "+op.unit.ShellWord()+" NODE")
	}
	if err != nil {
		return err
	}
	if err := ops.root.WhyStopped(); err != nil {
		return fmt.Errorf("%w. To go on without its last changes, end %s there and start it on another node", err, op.unit.Quote())
	}
	_, err = ops.tree.Request(ctx, op.peer, message.Ask{Verb: message.Ready, Unit: string(op.unit), Timeout: time.Minute})
	return err
}

// freezeAnd freezes the unit and runs f. If that fails or exceeds freeze_max, it thaws the unit.
// Otherwise the unit stays frozen.
func (op *operation) freezeAnd(ctx context.Context, f func(context.Context) error) error {
	ops := op.ops
	if op.wasFrozen = op.isFrozenByOthers(ctx); !op.wasFrozen {
		if err := op.writeNote(stageFrozen); err != nil {
			return err
		}
	}
	// The unit may be frozen as soon as the hook starts, so the limit includes the hook.
	bound := time.Duration(ops.tree.Config().FreezeMax)
	limited, cancel := context.WithTimeoutCause(ctx, bound, fmt.Errorf("frozen for more than freeze_max, %s", bound))
	defer cancel()
	err := op.phase("freeze", func() error {
		err := ops.hooks.Run(limited, workload.Freeze, op.unit, ops.tree.Node.KnownName(op.peer))
		if err != nil && limited.Err() != nil {
			err = fmt.Errorf("%w: %w", context.Cause(limited), err)
		}
		return err
	})
	if err == nil {
		err = f(limited)
	}
	if err == nil {
		return nil
	}
	back := op.phase("thaw", func() error { return op.thaw(ctx) })
	if !errors.Is(err, errLost) {
		return op.failure(err, back)
	}
	if runs, unknown := ops.hooks.IsRunning(ctx, op.unit); unknown == nil && !runs { // a loser is stopped, and then cannot be thawed
		ops.dropNote()
		return err
	}
	return errors.Join(err, back)
}

// thaw resumes the workload, even if ctx has ended. What somebody else has frozen stays so.
func (op *operation) thaw(ctx context.Context) error {
	if op.wasFrozen {
		op.ops.dropNote()
		return nil
	}
	err := op.ops.hooks.Run(context.WithoutCancel(ctx), workload.Thaw, op.unit, "")
	if err != nil {
		return fmt.Errorf("%w; %s STANDS FROZEN on %s. Mend what the hook says; then, there: systemctl restart clsync, which lets it go", err, op.unit.Quote(), op.ops.tree.Node.Name())
	}
	op.ops.dropNote()
	return nil
}

// stop ends the frozen workload here, once the unit runs elsewhere.
func (op *operation) stop(ctx context.Context) error {
	op.ops.points.Maker(op.unit).HandedOver()
	err := op.ops.hooks.Run(context.WithoutCancel(ctx), workload.Stop, op.unit, "")
	if err != nil {
		return fmt.Errorf("%w; %s runs on %s and STANDS FROZEN on %s, where it must not go on. Mend what the hook says; then, there: systemctl restart clsync, which ends it", err, op.unit.Quote(), op.ops.tree.Node.KnownName(op.peer), op.ops.tree.Node.Name())
	}
	op.ops.dropNote()
	op.ops.units.NoteMove(op.unit, "handed over to %s", op.ops.tree.Node.KnownName(op.peer))
	return shell.UnlessDone(ctx, op.ops.points.Maker(op.unit).Stopped(ctx))
}
