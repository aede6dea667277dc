package e2e

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/test/cluster"
)

// aUnit is how the trees of these tests are divided: each first-level folder is a unit.
const aUnit = "unit = \"*\"\n"

// variantOf reads a folder: every path with its mode, time and content.
func variantOf(t *testing.T, dir string) map[string]string {
	t.Helper()
	all := map[string]string{}
	must(t, filepath.Walk(dir, func(p string, i os.FileInfo, err error) error {
		if errors.Is(err, fs.ErrNotExist) {
			return nil // the unit is being replaced, or the file is missing in all that follows
		}
		if err != nil {
			return err
		}
		rel, err := filepath.Rel(dir, p)
		if err != nil {
			return err
		}
		what := fmt.Sprintf("%v %d", i.Mode(), i.ModTime().UnixNano())
		if i.Mode().IsRegular() {
			b, err := os.ReadFile(p)
			if errors.Is(err, fs.ErrNotExist) {
				return nil
			}
			if err != nil {
				return err
			}
			what += " " + string(b)
		}
		all[rel] = what
		return nil
	}))
	return all
}

func differ(want, got map[string]string) string {
	for p, w := range want {
		if got[p] != w {
			return fmt.Sprintf("%s is %q, not %q", p, got[p], w)
		}
	}
	for p := range got {
		if _, ok := want[p]; !ok {
			return p + " should not be there"
		}
	}
	return ""
}

// keptUnits are the variants of units in a node's conflict store.
func keptUnits(t *testing.T, n *cluster.Node) []string {
	t.Helper()
	all, err := filepath.Glob(filepath.Join(n.Store(), "unit-*", "*", "content"))
	must(t, err)
	return all
}

// parted makes a cluster with one unit c1, takes it apart and waits until that was
// noticed: whatever is changed from then on carries marks.
func parted(t *testing.T, o cluster.Options, groups ...[]int) *cluster.Cluster {
	t.Helper()
	c := withUnits(t, o)
	c.Partition(groups...)
	return c
}

func withUnits(t *testing.T, o cluster.Options) *cluster.Cluster {
	t.Helper()
	o.TreeConfig = aUnit + o.TreeConfig
	c := connected(t, o)
	a := c.Nodes[0]
	must(t, os.MkdirAll(a.Path("c1", "rootfs", "etc"), 0o755))
	for i := range 20 {
		write(t, a.Path("c1", "rootfs", name(i)), fmt.Sprintf("common %d\n", i))
	}
	write(t, a.Path("c1", "rootfs", "etc", "hostname"), "c1\n")
	must(t, os.Mkdir(a.Path("c2"), 0o755))
	write(t, a.Path("c2", "other"), "a unit that is left alone\n")
	c.WaitIdentical(wait)
	return c
}

// changeOn changes the unit as one side would.
func changeOn(t *testing.T, n *cluster.Node, from int) {
	t.Helper()
	for i := from; i < from+5; i++ {
		write(t, n.Path("c1", "rootfs", name(i)), fmt.Sprintf("changed %d on %s\n", i, n.Name))
	}
	write(t, n.Path("c1", "rootfs", "only-"+n.Name), "made on "+n.Name+"\n")
	must(t, os.Remove(n.Path("c1", "rootfs", name(19-from))))
}

// noted waits until a node has made versions of what changeOn did: the seven paths, and
// what is told of them.
func noted(t *testing.T, c *cluster.Cluster, n *cluster.Node, before int64) {
	t.Helper()
	c.Until(n.Name+" has noted its changes", wait, func() string {
		s := n.TreeStatus()
		if made := s.Counters["versions_made"] - before; made < 7 || s.Queue > 0 {
			return fmt.Sprintf("%d versions, queue %d", made, s.Queue)
		}
		return ""
	})
}

// lostBound is how long the daemon hears nothing of a node before it is lost, and some more
// for gossip to notice it.
const lostBound = 40 * time.Second

// waitLost waits until two nodes say that they have lost each other.
func waitLost(t *testing.T, c *cluster.Cluster, a, b *cluster.Node) {
	t.Helper()
	c.WaitLost(lostBound, a, b)
}

