package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/clsync/clsync/test/cluster"
)

// TestBrake_I6 deletes everything on a: b and c hold it back, say so, and so does a.
// All else goes on. What is let go on b is deleted there; c has it undone, and all is
// back everywhere.
func TestBrake_I6(t *testing.T) {
	t.Parallel()
	const files = 2500
	c := connected(t, cluster.Options{Nodes: 3})
	a, b, last := c.Nodes[0], c.Nodes[1], c.Nodes[2]
	for i := range files {
		if i%100 == 0 {
			must(t, os.Mkdir(a.Path(fmt.Sprintf("d%d", i/100)), 0o755))
		}
		write(t, a.Path(fmt.Sprintf("d%d", i/100), name(i)), fmt.Sprintf("content %d\n", i))
	}
	c.WaitIdentical(longWait)
	clear := func() {
		folders, err := filepath.Glob(a.Path("d*"))
		must(t, err)
		for _, dir := range folders {
			must(t, os.RemoveAll(dir))
		}
	}
	held := func(n *cluster.Node) int {
		t.Helper()
		c.Until("held back on "+n.Name, wait, func() string {
			s := n.Status()
			switch {
			case s.Trees[0].Braked == 0:
				return fmt.Sprintf("%d paths, %d pending", s.Trees[0].Pending, s.Trees[0].Pending)
			case s.Healthy || !strings.Contains(strings.Join(s.Problems, "\n"), "clsync brake release data"):
				return fmt.Sprintf("problems: %q", s.Problems)
			}
			return ""
		})
		return n.TreeStatus().Braked
	}
	left := func(n *cluster.Node) int {
		t.Helper()
		all, err := filepath.Glob(n.Path("d*", "f*"))
		must(t, err)
		return len(all)
	}
	arrived := func() {
		c.Until("all deletions have arrived", longWait, func() string { // later ones would pull the brake anew
			if held(b) < left(b) || held(last) < left(last) {
				return "some are not held back yet"
			}
			return ""
		})
	}
	clear()
	arrived()
	for _, n := range []*cluster.Node{b, last} {
		if n := left(n); n < files/2 {
			t.Errorf("%d of %d files are left", n, files)
		}
	}
	c.Until("seen on a", wait, func() string {
		s := a.Status()
		for _, p := range s.Trees[0].Peers {
			if p.Braked == 0 {
				return p.Name + " holds nothing back, a says"
			}
		}
		if !strings.Contains(strings.Join(s.Problems, "\n"), "is not followed by node b") {
			return fmt.Sprintf("problems: %q", s.Problems)
		}
		return ""
	})

	// All else goes on, there and back, and in the very folders.
	write(t, a.Path("new"), "made on a meanwhile\n")
	write(t, b.Path("d7", "new"), "made on b meanwhile\n")
	write(t, b.Path("d7", name(700)), "edited on b meanwhile\n")
	c.Until("the rest goes on", wait, func() string {
		for _, path := range []string{b.Path("new"), a.Path("d7", "new"), a.Path("d7", name(700)), last.Path("d7", "new")} {
			if _, err := os.Lstat(path); err != nil {
				return err.Error()
			}
		}
		return ""
	})

	c.Until("all but the edited file and its folder are held back", wait, func() string { // the folders' deletions come last
		folders, err := filepath.Glob(b.Path("d*"))
		must(t, err)
		if got, want := held(b), left(b)+len(folders)-2; got != want {
			return fmt.Sprint(got, " are held back, want ", want)
		}
		return ""
	})

	// It outlives the process, however that ends.
	n, since := held(b), b.TreeStatus().BrakedSince
	b.Stop()
	b.Start()
	if got := held(b); got != n || b.TreeStatus().BrakedSince != since {
		t.Errorf("after a restart %d are held back since %s, want %d since %s", got, b.TreeStatus().BrakedSince, n, since)
	}
	b.Kill9()
	b.Start()
	if got := held(b); got != n {
		t.Errorf("after a kill %d are held back, want %d", got, n)
	}
	c.WaitConnected(wait)

	release := func(n *cluster.Node, args ...string) string {
		t.Helper()
		out, err := n.Clsync(append([]string{"brake"}, args...)...)
		must(t, err)
		return out
	}
	for _, n := range c.Nodes {
		if out := release(n, "list"); !strings.Contains(out, "holds back") && !strings.Contains(out, "held back") {
			t.Errorf("%s lists %q", n.Name, out)
		}
	}
	before := left(b)
	t.Log(release(b, "release", "data", "--dry-run"))
	if held(b) != n || left(b) != before {
		t.Error("a dry run let something go")
	}
	t.Log(release(b, "release", "data"))
	c.Until("deleted on b", wait, func() string {
		if n := left(b); n != 1 {
			return fmt.Sprintf("%d files are left", n)
		}
		return ""
	})
	held(last)
	t.Log(release(last, "undo", "data"))
	c.WaitIdentical(longWait)
	if n := left(a); n != files || read(t, a.Path("d24", name(2499))) != "content 2499\n" {
		t.Errorf("a has %d files back", n)
	}
	if s := a.Status(); !s.Healthy {
		t.Errorf("a has problems: %q", s.Problems)
	}

	// Once more, and now it is meant.
	clear()
	arrived()
	release(b, "release", "data")
	release(last, "release", "data")
	c.WaitIdentical(longWait)
	for _, n := range c.Nodes {
		if n := left(n); n != 0 {
			t.Errorf("%d files are left", n)
		}
	}
	c.AssertSilent(3 * time.Second)
}

