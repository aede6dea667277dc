package signature

import (
	"bytes"
	"cmp"
	"encoding/hex"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"
	"time"
)

// A NodeID is a digest of a node's public key.
type NodeID [16]byte

func (id NodeID) String() string               { return hex.EncodeToString(id[:]) }
func (id NodeID) IsZero() bool                 { return id == NodeID{} }
func (id NodeID) Compare(o NodeID) int         { return bytes.Compare(id[:], o[:]) }
func (id NodeID) MarshalText() ([]byte, error) { return []byte(id.String()), nil }

// ParseNodeID reads what NodeID.String wrote.
func ParseNodeID(s string) (NodeID, error) {
	var id NodeID
	b, err := hex.DecodeString(s)
	if err != nil || len(b) != len(id) {
		return id, fmt.Errorf("node ID %q: want %d hexadecimal digits", s, 2*len(id))
	}
	copy(id[:], b)
	return id, nil
}

// An Actor is one incarnation of a node. The node draws a new incarnation whenever its
// index cannot be proven to be continuous, so that no dot is used twice.
type Actor struct {
	Node        NodeID
	Incarnation uint64
}

func (a Actor) Compare(b Actor) int {
	return cmp.Or(a.Node.Compare(b.Node), cmp.Compare(a.Incarnation, b.Incarnation))
}

func (a Actor) String() string { return fmt.Sprintf("%x/%04x", a.Node[:3], a.Incarnation>>48) }

// An incarnation encodes when it was drawn: 12 random bits, 40 bits of milliseconds since
// beganEpoch, and a 12-bit tag that distinguishes it from the incarnations of earlier releases.
const (
	beganTag   = 0x5b7
	beganEpoch = 1_577_836_800_000 // 2020, in milliseconds since 1970
)

// NewIncarnation makes an incarnation from the time and random bits.
func NewIncarnation(now time.Time, random uint64) uint64 {
	ms := now.UnixMilli() - beganEpoch
	if ms < 0 || ms >= 1<<40 {
		return random &^ 0xfff // the clock is not set: omit the tag
	}
	return random<<52 | uint64(ms)<<12 | beganTag
}

// Began returns when the actor began, in nanoseconds since 1970, if its incarnation encodes that.
func (a Actor) Began() (int64, bool) {
	ms := int64(a.Incarnation >> 12 & (1<<40 - 1))
	return (ms + beganEpoch) * int64(time.Millisecond), a.Incarnation&0xfff == beganTag
}

// A Dot names one change. Seq counts per actor and tree, from 1; the zero Dot
// names nothing.
type Dot struct {
	Actor Actor
	Seq   uint64
}

func (d Dot) IsZero() bool { return d == Dot{} }

func (d Dot) Compare(e Dot) int {
	return cmp.Or(d.Actor.Compare(e.Actor), cmp.Compare(d.Seq, e.Seq))
}

func (d Dot) String() string { return fmt.Sprintf("%s:%d", d.Actor, d.Seq) }

// A VersionVector covers, for each actor, every dot up to a seq. A node's known vector
// covers the versions that are in its index or superseded; it says nothing about the disk.
type VersionVector map[Actor]uint64

// Covers tells whether k includes d.
func (k VersionVector) Covers(d Dot) bool { return d.Seq <= k[d.Actor] }

// CoversAll tells whether k includes every dot of o.
func (k VersionVector) CoversAll(o VersionVector) bool {
	for a, seq := range o {
		if k[a] < seq {
			return false
		}
	}
	return true
}

// Join raises k to cover o and tells whether k changed.
func (k VersionVector) Join(o VersionVector) bool {
	news := false
	for a, seq := range o {
		if k[a] < seq {
			k[a], news = seq, true
		}
	}
	return news
}

// Clone returns a copy that shares nothing with k.
func (k VersionVector) Clone() VersionVector {
	if k == nil {
		return VersionVector{}
	}
	return maps.Clone(k)
}

// Equal tells whether k and o cover the same dots.
func (k VersionVector) Equal(o VersionVector) bool { return k.CoversAll(o) && o.CoversAll(k) }

// Actors returns the actors of k in order.
func (k VersionVector) Actors() []Actor {
	return slices.SortedFunc(maps.Keys(k), Actor.Compare)
}

// lastOrder has the sorted actors of a long vector. Each reboot adds an actor, and each change has some twenty
// vectors encoded, nearly always of the same actors. Trying this order costs a fraction of sorting.
var lastOrder atomic.Pointer[[]Actor]

const longVector = 16

// dots returns the entries of k in order.
func (k VersionVector) dots() []Dot {
	if order := lastOrder.Load(); order != nil && len(k) >= longVector {
		if dots := k.dotsOf(*order); len(dots) == len(k) {
			return dots
		}
	}
	order := k.Actors()
	if len(k) >= longVector {
		lastOrder.Store(&order)
	}
	return k.dotsOf(order)
}

func (k VersionVector) dotsOf(actors []Actor) []Dot {
	dots := make([]Dot, 0, len(k))
	for _, a := range actors {
		if seq, ok := k[a]; ok {
			dots = append(dots, Dot{a, seq})
		}
	}
	return dots
}
