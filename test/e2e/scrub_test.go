package e2e

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/clsync/clsync/node/control"
	"github.com/clsync/clsync/test/cluster"
)

// treeOf returns what the node's status says of its tree, nothing where it does not answer.
func treeOf(n *cluster.Node) (s control.Status, tree control.Tree) {
	out, _ := n.Clsync("status", "--json") // its exit status tells health
	if json.Unmarshal([]byte(out), &s) == nil && len(s.Trees) > 0 {
		tree = s.Trees[0]
	}
	return s, tree
}

func untilRotten(t testing.TB, c *cluster.Cluster, n *cluster.Node, paths ...string) {
	t.Helper()
	c.Until(fmt.Sprintf("status of %s names %q as rotten", n.Name, paths), longWait, func() string {
		_, tree := treeOf(n)
		var got []string
		for _, p := range tree.Rotten {
			got = append(got, p.Path)
		}
		if fmt.Sprint(got) != fmt.Sprint(paths) {
			return fmt.Sprintf("%q; %+v", got, tree.Scrub)
		}
		return ""
	})
}

// TestScrubFindsRot_I2_I3: a byte that changes on the medium is found by the node that has the
// disk, is told, also after a restart, and goes to no other node. A person has the file
// repaired: the recorded content comes back, under all names of it, as no version, and
// what stood there is kept.
func TestScrubFindsRot_I2_I3(t *testing.T) {
	t.Parallel()
	c := connected(t, cluster.Options{FS: cluster.Ext4, DiskSize: 64 << 20, TreeConfig: "scrub_every = \"1s\"\nscrub_rate = \"64MiB\"\n"})
	a, b := c.Nodes[0], c.Nodes[1]
	content := strings.Repeat("all nodes have agreed on this\n", 2000)
	write(t, a.Path("rots"), content)
	command(t, "ln", a.Path("rots"), a.Path("too"))
	write(t, a.Path("sound"), strings.Repeat("and on that\n", 2000))
	c.WaitIdentical(longWait)
	lookedAgain(t, c, b)
	untilRotten(t, c, b)
	c.Until("a round has read each file once", longWait, func() string {
		if _, tree := treeOf(b); tree.Scrub == nil || tree.Scrub.State != "resting" || tree.Scrub.Paths != 3 || tree.Scrub.Bytes != int64(len(content))+statOf(t, b.Path("sound")).Size {
			return fmt.Sprintf("%+v", tree.Scrub)
		}
		return ""
	})
	before := c.Counters()
	must(t, b.Disk.Rot(b.Path("rots"), 12345))
	untilRotten(t, c, b, "rots", "too")
	s, _ := treeOf(b)
	if s.Healthy || !strings.Contains(strings.Join(s.Problems, "\n"), "clsync repair data PATH") {
		t.Errorf("problems: %q", s.Problems)
	}
	if log := b.Log(); strings.Count(log, "content has changed on the disk") != 2 {
		t.Errorf("told of it not once per name: %s", b.LogTail(10))
	}
	if s, tree := treeOf(a); !s.Healthy || len(tree.Rotten) > 0 {
		t.Errorf("a has a problem: %q", s.Problems)
	}
	if got := read(t, a.Path("rots")); got != content {
		t.Error("rot has gone to the other node")
	}
	b.Stop()
	b.Start()
	c.WaitConnected(longWait)
	untilRotten(t, c, b, "rots", "too")

	if _, err := b.Clsync("repair", "data", "sound"); err == nil || !strings.Contains(err.Error(), "nothing to repair") {
		t.Errorf("repair of a sound file: %v", err)
	}
	if _, err := b.Clsync("repair", "data", "none"); err == nil || !strings.Contains(err.Error(), "not found") {
		t.Errorf("repair of no file: %v", err)
	}
	if _, err := b.Clsync("repair", "data", "too"); err != nil {
		t.Fatal(err)
	}
	untilRotten(t, c, b)
	c.WaitIdentical(longWait)
	if got := read(t, b.Path("rots")); got != content {
		t.Error("rots was not repaired")
	}
	verification(t, a, 0, "--deep")
	if made := before["a"]["versions_made"]; c.Counters()["a"]["versions_made"] != made || c.Counters()["b"]["versions_made"] != 0 {
		t.Errorf("versions were made of it: %v, then %v", before, c.Counters())
	}
	kept, err := b.Clsync("conflicts", "list", "data")
	if err != nil || !strings.Contains(kept, "too") && !strings.Contains(kept, "rots") {
		t.Errorf("what stood there is not kept: %s, %v", kept, err)
	}
}

// TestScrubGoesOn_I12: a round goes on where it was when the daemon is started anew, and
// reads no faster than it may.
func TestScrubGoesOn_I12(t *testing.T) {
	t.Parallel()
	c := connected(t, cluster.Options{TreeConfig: "scrub_every = \"1s\"\nscrub_rate = \"512KiB\"\n"})
	a, b := c.Nodes[0], c.Nodes[1]
	const files = 60
	for i := range files {
		write(t, a.Path(name(i)), strings.Repeat("x", 64<<10))
	}
	c.WaitIdentical(longWait)
	read := func(what string, is func(control.Scrub) bool) (got control.Scrub) {
		t.Helper()
		c.Until(what, longWait, func() string {
			_, tree := treeOf(b)
			if tree.Scrub == nil {
				return "no answer"
			}
			if got = *tree.Scrub; !is(got) {
				return fmt.Sprintf("%+v", got)
			}
			return ""
		})
		return got
	}
	// A round over nothing may have ended before the files came.
	first := read("a part was read", func(s control.Scrub) bool { return s.State == "reading" && s.Paths >= 8 && s.Paths < files/2 })
	b.Stop()
	b.Start()
	next := read("read on", func(s control.Scrub) bool { return s.State == "reading" && s.Paths > first.Paths })
	if !next.Began.Equal(*first.Began) {
		t.Errorf("began anew: %+v, before %+v", next, first)
	}
	last := read("the round is over", func(s control.Scrub) bool { return s.Ended != nil && s.Ended.After(*next.Began) })
	if last.Began.Equal(*first.Began) && last.Paths != files {
		t.Errorf("%d paths were read, of %d", last.Paths, files)
	}
	// Each counts for its content and 64 KiB: a burst of 1 MiB at each start, then 512 KiB/s.
	if took := last.Ended.Sub(*next.Began); took.Seconds() < (files*128/1024.-2)/0.5*0.8 {
		t.Errorf("%v for all of it: faster than it may", took)
	}
}