// Without the brake, the deletions that had landed would expire, and be lost on all nodes.
func TestFailedUndoCanBeRepeated_I2(t *testing.T) {
	t.Parallel()
	c := connected(t, cluster.Options{Nodes: 2, TreeConfig: "brake_paths = 10\n"})
	a, b := c.Nodes[0], c.Nodes[1]
	must(t, os.MkdirAll(a.Path("top", "landed"), 0o755))
	must(t, os.Mkdir(a.Path("held"), 0o755))
	write(t, a.Path("top", "landed", "f"), "the only copy\n")
	for i := range 20 {
		write(t, a.Path("held", name(i)), name(i))
	}
	c.WaitIdentical(wait)
	must(t, os.RemoveAll(a.Path("top", "landed")))
	c.WaitIdentical(wait)
	must(t, os.RemoveAll(a.Path("held")))
	c.Until("all have landed or are held back", wait, func() string {
		left, err := os.ReadDir(b.Path("held"))
		if n := b.TreeStatus().Braked; n == 0 || n < len(left) {
			return fmt.Sprintf("%d of %d: %v", n, len(left), err)
		}
		return ""
	})

	command(t, "chattr", "+i", b.Path("top"))
	out, err := b.Clsync("brake", "undo", "data")
	command(t, "chattr", "-i", b.Path("top"))
	if err == nil || !strings.Contains(err.Error(), "top/landed") || b.TreeStatus().Braked == 0 {
		t.Fatalf("%d are held back after %q, %v", b.TreeStatus().Braked, out, err)
	}
	_, err = b.Clsync("brake", "undo", "data")
	must(t, err)
	b.Kill9() // what it has reported is durable
	b.Start()
	c.WaitIdentical(longWait)
	if held, err := os.ReadDir(a.Path("held")); len(held) != 20 || read(t, a.Path("top", "landed", "f")) != "the only copy\n" {
		t.Errorf("%d are back: %v", len(held), err)
	}
}

// Deletions that their author has not sent yet belong to the mistake. After the undo they would be too few for the brake.
func TestUndoAwaitsDeletions_I2(t *testing.T) {
	t.Parallel()
	const files, early = 40, 32
	c := connected(t, cluster.Options{Nodes: 2, TreeConfig: "brake_paths = 10\ndelay = \"2s\"\n"})
	a, b := c.Nodes[0], c.Nodes[1]
	for i := range files {
		write(t, a.Path(name(i)), name(i))
	}
	c.WaitIdentical(wait)
	remove := func(from, to int) {
		for i := from; i < to; i++ {
			must(t, os.Remove(a.Path(name(i))))
		}
		c.Until("the brake is pulled", wait, func() string {
			if b.TreeStatus().Braked == 0 {
				return "nothing is held back"
			}
			return ""
		})
	}
	remove(0, early)
	remove(early, files)
	out, err := b.Clsync("brake", "undo", "data")
	if want := fmt.Sprintf("undone: %d deletions in tree data", files); err != nil || strings.TrimSpace(out) != want {
		t.Errorf("%q, %v; want %q", out, err, want)
	}
	c.WaitIdentical(wait)
	for i := range files {
		if got := read(t, a.Path(name(i))); got != name(i) {
			t.Errorf("%s has %q", name(i), got)
		}
	}

	remove(0, early)
	a.Stop()
	out, err = b.Clsync("brake", "undo", "data")
	if err != nil || !strings.Contains(out, "Node a may have deleted more") || b.TreeStatus().Braked > 0 {
		t.Errorf("without the author: %q, %v, and %d are held back", out, err, b.TreeStatus().Braked)
	}
}

