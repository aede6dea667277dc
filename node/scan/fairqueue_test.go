package scan

import (
	"context"
	"slices"
	"testing"

	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/node/unit"
	"github.com/clsync/clsync/signature"
)

func TestUnitsTakeTurnsWithLargeFiles_I12(t *testing.T) {
	q := newFairQueue()
	push := func(paths ...signature.Path) {
		for _, p := range paths {
			q.push(unit.Name(p[:1]), replica.InspectTask{Path: p})
		}
	}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var got []signature.Path
	want := []signature.Path{"a/1", "b/1", "a/2", "b/2", "a/3"}
	push("a/1")
	err := q.each(ctx, func(task replica.InspectTask) {
		switch got = append(got, task.Path); len(got) {
		case 1:
			push("a/2", "a/3", "b/1", "b/2")
		case len(want):
			cancel()
		}
	})
	if err != nil || !slices.Equal(got, want) || len(q.tasks) > 0 {
		t.Errorf("%q, with %v left: %v", got, q.tasks, err)
	}
}
