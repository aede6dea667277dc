package failover

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/clsync/clsync/node/config"
	"github.com/clsync/clsync/node/control"
	"github.com/clsync/clsync/node/lease"
	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/node/shell"
	"github.com/clsync/clsync/node/shell/shelltest"
	"github.com/clsync/clsync/node/unit"
	"github.com/clsync/clsync/node/workload"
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

// dropping takes no posted event once the caller's context has ended, as a loop may.
type dropping struct{ *shelltest.Loop }

func (l dropping) Post(ctx context.Context, ev replica.Event) {
	if ctx.Err() == nil {
		l.Deliver(ev)
	}
}

// An operator interrupts "clsync units list", or a peer's question runs out of time.
func TestCallerThatGivesUpLeavesBlocksRight(t *testing.T) {
	hooks, loop := t.TempDir(), new(shelltest.Loop)
	if err := os.WriteFile(filepath.Join(hooks, workload.Running), []byte("#!/bin/sh\nexit 1\n"), 0o700); err != nil {
		t.Fatal(err)
	}
	tree := loop.Tree(&config.Tree{Hooks: hooks, HookTimeout: config.Duration(time.Minute)})
	tree.Loop = dropping{loop}
	us := NewUnits(tree, nil, &Leases{views: map[lease.Unit]leaseView{}}, nil)
	givenUp, giveUp := context.WithCancel(t.Context())
	giveUp()

	if why := us.WhyBlocked(givenUp, "c1", 0); why == "" || len(us.Blocked()) > 0 || len(loop.Events) > 0 {
		t.Errorf("the caller is told %q, and all others %v", why, us.Blocked())
	}
	us.Leases.views[us.leaseKey("c1")] = leaseView{blocked: heldHere}
	us.WhyBlocked(t.Context(), "c1", 0)
	us.Leases.views[us.leaseKey("c1")] = leaseView{stopped: true}
	us.WhyBlocked(givenUp, "c1", 0)
	if last := loop.Events[len(loop.Events)-1].(replica.BlockUnits); len(last.Reasons) > 0 {
		t.Errorf("the core still blocks %v, and nobody will look again", last.Reasons)
	}
}
