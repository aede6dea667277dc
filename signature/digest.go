package signature

import (
	"crypto/sha256"
	"encoding/binary"
	"math/bits"

	"github.com/clsync/clsync/signature/wire"
)

// Leaves is the number of leaves of the digest of a tree: each holds the paths
// whose SHA-256 begins with its number, in 12 bits. All leaves together fit into one
// frame, so that two nodes find what differs in one question and one answer.
const Leaves = 1 << 12

// A Leaf names one leaf of a tree's digest; below Leaves.
type Leaf uint16

// LeafOf returns the leaf in which a path lies.
func LeafOf(p Path) Leaf {
	sum := sha256.Sum256([]byte(p))
	return Leaf(binary.BigEndian.Uint16(sum[:]) >> 4)
}

// A Sum is the digest of a set of paths with their versions: the sum of their digests, as two
// numbers. It does not depend on the order, and one path is updated without reading the others.
type Sum [2]uint64

// Add returns s with o added.
func (s Sum) Add(o Sum) Sum { return Sum{s[0] + o[0], s[1] + o[1]} }

// Sub returns s without o.
func (s Sum) Sub(o Sum) Sum { return Sum{s[0] - o[0], s[1] - o[1]} }

// SumOf returns the digest of one path: the first 16 bytes of the SHA-256 of what WritePathVersions
// writes. A path that has only tombstones counts as zero, because nodes prune at different times.
func SumOf(l PathVersions) Sum {
	alive := false
	for _, v := range l.Versions {
		alive = alive || v.Sig.Exists()
	}
	if !alive {
		return Sum{}
	}
	sum := sha256.Sum256(wire.Encode(0, func(w *wire.Writer) { WritePathVersions(w, l) }))
	return Sum{binary.BigEndian.Uint64(sum[:]), binary.BigEndian.Uint64(sum[8:])}
}

// SumLen is the number of bytes of a Sum.
const SumLen = 16

// Append appends s to b, big endian.
func (s Sum) Append(b []byte) []byte {
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(b, s[0]), s[1])
}

// ParseSum reads what Append wrote.
func ParseSum(b [SumLen]byte) Sum {
	return Sum{binary.BigEndian.Uint64(b[:]), binary.BigEndian.Uint64(b[8:])}
}

// Sums are the digests of all leaves.
type Sums [Leaves]Sum

// Total is the digest of the tree.
func (s *Sums) Total() (t Sum) {
	for _, leaf := range s {
		t = t.Add(leaf)
	}
	return t
}

// A LeafSet is a set of leaves, a bit for each, the first in the highest bit of the
// first byte.
type LeafSet [Leaves / 8]byte

// Put adds a leaf.
func (s *LeafSet) Put(l Leaf) { s[l/8] |= 0x80 >> (l % 8) }

// Has tells whether a leaf is in the set.
func (s *LeafSet) Has(l Leaf) bool { return s[l/8]&(0x80>>(l%8)) != 0 }

// Join adds the leaves of o.
func (s *LeafSet) Join(o *LeafSet) {
	for i, b := range o {
		s[i] |= b
	}
}

// Count returns the number of leaves in the set.
func (s *LeafSet) Count() (n int) {
	for _, b := range s {
		n += bits.OnesCount8(b)
	}
	return n
}

// All yields the leaves of the set, in order.
func (s *LeafSet) All(yield func(Leaf) bool) {
	for l := range Leaf(Leaves) {
		if s.Has(l) && !yield(l) {
			return
		}
	}
}
