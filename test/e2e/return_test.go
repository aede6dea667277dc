package e2e

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/clsync/clsync/test/cluster"
)

// joining waits until a node runs and waits for exactly these nodes.
func joining(c *cluster.Cluster, n *cluster.Node, want string) {
	c.Until("joining: "+want, wait, func() string {
		if s := n.TreeStatus(); fmt.Sprint(s.Joining) != want || s.State != cluster.Running {
			return fmt.Sprintf("%s, waits for %v", s.State, s.Joining)
		}
		return ""
	})
}

// absent reports a path that stands on any node.
func absent(t *testing.T, c *cluster.Cluster, p string) {
	t.Helper()
	for _, n := range c.Nodes {
		if _, err := os.Lstat(n.Path(p)); !errors.Is(err, os.ErrNotExist) {
			t.Errorf("%s stands on %s: %v", p, n.Name, err)
		}
	}
}

// noticed lets a change be made and waits until the node has made a version of it.
func noticed(t *testing.T, c *cluster.Cluster, n *cluster.Node, change func()) {
	t.Helper()
	before := n.TreeStatus().Counters["versions_made"]
	change()
	c.Until("noticed", wait, func() string {
		if s := n.TreeStatus(); s.Counters["versions_made"] == before || s.Queue > 0 {
			return fmt.Sprintf("%d versions made, as before; %d queued", before, s.Queue)
		}
		return ""
	})
}

// TestLostStateJoins_I11_I5 takes away all that a node remembers but its key: who its
// peers are as well. It makes no version of what it has before it has met one of them.
func TestLostStateJoins_I11_I5(t *testing.T) {
	t.Parallel()
	c := connected(t, cluster.Options{})
	a, b := c.Nodes[0], c.Nodes[1]
	for i := range 5 {
		write(t, a.Path(name(i)), fmt.Sprintf("content %d\n", i))
	}
	c.WaitIdentical(wait)
	b.Stop()
	noticed(t, c, a, func() { must(t, os.Remove(a.Path(name(0)))) })
	a.Stop()
	must(t, os.RemoveAll(filepath.Join(b.State(), "trees")))
	must(t, os.Remove(filepath.Join(b.State(), "nodes.json")))
	b.Start()
	joining(c, b, "[any other node]")
	if n := b.TreeStatus().Counters["versions_made"]; n != 0 {
		t.Errorf("b has made %d versions before it has heard anybody", n)
	}
	a.Start()
	c.WaitConnected(wait)
	joining(c, b, "[]")
	c.WaitIdentical(wait)
	absent(t, c, name(0))
	for i := 1; i < 5; i++ {
		read(t, a.Path(name(i)))
	}
}

// TestJoinEndsWhereATreeIsNot_I11: a node that does not have the tree says so at once,
// and is not waited for; one that is down is.
func TestJoinEndsWhereATreeIsNot_I11(t *testing.T) {
	t.Parallel()
	c := connected(t, cluster.Options{Nodes: 3})
	a, b, none := c.Nodes[0], c.Nodes[1], c.Nodes[2]
	write(t, a.Path("p"), "content\n")
	c.WaitIdentical(wait)
	none.Stop()
	b.Stop()
	config := filepath.Join(none.Dir, "clsync.toml")
	text := read(t, config)
	must(t, os.WriteFile(config, []byte(text[:strings.Index(text, "[[tree]]")]), 0o600))
	must(t, os.RemoveAll(filepath.Join(b.State(), "trees")))
	b.Start()
	joining(c, b, "[c]")
	none.Launch()
	joining(c, b, "[]")
}

// TestRestartContinues_I11: a service that is started again, or killed, goes on as the
// actor it was, though it sees its tree through another mount. An index that was put back
// in place, and one whose witness is gone, does not.
func TestRestartContinues_I11(t *testing.T) {
	t.Parallel()
	c := connected(t, cluster.Options{Service: true})
	a, b := c.Nodes[0], c.Nodes[1]
	write(t, b.Path("p"), "first\n")
	c.WaitIdentical(wait)
	again := func(what string, lives int, stopped func()) {
		t.Helper()
		stopped()
		b.Start()
		c.WaitConnected(wait)
		c.WaitIdentical(wait)
		distinct := map[string]bool{}
		for _, actor := range actors(b) {
			distinct[actor] = true
		}
		if len(distinct) != lives {
			t.Errorf("%s: b was %d actors, want %d: %v", what, len(distinct), lives, actors(b))
		}
	}
	stop := func() {
		b.Stop()
		write(t, b.Path("p"), "changed while b was away\n")
	}
	again("stopped", 1, stop)
	again("killed", 1, b.Kill9)
	db := filepath.Join(b.State(), "trees", "data", "index.db")
	var old string
	again("stopped once more", 1, func() {
		stop()
		old = read(t, db)
	})
	noticed(t, c, b, func() { write(t, b.Path("q"), "a later change\n") })
	c.WaitIdentical(wait)
	again("put back in place", 2, func() {
		b.Stop()
		must(t, os.WriteFile(db, []byte(old), 0o600)) // the inode stays
		noticed(t, c, a, func() { must(t, os.Remove(a.Path("q"))) })
	})
	absent(t, c, "q")
	again("stopped in its second life", 2, b.Stop)
	again("without a witness", 3, func() {
		b.Stop()
		must(t, os.Remove(filepath.Join(b.Dir, "run", "index-data")))
	})
}

