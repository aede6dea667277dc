package check

import (
	"testing"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/transfer/message"
)

// Of a great tree so many leaves are compared path by path as hold about as many paths
// as memory is meant for; of a small one, all.
func TestFewLeaves(t *testing.T) {
	var all signature.LeafSet
	for l := range signature.Leaf(signature.Leaves) {
		all.Put(l)
	}
	for paths, want := range map[int64]int{0: signature.Leaves, 1000: signature.Leaves, comparedPaths: signature.Leaves, 4 * comparedPaths: signature.Leaves / 4, 1 << 40: 1} {
		got, whole := limitLeaves(&all, []*participant{{paths: 1}, {paths: paths}})
		if got.Count() != want || whole != (want == signature.Leaves) {
			t.Errorf("of %d paths %d leaves, whole %v; want %d", paths, got.Count(), whole, want)
		}
	}
}

// An answer that does not bring us on is no answer: asked again for the same, a peer
// would keep us for ever.
func TestAdvances(t *testing.T) {
	at := func(l signature.Leaf, p signature.Path) message.Cursor { return message.Cursor{Leaf: l, Path: p} }
	for _, tt := range []struct {
		from, next message.Cursor
		want       bool
	}{
		{at(0, ""), at(0, "a"), true}, {at(0, "a"), at(0, "b"), true}, {at(0, "b"), at(1, ""), true}, {at(5, "b"), at(signature.Leaves, ""), true},
		{at(0, ""), at(0, ""), false}, {at(0, "b"), at(0, "a"), false}, {at(2, "a"), at(1, "z"), false},
	} {
		if got := advances(tt.from, tt.next); got != tt.want {
			t.Errorf("from %v to %v: %v", tt.from, tt.next, got)
		}
	}
}
