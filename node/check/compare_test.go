package check

import (
	"errors"
	"testing"

	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/transfer/message"
)

var (
	one = signature.Actor{Node: signature.NodeID{1}, Incarnation: 1}
	two = signature.Actor{Node: signature.NodeID{2}, Incarnation: 1}
)

func withVersion(p signature.Path, by signature.Actor, seq uint64, size int64) message.PathState {
	v := signature.Version{Dot: signature.Dot{Actor: by, Seq: seq}, Sig: signature.Signature{Type: signature.File, Size: size}}
	return message.PathState{Path: p, Sum: signature.SumOf(signature.PathVersions{Path: p, Versions: []signature.Version{v}}), Dot: v.Dot, Type: signature.File, Size: size}
}

func node(name string, known signature.VersionVector, states ...message.PathState) summary {
	n := summary{Name: name, Known: known, Sums: &signature.Sums{}, States: map[signature.Path]message.PathState{}}
	for _, s := range states {
		n.States[s.Path] = s
		l := signature.LeafOf(s.Path)
		n.Sums[l] = n.Sums[l].Add(s.Sum)
	}
	return n
}

// A node that has not heard of a version is told from one that has, and lists another:
// only that is wrong, and neither of the two is said to be right.
func TestCompare(t *testing.T) {
	x, y, other := withVersion("x", one, 1, 10), withVersion("y", one, 2, 20), withVersion("x", two, 1, 11)
	both := signature.VersionVector{one: 2, two: 1}
	tests := []struct {
		name  string
		nodes []summary
		want  []difference // without reasons
	}{
		{"the same", []summary{node("a", both, x, y), node("b", both, y, x)}, nil},
		{"not heard", []summary{node("a", signature.VersionVector{one: 2}, x, y), node("b", signature.VersionVector{one: 1}, x)}, []difference{{Path: "y", Node: "b", With: "a", Kind: NotKnown}}},
		{"not heard, the other way", []summary{node("b", signature.VersionVector{one: 1}, x), node("a", signature.VersionVector{one: 2}, x, y)}, []difference{{Path: "y", Node: "b", With: "a", Kind: NotKnown}}},
		{"superseded by what the other has not heard", []summary{node("a", signature.VersionVector{one: 1}, x), node("b", signature.VersionVector{one: 1, two: 1})}, []difference{{Path: "x", Node: "b", With: "a", Kind: NotKnown}}},
		{"both know, one does not list", []summary{node("a", both, x, y), node("b", both, x)}, []difference{{Path: "y", Node: "b", With: "a", Kind: Disputed}}},
		{"both know, and list different things", []summary{node("a", both, x), node("b", both, other)}, []difference{{Path: "x", Node: "b", With: "a", Kind: Disputed}}},
		{"one of three, the first", []summary{node("a", both, other), node("b", both, x), node("c", both, x)}, []difference{{Path: "x", Node: "a", With: "b", Kind: Disputed}}},
		{"all of three", []summary{node("a", both, x), node("b", both, other), node("c", both)}, []difference{{Path: "x", Node: "b", With: "a", Kind: Disputed}, {Path: "x", Node: "c", With: "a", Kind: Disputed}}},
	}
	for _, tt := range tests {
		got := compareNodes(tt.nodes)
		if some := *differingLeaves(tt.nodes) != (signature.LeafSet{}); some != (len(tt.want) > 0) {
			t.Errorf("%s: leaves differ: %v", tt.name, some)
		}
		if len(got) != len(tt.want) {
			t.Errorf("%s: %+v", tt.name, got)
			continue
		}
		for i, d := range got {
			if d.Why == "" {
				t.Errorf("%s: no reason in %+v", tt.name, d)
			}
			if d.Why = ""; d != tt.want[i] {
				t.Errorf("%s: %+v, want %+v", tt.name, d, tt.want[i])
			}
		}
	}
}

