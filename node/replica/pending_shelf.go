package replica

import (
	"math/bits"
	"time"

	"github.com/google/btree"

	"github.com/clsync/clsync/signature"
)

// A node may learn of millions of new or changed files at once, and a pendingPath takes some hundred
// bytes. So beyond a window, such files are shelved: the index has their records, and memory only a bit
// for each dot. They come back in the order of their dots, or as soon as anything happens to their path.

// defaultWindow is enough for the fetches and the batches that can be under way at one time.
const defaultWindow = fetchOpen*fetchFiles + 2*applyBatch

// A dotSet has a bit for each of 64 consecutive dots, by the first.
type dotSet map[signature.Dot]uint64

// wordOf returns the key of a dot's word, and its bit there.
func wordOf(d signature.Dot) (first signature.Dot, bit uint64) {
	return signature.Dot{Actor: d.Actor, Seq: d.Seq &^ 63}, 1 << (d.Seq & 63)
}

// toggle adds a dot that is not in the set, or removes one that is.
func (s dotSet) toggle(d signature.Dot) {
	first, bit := wordOf(d)
	if s[first] ^= bit; s[first] == 0 {
		delete(s, first)
	}
}

// least returns the least dot of a word.
func (s dotSet) least(first signature.Dot) signature.Dot {
	first.Seq += uint64(bits.TrailingZeros64(s[first]))
	return first
}

// covered counts the dots that k covers.
func (s dotSet) covered(k signature.VersionVector) (n int) {
	for first, word := range s {
		if last := k[first.Actor]; last >= first.Seq {
			n += bits.OnesCount64(word << (63 - min(63, last-first.Seq)))
		}
	}
	return n
}

// A shelved is a set of shelved files.
type shelved struct {
	dots  dotSet
	count int
	bytes int64
	since time.Time // when the first was shelved
}

// toggle adds (+1) a version that is not in the set, or removes (-1) one that is.
func (s *shelved) toggle(now time.Time, v signature.Version, by int) {
	if s.count == 0 {
		s.dots, s.since = dotSet{}, now
	}
	s.dots.toggle(v.Dot)
	s.count, s.bytes = s.count+by, s.bytes+int64(by)*v.Sig.Size
}

// A shelf has the shelved files of a tree.
type shelf struct {
	shelved
	open   bool                         // paths may be shelved now
	firsts *btree.BTreeG[signature.Dot] // the keys of dots
	byUnit map[string]shelved           // those that lie in a unit
}

func newShelf() shelf {
	return shelf{firsts: btree.NewG(32, func(a, b signature.Dot) bool { return a.Compare(b) < 0 }), byUnit: map[string]shelved{}}
}

func (s *shelf) has(r signature.Record) bool {
	if s.count == 0 || len(r.Versions) != 1 {
		return false
	}
	first, bit := wordOf(r.Versions[0].Dot)
	return s.dots[first]&bit != 0
}

// toggleShelved puts (+1) a record on the shelf, or removes (-1) one that is there.
func (pe *pendingSet) toggleShelved(r signature.Record, by int) {
	s, v := &pe.shelf, r.Versions[0]
	s.toggle(pe.now, v, by)
	switch first, bit := wordOf(v.Dot); s.dots[first] {
	case 0:
		s.firsts.Delete(first)
	case bit:
		s.firsts.ReplaceOrInsert(first)
	}
	if name, ok := pe.cfg.Unit(r.Path); ok {
		u := s.byUnit[name]
		u.toggle(pe.now, v, by)
		if s.byUnit[name] = u; u.count == 0 {
			delete(s.byUnit, name)
		}
	}
}

func (pe *pendingSet) removeShelved(r signature.Record) {
	if pe.shelf.has(r) {
		pe.toggleShelved(r, -1)
	}
}

// cutOff lowers k below each actor's first shelved dot.
func (s *shelf) cutOff(k signature.VersionVector) {
	for a := range k {
		s.firsts.AscendGreaterOrEqual(signature.Dot{Actor: a}, func(first signature.Dot) bool {
			if first.Actor == a {
				k[a] = min(k[a], s.dots.least(first).Seq-1)
			}
			return false
		})
	}
}

// inBulk lets the paths that become pending be shelved, until end is called.
func (pe *pendingSet) inBulk() (end func()) {
	pe.shelf.open = true
	return func() { pe.shelf.open = false }
}

// shelve shelves a pending path unless another machine may need to see it. The brake must see the
// new name of a content that is here, and a version that the disk has already is adopted at once.
func (pe *pendingSet) shelve(r signature.Record, t target) bool {
	if !pe.shelf.open || len(pe.all) < pe.cfg.Window || pe.all[r.Path] != nil {
		return false
	}
	plain := len(r.Versions) == 1 && r.Applied.Form != signature.Local && t.Sig.Type == signature.File && t.Sig != r.OnDisk
	if !plain || pe.recorder.isPostponed(r.Path) || !r.OnDisk.SameContent(t.Sig) && pe.HasContent(t.Sig.Hash) {
		return false
	}
	pe.toggleShelved(r, 1)
	return true
}

// unshelve makes p an ordinary pending path, if it is shelved.
func (pe *pendingSet) unshelve(p signature.Path) {
	if pe.shelf.count > 0 && pe.shelf.has(pe.get(p)) {
		pe.takeOff(p)
	}
}

// takeOff is unshelve for a path that is known to be shelved. A unit stays behind since its first was shelved.
func (pe *pendingSet) takeOff(p signature.Path) {
	name, _ := pe.cfg.Unit(p)
	since := pe.shelf.byUnit[name].since
	pe.review(p)
	if d := pe.all[p]; d != nil && !since.IsZero() {
		d.since = since
	}
}

// allIn returns all pending paths of a unit, for a machine that judges it as a whole. None of them stays shelved.
func (pe *pendingSet) allIn(name string) map[signature.Path]*pendingPath {
	if n := pe.shelf.byUnit[name].count; n > 0 {
		paths := append(make([]signature.Path, 0, n+1), unitFolder(name))
		pe.ix.Ascend(unitFolder(name), func(r signature.Record) bool {
			if pe.shelf.has(r) {
				paths = append(paths, r.Path)
			}
			return true
		})
		for _, p := range paths {
			pe.unshelve(p)
		}
	}
	return pe.byUnit[name]
}

// refill takes paths off the shelf while the window has room. It goes beyond the window if the paths
// in it make no progress, or they would hold up all others.
func (pe *pendingSet) refill(now time.Time, wake *wakeup) {
	some := max(1, pe.cfg.Window/4)
	if pe.shelf.count == 0 || len(pe.all)+some > pe.cfg.Window && !pe.stalled() {
		return
	}
	for ; some > 0 && pe.shelf.count > 0; some-- {
		first, _ := pe.shelf.firsts.Min()
		pe.ix.ByDot(pe.shelf.dots.least(first), func(p signature.Path) bool {
			pe.takeOff(p)
			return true
		})
	}
	wake.by(now)
}

// stalled reports whether small files could be fetched and applied, but none is.
func (pe *pendingSet) stalled() bool {
	for _, f := range pe.fetcher.batches {
		if f.lane == Small {
			return false
		}
	}
	return len(pe.applier.active) == 0 && len(pe.peers.connected) > 0 && !pe.inspector.firstScan.running
}
