// Package sent implements --modification-signature. It remembers the stat of each path at its last
// sync, and tells whether the selected fields differ now.
//
// It only filters events. A path passes if it is unknown, has become another object (deleted and
// recreated, or replaced by a rename), or differs in one of the fields. Times count in nanoseconds. A
// path passes once more if it had changed so shortly before its inspection that another change could
// leave the same times.
//
// Memory is bounded: the paths synced longest ago are forgotten, and pass at their next event. Only
// Inspect reads a clock or a disk.
package sent

import (
	"strings"

	"github.com/google/btree"
)

// MaxMemory is the bound of New for a limit of 0, in bytes. An entry takes the
// bytes of its path and overhead.
const (
	MaxMemory = 64 << 20
	overhead  = 80
)

type entry struct {
	path    string
	digest  digest
	settled bool
}

// A Table remembers the synced paths. It belongs to one goroutine.
type Table struct {
	fields Fields
	limit  int
	// Two generations: when the young one is full it becomes the old one, and what
	// was in the old one is forgotten.
	young, old *btree.BTreeG[entry]
	size       int // of young
}

// New makes an empty table that takes up to limit bytes; 0 is MaxMemory.
func New(fields Fields, limit int) *Table {
	if limit <= 0 {
		limit = MaxMemory
	}
	return &Table{fields: fields, limit: limit, young: generation(), old: generation()}
}

func generation() *btree.BTreeG[entry] {
	return btree.NewG(32, func(a, b entry) bool { return a.path < b.path })
}

// Changed tells whether an existing path must be synced. A deleted path always must; report it with Gone.
func (t *Table) Changed(path string, now Stat) bool {
	if t.fields == 0 {
		return true
	}
	e, ok := t.young.Get(entry{path: path})
	if !ok {
		e, ok = t.old.Get(entry{path: path})
	}
	return !ok || !e.settled || e.digest != t.fields.digest(&now)
}

// Sent records a successful sync of path, with its stat from before the handler started. A change
// during the run therefore still counts.
func (t *Table) Sent(path string, before Stat) {
	if t.fields == 0 {
		return
	}
	e := entry{strings.Clone(path), t.fields.digest(&before), t.fields.settled(&before)}
	if _, known := t.young.ReplaceOrInsert(e); !known {
		t.size += len(path) + overhead
	}
	t.old.Delete(e)
	if t.size > t.limit/2 {
		t.old, t.young, t.size = t.young, generation(), 0
	}
}

// Gone forgets path and all beneath it. Call it as soon as the deletion is noticed, without waiting for its sync.
func (t *Table) Gone(path string) {
	for _, g := range []*btree.BTreeG[entry]{t.young, t.old} {
		var gone []entry
		drop := func(e entry) bool {
			gone = append(gone, e)
			return true
		}
		if path == "" {
			g.Ascend(drop)
		} else {
			g.AscendRange(entry{path: path + "/"}, entry{path: path + "0"}, drop) // "0" follows "/"
			gone = append(gone, entry{path: path})
		}
		for _, e := range gone {
			if _, ok := g.Delete(e); ok && g == t.young {
				t.size -= len(e.path) + overhead
			}
		}
	}
}

// Len is the number of paths remembered.
func (t *Table) Len() int { return t.young.Len() + t.old.Len() }
