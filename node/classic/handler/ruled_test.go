package handler

import (
	"slices"
	"testing"
)

// TestDeletionsLast: what has gone is deleted by a run of its own, after that which makes
// folders of what was a link at the destination.
func TestDeletionsLast(t *testing.T) {
	s := Spec{Style: RsyncDirect, Program: "rsync", Watch: t.TempDir(), Destination: t.TempDir(), ListsDir: t.TempDir(), Ruled: true}
	cmds, err := Compose(s, Batch{Changes: []Change{{Path: "d", Folder: true}, {Path: "d/f", Gone: true}}})
	if err != nil {
		t.Fatal(err)
	}
	var only []bool
	for _, c := range cmds {
		only = append(only, slices.Contains(c.Args, "--ignore-existing"))
	}
	if !slices.Equal(only, []bool{false, true}) {
		t.Errorf("runs that only delete: %v", only)
	}
}
