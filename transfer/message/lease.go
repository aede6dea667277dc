package message

import (
	"math"
	"slices"
	"time"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/wire"
)

// Types of frames about leases. They go from node to node, not from tree to tree: a node
// without trees votes too.
const (
	TypeLeaseAsk    byte = 0x12
	TypeLeaseAnswer byte = 0x13
)

// Bounds of a question about a lease and of its answer.
const (
	MaxVoters    = 31
	leaseRelease = 3
	maxLeaseVerb = 4 // learn
	leaseHeld    = 2 // a why
	maxLeaseWhy  = 8
	maxLeaseTTL  = uint64(time.Minute / time.Millisecond)
)

// LeaseAsk carries a lease.Ask to a voter. For verb 4 (learn), Tree and Unit are empty.
type LeaseAsk struct {
	Tree    string
	ID      uint64 // of the asker's choice; the answer carries it
	Verb    uint8  // 1 query, 2 claim, 3 release, 4 learn
	Unit    string // its folder, or "." for the whole tree
	Epoch   uint64
	TTL     time.Duration
	Members []string         // the voters in the asker's configuration, sorted
	Heir    signature.NodeID // of a release: the node that the lease is reserved for; zero: none
}

// LeaseAnswer answers a LeaseAsk.
type LeaseAnswer struct {
	ID                  uint64
	Yes                 bool
	Why                 uint8
	Epoch               uint64
	Holder              signature.NodeID // zero: not known
	Left                time.Duration
	Assumed             bool // only with why 2; it shares the field of Known
	Known               bool
	Adopted, Configured []string
}

// Encode writes a question.
func (a LeaseAsk) Encode() []byte {
	w := wire.NewWriter()
	w.Array(8)
	writeTree(w, a.Tree)
	w.Uint(a.ID)
	w.Uint(uint64(a.Verb))
	w.String(a.Unit)
	w.Uint(a.Epoch)
	w.Uint(uint64(a.TTL / time.Millisecond))
	writeVoters(w, a.Members)
	w.Bytes(a.Heir[:])
	return w.Frame()
}

// DecodeLeaseAsk reads a question.
func DecodeLeaseAsk(b []byte) (LeaseAsk, error) {
	r := wire.NewReader(b)
	var a LeaseAsk
	r.Tuple(8)
	a.Tree = string(r.Bytes(MaxTreeName))
	a.ID = r.Uint(math.MaxUint64)
	a.Verb = uint8(r.Uint(maxLeaseVerb))
	a.Unit = string(r.Bytes(maxUnit))
	a.Epoch = r.Uint(math.MaxUint64 - 1)
	a.TTL = time.Duration(r.Uint(maxLeaseTTL)) * time.Millisecond
	a.Members = readVoters(r)
	r.Fixed(a.Heir[:])
	switch {
	case r.Err() != nil:
	case a.Verb == 0:
		r.Fail("verb 0")
	case a.Verb != leaseRelease && !a.Heir.IsZero():
		r.Fail("an heir, and nothing is released")
	case a.Verb == maxLeaseVerb:
		if a.Tree != "" || a.Unit != "" {
			r.Fail("learn is about no unit")
		}
	case !TreeName(a.Tree):
		r.Fail("tree name %q", a.Tree)
	case a.Unit != ".":
		if _, err := signature.ParsePath(a.Unit); err != nil {
			r.Fail("unit: %v", err)
		}
	}
	return a, r.Err()
}

// Encode writes an answer.
func (a LeaseAnswer) Encode() []byte {
	w := wire.NewWriter()
	w.Array(9)
	w.Uint(a.ID)
	w.Bool(a.Yes)
	w.Uint(uint64(a.Why))
	w.Uint(a.Epoch)
	w.Bytes(a.Holder[:])
	w.Uint(uint64(a.Left / time.Millisecond))
	w.Bool(a.Known || a.Assumed)
	writeVoters(w, a.Adopted)
	writeVoters(w, a.Configured)
	return w.Frame()
}

// DecodeLeaseAnswer reads an answer.
func DecodeLeaseAnswer(b []byte) (LeaseAnswer, error) {
	r := wire.NewReader(b)
	var a LeaseAnswer
	r.Tuple(9)
	a.ID = r.Uint(math.MaxUint64)
	a.Yes = r.Bool()
	a.Why = uint8(r.Uint(maxLeaseWhy))
	a.Epoch = r.Uint(math.MaxUint64 - 1)
	r.Fixed(a.Holder[:])
	a.Left = time.Duration(r.Uint(maxLeaseTTL)) * time.Millisecond
	if a.Why == leaseHeld {
		a.Assumed = r.Bool()
	} else {
		a.Known = r.Bool()
	}
	a.Adopted, a.Configured = readVoters(r), readVoters(r)
	if r.Err() == nil && a.Yes != (a.Why == 0) {
		r.Fail("yes with a reason, or no without")
	}
	return a, r.Err()
}

func writeVoters(w *wire.Writer, names []string) {
	w.Array(len(names))
	for _, n := range names {
		w.String(n)
	}
}

// readVoters reads names as the configuration takes them, each once and in order.
func readVoters(r *wire.Reader) []string {
	n := r.Array(MaxVoters)
	var names []string
	for range n {
		name := string(r.Bytes(MaxTreeName))
		if r.Err() != nil {
			return nil
		}
		if !TreeName(name) || len(names) > 0 && names[len(names)-1] >= name {
			r.Fail("voter %q", name)
			return nil
		}
		names = append(names, name)
	}
	return slices.Clip(names)
}
