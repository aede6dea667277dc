package message

import (
	"math"
	"time"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/wire"
)

// Bounds of a StatesReply.
const (
	MaxStates   = 2048      // in one reply
	statesBytes = 512 << 10 // after which a reply is closed
	maxStatus   = 64
	maxWhy      = 512
)

// DigestsReply answers Digests with the sums of the sender's records at and beneath a path.
type DigestsReply struct {
	Known signature.VersionVector
	Rules [16]byte // digest of the sender's ignore rules
	Paths uint64   // how many have a version that is not a tombstone
	Sums  *signature.Sums
}

// A Cursor is the position of a walk over the leaves, which continues after Path in Leaf.
type Cursor struct {
	Leaf signature.Leaf // Leaves: the end
	Path signature.Path // empty: the leaf is not begun
}

// End tells whether nothing is left.
func (c Cursor) End() bool { return c.Leaf >= signature.Leaves }

// StatesAsk asks for the status of paths. With Leaves it asks for every path in them. With Odd it
// asks for the paths that the node knows to be out of sync without walking the leaves.
type StatesAsk struct {
	From      Cursor
	Leaves    *signature.LeafSet
	OutOfSync bool
	// Unrecorded, with OutOfSync, asks instead for the changes that were made at least Age ago and have no version yet.
	// The first release refuses that.
	Unrecorded bool
	Age        time.Duration
}

// A PathState is the status of a path on one node.
type PathState struct {
	Path   signature.Path
	Sum    signature.Sum // of its versions; zero: it has none, or only tombstones
	Status uint8         // a replica.PathStatus, or a finding of Reread
	Why    string        // for people
	Dot    signature.Dot // of the winning version
	Type   signature.Type
	Size   int64
	MTime  int64
}

// StatesReply answers States and Reread. For States without Odd, the next question starts at Next.
type StatesReply struct {
	Next   Cursor
	More   bool // of Odd: there are more than these
	Paths  uint64
	Bytes  uint64 // that were read
	States []PathState
}

// RereadAsk asks a node to read a unit's paths from disk again, starting at From, for about as long as
// the question's timeout. The reply says how far it got and which paths differ from their records.
type RereadAsk struct{ From Cursor }

// Encode writes digests.
func (d DigestsReply) Encode() []byte {
	w := wire.NewWriter()
	w.Array(4)
	signature.WriteVersionVector(w, d.Known)
	w.Bytes(d.Rules[:])
	w.Uint(d.Paths)
	writeSums(w, d.Sums)
	return w.Frame()
}

// DecodeDigestsReply reads digests.
func DecodeDigestsReply(b []byte) (DigestsReply, error) {
	r := wire.NewReader(b)
	var d DigestsReply
	r.Tuple(4)
	d.Known = signature.ReadVersionVector(r)
	r.Fixed(d.Rules[:])
	d.Paths = r.Uint(math.MaxUint64)
	d.Sums = readSums(r)
	return d, r.Err()
}

func writeCursor(w *wire.Writer, c Cursor) {
	w.Array(2)
	w.Uint(uint64(c.Leaf))
	w.String(string(c.Path))
}

func readCursor(r *wire.Reader) (c Cursor) {
	r.Tuple(2)
	c.Leaf = signature.Leaf(r.Uint(signature.Leaves))
	if b := r.Bytes(signature.MaxPath); len(b) > 0 {
		p, err := signature.ParsePath(string(b))
		if err != nil {
			r.Fail("cursor: %v", err)
		}
		c.Path = p
	}
	return c
}

// Encode writes a question.
func (a StatesAsk) Encode() []byte {
	w := wire.NewWriter()
	if a.Unrecorded {
		w.Array(4)
	} else {
		w.Array(3)
	}
	writeCursor(w, a.From)
	writeLeaves(w, a.Leaves)
	if w.Bool(a.OutOfSync); a.Unrecorded {
		w.Uint(uint64(min(a.Age, MaxTimeout).Milliseconds()))
	}
	return w.Frame()
}

// DecodeStatesAsk reads a question.
func DecodeStatesAsk(b []byte) (StatesAsk, error) {
	r := wire.NewReader(b)
	var a StatesAsk
	fields := r.Array(4)
	if fields < 3 {
		r.Fail("%d fields", fields)
	}
	a.From = readCursor(r)
	a.Leaves = readLeaves(r)
	a.OutOfSync = r.Bool()
	if a.Unrecorded = fields == 4; a.Unrecorded {
		a.Age = time.Duration(r.Uint(uint64(MaxTimeout.Milliseconds()))) * time.Millisecond
	}
	if r.Err() == nil && a.Unrecorded && !a.OutOfSync {
		r.Fail("an age without odd")
	}
	if r.Err() == nil && a.OutOfSync == (a.Leaves != nil) {
		r.Fail("leaves, or what is odd: one of both")
	}
	return a, r.Err()
}

// Encode writes a question.
func (a RereadAsk) Encode() []byte {
	w := wire.NewWriter()
	w.Array(1)
	writeCursor(w, a.From)
	return w.Frame()
}

// DecodeRereadAsk reads a question.
func DecodeRereadAsk(b []byte) (RereadAsk, error) {
	r := wire.NewReader(b)
	var a RereadAsk
	r.Tuple(1)
	a.From = readCursor(r)
	return a, r.Err()
}

// Full tells whether no further path fits in.
func (s StatesReply) Full() bool {
	n := 0
	for _, p := range s.States {
		n += len(p.Path) + len(p.Why) + 96
	}
	return len(s.States) >= MaxStates || n >= statesBytes
}

// Encode writes the reply. A reason that is too long is truncated.
func (s StatesReply) Encode() []byte {
	w := wire.NewWriter()
	w.Array(5)
	writeCursor(w, s.Next)
	w.Bool(s.More)
	w.Uint(s.Paths)
	w.Uint(s.Bytes)
	w.Array(len(s.States))
	for _, p := range s.States {
		w.Array(8)
		w.String(string(p.Path))
		w.Bytes(p.Sum.Append(nil))
		w.Uint(uint64(p.Status))
		w.String(p.Why[:min(len(p.Why), maxWhy)])
		signature.WriteDot(w, p.Dot)
		w.Uint(uint64(p.Type))
		w.Int(p.Size)
		w.Int(p.MTime)
	}
	return w.Frame()
}

// DecodeStatesReply reads a StatesReply.
func DecodeStatesReply(b []byte) (StatesReply, error) {
	r := wire.NewReader(b)
	var s StatesReply
	r.Tuple(5)
	s.Next = readCursor(r)
	s.More = r.Bool()
	s.Paths = r.Uint(math.MaxUint64)
	s.Bytes = r.Uint(math.MaxUint64)
	n := r.Array(MaxStates)
	for range n {
		if r.Err() != nil {
			break
		}
		var p PathState
		r.Tuple(8)
		p.Path = signature.ReadPath(r)
		p.Sum = readSum(r)
		p.Status = uint8(r.Uint(maxStatus))
		p.Why = string(r.Bytes(maxWhy))
		p.Dot = signature.ReadDot(r)
		p.Type = signature.Type(r.Uint(uint64(signature.BlockDevice)))
		p.Size, p.MTime = r.Int(), r.Int()
		s.States = append(s.States, p)
	}
	return s, r.Err()
}
