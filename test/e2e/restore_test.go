package e2e

import (
	"regexp"
	"strings"
	"testing"

	"github.com/clsync/clsync/test/cluster"
)

// TestLoserIsRestored_I2 goes the way of an operator with a conflict: list, diff, restore,
// on a node that keeps the loser.
func TestLoserIsRestored_I2(t *testing.T) {
	t.Parallel()
	const plain = "mkdir d; echo first >d/p"
	tmpfs := func(*testing.T) cluster.Options { return cluster.Options{} }
	fuse := func(t *testing.T) cluster.Options { return onFUSE(t, []string{"a", "b"}) }
	btrfs := func(*testing.T) cluster.Options { return cluster.Options{FS: cluster.Btrfs, DiskSize: 200 << 20} }
	for name, in := range map[string]struct {
		options func(*testing.T) cluster.Options
		as      []string
		script  string // on each node
	}{
		"plain":                   {tmpfs, nil, plain},
		"no flags for a rename":   {fuse, nil, plain},
		"subvolume":               {btrfs, nil, "btrfs -q subvolume create d; echo first >d/p"},
		"read-only, without root": {withoutRoot, asNobody, plain + "; chmod a-w d"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := connected(t, in.options(t))
			for _, n := range c.Nodes {
				n.Stop() // a state halfway through the script could make another conflict
				command(t, append(in.as, "env", "-C", n.Tree(), "sh", "-ec", in.script)...)
			}
			for _, n := range c.Nodes {
				n.Start()
			}
			c.WaitConnected(wait)
			loserIsRestored(t, c)
		})
	}
}

func loserIsRestored(t *testing.T, c *cluster.Cluster) {
	a, b := c.Nodes[0], c.Nodes[1]
	c.WaitIdentical(wait)
	c.Partition([]int{0}, []int{1})
	noticed(t, c, a, func() { write(t, a.Path("d/p"), "the loser\n") })
	later(c) // within one tick both get the same time, and the nodes' ids decide
	write(t, b.Path("d/p"), "the winner\n")
	c.Heal()
	c.WaitConnected(wait)
	c.WaitIdentical(wait)
	if got := read(t, a.Path("d/p")); got != "the winner\n" {
		t.Fatalf("a has %q", got)
	}
	on, id := a, "" // the one that showed it or the one that decided
	for _, n := range c.Nodes {
		out, err := n.Clsync("conflicts", "list", "data")
		must(t, err)
		if lines := strings.Split(strings.TrimSpace(out), "\n"); len(lines) > 1 {
			on, id = n, strings.Fields(lines[len(lines)-1])[0]
		}
	}
	diff, err := on.Clsync("conflicts", "diff", id)
	if !strings.Contains(diff, "-the loser") && !strings.Contains(diff, "+the loser") {
		t.Errorf("%v: %s", err, diff)
	}
	if out, err := on.Clsync("conflicts", "show", id); err != nil || !regexp.MustCompile(`(?m)^Shown now +[0-9a-f]{6}/`).MatchString(out) {
		t.Errorf("%v: %s", err, out)
	}
	_, err = on.Clsync("conflicts", "restore", id)
	must(t, err)
	c.Until("restored everywhere", wait, func() string {
		for _, n := range c.Nodes {
			if got := read(t, n.Path("d/p")); got != "the loser\n" {
				return n.Name + " has " + got
			}
		}
		return ""
	})
	c.WaitIdentical(wait)
	if out, err := on.Clsync("conflicts", "list", "data"); err != nil || !regexp.MustCompile(`(?m)^replaced/`).MatchString(out) {
		t.Errorf("what stood there before is not kept: %v, %s", err, out)
	}
}
