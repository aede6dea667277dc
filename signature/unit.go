package signature

import (
	"cmp"
	"maps"
	"math"
	"slices"

	"github.com/clsync/clsync/signature/wire"
)

// A UnitState is the replicated state of a unit apart from its paths: whether it was
// changed on two sides of a partition, and what was decided then.
type UnitState struct {
	Name        string       // its folder's path, or "." for the whole tree
	Branch      Dot          // that the sender's records of the unit belong to; zero: no verdict
	Whole       bool         // the changeset has every path of the unit
	Divergences []Divergence // sorted by actor, then unreachable node
	Split       Split
	Verdict     Verdict
	// Decisions are the latest verdicts in ascending order, including the one in force.
	Decisions []Decision
}

// A Decision describes a verdict for people.
type Decision struct {
	Round  uint64
	Dot    Dot // its actor decided
	Winner NodeID
	Case   Case
	When   int64 // by the deciding node's clock, nanoseconds since 1970
	Why    string
}

// Compare orders the decisions over one unit like their verdicts.
func (d Decision) Compare(e Decision) int {
	return Verdict{Round: d.Round, Dot: d.Dot}.Compare(Verdict{Round: e.Round, Dot: e.Dot})
}

// A Divergence says that an actor changed a unit independently of another node: while that
// node was unreachable, or in the actor's own term. It describes the latest such change.
type Divergence struct {
	Actor       Actor
	Unreachable NodeID
	Seq         uint64 // of the change
	Announced   uint64 // a node that knows the actor up to this seq knows the divergence
	Epoch       uint64 // of the unit's latest term that the actor knew then; 0: none
	Alone       bool   // the actor has changed the unit in a term that no majority granted
}

// A Split says that two sides changed a unit independently. The zero Split is none.
type Split struct {
	Round   uint64        // one above the round of the previous verdict
	Found   VersionVector // dots of the nodes that found it; a node that knows them knows the split
	Parties []Party       // sorted by actor
}

// A Party is an actor whose changes were on one side of a split: those above Base.
type Party struct {
	Actor Actor
	Base  uint64
}

// A Verdict names the node whose variant of a unit wins. It takes effect when the winner has
// recorded its variant as a new branch, which the dot Branch names. The zero Verdict is none.
type Verdict struct {
	Round  uint64
	Dot    Dot
	Winner NodeID
	Case   Case
	Branch Dot    // zero: the winner has not heard of it yet
	Epoch  uint64 // of the unit's latest term that the deciding actor knew then; 0: none
}

// Compare orders the verdicts over one unit: the greatest wins.
func (v Verdict) Compare(w Verdict) int {
	return cmp.Or(cmp.Compare(v.Round, w.Round), cmp.Compare(v.Dot.Seq, w.Dot.Seq), v.Dot.Compare(w.Dot))
}

// Bounds of a UnitState.
const (
	MaxDivergences = 4096
	MaxParties     = 4096

	MaxDecisions = 10
	MaxWhy       = 256 // bytes of Decision.Why
)

// WriteUnitState writes u.
func WriteUnitState(w *wire.Writer, u UnitState) {
	if len(u.Decisions) > 0 {
		w.Array(7)
	} else {
		w.Array(6)
	}
	w.String(u.Name)
	WriteDot(w, u.Branch)
	w.Bool(u.Whole)
	w.Array(len(u.Divergences))
	for _, m := range u.Divergences {
		n := 4
		if m.Epoch > 0 {
			n = 5
		}
		if m.Alone {
			n = 6
		}
		w.Array(n)
		writeActor(w, m.Actor)
		w.Bytes(m.Unreachable[:])
		w.Uint(m.Seq)
		w.Uint(m.Announced)
		if n > 4 {
			w.Uint(m.Epoch)
		}
		if n > 5 {
			w.Bool(m.Alone)
		}
	}
	w.Array(3)
	w.Uint(u.Split.Round)
	WriteVersionVector(w, u.Split.Found)
	w.Array(len(u.Split.Parties))
	for _, p := range u.Split.Parties {
		w.Array(2)
		writeActor(w, p.Actor)
		w.Uint(p.Base)
	}
	if u.Verdict.Epoch > 0 {
		w.Array(6)
	} else {
		w.Array(5)
	}
	w.Uint(u.Verdict.Round)
	WriteDot(w, u.Verdict.Dot)
	w.Bytes(u.Verdict.Winner[:])
	w.Bytes(u.Verdict.Case[:])
	WriteDot(w, u.Verdict.Branch)
	if u.Verdict.Epoch > 0 {
		w.Uint(u.Verdict.Epoch)
	}
	if len(u.Decisions) > 0 {
		w.Array(len(u.Decisions))
	}
	for _, d := range u.Decisions {
		w.Array(6)
		w.Uint(d.Round)
		WriteDot(w, d.Dot)
		w.Bytes(d.Winner[:])
		w.Bytes(d.Case[:])
		w.Int(d.When)
		w.String(d.Why)
	}
}

