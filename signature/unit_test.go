package signature

import (
	"reflect"
	"testing"

	"github.com/clsync/clsync/signature/wire"
)

// What is said of a unit's decisions is read back, in their order and no more than there
// can be; without any it is what it was before there were any.
func TestDecisionsOnTheWire(t *testing.T) {
	a := Actor{Node: NodeID{1}, Incarnation: 2}
	decision := func(round uint64) Decision {
		return Decision{Round: round, Dot: Dot{Actor: a, Seq: 7}, Winner: NodeID{3}, Case: Case{4}, When: -5, Why: "for a reason"}
	}
	read := func(ds ...Decision) (UnitState, error) {
		w := wire.NewWriter()
		WriteUnitState(w, UnitState{Name: "c", Verdict: Verdict{Round: 9, Dot: Dot{Actor: a, Seq: 8}, Winner: NodeID{3}}, Decisions: ds})
		r := wire.NewReader(w.Frame())
		u := ReadUnitState(r)
		return u, r.Err()
	}
	many := make([]Decision, MaxDecisions+1)
	for i := range many {
		many[i] = decision(uint64(i + 1))
	}
	for _, ds := range [][]Decision{nil, many[:1], many[:MaxDecisions]} {
		if u, err := read(ds...); err != nil || !reflect.DeepEqual(u.Decisions, ds) {
			t.Errorf("%d decisions are read as %+v, %v", len(ds), u.Decisions, err)
		}
	}
	long := decision(1)
	long.Why = string(make([]byte, MaxWhy+1))
	for name, ds := range map[string][]Decision{"many": many, "twice": {decision(1), decision(1)}, "out of order": {decision(2), decision(1)}, "of no round": {decision(0)}, "long": {long}} {
		if u, err := read(ds...); err == nil {
			t.Errorf("%s: read as %+v", name, u.Decisions)
		}
	}
}

// What a divergence says of a term is read back, and is left out where it says nothing.
func TestDivergencesOnTheWire(t *testing.T) {
	mark := Divergence{Actor: Actor{Node: NodeID{1}, Incarnation: 2}, Unreachable: NodeID{3}, Seq: 4, Announced: 5}
	size := 0
	for _, term := range []struct {
		epoch uint64
		alone bool
	}{{0, false}, {6, false}, {0, true}, {6, true}} {
		mark.Epoch, mark.Alone = term.epoch, term.alone
		w := wire.NewWriter()
		WriteUnitState(w, UnitState{Name: "c", Divergences: []Divergence{mark}})
		frame := w.Frame()
		r := wire.NewReader(frame)
		if u := ReadUnitState(r); r.Err() != nil || !reflect.DeepEqual(u.Divergences, []Divergence{mark}) {
			t.Errorf("%+v is read as %+v, %v", mark, u.Divergences, r.Err())
		}
		if len(frame) < size {
			t.Errorf("%+v takes %d bytes, and what says less %d", mark, len(frame), size)
		}
		size = len(frame)
	}
}

// A verdict's epoch is read back, and is left out where there is none.
func TestVerdictsOnTheWire(t *testing.T) {
	verdict := Verdict{Round: 1, Dot: Dot{Actor: Actor{Node: NodeID{1}, Incarnation: 2}, Seq: 3}, Winner: NodeID{4}}
	size := 0
	for _, verdict.Epoch = range []uint64{0, 5} {
		w := wire.NewWriter()
		WriteUnitState(w, UnitState{Name: "c", Verdict: verdict})
		frame := w.Frame()
		r := wire.NewReader(frame)
		if u := ReadUnitState(r); r.Err() != nil || u.Verdict != verdict {
			t.Errorf("%+v is read as %+v, %v", verdict, u.Verdict, r.Err())
		}
		if len(frame) <= size {
			t.Errorf("%+v takes %d bytes, and what says less %d", verdict, len(frame), size)
		}
		size = len(frame)
	}
}
