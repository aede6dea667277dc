package handover

import (
	"context"
	"errors"
	"fmt"

	"github.com/clsync/clsync/node/control"
	"github.com/clsync/clsync/node/point"
	"github.com/clsync/clsync/node/shell"
	"github.com/clsync/clsync/node/unit"
	"github.com/clsync/clsync/node/workload"
	"github.com/clsync/clsync/signature/inspect"
	"github.com/clsync/clsync/transfer/disk"
	"github.com/clsync/clsync/transfer/message"
)

// Snapshot begins to keep the present state of a unit under a name.
func (ops *Operations) Snapshot(ctx context.Context, u unit.Name, snapshot string, dry bool) error {
	if !message.TreeName(snapshot) {
		return fmt.Errorf("%w: %q cannot name a snapshot: take up to 64 letters, digits, dots, dashes and underscores, as in before-upgrade", control.ErrRefused, snapshot)
	}
	switch k, err := ops.findKept(ctx, u, control.SnapshotCase+snapshot); {
	case err == nil:
		return fmt.Errorf("%w: %s has a snapshot %s. Take another name, or: clsync conflicts drop %s", control.ErrRefused, u.Quote(), snapshot, k.ID)
	case !errors.Is(err, control.ErrNotFound):
		return err
	case dry:
		return nil
	}
	op, err := ops.reserve("snapshot", u, "")
	if err == nil {
		ops.begin(op, func(ctx context.Context) error { return op.snapshot(ctx, snapshot) })
	}
	return err
}

// snapshot copies the unit while it runs, freezes it to copy what has changed since, and puts the copy
// into the conflict store.
func (op *operation) snapshot(ctx context.Context, name string) error {
	ops, m := op.ops, op.ops.points.Maker(op.unit)
	view := point.NewView(op.unit.Folder(), ops.root.ScratchBatch(ctx))
	defer ops.tree.QueueJob(func(ctx context.Context) { ops.root.RemoveBatch(ctx, view.Batch) })
	copyChanged := func(ctx context.Context, copy func(*inspect.Root, *disk.Tree) error) error {
		return ops.root.Use(ctx, func(r *inspect.Root, d *disk.Tree) error {
			if err := view.Walk(ctx, r, ops.tree.Ignored); err != nil {
				return err
			}
			if err := ops.root.RoomForCopy(r, view.Bytes); err != nil {
				return err
			}
			return copy(r, d)
		})
	}
	if err := op.phase("hot pass", func() error {
		s := point.Sync{Began: point.Now()}
		if err := ops.root.Sync(ctx); err != nil {
			return err
		}
		s.End = point.Now()
		if err := copyChanged(ctx, func(_ *inspect.Root, d *disk.Tree) error { return view.CopyAhead(ctx, d, s) }); err != nil {
			return err
		}
		return ops.root.Sync(ctx)
	}); err != nil {
		return err
	}
	delta := func(ctx context.Context) error {
		return op.phase("delta", func() error {
			return copyChanged(ctx, func(r *inspect.Root, d *disk.Tree) error { return view.Copy(ctx, r, d) })
		})
	}
	runs, err := ops.hooks.IsRunning(ctx, op.unit)
	switch {
	case err != nil:
	case !runs && (ops.tree.HasHook(workload.Running) || !m.Active()):
		err = ops.betweenPoints(ctx, op.unit, delta)
	case !ops.tree.HasHook(workload.Freeze) || !ops.tree.HasHook(workload.Thaw):
		err = fmt.Errorf("%s runs here, and tree %s has no hooks freeze and thaw: stop it first", op.unit.Quote(), ops.tree.Name)
	default:
		if err = op.freezeAnd(ctx, delta); err == nil {
			err = op.phase("thaw", func() error { return op.thaw(ctx) })
		}
	}
	if err != nil {
		return err
	}
	return op.phase("keep", func() error {
		return ops.root.Use(ctx, func(_ *inspect.Root, d *disk.Tree) error {
			id, err := d.KeepStaged(ctx, view.Folder, view.Items(), control.SnapshotCase+name, disk.Note{Why: "snapshot " + name, Ran: ops.kept.EntryTime()})
			if err == nil {
				ops.kept.ReadEntry(ctx, id)
			}
			return err
		})
	})
}

// betweenPoints runs f in the job goroutine, at a time when no point of the unit is partly applied.
func (ops *Operations) betweenPoints(ctx context.Context, u unit.Name, f func(context.Context) error) error {
	errApplying := errors.New("a point lands")
	for {
		err := ops.tree.RunJob(ctx, func(ctx context.Context) error {
			switch is, err := ops.points.Following(ctx, u); {
			case err != nil:
				return err
			case is.Applying:
				return errApplying
			case is.Follows && !is.Guarded():
				return fmt.Errorf("the copy of %s here is not consistent: do it on %s", u.Quote(), ops.tree.Node.KnownName(is.Run.Node))
			}
			return f(ctx)
		})
		if !errors.Is(err, errApplying) || !shell.Sleep(ctx, shell.AskPause) {
			return err
		}
	}
}
