package index

import "github.com/clsync/clsync/signature"

// A cache has the records that were used last, so that repeated passes over a batch decode each once.
// When the young generation is full it replaces the old one.
type cache struct {
	young, old map[signature.Path]*cached
	lastPath   signature.Path // the core asks for one path many times in a row
	last       *cached
}

// generationSize is more than the paths that are being fetched and applied at one time.
const generationSize = 12288

// A cached record is never changed.
type cached struct {
	record signature.Record
	weight uint64
}

// noRecord is cached for a path that has none.
var noRecord = &cached{}

// get returns nil if p is not cached.
func (c *cache) get(p signature.Path) *cached {
	if p == c.lastPath {
		return c.last
	}
	r := c.young[p]
	if r == nil {
		if r = c.old[p]; r != nil {
			c.put(p, r)
		}
	}
	c.lastPath, c.last = p, r
	return r
}

func (c *cache) put(p signature.Path, r *cached) {
	if c.young == nil || len(c.young) >= generationSize {
		c.young, c.old = map[signature.Path]*cached{}, c.young
	}
	c.young[p], c.lastPath, c.last = r, p, r
}
