package index

import (
	"reflect"
	"testing"

	"github.com/clsync/clsync/signature"
)

// What could not be read back of a unit is not written: it would cost the memory of all
// at the next start.
func TestUnreadableUnitIsRefused_I2(t *testing.T) {
	dir := t.TempDir()
	s, err := Open(dir, Proof{BootID: "b", Mount: 7})
	if err != nil {
		t.Fatal(err)
	}
	actor := signature.Actor{Node: signature.NodeID{2}, Incarnation: 1}
	marked := func(n int) signature.UnitRecord {
		u := signature.UnitRecord{Name: "c"}
		for i := range n {
			u.Divergences = append(u.Divergences, signature.Divergence{Actor: actor, Unreachable: signature.NodeID{byte(i >> 8), byte(i)}, Seq: 1, Announced: 1})
		}
		return u
	}
	good := s.Meta()
	good.Actor, good.Units = signature.Actor{Node: signature.NodeID{1}, Incarnation: 1}, []signature.UnitRecord{marked(signature.MaxDivergences)}
	if err := s.Commit(good); err != nil {
		t.Fatal(err)
	}
	for name, u := range map[string]signature.UnitRecord{
		"marks": marked(signature.MaxDivergences + 1),
		"split": {UnitState: signature.UnitState{Name: "c", Split: signature.Split{Round: 1, Parties: []signature.Party{{Actor: actor}}}}},
		"name":  {UnitState: signature.UnitState{Name: "../c"}},
	} {
		bad := s.Meta()
		bad.Units = []signature.UnitRecord{u}
		if err := s.Commit(bad); err == nil {
			t.Errorf("%s: written", name)
		}
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	if s, err = Open(dir, Proof{BootID: "b", Mount: 7}); err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	if f := s.Found(); f.State == Damaged || len(s.Meta().Units) != 1 || len(s.Meta().Units[0].Divergences) != signature.MaxDivergences {
		t.Errorf("found %+v, %d units", f, len(s.Meta().Units))
	}
}

// A unit keeps its encoding from commit to commit only while nothing in it changes.
func TestEachChangeOfAUnitIsWritten_I2(t *testing.T) {
	actor, node := signature.Actor{Node: signature.NodeID{2}, Incarnation: 1}, signature.NodeID{3}
	dot := signature.Dot{Actor: actor, Seq: 1}
	units := []signature.UnitRecord{{Name: "a", Hold: true}, {
		Name: "c", Branch: dot, Divergences: []signature.Divergence{{Actor: actor, Unreachable: node, Seq: 1, Announced: 1}},
		Split:   signature.Split{Round: 2, Found: signature.VersionVector{actor: 1}, Parties: []signature.Party{{Actor: actor}}},
		Verdict: signature.Verdict{Round: 1, Dot: dot}, Decisions: []signature.Decision{{Round: 1, Dot: dot}}}}
	u := &units[1]
	var last encodedUnits
	for i, change := range []func(){
		func() {}, func() { u.Name = "b" }, func() { u.Branch.Seq++ }, func() { u.Whole = true }, func() { u.Divergences[0].Announced++ },
		func() { u.Split.Round++ }, func() { u.Split.Found[actor]++ }, func() { u.Split.Parties[0].Base++ }, func() { u.Verdict.Winner = node },
		func() { u.Decisions[0].Why = "why" }, func() { u.Swap = true }, func() { u.Hold = true },
	} {
		change()
		next, err := last.next(units)
		if err != nil {
			t.Fatal(err)
		}
		var read Meta
		if err := read.read(fieldUnits, frame(next.write)); err != nil || !reflect.DeepEqual(read.Units[1], *u) {
			t.Errorf("change %d: read %+v, %v", i, read.Units, err)
		}
		if i > 0 && &next.frames[0][0] != &last.frames[0][0] {
			t.Errorf("change %d: the other unit was encoded again", i)
		}
		last = next
	}
}