// some fills a node's tree: files in folders, a link, an empty file.
func some(t *testing.T, n *cluster.Node) {
	t.Helper()
	for i := range 30 {
		dir := n.Path(fmt.Sprintf("d%d", i%3))
		must(t, os.MkdirAll(dir, 0o750))
		write(t, filepath.Join(dir, name(i)), fmt.Sprintf("content %d\n", i))
	}
	must(t, os.Symlink("d0", n.Path("link")))
	write(t, n.Path("empty"), "")
}

// TestNewNode_I5_I6: one that comes with an empty tree takes all and deletes nothing; one
// that comes with a full copy takes nothing over the network, and there is no conflict.
func TestNewNode_I5_I6(t *testing.T) {
	t.Parallel()
	c := cluster.New(t, cluster.Options{Nodes: 3, Stopped: true})
	a, empty, full := c.Nodes[0], c.Nodes[1], c.Nodes[2]
	some(t, a)
	command(t, "cp", "-a", a.Tree()+"/.", full.Tree())
	a.Start()
	c.Until("scanned", wait, func() string {
		if s := a.TreeStatus(); s.State != cluster.Running || s.Queue > 0 || s.Counters["versions_made"] < 35 {
			return fmt.Sprintf("%s, %d versions made", s.State, s.Counters["versions_made"])
		}
		return ""
	})
	made := a.TreeStatus().Counters["versions_made"]
	empty.Start()
	full.Start()
	c.WaitConnected(wait)
	c.WaitIdentical(wait)
	for _, n := range []*cluster.Node{a, full} {
		if got := n.TreeStatus().Counters["contents_received"]; got != 0 {
			t.Errorf("%s has received %d contents that it had", n.Name, got)
		}
	}
	if s := a.TreeStatus(); s.Counters["versions_made"] != made || s.Counters["applies"] != 0 {
		t.Errorf("a has made %d versions, %d before others came, and applied %d", s.Counters["versions_made"], made, s.Counters["applies"])
	}
	if got := empty.TreeStatus().Counters["versions_made"]; got != 0 {
		t.Errorf("the empty node has made %d versions", got)
	}
	for _, n := range c.Nodes {
		if s := n.TreeStatus(); s.Counters["conflicts_made"] != 0 || s.Conflicts != 0 || s.Undecided != 0 {
			t.Errorf("%s has %d conflicts, %d kept, %d undecided", n.Name, s.Counters["conflicts_made"], s.Conflicts, s.Undecided)
		}
		if _, err := os.Lstat(n.Path("d2", name(29))); err != nil {
			t.Error(err)
		}
	}
	c.AssertSilent(time.Second)
}

// TestCorruptIndex_I11_I5 harms a node's index at random places, while others change and
// delete: what is damaged is not believed, and nothing comes back or is deleted by it.
func TestCorruptIndex_I11_I5(t *testing.T) {
	t.Parallel()
	c := connected(t, cluster.Options{})
	a, b := c.Nodes[0], c.Nodes[1]
	some(t, a)
	c.WaitIdentical(wait)
	seed := uint64(time.Now().UnixNano())
	t.Logf("seed %d", seed)
	rnd := rand.New(rand.NewPCG(seed, 1))
	db := filepath.Join(b.State(), "trees", "data", "index.db")
	for round := range 4 {
		b.Stop()
		gone := filepath.Join(fmt.Sprintf("d%d", round%3), name(round))
		noticed(t, c, a, func() {
			must(t, os.Remove(a.Path(gone)))
			write(t, a.Path(fmt.Sprintf("d%d", (round+10)%3), name(round+10)), fmt.Sprintf("edited %d\n", round))
		})
		harmed := []byte(read(t, db))
		for range 1 << (2 * round) {
			harmed[rnd.IntN(len(harmed))] ^= byte(1 + rnd.IntN(255))
		}
		must(t, os.WriteFile(db, harmed, 0o600))
		b.Start()
		c.WaitConnected(wait)
		c.WaitIdentical(wait)
		absent(t, c, gone)
	}
	for i := 4; i < 30; i++ {
		read(t, a.Path(fmt.Sprintf("d%d", i%3), name(i)))
	}
	if !strings.Contains(b.Log(), "state=damaged") {
		t.Error("the index was never damaged")
	}
}

