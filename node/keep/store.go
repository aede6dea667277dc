// Package keep decides what is kept of the states that replication displaces, and for how long: the
// conflict store, the grace pool, and files that peers deleted. transfer/disk does the file
// operations.
package keep

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/clsync/clsync/node/control"
	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/node/root"
	"github.com/clsync/clsync/node/shell"
	"github.com/clsync/clsync/node/unit"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/clock"
	"github.com/clsync/clsync/signature/inspect"
	"github.com/clsync/clsync/transfer/disk"
)

// A Store manages the conflict store and the grace pool of one tree.
type Store struct {
	tree *shell.Tree
	root *root.Disk

	catalog
	runClock
	Resting    atomic.Int64 // files in the grace pool
	adopting   atomic.Int64 // queued jobs of AdoptBeside
	incomplete atomic.Bool  // the catalog may lack entries that could not be read
	lost       lostMetadata
	reloaded   chan struct{} // wakes Retain

	// These are owned by the job goroutine.
	expiryQueued   bool
	sweepFailed    bool
	mayLackEntries bool // see NoteFailure
}

// New returns the Store of a tree.
func New(t *shell.Tree, dk *root.Disk) *Store {
	return &Store{tree: t, root: dk, reloaded: make(chan struct{}, 1)}
}

// Each answer costs the core a step, and after a partition there may be very many. So they are gathered
// for answerEvery, but none waits behind the copy of a file above slowCopy.
const (
	answerEvery = 50 * time.Millisecond
	slowCopy    = 1 << 20
	maxGroup    = 64
)

// Keep puts losers' contents into the conflict store, or says whether they are there.
func (st *Store) Keep(ctx context.Context, tasks []replica.StoreTask) {
	var results []replica.StoreResult
	answered := clock.Now()
	for len(tasks) > 0 {
		group := nextGroup(tasks)
		results = append(results, disk.Overlap(group, func(task replica.StoreTask) replica.StoreResult {
			if task.Asks() {
				return replica.StoreResult{Task: task, OK: st.has(ctx, task)}
			}
			return replica.StoreResult{Task: task, OK: st.keep(ctx, task)}
		})...)
		if ctx.Err() != nil {
			return
		}
		if tasks = tasks[len(group):]; len(tasks) == 0 || isSlow(tasks[0]) || time.Since(answered) > answerEvery {
			st.tree.Post(ctx, replica.Stored{Results: results})
			results, answered = nil, clock.Now()
		}
	}
}

func isSlow(task replica.StoreTask) bool { return !task.Asks() && task.Version.Sig.Size > slowCopy }

// nextGroup returns the first tasks that are done side by side, so that they share their syncs. A slow one is done alone.
func nextGroup(tasks []replica.StoreTask) []replica.StoreTask {
	group := tasks[:min(len(tasks), maxGroup)]
	if slow := slices.IndexFunc(group, isSlow); slow >= 0 {
		return group[:max(slow, 1)]
	}
	return group
}

// keep puts a loser's content into the conflict store, and reports whether that worked.
func (st *Store) keep(ctx context.Context, task replica.StoreTask) bool {
	var c disk.Content
	if task.Live {
		c.CopyFrom = task.Path
	} else if task.Version.Sig.Type == signature.File {
		c.Batch, c.Staged = root.BatchName(task.Staged.Batch), string(task.Staged.Path)
	}
	ok, err := st.keepCopy(ctx, task.Path, task.Version, c, st.Note(task.Version))
	if ok && err != nil {
		st.tree.Log.Warn("conflict cannot be decided: its contents cannot be kept; tried again", "path", task.Path.Quote(), "err", err)
	}
	return ok && err == nil
}

// keepCopy adds a version of p with content c to the conflict store. ok is false if ctx has ended.
func (st *Store) keepCopy(ctx context.Context, p signature.Path, v signature.Version, c disk.Content, note disk.Note) (ok bool, err error) {
	return st.root.WithPrivate(ctx, func(_ *inspect.Root, d *disk.Tree) error {
		kept, err := d.KeepCopy(ctx, p, v.Sig.Bare(), c, CaseName(v), note)
		if err == nil {
			st.Add(kept.ID, kept.Sig.Hash)
		}
		return err
	})
}

// has reports whether the conflict store has a content. It uses the catalog and checks
// only that entry on the disk, since after a partition there are as many questions as entries.
func (st *Store) has(ctx context.Context, task replica.StoreTask) bool {
	for id, ok := st.Find(task.Version.Sig.Hash); ok; id, ok = st.Find(task.Version.Sig.Hash) {
		usable, err := st.root.WithPrivate(ctx, func(_ *inspect.Root, d *disk.Tree) (err error) {
			_, err = d.Conflict(id)
			return err
		})
		if !usable || err == nil {
			return usable
		}
		if !errors.Is(err, disk.ErrNoConflict) {
			st.tree.Log.Warn("conflict store cannot be read; its content is fetched", "path", task.Path.Quote(), "err", err)
			return false
		}
		st.remove(id) // an operator has taken it away; another entry may have the same content
	}
	return false
}

// SweepGrace removes the files of the grace pool that nobody writes to any more, or moves them into
// the conflict store.
func (st *Store) SweepGrace(ctx context.Context) {
	_, err := st.root.WithPrivate(ctx, func(_ *inspect.Root, d *disk.Tree) error {
		swept, err := d.SweepGrace(ctx)
		for _, c := range swept.Kept {
			st.tree.Log.Warn("kept in the conflict store", "path", c.Path.Quote(), "id", c.ID, "why", c.Note.Why)
			st.Add(c.ID, c.Sig.Hash)
		}
		st.Resting.Store(int64(swept.Resting))
		return err
	})
	if err != nil && !st.sweepFailed && ctx.Err() == nil {
		st.tree.Log.Warn("cannot clean up replaced files; tried again", "err", err)
	}
	if st.sweepFailed = err != nil; st.sweepFailed {
		st.NoteFailure()
	} else if st.mayLackEntries {
		st.mayLackEntries = false
		st.ReadCatalog(ctx)
	}
}