// What one comparison alone has found is in flight; what two have found is told.
func TestConfirmed(t *testing.T) {
	wrong := difference{Path: "a", Node: "b", Kind: Disputed}
	late := difference{Path: "c", Node: "b", Kind: InFlight}
	tests := []struct {
		before, now []difference
		settled     bool
		kinds       []Kind
	}{
		{nil, nil, true, nil},
		{nil, []difference{wrong}, false, []Kind{InFlight}},
		{[]difference{wrong}, []difference{wrong}, true, []Kind{Disputed}},
		{[]difference{wrong}, nil, false, nil},
		{[]difference{late}, []difference{late}, false, []Kind{InFlight}},
		{[]difference{wrong, late}, []difference{late, wrong}, false, []Kind{Disputed, InFlight}},
	}
	for i, tt := range tests {
		got, settled := confirmed(tt.before, tt.now)
		if settled != tt.settled || len(got) != len(tt.kinds) {
			t.Errorf("%d: %v %+v", i, settled, got)
			continue
		}
		for j, d := range got {
			if d.Kind != tt.kinds[j] {
				t.Errorf("%d: %+v", i, got)
			}
		}
	}
}

func TestEveryStatusHasAKind(t *testing.T) {
	for s := replica.InSync + 1; s < replica.LastPathStatus; s++ {
		if kinds[uint8(s)] == "" {
			t.Errorf("standing %d has no kind", s)
		}
	}
	if got := selfReported("a", []message.PathState{{Path: "x"}, {Path: "y", Status: 63}}); len(got) != 1 || got[0].Kind.Passing() {
		t.Errorf("%+v", got)
	}
}

// Content that differs under the stat it was recorded with is nobody's change.
func TestClassify(t *testing.T) {
	sig := func(content byte) signature.Signature {
		s := signature.Signature{Type: signature.File, Size: 5, Hash: signature.Hash{Algorithm: signature.SHA256}}
		s.Hash.Sum[0] = content
		return s
	}
	stat := signature.Stat{CTime: 1e9 + 1, MTime: 5, Ino: 7, Size: 5, Inspected: 3e9}
	again, touched, young := stat, stat, stat
	again.Inspected = 9e9
	touched.CTime = 4e9
	young.Inspected = stat.CTime + 1
	rec := func(m signature.Stat, s signature.Signature) signature.Record {
		return signature.Record{Path: "f", Applied: signature.Applied{Form: signature.Plain}, OnDisk: s, Stat: m}
	}
	chmod := sig(1)
	chmod.Mode = 0o600
	absent := signature.Signature{Type: signature.Absent}
	tests := []struct {
		name    string
		r       signature.Record
		l       signature.Inspection
		written bool
		want    uint8
	}{
		{"sound", rec(stat, sig(1)), signature.Inspection{Sig: sig(1), Stat: again}, false, 0},
		{"rotten", rec(stat, sig(1)), signature.Inspection{Sig: sig(2), Stat: again}, false, foundContent},
		{"mapped by a program", rec(stat, sig(1)), signature.Inspection{Sig: sig(2), Stat: again}, true, foundInUse},
		{"changed", rec(stat, sig(1)), signature.Inspection{Sig: sig(2), Stat: touched}, false, foundUnnoticed},
		{"touched only", rec(stat, sig(1)), signature.Inspection{Sig: sig(1), Stat: touched}, false, 0},
		{"recorded within a tick of its change", rec(young, sig(1)), signature.Inspection{Sig: sig(2), Stat: again}, false, foundUnnoticed},
		{"facts alone", rec(stat, sig(1)), signature.Inspection{Sig: chmod, Stat: again}, false, foundMetadata},
		{"missing", rec(stat, sig(1)), signature.Inspection{Sig: absent}, false, foundAbsent},
		{"deleted, as recorded", rec(signature.Stat{}, absent), signature.Inspection{Sig: absent}, false, 0},
		{"a disk that fails", rec(stat, sig(1)), signature.Inspection{Err: errors.New("input/output error")}, false, foundUnreadable},
		{"never held", signature.Record{Path: "f"}, signature.Inspection{Sig: sig(2), Stat: again}, false, 0},
	}
	for _, tt := range tests {
		if got, why := classify(tt.r, tt.l, func() bool { return tt.written }); got != tt.want || (why == "") != (got == 0) {
			t.Errorf("%s: %d (%s), want %d", tt.name, got, why, tt.want)
		}
	}
}