// TestRestoredImage_I5_I11 puts a node's disk back to an earlier state: its index, its
// tree, or both. What was changed since is changed again there; nothing old wins, and what
// others do meanwhile stands.
func TestRestoredImage_I5_I11(t *testing.T) {
	t.Parallel()
	for _, what := range []string{"index", "tree", "both"} {
		t.Run(what, func(t *testing.T) {
			t.Parallel()
			c := connected(t, cluster.Options{})
			a, b := c.Nodes[0], c.Nodes[1]
			some(t, a)
			write(t, a.Path("twice"), "once\n")
			write(t, a.Path("anew"), "first\n")
			write(t, a.Path("edited"), "first\n")
			c.WaitIdentical(wait)
			b.Stop()
			command(t, "cp", "-a", b.State(), filepath.Join(b.Dir, "old-state"))
			command(t, "cp", "-a", b.Tree(), filepath.Join(b.Dir, "old-tree"))
			b.Start()
			c.WaitConnected(wait)
			write(t, a.Path("twice"), "twice\n")
			must(t, os.Remove(a.Path("d1", name(1))))
			must(t, os.RemoveAll(a.Path("d2")))
			write(t, a.Path("new"), "made since\n")
			write(t, b.Path("own"), "made there since\n")
			must(t, os.Remove(a.Path("anew")))
			must(t, os.Chmod(a.Path("edited"), 0o600))
			c.WaitIdentical(wait)
			b.Stop()
			noticed(t, c, a, func() { write(t, a.Path("anew"), "made anew\n") })
			noticed(t, c, a, func() { write(t, a.Path("edited"), "edited\n") })
			// All of this may happen within one second and leave the sizes as they were: rsync's
			// quick check would then take the new index for the old one and leave it in place. Nor would
			// it give a folder its old time.
			if what != "tree" {
				command(t, "rsync", "-a", "--ignore-times", "--delete", filepath.Join(b.Dir, "old-state")+"/", b.State()+"/")
			}
			if what != "index" {
				command(t, "rsync", "-aHAX", "--ignore-times", "--modify-window=-1", "--delete", filepath.Join(b.Dir, "old-tree")+"/", b.Tree()+"/")
			}
			b.Start()
			c.WaitConnected(wait)
			c.WaitIdentical(wait)
			absent(t, c, filepath.Join("d1", name(1)))
			absent(t, c, "d2")
			for _, n := range c.Nodes {
				for path, want := range map[string]string{"twice": "twice\n", "new": "made since\n", "own": "made there since\n", "anew": "made anew\n", "edited": "edited\n"} {
					if got := read(t, n.Path(path)); got != want {
						t.Errorf("%s of %s is %q", path, n.Name, got)
					}
				}
			}
			if what == "tree" {
				kept := b.TreeStatus().Conflicts
				if kept < 12 { // all of d2, and what was edited or deleted besides
					t.Errorf("b keeps %d of the old states", kept)
				}
				// A single file from a backup is an ordinary edit.
				command(t, "cp", "-a", filepath.Join(b.Dir, "old-tree", "twice"), b.Path("twice"))
				c.WaitIdentical(wait)
				if got := read(t, a.Path("twice")); got != "once\n" {
					t.Errorf("a has %q after the file was restored by hand", got)
				}
			}
		})
	}
}

// TestReturnAfterAYear_I5_I2: a node had taken the tree out, so that nobody keeps tombstones
// for it, and returns with it after a year. What it still has of what was deleted long ago
// goes there and comes back nowhere; what was made there meanwhile is sent.
func TestReturnAfterAYear_I5_I2(t *testing.T) {
	t.Parallel()
	c := connected(t, cluster.Options{Nodes: 3, Clock: true})
	a, b, away := c.Nodes[0], c.Nodes[1], c.Nodes[2]
	some(t, a)
	c.WaitIdentical(wait)
	config := filepath.Join(away.Dir, "clsync.toml")
	with := read(t, config)
	away.Stop()
	must(t, os.RemoveAll(a.Path("d1")))
	must(t, os.Remove(a.Path("d0", name(0))))
	write(t, a.Path("d0", name(3)), "edited meanwhile\n")
	write(t, away.Path("d0", "made"), "made while away\n")
	write(t, away.Path("d2", name(2)), "edited while away\n")
	must(t, os.WriteFile(config, []byte(with[:strings.Index(with, "[[tree]]")]), 0o600))
	away.Launch()
	c.Until("forgotten", wait, func() string {
		for _, n := range []*cluster.Node{a, b} {
			if got := n.TreeStatus().Counters["tombstones_dropped"]; got < 12 {
				return fmt.Sprintf("%s has dropped %d tombstones", n.Name, got)
			}
		}
		return ""
	})
	away.Stop()
	for _, n := range c.Nodes {
		n.StepClock(365 * 24 * time.Hour)
	}
	must(t, os.WriteFile(config, []byte(with), 0o600))
	away.Start()
	c.WaitConnected(wait)
	c.WaitIdentical(wait)
	absent(t, c, "d1")
	absent(t, c, filepath.Join("d0", name(0)))
	for _, n := range c.Nodes {
		for path, want := range map[string]string{"d0/" + name(3): "edited meanwhile\n", "d0/made": "made while away\n", "d2/" + name(2): "edited while away\n"} {
			if got := read(t, n.Path(path)); got != want {
				t.Errorf("%s of %s is %q", path, n.Name, got)
			}
		}
	}
	c.AssertSilent(time.Second)
}

