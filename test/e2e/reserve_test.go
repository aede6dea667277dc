package e2e

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/test/cluster"
)

// TestReserve_I12 brings b's disk near its reserve: what would take of that waits and
// says so, all else lands, and what waits lands by itself once there is room.
func TestReserve_I12(t *testing.T) {
	t.Parallel()
	const size, reserve = 256 << 20, 100 << 20
	c := connected(t, cluster.Options{Nodes: 2, DiskSize: size, TreeConfig: `reserve = "100MiB"` + "\n"})
	a, b := c.Nodes[0], c.Nodes[1]
	must(t, put(a, "old", strings.Repeat("old\n", 5<<20/4)))
	must(t, put(a, "gone", "deleted later\n"))
	c.WaitIdentical(wait)
	ballast := b.Beside() + "/ballast"
	must(t, os.WriteFile(ballast, bytes.Repeat([]byte("ballast "), (size-reserve-20<<20)/8), 0o600))
	free := func() int64 {
		var st unix.Statfs_t
		must(t, unix.Statfs(b.Tree(), &st))
		return int64(st.Bavail) * int64(st.Bsize)
	}
	must(t, put(a, "large", strings.Repeat("takes of the reserve\n", 30<<20/21)))
	must(t, os.Remove(a.Path("gone")))
	must(t, os.Chmod(a.Path("old"), 0o600))
	write(t, a.Path("small"), "fits\n")
	c.Until("reported as waiting, and the rest there", wait, func() string {
		blocked := ""
		for _, p := range b.TreeStatus().Blocked {
			if p.Path == "large" && strings.Contains(p.Reason, "reserve") {
				blocked = p.Reason
			}
		}
		_, gone := os.Lstat(b.Path("gone"))
		st, err := os.Stat(b.Path("old"))
		must(t, err)
		_, small := os.Lstat(b.Path("small"))
		if blocked == "" || gone == nil || st.Mode().Perm() != 0o600 || small != nil {
			return fmt.Sprintf("blocked %q, gone: %v, mode %o, small: %v", b.TreeStatus().Blocked, gone, st.Mode().Perm(), small)
		}
		return ""
	})
	if b.Status().Healthy {
		t.Error("b calls itself healthy")
	}
	// A copy of what is there takes space as well.
	must(t, put(a, "copy", strings.Repeat("old\n", 5<<20/4)))
	must(t, put(a, "copy2", strings.Repeat("old\n", 5<<20/4)))
	must(t, put(a, "copy3", strings.Repeat("old\n", 5<<20/4)))
	must(t, put(a, "copy4", strings.Repeat("old\n", 5<<20/4)))
	c.Until("one copy waits", wait, func() string {
		for _, p := range b.TreeStatus().Blocked {
			if strings.HasPrefix(p.Path, "copy") && strings.Contains(p.Reason, "reserve") {
				return ""
			}
		}
		return fmt.Sprintf("blocked %q", b.TreeStatus().Blocked)
	})
	if n := free(); n < reserve {
		t.Errorf("%d bytes are free, of %d in reserve", n, reserve)
	}
	must(t, os.Remove(ballast))
	c.WaitIdentical(longWait)
	c.AssertNoStaging()
}

// A small file takes a whole block, whether it is fetched or copied.
func TestSmallFilesLeaveTheReserve_I12(t *testing.T) {
	t.Parallel()
	const size, reserve, files = 16 << 20, 4 << 20, 1000
	for name, distinct := range map[string]int{"fetched": files, "copied": 1} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := connected(t, cluster.Options{Nodes: 2, FS: cluster.Tmpfs, DiskSize: size, TreeConfig: `reserve = "4MiB"` + "\n"})
			a, b := c.Nodes[0], c.Nodes[1]
			ballast := b.Beside() + "/ballast"
			must(t, os.WriteFile(ballast, make([]byte, size-reserve-2<<20), 0o600))
			must(t, os.Mkdir(a.Beside()+"/many", 0o755))
			for i := range files {
				write(t, fmt.Sprintf("%s/many/%d", a.Beside(), i), fmt.Sprint(i%distinct))
			}
			must(t, os.Rename(a.Beside()+"/many", a.Path("many")))
			c.Until("some have landed, and the rest waits", wait, func() string {
				landed, _ := os.ReadDir(b.Path("many"))
				if blocked := b.TreeStatus().Blocked; len(landed) < 10 || len(blocked) == 0 || !strings.Contains(blocked[0].Reason, "reserve") {
					return fmt.Sprintf("%d have landed; blocked %q", len(landed), blocked)
				}
				return ""
			})
			var st unix.Statfs_t
			must(t, unix.Statfs(b.Tree(), &st))
			if free := int64(st.Bavail) * int64(st.Bsize); free < reserve*7/8 { // the batch's own notes take a little
				t.Errorf("%d bytes are free, of %d in reserve", free, reserve)
			}
			must(t, os.Remove(ballast))
			c.WaitIdentical(longWait)
		})
	}
}

// A large file is deleted to make room for another. On the peer the first is kept for an undo.
func TestSparedDeletionsMakeRoom_I12(t *testing.T) {
	t.Parallel()
	for _, reserve := range []string{"0", `"1MiB"`} {
		t.Run(reserve, func(t *testing.T) {
			t.Parallel()
			c := connected(t, cluster.Options{Nodes: 2, FS: cluster.Tmpfs, DiskSize: 64 << 20, TreeConfig: "reserve = " + reserve + "\n"})
			a := c.Nodes[0]
			must(t, put(a, "old", strings.Repeat("o", 18<<20)))
			c.WaitIdentical(wait)
			must(t, os.Remove(a.Path("old")))
			c.WaitIdentical(wait)
			must(t, put(a, "new", strings.Repeat("n", 50<<20)))
			c.WaitIdentical(longWait)
		})
	}
}

// A copy takes no room where it is a clone. Not every XFS can clone.
func TestCopiesLeaveTheReserve_I12(t *testing.T) {
	t.Parallel()
	const file = 8 << 20
	for fs, copies := range map[cluster.FS]int{cluster.XFS: 4, cluster.OldXFS: 1} {
		t.Run(string(fs), func(t *testing.T) {
			t.Parallel()
			c := connected(t, cluster.Options{Nodes: 2, FS: fs, DiskSize: 320 << 20})
			a, b := c.Nodes[0], c.Nodes[1]
			content := strings.Repeat("copy", file/4)
			must(t, put(a, "original", content))
			c.WaitIdentical(wait)
			var st unix.Statfs_t
			must(t, unix.Statfs(b.Tree(), &st))
			reserve := int64(st.Bavail)*st.Bsize - file*3/2
			reload(t, c, b, "clsync.toml", func(s string) string { return s + fmt.Sprintf("reserve = %d\n", reserve) })
			for i := range 4 {
				must(t, put(a, fmt.Sprint("copy", i), content))
			}
			c.Until("the copies that fit are there, and the others wait", wait, func() string {
				landed, err := filepath.Glob(b.Path("copy*"))
				must(t, err)
				if blocked := b.TreeStatus().Blocked; len(landed) != copies || len(blocked) != 4-copies {
					return fmt.Sprintf("there are %q, and %q wait", landed, blocked)
				}
				return ""
			})
		})
	}
}
