package handover

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/clsync/clsync/node/shell"
	"github.com/clsync/clsync/node/unit"
	"github.com/clsync/clsync/node/workload"
	"github.com/clsync/clsync/signature"
)

// Checkpoint begins to bring one consistent state of a unit to all peers.
func (ops *Operations) Checkpoint(ctx context.Context, u unit.Name, dry bool) error {
	if err := ops.root.RefuseIfStopped(); err != nil {
		return err
	}
	if dry {
		_, err := ops.mayCheckpoint(ctx, u)
		return shell.Refused(err)
	}
	op, err := ops.reserve("checkpoint", u, "")
	if err != nil {
		return err
	}
	ops.begin(op, op.checkpoint)
	return nil
}

// mayCheckpoint checks the preconditions of a checkpoint, and returns the peers that would get it.
func (ops *Operations) mayCheckpoint(ctx context.Context, u unit.Name) ([]signature.NodeID, error) {
	for _, h := range []string{workload.Freeze, workload.Thaw} {
		if !ops.tree.HasHook(h) {
			return nil, workload.MissingHook(h, ops.tree.Name)
		}
	}
	if ops.tree.HasHook(workload.Running) {
		if runs, err := ops.hooks.IsRunning(ctx, u); err != nil || !runs {
			return nil, errors.Join(err, ops.units.RunsElsewhere(ctx, u, "checkpoint "+u.ShellWord()))
		}
	}
	peers, err := ops.tree.ConnectedPeers(ctx)
	peers = slices.DeleteFunc(peers, func(id signature.NodeID) bool { return ops.tree.AwaitOpen(ctx, id) != nil })
	if err == nil && len(peers) == 0 {
		err = errors.New("no peer is connected, or the tree has not started on any: there is nobody to keep a checkpoint")
	}
	return peers, err
}

// checkpoint freezes a unit until all connected peers have applied its state.
func (op *operation) checkpoint(ctx context.Context) error {
	ops := op.ops
	peers, err := ops.mayCheckpoint(ctx, op.unit)
	if err != nil {
		return err
	}
	if err := op.phase("hot pass", func() error { return op.hotPass(ctx, peers...) }); err != nil {
		return err
	}
	bound := time.Duration(ops.tree.Config().FreezeMax)
	if err := op.freezeAnd(ctx, func(ctx context.Context) error {
		return op.phase("delta", func() error { return op.pass(ctx, peers, bound, true) })
	}); err != nil {
		return err
	}
	return op.phase("thaw", func() error { return op.thaw(ctx) })
}
