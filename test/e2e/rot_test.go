package e2e

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/node/control"
	"github.com/clsync/clsync/test/cluster"
)

// forgetPages drops a file's cached pages, as time would.
func forgetPages(t *testing.T, path string) {
	t.Helper()
	f, err := os.Open(path)
	must(t, err)
	defer f.Close()
	must(t, unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED))
}

// rot changes a byte of each file on the node's medium.
func rot(t *testing.T, n *cluster.Node, names ...string) {
	t.Helper()
	for _, name := range names {
		was := read(t, n.Path(name))
		must(t, n.Disk.Rot(n.Path(name), 1))
		forgetPages(t, n.Path(name))
		if read(t, n.Path(name)) == was {
			t.Fatalf("%s has not rotted", name)
		}
	}
}

// A peer changes files in ways that need no content. That changes their stats on the node where they have rotted,
// which must not take the rot for a change of its own.
func TestRotStaysWhenAPeerChangesTheStat_I2_I3(t *testing.T) {
	t.Parallel()
	c := connected(t, cluster.Options{FS: cluster.Ext4, DiskSize: 64 << 20})
	a, b := c.Nodes[0], c.Nodes[1]
	names := []string{"chmod", "chown", "link", "rename", "touch", "unlink"}
	inTree(t, a, `for f in `+strings.Join(names, " ")+`; do echo sound $f >$f; done; touch -d yesterday *; ln unlink unlink2`)
	c.WaitIdentical(wait)
	c.WaitAtRest(wait)
	lookedAgain(t, c, b)
	rot(t, b, names...)
	inTree(t, a, `chmod 600 chmod; chown 7 chown; ln link link2; mv rename renamed; touch -d 2020-02-02 touch; rm unlink2`)
	c.WaitAtRest(wait)
	b.Stop()
	inTree(t, b, `cd .clsync/deleted; for run in *; do mv $run 0${run#1}; done`) // so that the deleted name has expired
	b.Start()
	c.WaitConnected(wait)
	inTree(t, a, `chmod 640 chmod`)
	c.WaitAtRest(wait)
	c.Until("the deleted name is gone", wait, func() string { return inTree(t, b, `find unlink -links +1`) })
	lookedAgain(t, c, b)
	c.WaitAtRest(wait)
	const sound = "sound chmod\nsound chown\nsound link\nsound link\nsound rename\nsound touch\nsound unlink\n"
	if got := inTree(t, a, `cat *`); got != sound {
		t.Fatalf("a has %q", got)
	}
	verification(t, b, 1, "--deep") // after a slow apply the stat has settled, so that nothing has read the file again
	for _, name := range []string{"chmod", "chown", "link", "renamed", "touch", "unlink"} {
		if _, tree := treeOf(b); !slices.ContainsFunc(tree.Rotten, func(n control.PathNote) bool { return n.Path == name }) {
			t.Errorf("status does not name %s: %v", name, tree.Rotten)
		}
		_, err := b.Clsync("repair", "data", name)
		must(t, err)
	}
	c.WaitIdentical(wait)
	if got := inTree(t, b, `cat *`); got != sound {
		t.Errorf("b has %q", got)
	}
}

// A user changes the stats of files that have rotted. Those that were reported stay where they are, until one is touched.
// Of the others nobody can tell, so the peer keeps what they replace.
func TestRotAfterAUsersChmod_I2(t *testing.T) {
	t.Parallel()
	c := connected(t, cluster.Options{FS: cluster.Ext4, DiskSize: 64 << 20})
	a, b := c.Nodes[0], c.Nodes[1]
	inTree(t, a, `for f in chmod link rename touch unseen unseen-link; do echo sound $f >$f; done`)
	c.WaitIdentical(wait)
	c.WaitAtRest(wait)
	lookedAgain(t, c, b)
	rot(t, b, "chmod", "link", "rename", "touch")
	verification(t, b, 1, "--deep")
	b.Stop()
	rot(t, b, "unseen", "unseen-link")
	inTree(t, b, `chmod 600 chmod unseen`)
	b.Start()
	inTree(t, b, `ln link link2; mv rename renamed; touch touch; ln unseen-link unseen-link2`)
	c.Until("a has the last change", wait, func() string { return missingAt(a.Path("unseen-link2")) })
	c.WaitAtRest(wait)
	const want = "600\nsound chmod\nsound link\nsound rename\nsnund touch\nsnund unseen\n"
	if got := inTree(t, a, `stat -c %a chmod; cat chmod link2 renamed touch unseen`); got != want {
		t.Errorf("a has %q", got)
	}
	keeps(t, c, a, "sound unseen\n")
	keeps(t, c, a, "sound unseen-link\n")
	for _, name := range []string{"chmod", "link", "renamed"} {
		_, err := b.Clsync("repair", "data", name)
		must(t, err)
	}
	c.WaitIdentical(wait)
}

// A write that puts the mtime back is a change, also where an apply has just changed the file's stat.
func TestSilentWriteIsNoRot_I1(t *testing.T) {
	t.Parallel()
	c := connected(t, cluster.Options{})
	a, b := c.Nodes[0], c.Nodes[1]
	inTree(t, a, `for f in chmod link rename unlink; do echo old $f >$f; done; touch -d 2020-02-02 *; ln unlink unlink2`)
	c.WaitIdentical(wait)
	c.WaitAtRest(wait)
	lookedAgain(t, c, b)
	inTree(t, a, `chmod 600 chmod; ln link link2; mv rename renamed; rm unlink2`)
	c.WaitIdentical(wait)
	c.WaitAtRest(wait)
	inTree(t, b, `for f in chmod link renamed unlink; do printf new 1<>$f; touch -d 2020-02-02 $f; done`)
	c.Until("a has the writes", wait, func() string {
		if got := inTree(t, a, `cat *`); strings.Contains(got, "old") {
			return got
		}
		return ""
	})
	c.WaitIdentical(wait)
}

