package index

import (
	"maps"
	"slices"
	"strings"

	"github.com/clsync/clsync/signature"
)

// Memory is an index in maps, for tests and the simulator: small, plain and the
// same on every run. Discard is a crash.
type Memory struct {
	records map[signature.Path]signature.Record
	paths   []signature.Path // those of records, in order
	journal map[signature.Path]signature.JournalEntry
	meta    Meta
	units   encodedUnits
	live    int

	// The state at the last Commit. An empty record means that there was none.
	undo             map[signature.Path]signature.Record
	committedJournal map[signature.Path]signature.JournalEntry
}

// NewMemory returns an empty index.
func NewMemory() *Memory {
	return &Memory{
		records:          map[signature.Path]signature.Record{},
		journal:          map[signature.Path]signature.JournalEntry{},
		meta:             Meta{}.clone(),
		undo:             map[signature.Path]signature.Record{},
		committedJournal: map[signature.Path]signature.JournalEntry{},
	}
}

// Get returns the record of p.
func (m *Memory) Get(p signature.Path) (signature.Record, bool) {
	r, ok := m.records[p]
	return r, ok
}

// Put replaces the record of r.Path. An empty record is removed.
func (m *Memory) Put(r signature.Record) {
	old, had := m.records[r.Path]
	if _, done := m.undo[r.Path]; !done {
		old.Path = r.Path
		m.undo[r.Path] = old
	}
	m.set(r, had, live(old))
}

func (m *Memory) set(r signature.Record, had, lived bool) {
	if lived {
		m.live--
	}
	at, _ := slices.BinarySearch(m.paths, r.Path)
	switch {
	case r.Empty() && had:
		delete(m.records, r.Path)
		m.paths = slices.Delete(m.paths, at, at+1)
	case r.Empty():
	default:
		r.Versions = append([]signature.Version(nil), r.Versions...) // the caller keeps its own
		m.records[r.Path] = r
		if !had {
			m.paths = slices.Insert(m.paths, at, r.Path)
		}
		if live(r) {
			m.live++
		}
	}
}

// Len counts the records that have a version which is not a tombstone.
func (m *Memory) Len() int { return m.live }

// Ascend yields all records strictly beneath dir, in byte order of the whole path;
// beneath "" are all.
func (m *Memory) Ascend(dir signature.Path, yield func(signature.Record) bool) {
	prefix := beneath(dir)
	for from := prefix; ; {
		at, _ := slices.BinarySearch(m.paths, signature.Path(from))
		if at == len(m.paths) || !strings.HasPrefix(string(m.paths[at]), prefix) {
			return
		}
		p := m.paths[at]
		if !yield(m.records[p]) {
			return
		}
		from = string(p) + "\x00"
	}
}

// Children yields the records directly beneath dir, in byte order of the path.
func (m *Memory) Children(dir signature.Path, yield func(signature.Record) bool) {
	skip := len(beneath(dir))
	m.Ascend(dir, func(r signature.Record) bool {
		return strings.Contains(string(r.Path[skip:]), "/") || yield(r)
	})
}

// Since yields every record with a version that k does not cover, once, in order of the
// least such dot (actor, then seq).
func (m *Memory) Since(k signature.VersionVector, yield func(signature.Record) bool) {
	type found struct {
		dot  signature.Dot
		path signature.Path
	}
	var fs []found
	for _, p := range m.paths {
		if d, ok := leastUnknown(m.records[p], k); ok {
			fs = append(fs, found{d, p})
		}
	}
	slices.SortStableFunc(fs, func(a, b found) int { return a.dot.Compare(b.dot) })
	for _, f := range fs {
		if r, ok := m.Get(f.path); ok && !yield(r) {
			return
		}
	}
}

// ByHash yields the paths whose applied version is on disk with the content h, in order.
func (m *Memory) ByHash(h signature.Hash, yield func(signature.Path) bool) {
	m.where(yield, func(r signature.Record) bool { return hasContent(r) && r.OnDisk.Hash == h })
}

// ByDot yields the path that has the version with dot d.
func (m *Memory) ByDot(d signature.Dot, yield func(signature.Path) bool) {
	m.where(yield, func(r signature.Record) bool {
		_, ok := r.Find(d)
		return ok
	})
}

// ByInode yields the paths that named the inode when last inspected, in order.
func (m *Memory) ByInode(dev, ino uint64, yield func(signature.Path) bool) {
	m.where(yield, func(r signature.Record) bool {
		return linked(r) && r.Stat.Dev == dev && r.Stat.Ino == ino
	})
}

// ByLeaf yields the paths in leaf l that have any version, in order.
func (m *Memory) ByLeaf(l signature.Leaf, yield func(signature.Path) bool) {
	m.where(yield, func(r signature.Record) bool {
		return len(r.Versions) > 0 && signature.LeafOf(r.Path) == l
	})
}

// Tombstones yields the paths greater than after that have only tombstones, in byte order.
func (m *Memory) Tombstones(after signature.Path, yield func(signature.Path) bool) {
	m.where(yield, func(r signature.Record) bool {
		return r.Path > after && len(r.Versions) > 0 && !live(r)
	})
}

func (m *Memory) where(yield func(signature.Path) bool, match func(signature.Record) bool) {
	for _, p := range slices.Clone(m.paths) {
		if match(m.records[p]) && !yield(p) {
			return
		}
	}
}

// PutJournal keeps entries, one per path.
func (m *Memory) PutJournal(es []signature.JournalEntry) {
	for _, e := range es {
		m.journal[e.Path] = e
	}
}

// ClearJournal removes the entries of those paths.
func (m *Memory) ClearJournal(ps []signature.Path) {
	for _, p := range ps {
		delete(m.journal, p)
	}
}

// Journal yields the entries in byte order of the path.
func (m *Memory) Journal(yield func(signature.JournalEntry) bool) {
	for _, p := range slices.Sorted(maps.Keys(m.journal)) {
		if !yield(m.journal[p]) {
			return
		}
	}
}

// Meta returns what was last committed.
func (m *Memory) Meta() Meta { return m.meta.clone() }

// Commit keeps what was put, with meta.
func (m *Memory) Commit(meta Meta) error {
	if err := meta.check(); err != nil {
		return err
	}
	units, err := m.units.next(meta.Units)
	if err != nil {
		return err
	}
	m.meta, m.units = meta.cloneWith(units), units
	clear(m.undo)
	m.committedJournal = maps.Clone(m.journal)
	return nil
}

// Discard forgets what was put since the last Commit.
func (m *Memory) Discard() {
	for p, r := range m.undo {
		now, had := m.records[p]
		m.set(r, had, live(now))
	}
	clear(m.undo)
	m.journal = maps.Clone(m.committedJournal)
}

// Err is nil: memory does not fail.
func (m *Memory) Err() error { return nil }