// NoteFailure has the catalog read again after the next sweep that succeeds. An apply or sweep that failed may have
// left an entry without reporting it, and a conflict would wait for that content. It runs in the job goroutine.
func (st *Store) NoteFailure() { st.mayLackEntries = true }

// NeedsSweep reports whether the grace pool may have anything in it. It runs in the job goroutine.
func (st *Store) NeedsSweep() bool { return st.Resting.Load() > 0 || st.sweepFailed }

// maxAdopting bounds the queued jobs of AdoptBeside. Later scans find the other folders again.
const maxAdopting = 1024

// AdoptBeside makes the sweep of the grace pool clean up a temporary folder that a scan has found. That is
// queued as a job, since the apply that uses the folder may still be running.
func (st *Store) AdoptBeside(p signature.Path) {
	if st.adopting.Add(1) > maxAdopting {
		st.adopting.Add(-1)
		return
	}
	st.tree.QueueJob(func(ctx context.Context) {
		defer st.adopting.Add(-1)
		if err := st.root.Use(ctx, func(_ *inspect.Root, d *disk.Tree) error {
			adopted, err := d.AdoptBeside(p)
			if adopted {
				st.Resting.Add(1)
			}
			return err
		}); err != nil && ctx.Err() == nil {
			st.tree.Log.Warn("cannot clean up replaced files; the next scan tries again", "err", err)
		}
	})
}

// Salvage keeps the files that had arrived after the point from which a unit was started here.
func (st *Store) Salvage(ctx context.Context, task replica.SalvageTask) {
	var files []disk.SwapItem
	for _, f := range task.Files {
		files = append(files, disk.SwapItem{Path: f.Path, Target: f.Version.Sig.Bare(), Content: disk.Content{Batch: root.BatchName(f.Staged.Batch), Staged: string(f.Path)}})
	}
	note := disk.Note{Node: st.tree.Node.KnownName(task.From), Ran: st.EntryTime(),
		Why: "an incomplete variant: only the files that had arrived after the point from which the unit was started here"}
	err := st.root.Use(ctx, func(_ *inspect.Root, d *disk.Tree) error {
		id, err := d.KeepStaged(ctx, unit.Name(task.Unit).Folder(), files, IncompleteCase, note)
		if err == nil {
			st.ReadEntry(ctx, id)
			st.tree.Log.Warn("what had arrived after the last point is in the conflict store", "unit", signature.Quote(task.Unit), "id", id, "paths", len(files))
		}
		return err
	})
	if err != nil {
		st.tree.Log.Error("what had arrived after the last point cannot be kept; the node where it was written still has it", "unit", signature.Quote(task.Unit), "err", err)
	}
}

// Entries lists the entries whose IDs begin with prefix, newest first.
func (st *Store) Entries(ctx context.Context, prefix string) ([]disk.Conflict, error) {
	var kept []disk.Conflict
	err := st.root.Use(ctx, func(_ *inspect.Root, d *disk.Tree) (err error) {
		if kept, err = d.Conflicts(prefix); err == nil && prefix == "" {
			st.root.NoteKept(kept)
		}
		return err
	})
	slices.SortFunc(kept, func(a, b disk.Conflict) int { return int(min(1, max(-1, b.Note.When-a.Note.When))) })
	return kept, err
}

// Entry returns the entry that an operator has named.
func (st *Store) Entry(ctx context.Context, id string) (disk.Conflict, error) {
	k, err := st.listedEntry(ctx, id)
	if k.Err != nil {
		return k, fmt.Errorf("%w; see what is left of it in %s", k.Err, signature.Quote(k.File))
	}
	return k, err
}

// listedEntry is Entry, but also returns one that cannot be read.
func (st *Store) listedEntry(ctx context.Context, id string) (disk.Conflict, error) {
	kept, err := st.Entries(ctx, id)
	if err != nil {
		return disk.Conflict{}, err
	}
	if i := slices.IndexFunc(kept, func(k disk.Conflict) bool { return k.ID == id }); i >= 0 {
		return kept[i], nil
	}
	return disk.Conflict{}, fmt.Errorf("%w: conflict %s of tree %s", control.ErrNotFound, id, st.tree.Name)
}

// List describes Entries for the control socket.
func (st *Store) List(ctx context.Context, prefix string) (all []control.Conflict, err error) {
	kept, err := st.Entries(ctx, prefix)
	if err != nil {
		return nil, err
	}
	winners := map[signature.Path]string{}
	if err := st.tree.Call(ctx, func() {
		for _, k := range kept {
			if r, _ := st.tree.Index().Get(k.Path); len(r.Versions) > 0 {
				winners[k.Path] = r.Versions[0].Dot.String()
			}
		}
	}); err != nil {
		return nil, err
	}
	for _, k := range kept {
		all = append(all, control.Conflict{
			Winner: winners[k.Path],
			ID:     k.ID, Tree: st.tree.Name, Path: string(k.Path), Why: k.Note.Why, When: time.Unix(0, k.Note.When), Node: k.Note.Node,
			Version: k.Note.Version, Type: k.Sig.Type.String(), Size: k.Size, MTime: time.Unix(0, k.Sig.MTime), Object: k.File,
		})
	}
	return all, nil
}