// unreadable spoils the files' first blocks on a Btrfs, whose checksums then make reading them fail.
func unreadable(t *testing.T, n *cluster.Node, names ...string) {
	t.Helper()
	for _, name := range names {
		must(t, n.Disk.RotWherever(n.Path(name)))
		forgetPages(t, n.Path(name))
		if _, err := os.ReadFile(n.Path(name)); !errors.Is(err, unix.EIO) {
			t.Fatalf("%s can be read: %v", name, err)
		}
	}
}

// What a node cannot read holds up none of a peer's changes, and is reported and repaired like rot.
func TestUnreadableFiles_I1_I2(t *testing.T) {
	t.Parallel()
	c := connected(t, cluster.Options{FS: cluster.Btrfs, DiskSize: 256 << 20, TreeConfig: "scrub_every = \"1s\"\nscrub_rate = \"64MiB\"\n"})
	a, b := c.Nodes[0], c.Nodes[1]
	names := []string{"append", "copy", "delete", "link", "part", "rewrite"}
	inTree(t, a, `for f in `+strings.Join(names, " ")+`; do head -c 100000 /dev/urandom >$f; done; touch -d yesterday *; ln part part2`)
	c.WaitIdentical(wait)
	c.WaitAtRest(wait)
	lookedAgain(t, c, b)
	unreadable(t, b, names...)
	inTree(t, a, `echo >>append; cp copy copy2; chmod 600 delete rewrite; ln link link2; cp part2 new; mv new part2`)
	c.WaitAtRest(wait)
	inTree(t, a, `rm delete; echo new >rewrite`)
	untilRotten(t, c, b, "copy", "link", "link2", "part")
	c.WaitAtRest(wait)
	for _, name := range []string{"copy", "link", "part"} {
		_, err := b.Clsync("repair", "data", name)
		must(t, err)
	}
	c.WaitAtRest(wait)
	c.WaitIdentical(wait)
	untilRotten(t, c, b)
	if made := b.TreeStatus().Counters["versions_made"]; made != 0 {
		t.Errorf("b has made %d versions", made)
	}
	c.Until("the grace pool is empty", wait, func() string { return inTree(t, b, `ls .clsync/grace`) })
}

// A peer parts two hard links, so the node must copy its own file. That has rotted.
func TestRottenLinksAreParted_I1(t *testing.T) {
	t.Parallel()
	c := connected(t, cluster.Options{FS: cluster.Ext4, DiskSize: 64 << 20})
	a, b := c.Nodes[0], c.Nodes[1]
	inTree(t, a, `echo sound >one; ln one two`)
	c.WaitIdentical(wait)
	c.WaitAtRest(wait)
	lookedAgain(t, c, b)
	rot(t, b, "one")
	inTree(t, a, `cp two .new; chmod 600 .new; mv .new two`)
	c.Until("b has the copy", wait, func() string {
		if got := inTree(t, b, `stat -c %a two; cat two`); got != "600\nsound\n" {
			return got
		}
		return ""
	})
	lookedAgain(t, c, b)
	c.WaitAtRest(wait)
	inTree(t, a, `grep sound one`)
}

// The loser of a split builds the winner's variant from its own files, and one of those has rotted.
func TestLoserWithARottenFile_I9(t *testing.T) {
	t.Parallel()
	c := parted(t, cluster.Options{FS: cluster.Ext4, DiskSize: 64 << 20}, []int{0}, []int{1})
	a, b := c.Nodes[0], c.Nodes[1]
	waitLost(t, c, a, b)
	lookedAgain(t, c, a)
	rot(t, a, "c1/rootfs/etc/hostname")
	before := a.TreeStatus().Counters["versions_made"]
	changeOn(t, a, 0)
	noted(t, c, a, before)
	changeOn(t, b, 3)
	c.Heal()
	c.WaitIdentical(2 * wait)
	if got := inTree(t, a, `cat c1/rootfs/etc/hostname c1/rootfs/only-*`); got != "c1\nmade on b\n" {
		t.Errorf("a has %q", got)
	}
}

// The only copy has rotted before a peer could fetch it. Its node must say so, rather than send it again for ever.
func TestRotIsFoundWhenAPeerAsks_I12(t *testing.T) {
	t.Parallel()
	c := connected(t, cluster.Options{FS: cluster.Ext4, DiskSize: 64 << 20})
	a, b := c.Nodes[0], c.Nodes[1]
	b.Stop()
	inTree(t, a, "seq 400000 >large; seq 100 >small; seq 200 >sound")
	c.WaitAtRest(wait)
	lookedAgain(t, c, a)
	rot(t, a, "large", "small")
	b.Start()
	c.Until("reported", wait, func() string {
		if _, tree := treeOf(a); len(tree.Rotten) != 2 {
			return fmt.Sprint(tree.Rotten)
		}
		return ""
	})
	c.AssertSilent(6 * time.Second) // b asks every 5 s at the latest
	inTree(t, a, "touch large small")
	c.WaitIdentical(wait)
}
