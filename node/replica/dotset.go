package replica

import (
	"math/bits"

	"github.com/google/btree"

	"github.com/clsync/clsync/signature"
)

// A dotSet has a bit for each of 64 consecutive dots, by the first.
type dotSet map[signature.Dot]uint64

// wordOf returns the key of a dot's word, and its bit there.
func wordOf(d signature.Dot) (first signature.Dot, bit uint64) {
	return signature.Dot{Actor: d.Actor, Seq: d.Seq &^ 63}, 1 << (d.Seq & 63)
}

func (s dotSet) has(d signature.Dot) bool {
	first, bit := wordOf(d)
	return s[first]&bit != 0
}

// toggle adds a dot that is not in the set, or removes one that is.
func (s dotSet) toggle(d signature.Dot) {
	first, bit := wordOf(d)
	if s[first] ^= bit; s[first] == 0 {
		delete(s, first)
	}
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

// intersect returns the dots that are in both sets.
func (s dotSet) intersect(other dotSet) dotSet {
	both := dotSet{}
	for first, word := range other {
		if word &= s[first]; word != 0 {
			both[first] = word
		}
	}
	return both
}

// countBy adds the number of each node's dots to by.
func (s dotSet) countBy(by map[signature.NodeID]int) {
	for first, word := range s {
		by[first.Actor.Node] += bits.OnesCount64(word)
	}
}

// A dotQueue is a dotSet that knows its order.
type dotQueue struct {
	dots   dotSet
	firsts *btree.BTreeG[signature.Dot] // the keys of dots
}

func newDotQueue() dotQueue {
	return dotQueue{dotSet{}, btree.NewG(32, func(a, b signature.Dot) bool { return a.Compare(b) < 0 })}
}

func (q dotQueue) empty() bool { return len(q.dots) == 0 }

func (q dotQueue) toggle(d signature.Dot) {
	q.dots.toggle(d)
	switch first, bit := wordOf(d); q.dots[first] {
	case 0:
		q.firsts.Delete(first)
	case bit:
		q.firsts.ReplaceOrInsert(first)
	}
}

// from returns the least dot in the words from first on, or zero.
func (q dotQueue) from(first signature.Dot) (d signature.Dot) {
	q.firsts.AscendGreaterOrEqual(first, func(first signature.Dot) bool {
		d = signature.Dot{Actor: first.Actor, Seq: first.Seq + uint64(bits.TrailingZeros64(q.dots[first]))}
		return false
	})
	return d
}

func (q dotQueue) least() signature.Dot { return q.from(signature.Dot{}) }

// greatest must not be asked of an empty queue.
func (q dotQueue) greatest() signature.Dot {
	d, _ := q.firsts.Max()
	d.Seq += uint64(bits.Len64(q.dots[d]) - 1)
	return d
}

// drain moves all dots of another queue into q.
func (q dotQueue) drain(other dotQueue) {
	for first, word := range other.dots {
		q.dots[first] |= word
		q.firsts.ReplaceOrInsert(first)
	}
	clear(other.dots)
	other.firsts.Clear(false)
}

// cutOff lowers k below each actor's least dot.
func (q dotQueue) cutOff(k signature.VersionVector) {
	for a := range k {
		if d := q.from(signature.Dot{Actor: a}); !d.IsZero() && d.Actor == a {
			k[a] = min(k[a], d.Seq-1)
		}
	}
}
