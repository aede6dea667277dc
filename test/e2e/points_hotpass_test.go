package e2e

import (
	"fmt"
	"os"
	"testing"

	"golang.org/x/sync/errgroup"
)

// A big file is finished, and still waits for big_delay. It travels while its unit runs, and not during the freeze.
func TestFinishedBigFileGoesBeforeTheFreeze(t *testing.T) {
	t.Parallel()
	l := newLeased(t, 3, 1, "point_interval = \"1h\"\nfreeze_max = \"2m\"\nbig_size = \"8MiB\"\nbig_delay = \"1h\"")
	a, b := l.Nodes[0], l.Nodes[1]
	l.hook("freeze", "flock "+l.note(a, "lock")+" true")
	l.claim(a, "--wait", "60s")
	write(t, a.Path("c1", "pid"), "1\n")
	l.Until("the first point is made", wait, func() string {
		if l.noted(a, "thawed").IsZero() {
			return "not yet"
		}
		return ""
	})

	dump := noiseOf(9 << 20)
	must(t, os.WriteFile(a.Path("dump.new"), dump, 0o644))
	must(t, os.Rename(a.Path("dump.new"), a.Path("c1", "dump")))
	var checkpoint errgroup.Group
	must(t, l.between(a, func() error {
		checkpoint.Go(func() error { _, err := a.Clsync("units", "checkpoint", "c1"); return err })
		l.Until("b has it before the hook freeze has ended", wait, func() string { return lacksStaged(t, b, string(dump)) })
		return nil
	}))
	must(t, checkpoint.Wait())
	if read(t, b.Path("c1", "dump")) != string(dump) {
		t.Error("the checkpoint lacks the dump")
	}
}

// Many changes wait on the peer for the next point. They land before a checkpoint freezes the unit. That takes
// a point, which must not thaw what a person has frozen.
func TestManyChangesLandBeforeTheFreeze(t *testing.T) {
	t.Parallel()
	const files = 2600
	l := newLeased(t, 3, 1, "point_interval = \"1h\"\nfreeze_max = \"2m\"")
	a, b := l.Nodes[0], l.Nodes[1]
	l.hook("freeze", fmt.Sprintf("find %s -name 'f[0-9]*' -perm 600 | wc -l >%s", b.Path("c1"), l.note(a, "landed")))
	_, err := a.Clsync("units", "claim", "c1", "--wait", "60s")
	must(t, err)
	l.freezeByHand(a)
	for i := range files {
		must(t, os.WriteFile(a.Path("c1", fmt.Sprint("f", i)), nil, 0o644))
	}
	_, err = a.Clsync("units", "checkpoint", "c1")
	if must(t, err); !l.noted(a, "thawed").IsZero() {
		t.Fatal("the checkpoint has thawed what a person had frozen")
	}

	for i := range files {
		must(t, os.Chmod(a.Path("c1", fmt.Sprint("f", i)), 0o600))
	}
	write(t, l.note(a, "runs"), "")
	_, err = a.Clsync("units", "checkpoint", "c1")
	if must(t, err); read(t, l.note(a, "landed")) != fmt.Sprintln(files) {
		t.Errorf("of %d changes, b had at the last freeze: %s", files, read(t, l.note(a, "landed")))
	}
}
