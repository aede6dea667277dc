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
	"github.com/clsync/clsync/signature/clock"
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
	if err := ops.units.AwaitHeads(ctx); err != nil {
		return err
	}
	if open, err := ops.tree.OpenPeers(ctx); err != nil || !slices.Contains(open, peer) {
		return errors.Join(err, fmt.Errorf("%w: %s does not have tree %s", control.ErrRefused, to, ops.tree.Name))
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

// handOver moves what runs in a unit to another node: a hot pass while it runs, freeze,
// the last changes, start there, stop here. Until the peer has been told to start it,
// any failure lets it go on here.
func (op *operation) handOver(ctx context.Context) (err error) {
	ops := op.ops
	if err := op.phase("check", func() error { return op.check(ctx) }); err != nil {
		return err
	}
	if err := op.phase("hot pass", func() error { return op.hotPass(ctx, op.peer) }); err != nil {
		return err
	}
	still := func(ctx context.Context) error {
		if err := op.phase("delta", func() error {
			return op.pass(ctx, []signature.NodeID{op.peer}, time.Duration(ops.tree.Config().FreezeMax), true)
		}); err != nil {
			return err
		}
		return ops.writeNote(handoverNote{op.unit, op.peer.String(), stageHanded})
	}
	if err := op.freezeAnd(ctx, still); err != nil {
		return err
	}
	// From here on it may run there. Only an answer tells.
	var started error
	var undone signature.VersionVector
	if err := op.phase("start", func() error {
		// The peer claims the lease before it starts the workload.
		if started = ops.units.ReleaseTo(ctx, op.unit, op.peer); started != nil {
			return started
		}
		r, err := ops.tree.Ask(ctx, op.peer, message.Ask{Verb: message.Start, Unit: string(op.unit), Patience: startTimeout})
		if err == nil && !r.Yes {
			started = errors.New(r.Text)
			if len(r.Body) > 0 { // a peer that could not begin says nothing
				var err error
				undone, err = message.DecodeKnown(r.Body)
				started = errors.Join(started, err)
			}
			return started
		}
		return err
	}); err != nil {
		if started == nil { // not known: ask until it is
			if started, err = op.askWhetherStarted(ctx); err != nil {
				return err
			}
		}
		if started != nil {
			return op.failure(fmt.Errorf("%s did not take over: %w", ops.tree.Node.KnownName(op.peer), started), op.takeBack(ctx, undone))
		}
	}
	return op.phase("stop", func() error { return op.stop(ctx) })
}

// check is mayHand. A peer that has just come back is ready only after a point, which no other
// goroutine makes now.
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

// mayHandOver makes sure that all is there that a handover needs, on both nodes.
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
	_, err = ops.tree.Request(ctx, op.peer, message.Ask{Verb: message.Ready, Unit: string(op.unit), Patience: time.Minute})
	return err
}

// hotPass brings the peers near, while the unit runs. What is written is given to the disk,
// too: the freeze hook does so again, and has little left to do.
func (op *operation) hotPass(ctx context.Context, peers ...signature.NodeID) (err error) {
	if err = op.pass(ctx, peers, hotTimeout, false); err != nil {
		return err
	}
	return op.ops.root.Sync(ctx)
}

// pass waits until all that has changed in the unit stands on the disks of these peers. While
// the unit runs, staging is enough where it lands by points.
func (op *operation) pass(ctx context.Context, peers []signature.NodeID, bound time.Duration, quiet bool) error {
	ops := op.ops
	ctx, cancel := context.WithTimeoutCause(ctx, bound, fmt.Errorf("not done within %s", bound))
	defer cancel()
	m, at := ops.points.Maker(op.unit), clock.Now()
	var k signature.VersionVector
	var err error
	if quiet {
		k, err = m.RecordFrozen(ctx, at)
	} else {
		if m.Active() {
			_, err = m.ReadAhead(ctx)
		}
		if err == nil {
			k, err = ops.units.RecordChanges(ctx, op.unit, false)
		}
	}
	if err != nil {
		return err
	}
	answers := make(chan error, len(peers))
	for _, id := range peers {
		go func() {
			if !quiet && m.Active() && !ops.tree.Node.IsFirstRelease(id) {
				answers <- ops.points.AwaitStep(ctx, id, op.unit, message.PointStaged, k)
				return
			}
			_, err := ops.tree.Request(ctx, id, message.Ask{Verb: message.Applied, Unit: string(op.unit), Patience: bound, Known: k})
			answers <- err
		}()
	}
	for range peers {
		err = errors.Join(err, <-answers)
	}
	if err == nil && quiet {
		m.NoteSafe(at)
	}
	return err
}

// freezeAnd freezes the unit and runs f. If that fails, or takes longer than freeze_max, the
// unit is let go on; otherwise it stays frozen.
func (op *operation) freezeAnd(ctx context.Context, f func(context.Context) error) error {
	ops := op.ops
	if err := ops.writeNote(handoverNote{op.unit, op.peer.String(), stageFrozen}); err != nil {
		return err
	}
	// From when the program begins the unit may stand still.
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
	if err != nil {
		return op.failure(err, op.phase("thaw", func() error { return op.thaw(ctx) }))
	}
	return nil
}

// thaw lets the unit go on, also when what was done has been given up.
func (op *operation) thaw(ctx context.Context) error {
	err := op.ops.hooks.Run(context.WithoutCancel(ctx), workload.Thaw, op.unit, "")
	if err != nil {
		return fmt.Errorf("%w; %s STANDS FROZEN on %s. Mend what the hook says; then, there: systemctl restart clsync, which lets it go", err, op.unit.Quote(), op.ops.tree.Node.Name())
	}
	op.ops.dropNote()
	return nil
}

// stop ends what was handed over and still stands frozen here.
func (op *operation) stop(ctx context.Context) error {
	err := op.ops.hooks.Run(context.WithoutCancel(ctx), workload.Stop, op.unit, "")
	if err != nil {
		return fmt.Errorf("%w; %s runs on %s and STANDS FROZEN on %s, where it must not go on. Mend what the hook says; then, there: systemctl restart clsync, which ends it", err, op.unit.Quote(), op.ops.tree.Node.KnownName(op.peer), op.ops.tree.Node.Name())
	}
	op.ops.dropNote()
	op.ops.units.NoteMove(op.unit, "handed over to %s", op.ops.tree.Node.KnownName(op.peer))
	return shell.UnlessDone(ctx, op.ops.points.Maker(op.unit).Stopped(ctx))
}
