package e2e

import (
	"os"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/test/cluster"
)

// On tmpfs a write through a mapping changes no time. It is found only because recent files are read again.
func TestFrozenOrStoppedUnitIsReadAgain_I9(t *testing.T) {
	t.Parallel()
	l := newLeasedOf(t, cluster.Options{Nodes: 3, Observers: 1, FS: cluster.Tmpfs}, []string{"a", "b", "c"}, withLease+"point_interval = \"1h\"\nfreeze_max = \"2m\"")
	a, b := l.Nodes[0], l.Nodes[1]
	l.hook("freeze", "touch "+l.note(a, "freezing")+"; flock "+l.note(a, "lock")+" true")
	l.hook("thaw", "")
	notFreezing := func() string {
		if _, err := os.Stat(l.note(a, "freezing")); err != nil {
			return err.Error()
		}
		return ""
	}
	l.begin(a, b)
	l.vote()
	l.claim(a, "--wait", "60s")
	writeUnseen := func(name string) {
		write(t, a.Path("c1", name), "old "+name)
		f, err := os.OpenFile(a.Path("c1", name), os.O_RDWR, 0)
		must(t, err)
		defer f.Close()
		page, err := unix.Mmap(int(f.Fd()), 0, 3, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
		must(t, err)
		t.Cleanup(func() { must(t, unix.Munmap(page)) })
		copy(page, "old")
		l.Until("b has staged it", wait, func() string { return lacksStaged(t, b, "old "+name) })
		time.Sleep(3 * time.Second) // until the daemon has read it again and trusts its stat
		copy(page, "new")
	}
	must(t, l.between(a, func() error {
		write(t, a.Path("c1", "pid"), "1\n")
		l.Until("a point is to freeze it", wait, notFreezing)
		writeUnseen("point")
		return nil
	}))
	l.appears(b, "point", "new point")
	l.says(a, "delta", "units", "checkpoint", "c1")
	must(t, os.Remove(l.note(a, "freezing")))

	var checkpoint errgroup.Group
	must(t, l.between(a, func() error {
		checkpoint.Go(func() error { _, err := a.Clsync("units", "checkpoint", "c1"); return err })
		l.Until("the hot pass is over", wait, notFreezing)
		writeUnseen("frozen")
		return nil
	}))
	must(t, checkpoint.Wait())
	if got := read(t, b.Path("c1", "frozen")); got != "new frozen" {
		t.Errorf("the checkpoint has %q", got)
	}
	writeUnseen("stopped")
	must(t, os.Remove(l.note(a, "runs")))
	l.appears(b, "stopped", "new stopped")
}
