package keep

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

// onSpared runs f on what is kept of deletions, the oldest first, if there is any.
func (st *Store) onSpared(ctx context.Context, f func(*inspect.Root, *disk.Tree, []disk.Spared) error) {
	st.root.With(ctx, func(r *inspect.Root) {
		d, err := st.root.Open(r)
		if err == nil {
			defer d.Close()
			var all []disk.Spared
			if all, err = d.Spared(); err == nil && len(all) > 0 {
				err = f(r, d, all)
			}
		}
		if err != nil {
			st.tree.Log.Warn("deletions that are kept for a while", "err", err)
		}
	})
}

// dropSpared lets go of what nobody will want back any more.
func (st *Store) dropSpared(ctx context.Context) {
	st.onSpared(ctx, func(r *inspect.Root, d *disk.Tree, all []disk.Spared) error {
		pulled := false
		if err := st.tree.Call(ctx, func() { pulled = st.tree.Core().Braked().Paths > 0 }); err != nil || pulled {
			return nil // at the end it is left to the next life
		}
		for _, s := range all {
			room, _, err := st.root.Room(r, false)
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

// ForgetSpared lets go of all of it: the deletions are meant.
func (st *Store) ForgetSpared(ctx context.Context) {
	st.onSpared(ctx, func(_ *inspect.Root, d *disk.Tree, all []disk.Spared) error {
		var errs []error
		for _, s := range all {
			errs = append(errs, d.DropSpared(s))
		}
		return errors.Join(errs...)
	})
}

// CountSpared counts the deletions that had landed before the brake was pulled and can be
// taken back.
func (st *Store) CountSpared(ctx context.Context) (n int64) {
	if _, _, reason := st.root.State(); reason != nil {
		return 0 // nobody can look
	}
	st.onSpared(ctx, func(_ *inspect.Root, _ *disk.Tree, all []disk.Spared) error {
		for _, s := range all {
			n += int64(s.Files)
		}
		return nil
	})
	var deleted map[signature.Path]bool
	if err := st.tree.Call(ctx, func() { deleted = st.tree.Core().RecentlyDeleted() }); err == nil && deleted != nil {
		n = min(n, int64(len(deleted)))
	}
	return n
}

// hintsAtOnce bounds the paths of one hint.
const hintsAtOnce = 4096

// Undelete puts back what has gone by deletions of others, as a user would: all nodes get it.
// lost names it; nil: all that is kept.
func (st *Store) Undelete(ctx context.Context, deleted map[signature.Path]bool) {
	var back []signature.Path
	st.onSpared(ctx, func(_ *inspect.Root, d *disk.Tree, all []disk.Spared) (err error) {
		back, err = d.Undelete(ctx, func(p signature.Path) bool { return deleted == nil || deleted[p] })
		errs := []error{err}
		for _, s := range all {
			if err == nil {
				errs = append(errs, d.DropSpared(s))
			}
		}
		return errors.Join(errs...)
	})
	st.tree.Log.Info("deletions taken back", "paths", len(back))
	slices.Sort(back)                                   // folders first
	for some := range slices.Chunk(back, hintsAtOnce) { // the monitor leaves out what our own process did
		st.tree.Post(ctx, replica.Hinted{Paths: some})
	}
}
