package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/clsync/clsync/test/cluster"
	"github.com/clsync/clsync/test/compare"
)

// The pool beneath a standby's volume is full for a moment. The kernel tells only the first syncfs of the failed writes,
// and keeps showing them from its cache.
func TestFailedWritebackIsFetchedAgain_I2_I10(t *testing.T) {
	t.Parallel()
	const size = 320 << 20
	t.Run("a bulk", func(t *testing.T) {
		t.Parallel()
		c := connected(t, cluster.Options{FS: cluster.Thin, DiskSize: size})
		a, b := c.Nodes[0], c.Nodes[1]
		free := arriveAtFullPool(t, a, b, "d", 3000)
		c.WaitLogged(wait, b, "a write has failed")
		must(t, free())
		c.WaitIdentical(wait)
		expectOnTheMedium(t, a, b)
	})
	t.Run("a point", func(t *testing.T) {
		t.Parallel()
		l := newLeasedOf(t, cluster.Options{Nodes: 3, Observers: 1, FS: cluster.Thin, DiskSize: size}, []string{"a", "b", "c"}, withLease+`point_interval = "1h"`)
		a, b := l.Nodes[0], l.Nodes[1]
		l.begin(a, b)
		l.vote()
		l.claim(a, "--wait", "60s")
		l.says(a, "total", "units", "checkpoint", "c1")
		free := arriveAtFullPool(t, a, b, "c1/d", 200)
		l.Until("another program has been told", wait, func() string {
			if staged, _ := filepath.Glob(b.Path(".clsync/staging/*.contents/*")); len(staged) < 200 {
				return fmt.Sprint(len(staged), " are staged")
			}
			if exec.Command("sync", "-f", b.Tree()).Run() == nil {
				return "no write has failed"
			}
			return ""
		})
		must(t, free())
		l.says(a, "total", "units", "checkpoint", "c1")
		expectOnTheMedium(t, a, b)
	})
}

// The author's pool is full, and the peer gets the file from the kernel's cache. After a reboot XFS shows only what it has stored.
func TestFileCutShortByItsDiskIsRestored_I2(t *testing.T) {
	t.Parallel()
	c := connected(t, cluster.Options{FS: cluster.Thin, DiskSize: 320 << 20})
	a, b := c.Nodes[0], c.Nodes[1]
	write(t, a.Path("log"), strings.Repeat("first\n", 2048))
	c.WaitIdentical(wait)
	free, err := a.Disk.FillPool()
	must(t, err)
	inTree(t, a, "seq 100000 >>log")
	c.WaitLogged(wait, a, "a write has failed")
	c.WaitIdentical(wait)
	c.WaitAtRest(wait)
	must(t, free())
	want := read(t, a.Path("log"))
	a.Stop()
	a.Unmount()
	a.Mount()
	if left := read(t, a.Path("log")); len(left) >= len(want) {
		t.Fatalf("the disk has kept %d of %d bytes", len(left), len(want))
	}
	a.Start()
	c.WaitConnected(wait)
	c.WaitAtRest(wait)
	c.WaitIdentical(wait)
	if got := read(t, b.Path("log")); got != want {
		t.Errorf("the nodes have %d of %d bytes", len(got), len(want))
	}
}

// arriveAtFullPool fills the pool of b, and moves a folder with so many files into the tree of a.
func arriveAtFullPool(t *testing.T, a, b *cluster.Node, folder string, files int) (free func() error) {
	made := filepath.Join(a.Beside(), "made")
	must(t, os.Mkdir(made, 0o755))
	for i := range files {
		write(t, filepath.Join(made, name(i)), strings.Repeat(name(i), 1000))
	}
	free, err := b.Disk.FillPool()
	must(t, err)
	must(t, os.Rename(made, a.Path(folder)))
	return free
}

// expectOnTheMedium stops b, and compares its tree without the kernel's cache.
func expectOnTheMedium(t *testing.T, a, b *cluster.Node) {
	b.Stop()
	b.Unmount()
	b.Mount()
	want, err := compare.Scan(a.Tree(), compare.Contents)
	must(t, err)
	got, err := compare.Scan(b.Tree(), compare.Contents)
	must(t, err)
	if ds := compare.Diff(want, got); len(ds) > 0 {
		t.Fatalf("%d differences, such as %v", len(ds), ds[0])
	}
}
