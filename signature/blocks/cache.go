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

// A Cache has the Sums that were used last. When the young generation is full it replaces the old one.
// It is safe for several goroutines. A nil *Cache keeps nothing.
type Cache struct {
	mu         sync.Mutex
	young, old map[ID]*Sums
	bytes      int // of young
}

const (
	generationBytes = 4 << 20
	entryBytes      = 256 // beside the sums themselves
)

// Add keeps the Sums of the content with that hash, unless it has turned out to be of another size.
func (c *Cache) Add(h signature.Hash, s *Sums) {
	if c == nil || s == nil || s.written != s.size {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.put(IDOf(h, s.size), s)
}

// Get returns nil if the content is not known.
func (c *Cache) Get(id ID) *Sums {
	if c == nil {
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if s := c.old[id]; s != nil {
		c.put(id, s)
	}
	return c.young[id]
}

func (c *Cache) put(id ID, s *Sums) {
	if c.young[id] != nil {
		return
	}
	size := entryBytes + 4*len(s.sums)
	if c.young == nil || c.bytes+size > generationBytes {
		c.young, c.old, c.bytes = map[ID]*Sums{}, c.young, 0
	}
	c.young[id], c.bytes = s, c.bytes+size
}
