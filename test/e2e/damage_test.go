package e2e

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/clsync/clsync/test/cluster"
)

func indexOf(n *cluster.Node) string { return filepath.Join(n.State(), "trees", "data", "index.db") }

// spoil overwrites some runs of bytes of a node's index, anywhere in it.
func spoil(t testing.TB, n *cluster.Node, rnd *rand.Rand) {
	t.Helper()
	f, err := os.OpenFile(indexOf(n), os.O_RDWR, 0)
	must(t, err)
	st, err := f.Stat()
	must(t, err)
	for range 3 {
		run := make([]byte, 1+rnd.IntN(600))
		for i := range run {
			run[i] = byte(rnd.Uint32())
		}
		at := rnd.Int64N(st.Size() - int64(len(run)))
		t.Logf("%d bytes at %d of %d", len(run), at, st.Size())
		if _, err := f.WriteAt(run, at); err != nil {
			t.Fatal(err)
		}
	}
	must(t, f.Close())
}

// TestIndexIsDamagedBeneathADaemon_I2_I5_I11 overwrites parts of the index of a daemon that
// runs, anywhere in it, again and again, while files are changed on both sides: what is
// damaged is set aside and told, the node joins anew, and nothing is lost or comes back.
// (Of a daemon that does not run test/crash shows the same.) It is played in the soak.
// OPEN: one time in many the store walks in a circle through pages that refer to one
// another, and the tree does not answer until the watchdog has the daemon started anew.
func TestIndexIsDamagedBeneathADaemon_I2_I5_I11(t *testing.T) {
	if os.Getenv("CLSYNC_SOAK") == "" {
		t.Skip("needs CLSYNC_SOAK=1")
	}
	t.Parallel()
	const files = 300
	c := connected(t, cluster.Options{})
	a, b := c.Nodes[0], c.Nodes[1]
	for i := range files {
		write(t, a.Path(name(i)), fmt.Sprintf("content %d\n", i))
	}
	c.WaitIdentical(longWait)
	rnd := rand.New(rand.NewPCG(20, 26))
	begun := func() int { return strings.Count(b.Log(), "index was damaged") }
	for round := 0; begun() < 3; round++ {
		if round == 20 {
			t.Fatalf("%d of %d damages were found", begun(), round)
		}
		before := begun()
		spoil(t, b, rnd)
		ofA, ofB, byA, byB := fmt.Sprintf("of-a-%d", round), fmt.Sprintf("of-b-%d", round), name(10+round), name(100+round)
		for p, n := range map[string]*cluster.Node{ofA: a, byA: a, ofB: b, byB: b} {
			write(t, n.Path(p), "written on "+n.Name+"\n")
		}
		must(t, os.Remove(a.Path(name(200+round))))
		_, err := b.Clsync("resync") // all of it is read
		must(t, err)
		c.WaitConnected(longWait)
		c.WaitIdentical(longWait)
		for _, n := range c.Nodes {
			for p, want := range map[string]string{
				ofA: "written on a\n", byA: "written on a\n", ofB: "written on b\n", byB: "written on b\n", name(99): "content 99\n",
			} {
				if got := read(t, n.Path(p)); got != want {
					t.Errorf("round %d: %s of %s is %q", round, p, n.Name, got)
				}
			}
			if _, err := os.Lstat(n.Path(name(200 + round))); !os.IsNotExist(err) {
				t.Errorf("round %d: %s is back on %s: %v", round, name(200+round), n.Name, err)
			}
		}
		if begun() > before {
			if s := b.TreeStatus(); s.IndexAside == "" {
				t.Errorf("round %d: set aside, and status does not say so", round)
			}
		}
	}
	seen := map[string]bool{}
	for _, actor := range actors(b) {
		seen[actor] = true
	}
	if len(seen) <= begun() {
		t.Errorf("b was %d actors, after %d damages", len(seen), begun())
	}
	c.WaitDecided(wait) // a verdict over what a new actor has found waits 10 s
	c.WaitIdentical(wait)
	verification(t, a, 0, "--deep")
}

// TestIndexShrinks_I12: after a mass delete the index does not stay as large as it was, also
// while the daemon goes on. It is played in the soak.
func TestIndexShrinks_I12(t *testing.T) {
	if os.Getenv("CLSYNC_SOAK") == "" {
		t.Skip("needs CLSYNC_SOAK=1")
	}
	t.Parallel()
	c := connected(t, cluster.Options{TreeConfig: "brake_percent = 100\nscan_interval = \"20s\"\n"})
	a := c.Nodes[0]
	const folders, files = 60, 200
	long := strings.Repeat("n", 200) // an index of 8 MiB is let be
	for i := range folders {
		must(t, os.Mkdir(a.Path(long+name(i)), 0o755))
		for j := range files {
			write(t, a.Path(long+name(i), long+name(j)), "")
		}
	}
	c.WaitIdentical(longWait)
	size := func(n *cluster.Node) int64 {
		st, err := os.Stat(indexOf(n))
		must(t, err)
		return st.Size()
	}
	full := map[*cluster.Node]int64{}
	for _, n := range c.Nodes {
		full[n] = size(n)
	}
	for i := range folders {
		must(t, os.RemoveAll(a.Path(long+name(i))))
	}
	c.WaitIdentical(longWait)
	c.Until("smaller", 2*longWait, func() string {
		for _, n := range c.Nodes {
			if now := size(n); now > full[n]/4 {
				// What nobody changes is not written; a change gives the occasion.
				must(t, put(a, "goes on", fmt.Sprint(now)))
				return fmt.Sprintf("%d of %d bytes on %s", now, full[n], n.Name)
			}
		}
		return ""
	})
	for _, n := range c.Nodes {
		t.Logf("%s: %d bytes with %d files, %d after their deletion", n.Name, full[n], folders*files, size(n))
	}
	write(t, a.Path("last"), "and it goes on\n")
	c.WaitIdentical(longWait)
	for _, n := range c.Nodes {
		n.Stop()
		n.Start()
	}
	c.WaitConnected(longWait)
	for _, n := range c.Nodes {
		if as := actors(n); len(as) != 2 || as[0] != as[1] {
			t.Errorf("%s is another actor after its index was made smaller: %v", n.Name, as)
		}
	}
	write(t, a.Path("really last"), "also when it is opened again\n")
	c.WaitIdentical(longWait)
	verification(t, a, 0)
}