// ReadUnitState reads what WriteUnitState wrote, and refuses what no correct node sends.
func ReadUnitState(r *wire.Reader) (u UnitState) {
	fields := r.Array(7)
	if r.Err() == nil && fields < 6 {
		r.Fail("a unit of %d fields", fields)
	}
	u.Name = string(r.Bytes(MaxPath))
	if r.Err() == nil && u.Name != "." {
		if _, err := ParsePath(u.Name); err != nil {
			r.Fail("unit: %v", err)
		}
	}
	u.Branch = ReadDot(r)
	u.Whole = r.Bool()
	for range r.Array(MaxDivergences) {
		n := r.Array(6)
		m := Divergence{Actor: readActor(r)}
		r.Fixed(m.Unreachable[:])
		m.Seq, m.Announced = r.Uint(MaxSeq), r.Uint(MaxSeq)
		if n > 4 {
			m.Epoch = r.Uint(math.MaxUint64)
		}
		if n > 5 {
			m.Alone = r.Bool()
		}
		if r.Err() == nil && (n < 4 || n == 5 && m.Epoch == 0 || n == 6 && !m.Alone || m.Seq == 0 || m.Announced < m.Seq || len(u.Divergences) > 0 && CompareDivergences(u.Divergences[len(u.Divergences)-1], m) >= 0) {
			r.Fail("divergence with seq %d at position %d", m.Seq, len(u.Divergences))
		}
		if r.Err() != nil {
			return u
		}
		u.Divergences = append(u.Divergences, m)
	}
	r.Tuple(3)
	u.Split.Round = r.Uint(math.MaxUint64)
	u.Split.Found = ReadVersionVector(r)
	for range r.Array(MaxParties) {
		r.Tuple(2)
		p := Party{Actor: readActor(r)}
		p.Base = r.Uint(MaxSeq)
		if n := len(u.Split.Parties); r.Err() == nil && n > 0 && u.Split.Parties[n-1].Actor.Compare(p.Actor) >= 0 {
			r.Fail("parties out of order")
		}
		if r.Err() != nil {
			return u
		}
		u.Split.Parties = append(u.Split.Parties, p)
	}
	n := r.Array(6)
	u.Verdict.Round = r.Uint(math.MaxUint64)
	u.Verdict.Dot = ReadDot(r)
	r.Fixed(u.Verdict.Winner[:])
	r.Fixed(u.Verdict.Case[:])
	u.Verdict.Branch = ReadDot(r)
	if n > 5 {
		u.Verdict.Epoch = r.Uint(math.MaxUint64)
	}
	if r.Err() == nil && (n < 5 || n == 6 && u.Verdict.Epoch == 0) {
		r.Fail("a verdict of %d fields, epoch %d", n, u.Verdict.Epoch)
	}
	if r.Err() == nil && fields == 7 {
		u.Decisions = readDecisions(r)
	}
	if r.Err() == nil {
		u.check(r)
	}
	return u
}

func readDecisions(r *wire.Reader) (all []Decision) {
	n := r.Array(MaxDecisions)
	for i := range n {
		r.Tuple(6)
		d := Decision{Round: r.Uint(math.MaxUint64), Dot: ReadDot(r)}
		r.Fixed(d.Winner[:])
		r.Fixed(d.Case[:])
		d.When, d.Why = r.Int(), r.String(MaxWhy)
		if r.Err() == nil && (d.Round == 0 || d.Dot.IsZero() || i > 0 && all[i-1].Compare(d) >= 0) {
			r.Fail("decision %d of round %d", i, d.Round)
		}
		if r.Err() != nil {
			return nil
		}
		all = append(all, d)
	}
	if n == 0 && r.Err() == nil {
		r.Fail("an empty list of decisions")
	}
	return all
}

func (u UnitState) check(r *wire.Reader) {
	switch s, v := u.Split, u.Verdict; {
	case (s.Round == 0) != (len(s.Found) == 0) || (s.Round == 0) != (len(s.Parties) == 0):
		r.Fail("split of round %d, found by %d, with %d parties", s.Round, len(s.Found), len(s.Parties))
	case (v.Round == 0) != v.Dot.IsZero() || v.Round == 0 && v != (Verdict{}):
		r.Fail("inconsistent verdict of round %d", v.Round)
	case v.Round == 0 && !u.Branch.IsZero():
		r.Fail("a branch without a verdict")
	case v.Round == 0 && len(u.Decisions) > 0:
		r.Fail("decisions without a verdict")
	}
}

// CompareDivergences orders divergences by actor, then by unreachable node.
func CompareDivergences(a, b Divergence) int {
	return cmp.Or(a.Actor.Compare(b.Actor), a.Unreachable.Compare(b.Unreachable))
}

// Clone returns a copy that shares nothing with u.
func (u UnitState) Clone() UnitState {
	u.Divergences, u.Split.Parties = slices.Clone(u.Divergences), slices.Clone(u.Split.Parties)
	u.Split.Found, u.Decisions = u.Split.Found.Clone(), slices.Clone(u.Decisions)
	return u
}

// Dots returns the least version vector that covers every dot in u.
func (u UnitState) Dots() VersionVector {
	k := u.Split.Found.Clone()
	for _, d := range []Dot{u.Branch, u.Verdict.Dot, u.Verdict.Branch} {
		if !d.IsZero() {
			k[d.Actor] = max(k[d.Actor], d.Seq)
		}
	}
	for _, d := range u.Decisions {
		k[d.Dot.Actor] = max(k[d.Dot.Actor], d.Dot.Seq)
	}
	for _, m := range u.Divergences {
		k[m.Actor] = max(k[m.Actor], m.Announced)
	}
	return k
}

// A UnitRecord is what the index keeps of a unit apart from the records of its paths.
type UnitRecord struct {
	UnitState
	Swap bool // the winning variant has still to be swapped onto this disk
	Hold bool // an operator has put the unit on hold
}

// Equal tells whether u and o say the same.
func (u UnitRecord) Equal(o UnitRecord) bool {
	return u.Name == o.Name && u.Branch == o.Branch && u.Whole == o.Whole && u.Verdict == o.Verdict && u.Swap == o.Swap && u.Hold == o.Hold &&
		u.Split.Round == o.Split.Round && maps.Equal(u.Split.Found, o.Split.Found) && slices.Equal(u.Split.Parties, o.Split.Parties) &&
		slices.Equal(u.Divergences, o.Divergences) && slices.Equal(u.Decisions, o.Decisions)
}
