package signature

import (
	"testing"
)

func digestSample(p Path, types ...Type) PathVersions {
	l := PathVersions{Path: p}
	for i, typ := range types {
		l.Versions = append(l.Versions, Version{Dot: Dot{Actor{NodeID{1}, 1}, uint64(i + 1)}, Sig: Signature{Type: typ}})
	}
	return l
}

// The digest of a set does not depend on the order, and sees every fact, path and version.
func TestSum(t *testing.T) {
	a, b, c := SumOf(digestSample("a", Folder)), SumOf(digestSample("b", Folder)), SumOf(digestSample("a", Folder, Absent))
	if a == b || a == c || a == (Sum{}) {
		t.Errorf("sums %x, %x, %x", a, b, c)
	}
	if a.Add(b).Add(c) != c.Add(b).Add(a) || a.Add(b).Sub(a) != b {
		t.Error("the order shows")
	}
	other := digestSample("a", Folder)
	other.Versions[0].Sig.MTime = 1
	if SumOf(other) == a {
		t.Error("an mtime does not show")
	}
	if SumOf(digestSample("a", Absent)) != (Sum{}) || SumOf(PathVersions{Path: "a"}) != (Sum{}) {
		t.Error("what does not exist counts")
	}
	if got := ParseSum([SumLen]byte(a.Append(nil))); got != a {
		t.Errorf("%x is read as %x", a, got)
	}
}

func TestLeafSet(t *testing.T) {
	var s, o LeafSet
	want := []Leaf{0, 7, 8, 4095}
	for _, l := range want[:3] {
		s.Put(l)
	}
	o.Put(want[3])
	o.Put(want[0])
	s.Join(&o)
	i := 0
	for l := range s.All {
		if i >= len(want) || l != want[i] {
			t.Fatalf("leaf %d is the %dth", l, i)
		}
		i++
	}
	if i != 4 || s.Count() != 4 || s.Has(1) || !s.Has(8) || s[0] != 0x81 {
		t.Errorf("%d leaves, counted %d, first byte %x", i, s.Count(), s[0])
	}
	seen := map[Leaf]bool{}
	for i := range 100 {
		l := LeafOf(Path(rune('a' + i)))
		if seen[l] = true; l >= Leaves {
			t.Errorf("leaf %d", l)
		}
	}
	if len(seen) < 90 {
		t.Errorf("100 paths in %d leaves", len(seen))
	}
}
