package message

import (
	"math"
	"time"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/wire"
)

// SideAsk is the body of a Side question.
type SideAsk struct {
	From []signature.NodeID // the nodes that the answering node was separated from
	Case signature.Case
	Run  uint64 // a random ID of this run of the deciding program
}

// SideReply is what a node says of itself as a party of a unit's split brain.
type SideReply struct {
	Since      time.Time // when one of SideAsk.From last became unreachable, by its clock; zero: unknown
	Ran        Ran
	Checkpoint time.Time // its last checkpoint of the unit; zero: none since it started
	Lease      bool      // it holds the unit's lease, or held it alone while separated
	Epoch      uint64    // the latest epoch of the lease that it knows
	Runs       uint64    // how many other runs, on any node, have asked about this case
	Majority   Majority
}

// Majority says whether a node reached a majority of the voters throughout the separation.
type Majority uint8

const (
	MajorityUnknown Majority = iota
	MajorityNo
	MajorityYes
	lastMajority
)

// Ran says whether a unit has run on a node since the separation.
type Ran uint8

const (
	RanUnknown Ran = iota
	RanNo
	RanYes
	lastRan
)

const maxSides = 64 // nodes in a SideAsk

// Encode writes a question's body.
func (a SideAsk) Encode() []byte {
	w := wire.NewWriter()
	w.Array(3)
	w.Array(min(len(a.From), maxSides))
	for _, id := range a.From[:min(len(a.From), maxSides)] {
		w.Bytes(id[:])
	}
	w.Bytes(a.Case[:])
	w.Uint(a.Run)
	return w.Frame()
}

// DecodeSideAsk reads a question's body.
func DecodeSideAsk(b []byte) (SideAsk, error) {
	r := wire.NewReader(b)
	var a SideAsk
	r.Tuple(3)
	for range r.Array(maxSides) {
		var id signature.NodeID
		r.Fixed(id[:])
		if r.Err() != nil {
			break
		}
		a.From = append(a.From, id)
	}
	r.Fixed(a.Case[:])
	a.Run = r.Uint(math.MaxUint64)
	return a, r.Err()
}

// Encode writes an answer's body.
func (a SideReply) Encode() []byte {
	w := wire.NewWriter()
	w.Array(7)
	writeTime(w, a.Since)
	w.Uint(uint64(a.Ran))
	writeTime(w, a.Checkpoint)
	w.Bool(a.Lease)
	w.Uint(a.Epoch)
	w.Uint(a.Runs)
	w.Uint(uint64(a.Majority))
	return w.Frame()
}

// DecodeSideReply reads an answer's body.
func DecodeSideReply(b []byte) (SideReply, error) {
	r := wire.NewReader(b)
	var a SideReply
	r.Tuple(7)
	a.Since = readTime(r)
	a.Ran = Ran(r.Uint(uint64(lastRan) - 1))
	a.Checkpoint = readTime(r)
	a.Lease = r.Bool()
	a.Epoch = r.Uint(math.MaxUint64)
	a.Runs = r.Uint(math.MaxUint32)
	a.Majority = Majority(r.Uint(uint64(lastMajority) - 1))
	return a, r.Err()
}

// writeTime writes nanoseconds since 1970, or 0 for none. No node's clock is before 1970.
func writeTime(w *wire.Writer, t time.Time) {
	if t.IsZero() {
		w.Uint(0)
		return
	}
	w.Uint(uint64(max(t.UnixNano(), 0)))
}

func readTime(r *wire.Reader) time.Time {
	ns := r.Uint(math.MaxInt64)
	if ns == 0 {
		return time.Time{}
	}
	return time.Unix(0, int64(ns)).UTC()
}