// The latest change still waits for its delay when the sides meet.
func TestSplitCountsUnrecordedChanges_I8(t *testing.T) {
	t.Parallel()
	c := parted(t, cluster.Options{}, []int{0}, []int{1})
	a, b := c.Nodes[0], c.Nodes[1]
	waitLost(t, c, a, b)
	for _, n := range []*cluster.Node{b, a} {
		before := n.TreeStatus().Counters["versions_made"]
		changeOn(t, n, 0)
		noted(t, c, n, before)
	}
	reload(t, c, b, "clsync.toml", func(s string) string { return s + "delay = \"6s\"\n" })
	time.Sleep(signature.Tick) // file times are coarse
	write(t, b.Path("c1", "rootfs", "latest"), "made on b\n")
	c.Heal()
	c.WaitConnected(wait)
	c.WaitIdentical(wait)
	if why := missingAt(a.Path("c1", "rootfs", "latest")); why != "" {
		t.Errorf("the side with the latest change has lost: %s", why)
	}
}

// TestSplitUnit_I8_I9: both sides of a partition change a unit. The one with the latest
// change wins, in every path; the other's variant stands whole in its conflict store.
func TestSplitUnit_I8_I9(t *testing.T) {
	t.Parallel()
	for _, groups := range [][][]int{{{0}, {1}}, {{0, 2}, {1}}} {
		nodes := 0
		for _, g := range groups {
			nodes += len(g)
		}
		t.Run(fmt.Sprint(nodes, " nodes"), func(t *testing.T) {
			t.Parallel()
			c := parted(t, cluster.Options{Nodes: nodes}, groups...)
			splitUnit(t, c, c.Heal)
		})
	}
}

// splitUnit changes a unit on a and b, which are cut off until heal.
func splitUnit(t *testing.T, c *cluster.Cluster, heal func()) {
	a, b := c.Nodes[0], c.Nodes[1]
	waitLost(t, c, a, b)
	before := a.TreeStatus().Counters["versions_made"]
	changeOn(t, a, 0)
	noted(t, c, a, before) // so that there is no doubt about which side is later
	changeOn(t, b, 3)
	write(t, b.Path("c1", "rootfs", "last"), "the latest of all\n")
	wins, loses := variantOf(t, b.Path("c1")), variantOf(t, a.Path("c1"))
	if d := differ(wins, loses); d == "" {
		t.Fatal("the sides are equal")
	}
	heal()
	c.Until("the unit is what it is on "+b.Name+" everywhere", 2*wait, func() string {
		for _, n := range c.Nodes {
			if d := differ(wins, variantOf(t, n.Path("c1"))); d != "" {
				return n.Name + ": " + d
			}
		}
		return ""
	})
	c.WaitIdentical(wait)
	kept := keptUnits(t, a)
	if len(kept) != 1 {
		t.Fatalf("%s keeps %q", a.Name, kept)
	}
	if d := differ(loses, variantOf(t, kept[0])); d != "" {
		t.Errorf("what %s keeps is not what it had: %s", a.Name, d)
	}
	if kept := keptUnits(t, b); len(kept) > 0 {
		t.Errorf("%s won and keeps %q", b.Name, kept)
	}
	for _, n := range c.Nodes {
		out, err := n.Clsync("status")
		if err != nil || strings.Contains(out, "split brain") {
			t.Errorf("%s: %v\n%s", n.Name, err, out)
		}
	}
	// It goes on as any other.
	write(t, a.Path("c1", "rootfs", "after"), "written by who lost\n")
	c.WaitIdentical(wait)
}

// A node that makes no versions cannot decide either, and must not say that it has.
func TestResolveIsRefusedWhereNothingIsDecided_I9(t *testing.T) {
	t.Parallel()
	c := parted(t, cluster.Options{Nodes: 3, TreeConfig: "on_split_brain = \"manual\"\n"}, []int{0}, []int{1, 2})
	a, b, backup := c.Nodes[0], c.Nodes[1], c.Nodes[2]
	backup.Stop()
	config := filepath.Join(backup.Dir, "clsync.toml")
	write(t, config, read(t, config)+"\nreceive_only = true\n")
	waitLost(t, c, a, b)
	for i, n := range []*cluster.Node{a, b} {
		before := n.TreeStatus().Counters["versions_made"]
		changeOn(t, n, 3*i)
		noted(t, c, n, before)
	}
	c.Heal()
	refuses := func(words string) {
		t.Helper()
		backup.Start()
		c.Until("the split is known", wait, func() string {
			out, _ := backup.Clsync("status") // it fails while a unit is held
			if strings.Contains(out, "split brain") {
				return ""
			}
			return out
		})
		if out, err := backup.Clsync("units", "resolve", "c1", "--winner", a.Name); err == nil || !strings.Contains(err.Error(), words) {
			t.Errorf("printed %q, error %v", out, err)
		}
	}
	refuses("receive-only")

	backup.Stop()
	b.Stop()
	write(t, config, strings.Replace(read(t, config), "receive_only = true", "", 1))
	must(t, os.RemoveAll(filepath.Join(backup.State(), "trees")))
	refuses("still joining")
}

