package node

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

// The conflict store is looked over for what has been kept long enough when the first of
// it is due, within these bounds.
const (
	retainSoonest = time.Second
	retainLatest  = 10 * time.Minute
)

// retain drops what the conflict store has kept for longer than keep_for, and then,
// the oldest first, what is more than keep_size. What a conflict that is not decided
// still needs stays in any case, and so does an entry whose description was lost: nobody
// knows how old it is. It returns when to look again. It is run by the goroutine of the jobs.
func (t *tree) retain(ctx context.Context) time.Duration {
	cfg := t.cfg.Load()
	kept, err := t.conflicts(ctx)
	if err != nil {
		t.log.Warn("conflict store cannot be read", "err", err)
		return retainLatest
	}
	if kept, err = t.unpinned(slices.DeleteFunc(kept, isSnapshot)); err != nil {
		t.log.Warn("nothing is dropped from the conflict store", "err", err)
		return retainLatest
	}
	old := surplus(kept, t.ran(), time.Duration(cfg.KeepFor), int64(cfg.KeepSize))
	dropped := 0
	for _, k := range old {
		switch err := t.dropKept(ctx, k); {
		case err == nil:
			dropped++
		case ctx.Err() != nil:
			return retainLatest
		case !errors.Is(err, control.ErrRefused):
			t.log.Warn("not dropped from the conflict store", "path", k.Path.Quote(), "id", k.ID, "err", err)
		}
	}
	if dropped > 0 {
		t.log.Info("dropped from the conflict store", "entries", dropped, "keep_for", cfg.KeepFor.String(), "keep_size", cfg.KeepSize.String())
		t.findKept(ctx) // another entry may have a content that was dropped
	}
	return due(kept, t.ran(), time.Duration(cfg.KeepFor))
}

// due says in how long the next entry will have been kept too long. What has been already,
// and stays since it is needed, is tried again at the latest.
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

// ran is for how long the tree has run, in all its lives that the index remembers.
func (t *tree) ran() time.Duration { return t.ranBefore + time.Since(t.began) }

// variantStays is for how long keep_size does not count a unit's variant that has lost: one
// that is larger would be gone before anybody had looked at it.
const variantStays = 24 * time.Hour

// emptiedCase is the folder of the conflict store for what empty files have replaced, and
// emptiedFor how long that stays: most programs truncate a file to save it, and a peer of an
// earlier release tells of that moment each time. Of a file that this happens to again and
// again one content in each emptiedEvery stays after that time.
const (
	emptiedCase  = "emptied"
	emptiedFor   = 7 * 24 * time.Hour
	emptiedEvery = time.Hour
)

// staysFor says how long an entry stays where others do for age.
func staysFor(k disk.Conflict, age time.Duration) time.Duration {
	if k.Case == emptiedCase {
		return emptiedFor
	}
	return age
}

// crowded lists what empty files have replaced in too quick succession.
func crowded(kept []disk.Conflict, ran time.Duration) map[string]bool {
	last, drop := map[signature.Path]time.Duration{}, map[string]bool{}
	for _, k := range kept { // the oldest first
		if k.Case != emptiedCase || k.Note.Ran == 0 || ran-k.Note.Ran < emptiedEvery {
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

// surplus lists what is kept too long or is too much, the oldest first, and before all else
// what empty files have replaced. No age and no size means no bound. Age is time that the tree has run since: a clock that was wrong
// and is put right must not make old what was kept a moment ago.
func surplus(kept []disk.Conflict, ran, age time.Duration, size int64) (old []disk.Conflict) {
	young := func(k disk.Conflict) bool {
		return k.Sig.Type == signature.Folder && k.Note.Ran > 0 && ran-k.Note.Ran < variantStays
	}
	kept = slices.DeleteFunc(slices.Clone(kept), func(k disk.Conflict) bool { return k.Note.When == 0 })
	slices.SortFunc(kept, func(a, b disk.Conflict) int {
		if x, y := a.Case == emptiedCase, b.Case == emptiedCase; x != y {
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
		late := crowd[k.ID] || age > 0 && k.Note.Ran > 0 && ran-k.Note.Ran > age
		much := size > 0 && sum > size && !young(k)
		if !late && !much {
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

// dropKept removes one entry for good.
func (t *tree) dropKept(ctx context.Context, k disk.Conflict) error {
	needed, split := false, false
	u, inUnit := t.unitOf(k.Path)
	err := t.call(ctx, func() { needed, split = t.core.Needs(k.Path, k.Sig), inUnit && t.core.Undecided(u) })
	if err != nil {
		return err
	}
	if split {
		return fmt.Errorf("%w: the split brain of unit %s is not decided yet, and until then all that is kept of it stays. Look: clsync units show %s", control.ErrRefused, signature.Quote(u), signature.ShellWord(u))
	}
	if needed {
		return fmt.Errorf("%w: the conflict about %s is not decided yet, and this is one of its states", control.ErrRefused, k.Path.Quote())
	}
	ok := t.root.with(ctx, func(r *inspect.Root) {
		var d *disk.Tree
		if d, err = t.openDisk(r); err != nil {
			return
		}
		defer d.Close()
		err = d.RemoveConflict(k.ID)
	})
	if !ok {
		return ctx.Err()
	}
	if err == nil {
		t.kept.remove(k.ID, k.Sig.Hash)
	}
	return err
}

// DropConflict removes a kept state for good.
func (n *Node) DropConflict(ctx context.Context, tree, id string) error {
	t := n.tree(tree)
	if t == nil || !t.opened.Load() {
		return errNoTree(tree)
	}
	return t.dropConflict(ctx, id)
}

// dropConflict removes an entry for good, at an operator's request.
func (t *tree) dropConflict(ctx context.Context, id string) error {
	kept, err := t.conflicts(ctx)
	if err != nil {
		return err
	}
	for _, k := range kept {
		if k.ID != id {
			continue
		}
		// The store is changed by one goroutine.
		return t.job(ctx, func(ctx context.Context) error {
			err := t.dropKept(ctx, k)
			if err == nil {
				t.findKept(ctx)
				var left []disk.Conflict
				if left, err = t.conflicts(ctx); err == nil && ctx.Err() == nil {
					err = t.unpin(k.Case, left)
				}
			}
			return err
		})
	}
	return fmt.Errorf("%w: conflict %s of tree %s", control.ErrNotFound, id, t.name)
}
