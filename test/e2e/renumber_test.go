package e2e

import (
	"os"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/test/cluster"
)

// TestOtherNumbers_I3: a disk that returns under other device numbers is not read again. Neither that nor a move
// of the tree makes versions of its hard links, which in a unit would be a split brain.
//
// It runs alone: the mount namespace of another test would keep the disk mounted, and so keep its number.
func TestOtherNumbers_I3(t *testing.T) {
	const files, size = 20, 256 << 10
	c := connected(t, cluster.Options{Nodes: 2, FS: cluster.Btrfs, DiskSize: 256 << 20, TreeConfig: "scrub_rate = 0\n"})
	a, b := c.Nodes[0], c.Nodes[1]
	command(t, "btrfs", "-q", "subvolume", "create", b.Path("sub"))
	for i := range files {
		p := b.Path([]string{"", "sub"}[i%2], name(i))
		must(t, os.WriteFile(p, noiseOf(size+i), 0o644))
		must(t, os.Link(p, p+".link"))
	}
	c.WaitIdentical(wait)
	scanned := func() {
		t.Helper()
		before := b.TreeStatus().Counters["scans"]
		_, err := b.Clsync("resync")
		must(t, err)
		c.Until("a scan has begun", wait, func() string {
			if b.TreeStatus().Counters["scans"] == before {
				return "none"
			}
			return ""
		})
		c.WaitIdentical(wait)
	}
	// A stat is trusted only if it was taken a tick after the change. A slower machine only adds to the wait.
	time.Sleep(2 * signature.Tick)
	scanned()
	// check is given what b had read and made before.
	check := func(what string, read int, made int64, most int) {
		t.Helper()
		c.WaitConnected(wait)
		write(t, a.Path("after"), what)
		c.WaitIdentical(wait)
		scanned()
		if now := c.Counters()[b.Name]["versions_made"]; now != made {
			t.Errorf("%s: %d versions", what, now-made)
		}
		if now, _ := ioOf(t, b); now-read > most {
			t.Errorf("%s: %d bytes read", what, now-read)
		}
	}

	read, _ := ioOf(t, b)
	made := c.Counters()[b.Name]["versions_made"]
	remountRenumbered(t, c, b)
	check("mounted again", read, made, files*size/2)

	b.Stop()
	remountRenumbered(t, c, b)
	b.Start()
	check("rebooted", 0, 0, files*size/2)

	b.Stop()
	command(t, "mv", b.Tree(), b.Beside()+"/old")
	command(t, "cp", "-a", b.Beside()+"/old", b.Tree())
	b.Start()
	check("moved", 0, 0, 10*files*size)
}

// remountRenumbered mounts a node's disk again, under another device number. Each tmpfs takes the least that is free.
func remountRenumbered(t *testing.T, c *cluster.Cluster, n *cluster.Node) {
	t.Helper()
	device := func() uint64 {
		var st unix.Stat_t
		must(t, unix.Stat(n.Tree(), &st))
		return st.Dev
	}
	was := device()
	c.Until("on another device", wait, func() string {
		n.Unmount()
		dir := t.TempDir()
		must(t, unix.Mount("tmpfs", dir, "tmpfs", 0, "size=1m"))
		t.Cleanup(func() { must(t, unix.Unmount(dir, unix.MNT_DETACH)) })
		if n.Mount(); device() == was {
			return "the disk is still mounted elsewhere, or a lesser number was free"
		}
		return ""
	})
}
