package handler

import (
	"slices"
	"testing"
)

// TestDeletionsLast: deletions have their own run, after the one that replaces symlinks by folders.
func TestDeletionsLast(t *testing.T) {
	s := Spec{Style: RsyncDirect, Program: "rsync", Watch: t.TempDir(), Destination: t.TempDir(), ListsDir: t.TempDir(), HasRules: true}
	cmds, err := Compose(s, Batch{Changes: []Change{{Path: "d", Folder: true}, {Path: "d/f", Deleted: true}}})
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