// TestSplitUnitByHand_I9: an operator's word decides where clocks are too far apart for
// times to be compared; until then nothing is applied, and status says what to do.
func TestSplitUnitByHand_I9(t *testing.T) {
	t.Parallel()
	c := parted(t, cluster.Options{Nodes: 2, Clock: true}, []int{0}, []int{1})
	a, b := c.Nodes[0], c.Nodes[1]
	b.StepClock(10 * time.Minute)
	waitLost(t, c, a, b)
	changeOn(t, a, 0)
	changeOn(t, b, 3)
	ours, theirs := variantOf(t, a.Path("c1")), variantOf(t, b.Path("c1"))
	c.Heal()
	for _, n := range c.Nodes {
		c.Until(n.Name+" holds the unit and says so", wait, func() string {
			out, _ := n.Clsync("status")
			if strings.Contains(out, "units resolve c1 --winner") {
				return ""
			}
			return out
		})
	}
	// Every split is held for a moment. Only the decider knows that this one stays so, and why.
	c.Until("held because of the clocks", wait, func() string {
		if problems := fmt.Sprint(a.Status().Problems, b.Status().Problems); !strings.Contains(problems, "the clock of b is up to") {
			return problems
		}
		return ""
	})
	write(t, a.Path("c2", "other"), "other units go on\n")
	c.Until("the other unit goes on", wait, func() string {
		if got := read(t, b.Path("c2", "other")); got != "other units go on\n" {
			return got
		}
		return ""
	})
	if d := differ(ours, variantOf(t, a.Path("c1"))); d != "" {
		t.Errorf("%s was not held: %s", a.Name, d)
	}
	if d := differ(theirs, variantOf(t, b.Path("c1"))); d != "" {
		t.Errorf("%s was not held: %s", b.Name, d)
	}
	var u struct {
		Held  string
		Sides []struct {
			Node    string
			Changes int
		}
	}
	out, err := a.Clsync("units", "show", "c1", "--json")
	must(t, err)
	must(t, json.Unmarshal([]byte(out), &u))
	if u.Held == "" || len(u.Sides) != 2 || u.Sides[0].Changes == 0 {
		t.Errorf("shown as %s", out)
	}
	for _, not := range [][]string{{"c1", "--winner", "nobody"}, {"c2", "--winner", a.Name}} {
		if out, err := a.Clsync(append([]string{"units", "resolve", "--dry-run"}, not...)...); err == nil {
			t.Errorf("%q could be: %s", not, out)
		}
	}
	if out, err := a.Clsync("units", "resolve", "c1", "--winner", a.Name, "--dry-run"); err != nil || !strings.Contains(out, "would become") {
		t.Errorf("%v: %s", err, out)
	}
	if _, err := a.Clsync("units", "resolve", "c1", "--winner", a.Name); err != nil {
		t.Fatal(err)
	}
	c.Until("the unit is what it is on "+a.Name, wait, func() string { return differ(ours, variantOf(t, b.Path("c1"))) })
	c.WaitIdentical(wait)
	kept := keptUnits(t, b)
	if len(kept) != 1 {
		t.Fatalf("%s keeps %q", b.Name, kept)
	}
	if d := differ(theirs, variantOf(t, kept[0])); d != "" {
		t.Errorf("what %s keeps is not what it had: %s", b.Name, d)
	}
	if _, err := a.Clsync("units", "resolve", "c1", "--winner", a.Name); err == nil {
		t.Error("decided twice")
	}
}
