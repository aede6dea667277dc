package keep

import (
	"cmp"
	"context"
	"sync"
	"time"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/clock"
	"github.com/clsync/clsync/signature/inspect"
	"github.com/clsync/clsync/transfer/disk"
)

// A catalog lists the conflict store in memory, so that a content can be found by its hash.
type catalog struct {
	mu      sync.Mutex
	states  map[string]signature.Hash // by ID
	files   map[signature.Hash]holders
	changes uint64    // counts the entries that came or went
	wiped   int64     // entries that were deleted with the private folder,
	wipedAt time.Time // and when
}

// holders are the entries with one content.
type holders struct {
	count int
	one   string // the ID of any; "" if it must be searched for
}

// wipedFor is for how long status says that kept states were deleted.
const wipedFor = 24 * time.Hour

// RecentlyWiped returns how many entries were deleted with the private folder within wipedFor.
func (k *catalog) RecentlyWiped(now time.Time) int64 {
	k.mu.Lock()
	defer k.mu.Unlock()
	if now.Sub(k.wipedAt) > wipedFor {
		return 0
	}
	return k.wiped
}

// Recount rebuilds the catalog after the private folder was deleted, and notes how many entries were lost.
func (st *Store) Recount(ctx context.Context) {
	had := max(st.Count(), st.root.KeptCount())
	st.mu.Lock()
	st.states, st.files = nil, nil
	st.mu.Unlock()
	st.ReadCatalog(ctx)
	lost := had - st.Count()
	st.root.SetKeptCount(st.Count())
	if lost <= 0 {
		return
	}
	st.tree.Log.Error("states kept from conflicts were deleted with the folder .clsync", "entries", lost)
	st.mu.Lock()
	defer st.mu.Unlock()
	st.wiped, st.wipedAt = lost, clock.Now()
}

// Add notes an entry, if it is new.
func (k *catalog) Add(id string, h signature.Hash) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.states == nil {
		k.states, k.files = map[string]signature.Hash{}, map[signature.Hash]holders{}
	}
	if was, known := k.states[id]; known && was == h {
		return
	}
	k.forget(id)
	k.states[id] = h
	k.changes++
	if h.Algorithm != signature.NoHash {
		k.files[h] = holders{k.files[h].count + 1, id}
	}
}

// Find returns an entry with that content.
func (k *catalog) Find(h signature.Hash) (id string, ok bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	all, ok := k.files[h]
	if ok && all.one == "" {
		for id, has := range k.states {
			if has == h {
				all.one = id
				break
			}
		}
		k.files[h] = all
	}
	return all.one, ok
}

// remove forgets an entry.
func (k *catalog) remove(id string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.forget(id)
}

// forget is remove for a caller that holds the lock.
func (k *catalog) forget(id string) {
	h, known := k.states[id]
	if !known {
		return
	}
	delete(k.states, id)
	k.changes++
	all := k.files[h]
	if all.one == id {
		all.one = ""
	}
	if all.count--; all.count > 0 {
		k.files[h] = all
	} else {
		delete(k.files, h)
	}
}

// changeCount grows whenever an entry comes or goes.
func (k *catalog) changeCount() uint64 {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.changes
}

// Count returns the number of entries.
func (k *catalog) Count() int64 {
	k.mu.Lock()
	defer k.mu.Unlock()
	return int64(len(k.states))
}

// ReadCatalog adds all entries on the disk to the catalog. If some cannot be read, Retain calls it again: a conflict
// may be waiting for a content that only this store has.
func (st *Store) ReadCatalog(ctx context.Context) {
	usable, err := st.root.WithPrivate(ctx, func(_ *inspect.Root, d *disk.Tree) error {
		kept, err := d.Conflicts("")
		st.root.NoteKept(kept)
		for _, c := range kept {
			st.Add(c.ID, c.Sig.Hash)
			err = cmp.Or(err, c.Err)
		}
		return err
	})
	if usable && !st.incomplete.Swap(err != nil) && err != nil {
		st.tree.Log.Warn("conflict store cannot be read; tried again", "err", err)
	}
}

// ReadEntry adds one new entry to the catalog. Reading all of them for each would take the square of the time.
func (st *Store) ReadEntry(ctx context.Context, id string) {
	if _, err := st.root.WithPrivate(ctx, func(_ *inspect.Root, d *disk.Tree) error {
		c, err := d.Conflict(id)
		if err == nil {
			st.root.NoteAdded(c)
			st.Add(c.ID, c.Sig.Hash)
		}
		return err
	}); err != nil {
		st.tree.Log.Warn("conflict store cannot be read", "err", err)
	}
}
