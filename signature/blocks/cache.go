package blocks

import (
	"encoding/binary"
	"sync"

	"github.com/clsync/clsync/signature"
)

// An ID names a content well enough for a hint.
type ID struct {
	Prefix uint64 // the first bytes of its hash
	Size   int64
}

// IDOf returns the ID of a content.
func IDOf(h signature.Hash, size int64) ID { return ID{binary.BigEndian.Uint64(h.Sum[:]), size} }

// A Cache has the Sums and the midstates that were used last. It is safe for several goroutines. A nil *Cache keeps nothing.
type Cache struct {
	sums      generations[ID, *Sums]
	midstates generations[step, midstate]
}

const (
	generationBytes = 4 << 20
	entryBytes      = 256 // of a midstate, and of Sums beside the sums themselves
)

// Add keeps the Sums of the content with that hash, unless it has turned out to be of another size.
func (c *Cache) Add(h signature.Hash, s *Sums) {
	if c != nil && s != nil && s.written == s.size {
		c.sums.add(IDOf(h, s.size), s)
	}
}

// Get returns nil if the content is not known.
func (c *Cache) Get(id ID) *Sums {
	if c == nil {
		return nil
	}
	return c.sums.get(id)
}

func (s *Sums) bytes() int { return entryBytes + 4*len(s.sums) + 8*cap(s.marks.sums) }

// generations is a map of bounded size. When the young generation is full it replaces the old one.
type generations[K comparable, V interface{ bytes() int }] struct {
	mu         sync.Mutex
	young, old map[K]V
	bytes      int // of young
}

func (g *generations[K, V]) add(k K, v V) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.put(k, v)
}

// get returns the zero value if k is not known.
func (g *generations[K, V]) get(k K) V {
	g.mu.Lock()
	defer g.mu.Unlock()
	if v, ok := g.old[k]; ok {
		g.put(k, v)
	}
	return g.young[k]
}

func (g *generations[K, V]) put(k K, v V) {
	if _, ok := g.young[k]; ok {
		return
	}
	if g.young == nil || g.bytes+v.bytes() > generationBytes {
		g.young, g.old, g.bytes = map[K]V{}, g.young, 0
	}
	g.young[k], g.bytes = v, g.bytes+v.bytes()
}
