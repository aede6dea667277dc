package keep

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/clsync/clsync/node/control"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/inspect"
	"github.com/clsync/clsync/transfer/disk"
)

// Retain runs when the next entry expires, within these bounds.
const (
	retainSoonest = time.Second
	retainLatest  = 10 * time.Minute
)

// Retain drops the entries older than keep_for and then, oldest first, those beyond keep_size. It
// spares snapshots, pinned variants, entries that an undecided conflict needs, and entries whose age
// is unknown because their note is lost. It runs in the job goroutine, and returns when to run next.
func (st *Store) Retain(ctx context.Context) time.Duration {
	cfg := st.tree.Config()
	kept, err := st.Entries(ctx)
	if err != nil {
		st.tree.Log.Warn("conflict store cannot be read", "err", err)
		return retainLatest
	}
	if kept, err = st.unpinned(slices.DeleteFunc(kept, isSnapshot)); err != nil {
		st.tree.Log.Warn("nothing is dropped from the conflict store", "err", err)
		return retainLatest
	}
	old := surplus(kept, st.RunTime(), time.Duration(cfg.KeepFor), int64(cfg.KeepSize))
	dropped := 0
	for _, k := range old {
		switch err := st.dropEntry(ctx, k); {
		case err == nil:
			dropped++
		case ctx.Err() != nil:
			return retainLatest
		case !errors.Is(err, control.ErrRefused):
			st.tree.Log.Warn("not dropped from the conflict store", "path", k.Path.Quote(), "id", k.ID, "err", err)
		}
	}
	if dropped > 0 {
		st.tree.Log.Info("dropped from the conflict store", "entries", dropped, "keep_for", cfg.KeepFor.String(), "keep_size", cfg.KeepSize.String())
		st.ReadCatalog(ctx) // another entry may have a content that was dropped
	}
	return due(kept, st.RunTime(), time.Duration(cfg.KeepFor))
}

// due returns the time until the next entry expires. An expired entry that is still needed is tried
// again after retainLatest.
func due(kept []disk.Conflict, ran, age time.Duration) time.Duration {
	next := retainLatest
	for _, k := range kept {
		age := staysFor(k, age)
		if left := age - (ran - k.Note.Ran); age > 0 && k.Note.Ran > 0 && left >= 0 {
			next = min(next, max(left, retainSoonest))
		}
	}
	return next
}

// variantStays is how long a losing variant is exempt from keep_size. A large one would otherwise be
// dropped before anybody had seen it.
const variantStays = 24 * time.Hour

// EmptiedCase is the conflict store's folder for contents that an empty file replaced. They stay only
// for emptiedFor, because they are common: most programs truncate a file to save it, and peers of an
// earlier release replicate that moment. Entries older than emptiedEvery are thinned out to one per
// path and emptiedEvery.
const (
	EmptiedCase  = "emptied"
	emptiedFor   = 7 * 24 * time.Hour
	emptiedEvery = time.Hour
)

// staysFor returns how long an entry stays if keep_for is age.
func staysFor(k disk.Conflict, age time.Duration) time.Duration {
	if k.Case == EmptiedCase {
		return emptiedFor
	}
	return age
}

// crowded returns the IDs of the EmptiedCase entries that are to be thinned out.
func crowded(kept []disk.Conflict, ran time.Duration) map[string]bool {
	last, drop := map[signature.Path]time.Duration{}, map[string]bool{}
	for _, k := range kept { // the oldest first
		if k.Case != EmptiedCase || k.Note.Ran == 0 || ran-k.Note.Ran < emptiedEvery {
			continue
		}
		if before, ok := last[k.Path]; ok && k.Note.Ran-before < emptiedEvery {
			drop[k.ID] = true
		} else {
			last[k.Path] = k.Note.Ran
		}
	}
	return drop
}

// surplus returns the entries beyond age or size: those of EmptiedCase first, then the oldest. Zero
// means no limit. Age is counted in the tree's run time, so that correcting a wrong clock does not
// expire new entries.
func surplus(kept []disk.Conflict, ran, age time.Duration, size int64) (old []disk.Conflict) {
	young := func(k disk.Conflict) bool {
		return k.Sig.Type == signature.Folder && k.Note.Ran > 0 && ran-k.Note.Ran < variantStays
	}
	kept = slices.DeleteFunc(slices.Clone(kept), func(k disk.Conflict) bool { return k.Note.When == 0 })
	slices.SortFunc(kept, func(a, b disk.Conflict) int {
		if x, y := a.Case == EmptiedCase, b.Case == EmptiedCase; x != y {
			if x {
				return -1
			}
			return 1
		}
		return cmp.Compare(a.Note.When, b.Note.When)
	})
	crowd := crowded(kept, ran)
	var sum int64
	for _, k := range kept {
		if !young(k) {
			sum += space(k)
		}
	}
	for _, k := range kept {
		age := staysFor(k, age)
		expired := crowd[k.ID] || age > 0 && k.Note.Ran > 0 && ran-k.Note.Ran > age
		overSize := size > 0 && sum > size && !young(k)
		if !expired && !overSize {
			continue
		}
		if old = append(old, k); !young(k) {
			sum -= space(k)
		}
	}
	return old
}

// space is about what an entry takes: its content, and a few blocks for the rest.
func space(k disk.Conflict) int64 { return k.Size + 8<<10 }

// dropEntry removes one entry for good.
func (st *Store) dropEntry(ctx context.Context, k disk.Conflict) error {
	needed, split := false, false
	u, inUnit := st.tree.UnitOf(k.Path)
	err := st.tree.Call(ctx, func() { needed, split = st.tree.Core().Needs(k.Path, k.Sig), inUnit && st.tree.Core().Undecided(u) })
	if err != nil {
		return err
	}
	if split {
		return fmt.Errorf("%w: the split brain of unit %s is not decided yet, and until then all that is kept of it stays. Look: clsync units show %s", control.ErrRefused, signature.Quote(u), signature.ShellWord(u))
	}
	if needed {
		return fmt.Errorf("%w: the conflict about %s is not decided yet, and this is one of its states", control.ErrRefused, k.Path.Quote())
	}
	ok, err := st.root.WithPrivate(ctx, func(_ *inspect.Root, d *disk.Tree) error { return d.RemoveConflict(k.ID) })
	if !ok {
		return ctx.Err()
	}
	if err == nil {
		st.remove(k.ID, k.Sig.Hash)
	}
	return err
}

// Drop removes an entry for good, at an operator's request.
func (st *Store) Drop(ctx context.Context, id string) error {
	kept, err := st.Entries(ctx)
	if err != nil {
		return err
	}
	for _, k := range kept {
		if k.ID != id {
			continue
		}
		// Only the job goroutine changes the store.
		return st.tree.RunJob(ctx, func(ctx context.Context) error {
			err := st.dropEntry(ctx, k)
			if err == nil {
				st.ReadCatalog(ctx)
				var left []disk.Conflict
				if left, err = st.Entries(ctx); err == nil && ctx.Err() == nil {
					err = st.unpin(k.Case, left)
				}
			}
			return err
		})
	}
	return fmt.Errorf("%w: conflict %s of tree %s", control.ErrNotFound, id, st.tree.Name)
}