// TestClonedMachine_I11: a machine is copied with its keys and started beside the first.
// The later one is refused, and both and their peer say so; the first goes on.
func TestClonedMachine_I11(t *testing.T) {
	t.Parallel()
	c := cluster.New(t, cluster.Options{Nodes: 3, Stopped: true})
	a, b, clone := c.Nodes[0], c.Nodes[1], c.Nodes[2]
	a.Start()
	b.Start()
	write(t, b.Path("p"), "of the first\n")
	on := func(n *cluster.Node, path string) func() string {
		return func() string {
			if _, err := os.Lstat(n.Path(path)); err != nil {
				return err.Error()
			}
			return ""
		}
	}
	c.Until("sent", wait, on(a, "p"))
	b.Stop()
	command(t, "cp", "-a", b.State()+"/.", clone.State())
	command(t, "cp", "-a", b.Tree()+"/.", clone.Tree())
	config := filepath.Join(clone.Dir, "clsync.toml")
	must(t, os.WriteFile(config, []byte(strings.Replace(read(t, config), `name = "c"`, `name = "b"`, 1)), 0o600))
	b.Start()
	write(t, b.Path("again"), "of the first, again\n")
	c.Until("sent again", wait, on(a, "again"))
	clone.Start()
	write(t, clone.Path("of-the-clone"), "not to be believed\n")
	says := func(n *cluster.Node) func() string {
		return func() string {
			out, _ := n.Clsync("status") // its exit status says that there are problems
			if strings.Contains(out, "cloned machine") {
				return ""
			}
			return out
		}
	}
	for _, n := range c.Nodes {
		c.Until(n.Name+" says so", wait, says(n))
	}
	write(t, b.Path("q"), "of the first, later\n")
	c.Until("sent on", wait, on(a, "q"))
	if _, err := os.Lstat(a.Path("of-the-clone")); err == nil {
		t.Error("a change of the clone was taken in")
	}
	b.Kill9()
	c.Until("the survivor is let in", wait, on(a, "of-the-clone"))
}

// TestIndexPutBackUnseen_I11 puts an index back in place where nothing proves that it was:
// the run folder is not in memory, and the tree says nothing of later states either. The first peer that knows better tells; the node takes
// a new incarnation by itself, and what it made under names used before is kept.
func TestIndexPutBackUnseen_I11(t *testing.T) {
	t.Parallel()
	c := connected(t, cluster.Options{})
	a, b := c.Nodes[0], c.Nodes[1]
	write(t, b.Path("p"), "first\n")
	c.WaitIdentical(wait)
	b.Stop()
	db := filepath.Join(b.State(), "trees", "data", "index.db")
	old, watermark := read(t, db), read(t, b.Path(".clsync", "watermark"))
	b.Start()
	c.WaitConnected(wait)
	for i := range 5 {
		write(t, b.Path(name(i)), fmt.Sprintf("later %d\n", i))
	}
	c.WaitIdentical(wait)
	b.Stop()
	a.Stop()
	must(t, os.WriteFile(db, []byte(old), 0o600))
	must(t, os.WriteFile(b.Path(".clsync", "watermark"), []byte(watermark), 0o600))
	must(t, os.Remove(b.Path(name(4))))
	write(t, b.Path("alone"), "made under a name that was used before\n")
	b.Start()
	c.Until("made", wait, func() string {
		if s := b.TreeStatus(); s.State != cluster.Running || s.Queue > 0 || s.Counters["versions_made"] == 0 {
			return s.State
		}
		return ""
	})
	a.Start()
	c.WaitConnected(wait)
	c.WaitIdentical(wait)
	for _, n := range c.Nodes {
		if got := read(t, n.Path("alone")); got != "made under a name that was used before\n" {
			t.Errorf("%s has %q", n.Name, got)
		}
		for i := range 4 {
			read(t, n.Path(name(i)))
		}
	}
	distinct := map[string]bool{}
	for _, actor := range actors(b) {
		distinct[actor] = true
	}
	if len(distinct) != 2 {
		t.Errorf("b was %v", actors(b))
	}
}