// The brake adds up a deletion that takes several minutes, as that of a large tree does.
func TestSlowMassDeletion_I6(t *testing.T) {
	if os.Getenv("CLSYNC_SOAK") == "" {
		t.Skip("takes three minutes: make soak runs it, with CLSYNC_SOAK=1")
	}
	t.Parallel()
	const files = 300
	c := connected(t, cluster.Options{Nodes: 2, TreeConfig: "brake_paths = 10\n"})
	a, b := c.Nodes[0], c.Nodes[1]
	for i := range files {
		write(t, a.Path(name(i)), name(i))
	}
	c.WaitIdentical(wait)
	for i := 0; b.TreeStatus().Braked == 0; i++ {
		if i > files*2/3 {
			t.Fatalf("%d of %d are deleted, and none is held back", i, files)
		}
		must(t, os.Remove(a.Path(name(i))))
		time.Sleep(time.Second) // a fifth of the tree in each minute
	}
	_, err := b.Clsync("brake", "undo", "data")
	must(t, err)
	c.WaitIdentical(longWait)
	for i := range files {
		if got := read(t, a.Path(name(i))); got != name(i) {
			t.Errorf("%s has %q", name(i), got)
		}
	}
}

// TestGreatRename_I6 renames everything, and nobody has to ask.
func TestGreatRename_I6(t *testing.T) {
	t.Parallel()
	const files = 1000
	c := connected(t, cluster.Options{Nodes: 2, TreeConfig: "brake_percent = 10\nbrake_paths = 100\n"})
	a := c.Nodes[0]
	must(t, os.MkdirAll(a.Path("all", "sub"), 0o755))
	for i := range files {
		write(t, a.Path("all", "sub", name(i)), fmt.Sprintf("content %d\n", i))
	}
	c.WaitIdentical(longWait)
	must(t, os.Rename(a.Path("all"), a.Path("moved")))
	c.WaitIdentical(longWait)
	for i := range files {
		must(t, os.Rename(a.Path("moved", "sub", name(i)), a.Path("moved", name(i))))
	}
	c.WaitIdentical(longWait)
	for _, n := range c.Nodes {
		if strings.Contains(n.Log(), "msg=brake") {
			t.Errorf("%s has braked", n.Name)
		}
	}
}

// What a peer deleted is kept for an undo, and frees its room when that time is over.
func TestSparedDeletionsExpire_I12(t *testing.T) {
	t.Parallel()
	c := connected(t, cluster.Options{Nodes: 2})
	a, b := c.Nodes[0], c.Nodes[1]
	write(t, a.Path("old"), "deleted long ago\n")
	write(t, a.Path("new"), "deleted just now\n")
	c.WaitIdentical(wait)
	spared := func() []string {
		runs, err := filepath.Glob(b.Path(".clsync", "deleted", "*"))
		must(t, err)
		return runs
	}
	for _, name := range []string{"old", "new"} {
		must(t, os.Remove(a.Path(name)))
		c.WaitIdentical(wait)
		c.WaitQuiet(wait)
	}
	runs := spared()
	if len(runs) != 2 {
		t.Fatalf("kept for an undo: %q", runs)
	}
	_, rest, _ := strings.Cut(filepath.Base(runs[0]), ".") // its name begins with its time
	must(t, os.Rename(runs[0], fmt.Sprintf("%s/%019d.%s", filepath.Dir(runs[0]), time.Now().Add(-time.Hour).UnixNano(), rest)))
	c.Until("only the recent deletion is kept", longWait, func() string {
		if left := spared(); len(left) != 1 || left[0] != runs[1] {
			return fmt.Sprintf("kept: %q", left)
		}
		return ""
	})
}
