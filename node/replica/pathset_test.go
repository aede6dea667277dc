package replica

import (
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/clsync/clsync/signature"
)

func TestPathSetIsASet(t *testing.T) {
	var s pathSet
	want, luck := map[signature.Path]bool{}, rand.New(rand.NewPCG(1, 1))
	for range 1000 {
		if p := signature.Path(rune('a' + luck.IntN(4))); s.has(p) != want[p] {
			t.Fatalf("has %s: %v", p, s.has(p))
		} else if want[p] {
			s = s.without(p)
			delete(want, p)
		} else {
			s, want[p] = s.with(p), true
		}
		if got := slices.Sorted(s.all); s.len() != len(want) || !slices.Equal(got, slices.Sorted(maps.Keys(want))) {
			t.Fatalf("%d paths: %v, want %v", s.len(), got, want)
		}
	}
}
