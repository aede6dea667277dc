package keep

import (
	"context"
	"sync"
	"time"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/clock"
	"github.com/clsync/clsync/signature/inspect"
)

// catalog remembers what the conflict store holds, so that a content is found
// without reading it all.
type catalog struct {
	mu      sync.Mutex
	states  map[string]bool
	files   map[signature.Hash]string
	wiped   int64     // were deleted with the private folder,
	wipedAt time.Time // lately

}

// wipedFor is for how long status says that kept states were deleted.
const wipedFor = 24 * time.Hour

// RecentlyWiped returns how many kept states were deleted with the private folder of late.
func (k *catalog) RecentlyWiped(now time.Time) int64 {
	k.mu.Lock()
	defer k.mu.Unlock()
	if now.Sub(k.wipedAt) > wipedFor {
		return 0
	}
	return k.wiped
}

// Recount finds out what is left of the conflict store after the private folder was
// deleted with all that was in it.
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

func (k *catalog) Add(id string, h signature.Hash) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.states == nil {
		k.states, k.files = map[string]bool{}, map[signature.Hash]string{}
	}
	k.states[id] = true
	if h.Algorithm != signature.NoHash {
		k.files[h] = id
	}
}

func (k *catalog) Find(h signature.Hash) (id string, ok bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	id, ok = k.files[h]
	return id, ok
}

// remove forgets what an operator has taken away.
func (k *catalog) remove(id string, h signature.Hash) {
	k.mu.Lock()
	defer k.mu.Unlock()
	delete(k.states, id)
	if k.files[h] == id {
		delete(k.files, h)
	}
}

func (k *catalog) Count() int64 {
	k.mu.Lock()
	defer k.mu.Unlock()
	return int64(len(k.states))
}

// ReadCatalog reads the conflict store, once.
func (st *Store) ReadCatalog(ctx context.Context) {
	st.root.With(ctx, func(r *inspect.Root) {
		d, err := st.root.Open(r)
		if err != nil {
			return // tidy has said so
		}
		defer d.Close()
		kept, err := d.Conflicts()
		if err != nil {
			st.tree.Log.Warn("conflict store cannot be read", "err", err)
			return
		}
		st.root.NoteKept(kept)
		for _, c := range kept {
			st.Add(c.ID, c.Sig.Hash)
		}
	})
}
