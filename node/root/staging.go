package root

import (
	"context"
	"errors"
	"strconv"

	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/fail"
	"github.com/clsync/clsync/signature/inspect"
	"github.com/clsync/clsync/transfer/disk"
)

// ScratchBatch names a new staging folder for copies of local files.
func (dk *Disk) ScratchBatch(ctx context.Context) string {
	dk.AwaitCleared(ctx)
	return "s" + strconv.FormatUint(dk.scratch.Add(1), 10)
}

// AwaitCleared precedes each new batch, which ClearStaging would take for one from before the restart.
func (dk *Disk) AwaitCleared(ctx context.Context) {
	select {
	case <-dk.cleared:
	case <-ctx.Done():
	}
}

// BatchName names the staging folder of a fetch.
func BatchName(b uint64) string { return "b" + strconv.FormatUint(b, 10) }

// RemoveBatch removes a batch of which nothing is needed any more.
func (dk *Disk) RemoveBatch(ctx context.Context, batch string) {
	dk.With(ctx, func(r *inspect.Root) {
		d, err := dk.Open(r)
		if err == nil {
			defer d.Close()
			fail.Point(fail.Release)
			err = d.RemoveBatch(batch)
		}
		if err != nil {
			dk.tree.Log.Warn("staging cannot be cleared; done at the next start", "err", err)
		}
	})
}

// ClearStaging empties staging after a restart, except for the contents of interrupted points and for partial
// files. Before any new batch begins, it calls adopt for each partial file, and left for each batch that
// it found. It is called once.
func (dk *Disk) ClearStaging(ctx context.Context, staged []disk.StagedFile, adopt func(signature.Path), left func(batch string)) {
	defer close(dk.cleared)
	if err := dk.insist(ctx, func(d *disk.Tree) error {
		fail.Point(fail.Sweep)
		return d.Restage(ctx, staged)
	}); err != nil {
		dk.tree.Log.Error("an interrupted point may lack contents; they are asked for again", "err", err)
	}
	needed := map[string]bool{}
	for _, f := range staged {
		needed[f.Batch] = true
	}
	isNeeded := func(batch string) bool { return needed[batch] }
	if _, err := dk.WithPrivate(ctx, func(_ *inspect.Root, d *disk.Tree) error {
		partials, err := d.RecoverPartials(isNeeded)
		for _, p := range partials {
			needed[disk.PartialBatch(p)] = true
			adopt(p)
		}
		return err
	}); err != nil {
		dk.tree.Log.Warn("a transfer cannot be resumed; all is fetched", "err", err)
	}
	if err := dk.insist(ctx, func(d *disk.Tree) error {
		return d.Sweep(func(batch string) bool { left(batch); return isNeeded(batch) })
	}); err != nil {
		dk.tree.Log.Warn("staging cannot be cleared", "err", err)
	}
}

// SyncStaged makes the staged contents of a point durable.
func (dk *Disk) SyncStaged(ctx context.Context, name string, contents []replica.Staged) {
	err := dk.Use(ctx, func(r *inspect.Root, d *disk.Tree) error {
		staged := d.Staging()
		defer staged.Close()
		for _, s := range contents {
			if err := staged.CheckWritten(disk.StagedFile{Batch: BatchName(s.Batch), Path: s.Path}); err != nil {
				return err
			}
		}
		return SyncFS(r)
	})
	if err != nil && ctx.Err() == nil {
		dk.tree.Log.Error("a point cannot be made durable; the last one stays", "unit", signature.Quote(name), "err", err)
	}
	dk.tree.Post(ctx, replica.Synced{Unit: name, OK: err == nil})
}

// Discard removes staged contents that were superseded.
func (dk *Disk) Discard(ctx context.Context, all []replica.Staged) {
	err := dk.Use(ctx, func(_ *inspect.Root, d *disk.Tree) (err error) {
		staged := d.Staging()
		defer staged.Close()
		for _, s := range all {
			err = errors.Join(err, staged.Remove(disk.StagedFile{Batch: BatchName(s.Batch), Path: s.Path}))
		}
		return err
	})
	if err != nil && ctx.Err() == nil {
		dk.tree.Log.Warn("staging cannot be cleared; done with the next point", "err", err)
	}
}
