package replica

import (
	"math/bits"
	"time"

	"github.com/google/btree"

	"github.com/clsync/clsync/signature"
)

// A node that joins may learn of millions of files at once, and a pendingPath takes some hundred
// bytes. So beyond a window, new files are shelved: the index has their records, and memory only a bit
// for each dot. They come back in the order of their dots, or as soon as anything happens to their path.

// defaultWindow is enough for the fetches and the batches that can be under way at one time.
const defaultWindow = fetchOpen*fetchFiles + 2*applyBatch

// A shelf is a set of pending dots.
type shelf struct {
	open   bool                         // paths may be shelved now
	words  map[signature.Dot]uint64     // a bit for each of 64 consecutive dots, by the first
	firsts *btree.BTreeG[signature.Dot] // the keys of words
	count  int
	bytes  int64
}

func newShelf() shelf {
	return shelf{words: map[signature.Dot]uint64{}, firsts: btree.NewG(32, func(a, b signature.Dot) bool { return a.Compare(b) < 0 })}
}

// wordOf returns the key of a dot's word, and its bit there.
func wordOf(d signature.Dot) (first signature.Dot, bit uint64) {
	return signature.Dot{Actor: d.Actor, Seq: d.Seq &^ 63}, 1 << (d.Seq & 63)
}

// least returns the least dot of a word.
func (s *shelf) least(first signature.Dot) signature.Dot {
	first.Seq += uint64(bits.TrailingZeros64(s.words[first]))
	return first
}

func (s *shelf) has(r signature.Record) bool {
	if s.count == 0 || len(r.Versions) != 1 {
		return false
	}
	first, bit := wordOf(r.Versions[0].Dot)
	return s.words[first]&bit != 0
}

// toggle adds (+1) a version that is not on the shelf, or removes (-1) one that is.
func (s *shelf) toggle(v signature.Version, by int) {
	first, bit := wordOf(v.Dot)
	s.words[first] ^= bit
	switch word := s.words[first]; {
	case word == 0:
		delete(s.words, first)
		s.firsts.Delete(first)
	case word == bit:
		s.firsts.ReplaceOrInsert(first)
	}
	s.count, s.bytes = s.count+by, s.bytes+int64(by)*v.Sig.Size
}

func (s *shelf) remove(r signature.Record) {
	if s.has(r) {
		s.toggle(r.Versions[0], -1)
	}
}

// cutOff lowers k below each actor's first shelved dot.
func (s *shelf) cutOff(k signature.VersionVector) {
	for a := range k {
		s.firsts.AscendGreaterOrEqual(signature.Dot{Actor: a}, func(first signature.Dot) bool {
			if first.Actor == a {
				k[a] = min(k[a], s.least(first).Seq-1)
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

// shelve shelves a pending path unless another machine may need to see it. Units are judged by all
// their pending paths, and the brake must see the new name of a content that is here.
func (pe *pendingSet) shelve(r signature.Record, t target) bool {
	if !pe.shelf.open || len(pe.all) < pe.cfg.Window || pe.all[r.Path] != nil {
		return false
	}
	_, inUnit := pe.cfg.Unit(r.Path)
	plain := len(r.Versions) == 1 && r.Applied.Form == signature.Nothing && t.Sig.Type == signature.File
	if !plain || inUnit || pe.recorder.isPostponed(r.Path) || pe.HasContent(t.Sig.Hash) {
		return false
	}
	pe.shelf.toggle(t.Version, 1)
	return true
}

// unshelve makes p an ordinary pending path, if it is shelved.
func (pe *pendingSet) unshelve(p signature.Path) {
	if pe.shelf.count > 0 && pe.shelf.has(pe.get(p)) {
		pe.review(p)
	}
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
		pe.ix.ByDot(pe.shelf.least(first), func(p signature.Path) bool {
			pe.review(p)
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
