package keep

import (
	"context"
	"errors"
	"time"

	"github.com/clsync/clsync/node/root"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/clock"
	"github.com/clsync/clsync/signature/inspect"
	"github.com/clsync/clsync/transfer/disk"
)

// sparedFor is how long files that peers deleted stay in the private folder. If the brake is pulled
// meanwhile, they may be part of the same mistake, and an operator can restore them with the rest. So they
// also stay for as long as the tree keeps shrinking.
// They go sooner if the file system reaches its reserve, or has no room for what waits.
const sparedFor = 5 * time.Minute

// tryOnSpared runs f on the spared deletions, oldest first, if there are any.
func (st *Store) tryOnSpared(ctx context.Context, f func(*inspect.Root, *disk.Tree, []disk.Spared) error) (err error) {
	ran := st.root.With(ctx, func(r *inspect.Root) {
		var d *disk.Tree
		if d, err = st.root.Open(r); err != nil {
			return
		}
		defer d.Close()
		var all []disk.Spared
		if all, err = d.Spared(); err == nil && len(all) > 0 {
			err = f(r, d, all)
		}
	})
	if !ran {
		return ctx.Err()
	}
	return err
}

// onSpared is tryOnSpared where nobody waits for the result.
func (st *Store) onSpared(ctx context.Context, f func(*inspect.Root, *disk.Tree, []disk.Spared) error) {
	if err := st.tryOnSpared(ctx, f); err != nil && ctx.Err() == nil {
		st.tree.Log.Warn("deletions that are kept for a while", "err", err)
	}
}

// expireFor is how long the removal of spared deletions keeps other jobs waiting. The rest is queued behind them.
var expireFor = 20 * time.Millisecond // tests lower it

// ExpireSpared removes the spared deletions that have expired, unless the brake is pulled. It reports
// whether any are left. It runs in the job goroutine.
func (st *Store) ExpireSpared(ctx context.Context) (left bool) {
	if st.expiryQueued {
		return true
	}
	st.onSpared(ctx, func(r *inspect.Root, d *disk.Tree, all []disk.Spared) error {
		left = true
		pulled, mayUndo, needed := false, false, int64(0)
		err := st.tree.Call(ctx, func() {
			core := st.tree.Core()
			if pulled, mayUndo = core.Braked().Paths > 0, core.MayUndo(); len(core.Stuck()) > 0 {
				needed = root.Space(core.State().PendingBytes)
			}
		})
		if err != nil || pulled {
			return nil // at shutdown, the next run does it
		}
		began := clock.Now()
		for i, s := range all {
			room, _, err := st.root.Room(r, needed > 0)
			if err != nil {
				return err
			}
			if age := time.Since(s.When); (mayUndo || age >= 0 && age < sparedFor) && room > needed {
				return nil
			}
			if i > 0 && room > needed && time.Since(began) >= expireFor {
				st.queueExpiry()
				return nil
			}
			if err := d.DropSpared(s); err != nil {
				return err
			}
		}
		left = false
		return nil
	})
	return left
}

func (st *Store) queueExpiry() {
	st.expiryQueued = true
	st.tree.QueueJob(func(ctx context.Context) {
		st.expiryQueued = false
		st.ExpireSpared(ctx)
	})
}

// ForgetSpared removes all spared deletions, after an operator has decided on them.
func (st *Store) ForgetSpared(ctx context.Context) {
	st.onSpared(ctx, func(_ *inspect.Root, d *disk.Tree, all []disk.Spared) error {
		var errs []error
		for _, s := range all {
			errs = append(errs, d.DropSpared(s))
		}
		return errors.Join(errs...)
	})
}

// CountSpared counts the deletions that were applied before the brake was pulled and can be undone.
func (st *Store) CountSpared(ctx context.Context) (n int64) {
	if _, _, reason := st.root.State(); reason != nil {
		return 0 // the root is unusable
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

// Undelete restores the given spared paths, or all if deleted is nil, and returns them. After an error the rest stays spared.
func (st *Store) Undelete(ctx context.Context, deleted map[signature.Path]bool) (back []signature.Path, err error) {
	err = st.tryOnSpared(ctx, func(_ *inspect.Root, d *disk.Tree, _ []disk.Spared) (err error) {
		back, err = d.Undelete(ctx, func(p signature.Path) bool { return deleted == nil || deleted[p] })
		return err
	})
	st.ReadCatalog(ctx) // some may have gone into the conflict store
	if err == nil {
		st.ForgetSpared(ctx)
	}
	return back, err
}
