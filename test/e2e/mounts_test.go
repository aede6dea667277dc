package e2e

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/test/cluster"
)

// mountOn covers a folder with a tmpfs that has a file.
func mountOn(t *testing.T, dir string) {
	t.Helper()
	must(t, unix.Mount("tmpfs", dir, "tmpfs", 0, "size=1m"))
	t.Cleanup(func() { _ = unix.Unmount(dir, unix.MNT_DETACH) }) // the test may have done that
	write(t, dir+"/own", "one machine's own")
}

// A scan finds the files beside a mount point, and the tree comes to rest.
func TestFilesBesideAMount_I1(t *testing.T) {
	t.Parallel()
	c := connected(t, cluster.Options{})
	a, b := c.Nodes[0], c.Nodes[1]
	write(t, a.Path("old"), "to be deleted")
	c.WaitIdentical(wait)
	a.Stop()
	must(t, os.Mkdir(a.Path("mounted"), 0o755))
	write(t, a.Path("mounted", "hidden"), "beneath the mount")
	mountOn(t, a.Path("mounted"))
	write(t, a.Path("new"), "made while the node was stopped")
	must(t, os.Remove(a.Path("old")))
	a.Start()
	c.Until("both changes are on b", wait, func() string {
		if missingAt(b.Path("old")) == "" {
			return "old is there"
		}
		return missingAt(b.Path("new"))
	})
	c.WaitQuiet(wait)
	listed := func(want bool) {
		t.Helper()
		c.Until(fmt.Sprint("status lists the mount: ", want), wait, func() string {
			if out, _ := a.Clsync("status"); strings.Contains(out, "not replicated:\n  mounted\n") != want {
				return "it says " + out
			}
			return ""
		})
	}
	listed(true)
	must(t, unix.Unmount(a.Path("mounted"), unix.MNT_DETACH))
	c.WaitIdentical(wait)
	listed(false)
}

func TestHandoverWithAMount(t *testing.T) {
	t.Parallel()
	l := newLeased(t, 3, 0, "")
	a, b := l.Nodes[0], l.Nodes[1]
	l.claim(a, "--wait", "60s")
	must(t, os.Mkdir(a.Path("c1", "data"), 0o755))
	l.WaitIdentical(wait)
	mountOn(t, b.Path("c1", "data"))
	must(t, os.Chmod(a.Path("c1", "data"), 0o750)) // b cannot apply that, and need not
	l.Until("c has the new mode", wait, func() string {
		if st, err := os.Stat(l.Nodes[2].Path("c1", "data")); err != nil || st.Mode().Perm() != 0o750 {
			return fmt.Sprint(st, err)
		}
		return ""
	})
	mountOn(t, a.Path("c1", "data"))
	write(t, a.Path("c1", "beside"), "the mount\n")
	l.appears(b, "beside", "the mount\n")
	for _, from := range [][2]*cluster.Node{{a, b}, {b, a}} {
		_, err := from[0].Clsync("units", "handover", "c1", from[1].Name)
		must(t, err)
		if !l.lease(from[1]).Here {
			t.Fatalf("%s does not hold it", from[1].Name)
		}
	}
	if strings.Contains(b.Log(), "applied only in part") {
		t.Error("the mount has spoilt a point")
	}
}

// mountFUSE covers a folder with a FUSE mount that no server answers. Closing the file makes it a dead one.
func mountFUSE(t *testing.T, dir, options string) *os.File {
	t.Helper()
	f, err := os.OpenFile("/dev/fuse", os.O_RDWR, 0)
	if err != nil {
		cluster.Unable(t, err)
	}
	must(t, unix.Mount("none", dir, "fuse", 0, fmt.Sprintf("fd=%d,rootmode=40000,%s", f.Fd(), options)))
	t.Cleanup(func() { _, _ = f.Close(), unix.Unmount(dir, unix.MNT_DETACH) })
	return f
}

// One mount hangs like that of a lost NFS server, one has died, and one refuses root. They are mounts like any other.
func TestMountsThatDoNotAnswer_I12(t *testing.T) {
	t.Parallel()
	l := newLeased(t, 3, 1, "")
	a, b := l.Nodes[0], l.Nodes[1]
	inTree(t, a, "cd c1; mkdir hangs dead private")
	l.WaitIdentical(wait)
	l.says(a, "", "units", "snapshot", "c1", "before")
	l.claim(a, "--wait", "60s")
	mountFUSE(t, a.Path("c1/hangs"), "user_id=0,group_id=0")
	must(t, mountFUSE(t, a.Path("c1/dead"), "user_id=0,group_id=0").Close())
	mountFUSE(t, a.Path("c1/private"), "user_id=1000,group_id=1000")
	write(t, a.Path("c1/file"), "2\n")
	l.appears(b, "file", "2\n")
	l.says(a, "the same on all nodes", "verify", "--deep")
	l.says(a, "total", "units", "handover", "c1", "b")
	l.says(a, "not replicated:\n  c1/dead\n  c1/hangs\n  c1/private\n", "status")

	l.fails(a, "something is mounted on", "units", "rollback", "c1", "before")
	if !l.noted(b, "killed").IsZero() || !l.lease(b).Here {
		t.Error("the unit was stopped for a rollback that could not succeed")
	}
}
