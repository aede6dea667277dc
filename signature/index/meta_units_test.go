package index

import (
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
		u := signature.UnitRecord{UnitState: signature.UnitState{Name: "c"}}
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
