package keep

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/clsync/clsync/node/control"
	"github.com/clsync/clsync/node/shell"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/clock"
	"github.com/clsync/clsync/signature/inspect"
	"github.com/clsync/clsync/transfer/disk"
)

// The conflict store is reviewed when its next entry expires, within these bounds. A large one takes
// long to read, so while no entry comes or goes the upper bound is retainRest.
const (
	retainSoonest = time.Second
	retainLatest  = 10 * time.Minute
	retainRest    = 24 * time.Hour
)

// retainInputs are what a review depends on, apart from the time.
type retainInputs struct {
	changes uint64
	age     time.Duration
	size    int64
}

// Retain keeps the conflict store within its limits, until ctx ends. It reads beside the job goroutine,
// so that no change waits for it.
func (st *Store) Retain(ctx context.Context) error {
	// The first job runs after the recovery from a crash.
	if st.tree.RunJob(ctx, func(context.Context) error { return nil }) != nil {
		return nil // the tree has ended
	}
	var last retainInputs
	var next time.Duration // in run time
	for {
		cfg := st.tree.Config()
		if st.incomplete.Load() {
			_ = st.tree.RunJob(ctx, func(ctx context.Context) error { st.ReadCatalog(ctx); return nil }) // it fails only at shutdown
		}
		if now := (retainInputs{st.changeCount(), time.Duration(cfg.KeepFor), int64(cfg.KeepSize)}); now != last || st.RunTime() >= next {
			wait := st.review(ctx, now.age, now.size)
			last, next = now, st.RunTime()+wait
		}
		pause := min(next-st.RunTime(), retainLatest)
		if st.incomplete.Load() {
			pause = min(pause, max(retainSoonest, time.Since(st.began))) // twice as long each time
		}
		select {
		case <-ctx.Done():
			return nil
		case <-st.reloaded:
		case <-time.After(clock.OnBeat(pause)):
		}
	}
}

// Reloaded applies new limits at once: whoever lowers them may need the room now.
func (st *Store) Reloaded() { shell.Wake(st.reloaded) }

// review drops the entries older than keep_for and then, oldest first, those beyond keep_size. It
// spares snapshots, pinned variants, entries that an undecided conflict needs, and entries whose age
// is unknown because their note is lost. It returns when the next review is due.
func (st *Store) review(ctx context.Context, age time.Duration, size int64) time.Duration {
	all, err := st.Entries(ctx, "")
	if err != nil {
		if ctx.Err() == nil {
			st.tree.Log.Warn("conflict store cannot be read", "err", err)
		}
		return retainLatest
	}
	st.catchUp(all)
	kept, err := st.unpinned(slices.DeleteFunc(slices.Clone(all), isSnapshot))
	if err != nil {
		st.tree.Log.Warn("nothing is dropped from the conflict store", "err", err)
		return retainLatest
	}
	ran, dropped := st.RunTime(), map[string]bool{}
	next := due(kept, ran, age)
	for _, k := range surplus(kept, ran, age, size) {
		err := st.dropEntry(ctx, k)
		switch {
		case err == nil:
			dropped[k.ID] = true
			continue
		case ctx.Err() != nil || errors.Is(err, shell.ErrTreeEnded):
			return retainLatest
		case !errors.Is(err, control.ErrRefused) && !errors.Is(err, disk.ErrNoConflict):
			st.tree.Log.Warn("not dropped from the conflict store", "path", k.Path.Quote(), "id", k.ID, "err", err)
		}
		next = min(next, retainLatest)
	}
	if len(dropped) > 0 {
		cfg := st.tree.Config()
		st.tree.Log.Info("dropped from the conflict store", "entries", len(dropped), "keep_for", cfg.KeepFor.String(), "keep_size", cfg.KeepSize.String())
		st.root.NoteKept(slices.DeleteFunc(all, func(k disk.Conflict) bool { return dropped[k.ID] }))
	}
	return next
}

// due returns the time until surplus may judge one of the entries differently.
func due(kept []disk.Conflict, ran, age time.Duration) time.Duration {
	next := retainRest
	for _, k := range kept {
		after := func(age time.Duration) {
			if left := age - (ran - k.Note.Ran); age > 0 && k.Note.Ran > 0 && left >= 0 {
				next = min(next, max(left, retainSoonest))
			}
		}
		after(staysFor(k, age))
		if k.Sig.Type == signature.Folder {
			after(variantStays)
		}
		if k.Case == EmptiedCase && ran-k.Note.Ran < emptiedEvery {
			next = min(next, retainLatest) // there may be one for each second, and thinning is not urgent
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
func space(k disk.Conflict) int64 { return k.Space() + 8<<10 }

// dropEntry removes one entry for good. That is a job, so that no conflict comes to rely on the entry meanwhile. A folder
// is removed beforehand: no conflict needs it, and all changes would wait for its files.
func (st *Store) dropEntry(ctx context.Context, k disk.Conflict) error {
	remove := func(ctx context.Context, how func(*disk.Tree, string) error) error {
		return st.root.Use(ctx, func(_ *inspect.Root, d *disk.Tree) error { return how(d, k.ID) })
	}
	isFolder := k.Sig.Type == signature.Folder
	if isFolder {
		if err := st.mayDrop(ctx, k); err != nil {
			return err
		}
		if err := remove(ctx, (*disk.Tree).RemoveKeptFolder); err != nil {
			return err
		}
	}
	return st.tree.RunJob(ctx, func(ctx context.Context) (err error) {
		if !isFolder {
			err = st.mayDrop(ctx, k)
		}
		if err == nil {
			err = remove(ctx, (*disk.Tree).RemoveConflict)
		}
		if err == nil {
			st.remove(k.ID)
		}
		return err
	})
}

// mayDrop refuses an entry that an undecided conflict or split may need.
func (st *Store) mayDrop(ctx context.Context, k disk.Conflict) error {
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
	return nil
}

// Drop removes an entry for good, at an operator's request.
func (st *Store) Drop(ctx context.Context, id string) error {
	k, err := st.listedEntry(ctx, id)
	if err != nil {
		return err
	}
	if err = st.dropEntry(ctx, k); err == nil && strings.HasPrefix(k.Case, variantCase) { // only variants are pinned
		err = st.tree.RunJob(ctx, func(ctx context.Context) error {
			left, err := st.Entries(ctx, k.Case+"/")
			if err != nil {
				return err
			}
			return st.unpin(k.Case, left)
		})
	}
	if err == nil && st.root.NoteDropped(k) {
		if _, err := st.Entries(ctx, ""); err != nil && ctx.Err() == nil { // it notes which entry is the largest now
			st.tree.Log.Warn("conflict store cannot be read", "err", err)
		}
	}
	return err
}
