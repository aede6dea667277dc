package failover

import (
	"slices"
	"testing"
	"time"

	"github.com/clsync/clsync/node/config"
	"github.com/clsync/clsync/node/control"
	"github.com/clsync/clsync/node/shell"
	"github.com/clsync/clsync/node/unit"
)

// What runs without its lease is told, with the time since when; what is held here, is open, or
// is frozen for a handover is not.
func TestUnleased(t *testing.T) {
	began := time.Now().Add(-time.Minute)
	tr := &Units{tree: &shell.Tree{}}
	tr.tree.SetConfig(&config.Tree{Lease: true})
	tr.blocks.of = map[unit.Name]block{
		"c1": {why: heldHere, lease: true, since: began}, "c2": {why: RunsHere, since: began}, "c3": {}, "c4": {why: RunsHere, since: began},
	}
	busy := func(u unit.Name) bool { return u == "c4" }
	want := []control.PathNote{{Path: "c2", Reason: "its lease is not held here", Since: began}}
	if got := tr.Unleased(busy); !slices.Equal(got, want) {
		t.Errorf("%v, want %v", got, want)
	}
	tr.tree.SetConfig(&config.Tree{})
	if got := tr.Unleased(busy); len(got) > 0 {
		t.Errorf("%v in a tree that has no leases", got)
	}
}
