package tree

import (
	"testing"
	"time"

	"github.com/clsync/clsync/signature"
)

func TestQuickRestartIsNoAbsence(t *testing.T) {
	now := time.Unix(1_000_000, 0)
	for marked, want := range map[time.Time]bool{
		now.Add(-time.Second):      false,
		now.Add(-unreachableAfter): true,
		now.Add(time.Hour):         true, // the clock was set back
		{}:                         true, // the disk is mounted later
	} {
		if got := wasAbsent(marked, now); got != want {
			t.Errorf("last sign at %v: %v", marked, got)
		}
	}
}

// Nodes that start together have not lost each other. One of which nothing is heard for the bound
// is lost, and at once no more when it is heard.
func TestNobodyIsUnreachableAtAStart_I9(t *testing.T) {
	id, began := signature.NodeID{2}, time.Unix(1_000_000, 0)
	h := reachability{at: map[signature.NodeID]time.Time{}}
	for _, step := range []struct {
		after       time.Duration
		heard, open bool
		lost        bool
		next        time.Duration // zero: none
	}{
		{after: 0, next: unreachableAfter},
		{after: unreachableAfter - 1, next: unreachableAfter},
		{after: unreachableAfter, lost: true},
		{after: 2 * unreachableAfter, heard: true, open: true},
		{after: 3 * unreachableAfter, heard: true, next: 3*unreachableAfter + unreachableAfter/2},
		{after: 4*unreachableAfter - 1, next: 4 * unreachableAfter},
		{after: 4 * unreachableAfter, lost: true},
	} {
		h.next = time.Time{}
		if lost := h.hear(began.Add(step.after), id, step.heard, step.open); lost != step.lost {
			t.Errorf("after %v: lost %v", step.after, lost)
		}
		if want := began.Add(step.next); step.next == 0 && !h.next.IsZero() || step.next > 0 && !h.next.Equal(want) {
			t.Errorf("after %v: asks for %v", step.after, h.next)
		}
	}
}
