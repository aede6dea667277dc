package node

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/inspect"
	"github.com/clsync/clsync/transfer/disk"
)

// What others delete is kept beside the tree for sparedFor: if the brake is pulled by then,
// that was perhaps part of a mistake, and a person can have it back with the rest. It makes
// room where the reserve of the file system is touched.
const sparedFor = 5 * time.Minute

// spares tells whether deletions of others are kept for a while.
func (t *tree) spares() bool {
	c := t.cfg.Load()
	return c.BrakePercent < 100 && !c.ReceiveOnly
}

// onSpared runs f on what is kept of deletions, the oldest first, if there is any.
func (t *tree) onSpared(ctx context.Context, f func(*inspect.Root, *disk.Tree, []disk.Spared) error) {
	t.root.with(ctx, func(r *inspect.Root) {
		d, err := t.openDisk(r)
		if err == nil {
			defer d.Close()
			var all []disk.Spared
			if all, err = d.Spared(); err == nil && len(all) > 0 {
				err = f(r, d, all)
			}
		}
		if err != nil {
			t.log.Warn("deletions that are kept for a while", "err", err)
		}
	})
}

// dropSpared lets go of what nobody will want back any more.
func (t *tree) dropSpared(ctx context.Context) {
	t.onSpared(ctx, func(r *inspect.Root, d *disk.Tree, all []disk.Spared) error {
		pulled := false
		if err := t.call(ctx, func() { pulled = t.core.Braked().Paths > 0 }); err != nil || pulled {
			return nil // at the end it is left to the next life
		}
		for _, s := range all {
			room, _, err := t.room(r, false)
			if err != nil {
				return err
			}
			if age := time.Since(s.When); age >= 0 && age < sparedFor && room > 0 {
				return nil
			}
			if err := d.DropSpared(s); err != nil {
				return err
			}
		}
		return nil
	})
}

// forgetSpared lets go of all of it: the deletions are meant.
func (t *tree) forgetSpared(ctx context.Context) {
	t.onSpared(ctx, func(_ *inspect.Root, d *disk.Tree, all []disk.Spared) error {
		var errs []error
		for _, s := range all {
			errs = append(errs, d.DropSpared(s))
		}
		return errors.Join(errs...)
	})
}

// sparedNow counts the deletions that had landed before the brake was pulled and can be
// taken back.
func (t *tree) sparedNow(ctx context.Context) (n int64) {
	if _, _, reason := t.root.state(); reason != nil {
		return 0 // nobody can look
	}
	t.onSpared(ctx, func(_ *inspect.Root, _ *disk.Tree, all []disk.Spared) error {
		for _, s := range all {
			n += int64(s.Files)
		}
		return nil
	})
	var lost map[signature.Path]bool
	if err := t.call(ctx, func() { lost = t.core.RecentlyDeleted() }); err == nil && lost != nil {
		n = min(n, int64(len(lost)))
	}
	return n
}

// hintsAtOnce bounds the paths of one hint.
const hintsAtOnce = 4096

// undelete puts back what has gone by deletions of others, as a user would: all nodes get it.
// lost names it; nil: all that is kept.
func (t *tree) undelete(ctx context.Context, lost map[signature.Path]bool) {
	var back []signature.Path
	t.onSpared(ctx, func(_ *inspect.Root, d *disk.Tree, all []disk.Spared) (err error) {
		back, err = d.Undelete(ctx, func(p signature.Path) bool { return lost == nil || lost[p] })
		errs := []error{err}
		for _, s := range all {
			if err == nil {
				errs = append(errs, d.DropSpared(s))
			}
		}
		return errors.Join(errs...)
	})
	t.log.Info("deletions taken back", "paths", len(back))
	slices.Sort(back)                                   // folders first
	for some := range slices.Chunk(back, hintsAtOnce) { // the monitor leaves out what our own process did
		t.post(ctx, replica.Hinted{Paths: some})
	}
}
