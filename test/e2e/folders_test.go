package e2e

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/test/cluster"
	"github.com/clsync/clsync/test/compare"
)

// TestFoldersOfOneMachine: what others change lands in a subvolume; what is mounted in a
// tree, what fsck has found and a socket that is listened on are one machine's own.
func TestFoldersOfOneMachine(t *testing.T) {
	c := connected(t, cluster.Options{FS: cluster.Btrfs, DiskSize: 256 << 20})
	a, b := c.Nodes[0], c.Nodes[1]
	command(t, "btrfs", "-q", "subvolume", "create", b.Path("sub"))
	c.WaitIdentical(wait)
	must(t, os.MkdirAll(a.Path("sub/d/e"), 0o755))
	for i := range 100 {
		write(t, a.Path("sub/d/e", name(i)), fmt.Sprintf("%d\n", i))
	}
	must(t, os.Symlink("d", a.Path("sub/link")))
	c.WaitIdentical(wait)
	must(t, os.Rename(a.Path("sub/d/e"), a.Path("sub/moved")))
	must(t, os.Rename(a.Path("sub/moved", name(0)), a.Path("out")))
	write(t, a.Path("sub/moved", name(1)), "edited\n")
	must(t, os.Remove(a.Path("sub/moved", name(2))))
	c.WaitIdentical(wait)
	write(t, b.Path("sub/moved", name(3)), "edited on b\n")
	c.WaitIdentical(wait)
	must(t, os.RemoveAll(a.Path("sub/moved")))
	c.WaitIdentical(wait)
	c.AssertNoStaging()
	c.Until("without temporary folders", wait, func() string { return command(t, "find", b.Path("sub"), "-name", compare.Beside+"*") })

	must(t, os.Mkdir(a.Path("lost+found"), 0o700))
	write(t, a.Path("lost+found/#12"), "found")
	must(t, os.Mkdir(a.Path("up"), 0o755))
	c.Until("the folder to mount on is on b", wait, func() string { return missingAt(b.Path("up")) })
	must(t, unix.Mount("tmpfs", b.Path("up"), "tmpfs", 0, "size=1m"))
	defer unix.Unmount(b.Path("up"), unix.MNT_DETACH)
	write(t, b.Path("up/own"), "b's own")

	t.Chdir(a.Tree()) // a socket's name is short
	l, err := net.Listen("unix", "app.sock")
	must(t, err)
	l.(*net.UnixListener).SetUnlinkOnClose(false)
	c.Until("the socket is on b", wait, func() string { return missingAt(b.Path("app.sock")) })
	must(t, os.Remove(b.Path("app.sock")))
	write(t, b.Path("after"), "the removal\n")
	c.Until("what came after it is on a", wait, func() string { return missingAt(a.Path("after")) })
	if s, err := net.Dial("unix", "app.sock"); err != nil {
		t.Errorf("a's service is cut off: %v", err)
	} else {
		s.Close()
	}
	if why := missingAt(b.Path("lost+found")); why == "" {
		t.Error("lost+found has been replicated")
	}
	if why := missingAt(a.Path("up/own")); why == "" {
		t.Error("what is mounted on b is on a")
	}
	c.Until("both are well", wait, func() string {
		return strings.Join(append(a.Status().Problems, b.Status().Problems...), "; ")
	})
	must(t, l.Close())
	c.Until("the socket goes once nobody listens", wait, func() string {
		if missingAt(a.Path("app.sock")) == "" {
			return "it is there"
		}
		return ""
	})
}

// TestStrayTemporaryFolders_I2: a temporary folder that was moved or copied with the folder around it is emptied into the
// conflict store. Until then it does not keep that folder from being deleted.
func TestStrayTemporaryFolders_I2(t *testing.T) {
	t.Parallel()
	c := connected(t, cluster.Options{})
	a, b := c.Nodes[0], c.Nodes[1]
	const stray = compare.Beside + "0123456789abcdef01234567"
	for folder, age := range map[string]time.Duration{"old": 2 * time.Hour, "young": 0} {
		made := filepath.Join(b.Beside(), folder)
		must(t, os.MkdirAll(filepath.Join(made, stray), 0o700))
		write(t, filepath.Join(made, "f"), folder)
		write(t, filepath.Join(made, stray, "0"), "rested in "+folder)
		must(t, os.Mkdir(filepath.Join(made, stray, "1"), 0o755))
		write(t, filepath.Join(made, stray, "1", "f"), "deep in "+folder)
		must(t, os.Symlink(b.Beside(), filepath.Join(made, stray, "2")))
		must(t, unix.Mkfifo(filepath.Join(made, stray, "3"), 0o600))
		must(t, os.Chtimes(filepath.Join(made, stray), time.Time{}, time.Now().Add(-age)))
		must(t, os.Rename(made, b.Path(folder)))
	}
	c.Until("the folder is on a", wait, func() string { return missingAt(a.Path("young/f")) })
	must(t, os.RemoveAll(a.Path("young")))
	c.Until("b has neither", wait, func() string {
		if missingAt(b.Path("young")) == "" || missingAt(b.Path("old", stray)) == "" {
			return "one is there"
		}
		return ""
	})
	c.WaitIdentical(wait)
	for _, content := range []string{"rested in old", "rested in young", "deep in old", "deep in young"} {
		command(t, "grep", "-rq", content, b.Store())
	}
}

func missingAt(path string) string {
	if _, err := os.Lstat(path); err != nil {
		return filepath.Base(path) + ": " + err.Error()
	}
	return ""
}
