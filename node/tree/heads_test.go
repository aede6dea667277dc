package tree

import (
	"slices"
	"testing"
	"time"

	"github.com/clsync/clsync/transfer/message"
)

func TestDeferredHeads(t *testing.T) {
	var d deferredHead
	start := time.Unix(1e9, 0)
	names := func(heads []message.Head) (all []string) {
		for _, h := range heads {
			all = append(all, h.Tree)
		}
		return all
	}
	put := func(after time.Duration, name string, seq uint64, sessions int, want ...string) {
		t.Helper()
		if got := names(d.put(start.Add(after), message.Head{Tree: name}, seq, sessions)); !slices.Equal(got, want) {
			t.Errorf("%s: sent %q, want %q", name, got, want)
		}
	}
	put(0, "in a small cluster", 0, deferHeadsFrom-1, "in a small cluster")
	put(0, "known", 0, deferHeadsFrom)
	put(deferHeadsFor/2, "applied", 0, deferHeadsFrom)
	if !d.due.Equal(start.Add(deferHeadsFor)) {
		t.Errorf("a later head has put off the first until %v", d.due.Sub(start))
	}
	put(deferHeadsFor/2, "our own change", 1, deferHeadsFrom, "applied", "our own change")
	put(time.Second, "another's change", 1, deferHeadsFrom)
	if got := names(append(d.take(), d.take()...)); !slices.Equal(got, []string{"another's change"}) {
		t.Errorf("taken: %q", got)
	}
}
