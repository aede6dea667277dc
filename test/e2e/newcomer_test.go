package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/test/cluster"
	"github.com/clsync/clsync/test/compare"
)

// TestMetadataSurvives: a second server is filled by "cp -r", the two are changed while apart,
// and a third joins with last night's copy. Owners and modes are everywhere as people set
// them, and what was deleted or replaced is so on the newcomer too, which keeps its copies.
func TestMetadataSurvives(t *testing.T) {
	t.Parallel()
	c := cluster.New(t, cluster.Options{Nodes: 3, Stopped: true})
	a, b, late := c.Nodes[0], c.Nodes[1], c.Nodes[2]
	for _, name := range []string{"key", "doc", "old", "gone"} {
		must(t, put(a, name, "first\n"))
		must(t, os.Chown(a.Path(name), 33, 33))
		must(t, os.Chmod(a.Path(name), 0o600))
	}
	command(t, "cp", "-r", a.Tree()+"/.", b.Tree())
	command(t, "cp", "-r", a.Tree()+"/.", late.Tree())
	facts := func(n *cluster.Node, name string) string {
		var st unix.Stat_t
		if err := unix.Lstat(n.Path(name), &st); err != nil {
			return err.Error()
		}
		return fmt.Sprintf("%d:%d %o", st.Uid, st.Gid, st.Mode&0o7777)
	}
	both := func(what, name, want string) {
		t.Helper()
		c.Until(what, wait, func() string {
			for _, n := range []*cluster.Node{a, b} {
				if got := facts(n, name); got != want {
					return fmt.Sprintf("%s of %s: %s, not %s", name, n.Name, got, want)
				}
			}
			return ""
		})
	}
	a.Start()
	b.Start()
	for _, name := range []string{"key", "doc", "old", "gone"} {
		both("filled by cp -r", name, "33:33 600")
	}

	// What one has landed is known to the other a moment later.
	time.Sleep(2 * time.Second)
	b.Stop()
	must(t, os.Chown(a.Path("key"), 34, 34))
	must(t, os.Chmod(a.Path("doc"), 0o640))
	must(t, os.WriteFile(b.Path("doc"), []byte("second\n"), 0)) // in place
	command(t, "touch", b.Path("key"))
	b.Start()
	both("a touch does not undo a chown", "key", "34:34 600")
	both("nor an edit a chmod", "doc", "33:33 640")
	c.Until("the edit is on both", wait, func() string {
		if x, y := read(t, a.Path("doc")), read(t, b.Path("doc")); x != "second\n" || y != x {
			return fmt.Sprintf("%q and %q", x, y)
		}
		return ""
	})

	must(t, os.Remove(a.Path("gone")))
	must(t, os.WriteFile(b.Path("old"), []byte("second\n"), 0))
	c.Until("old and gone are so on both", wait, func() string {
		if _, err := os.Lstat(b.Path("gone")); err == nil || read(t, a.Path("old")) != "second\n" {
			return "not yet"
		}
		return ""
	})
	late.Start()
	c.WaitConnected(wait)
	c.WaitIdentical(wait)
	for _, n := range c.Nodes {
		if _, err := os.Lstat(n.Path("gone")); err == nil || read(t, n.Path("old")) != "second\n" {
			t.Errorf("%s: an old copy has brought back what was deleted or replaced", n.Name)
		}
	}
	kept, err := filepath.Glob(filepath.Join(late.Store(), "*", "*", "meta.json"))
	must(t, err)
	text := ""
	for _, k := range kept {
		text += read(t, k)
	}
	for _, name := range []string{"gone", "old"} {
		if !strings.Contains(text, `"Name": "`+name+`"`) {
			t.Errorf("the newcomer has not kept its copy of %s", name)
		}
	}
}

// A newcomer's copy, made by "cp -r", changes nothing in the cluster. The newcomer scans it before it meets a peer.
func TestCopyChangesNothing_I4(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct{ before, since string }{
		"symlinks": {
			`mkdir -p enabled old/lib; ln -s ../site enabled/site; ln -s v1 current; ln -s x old/lib/x; ln -s x file`,
			`rm -r enabled/site old file; ln -sfn v2 current; ln -s elsewhere old; echo 1 >file`,
		},
		"special files":   {`mkdir run; mkfifo run/pipe; mknod whiteout c 0 0; mknod dev c 1 3`, `rm -r run whiteout dev; mknod dev c 1 5`},
		"times and links": {`mkdir d; echo 1 >d/f; ln d/f g; ln -s g l; touch -h -d 2020-01-01 d g l`, `true`},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := cluster.New(t, cluster.Options{Stopped: true})
			a, b := c.Nodes[0], c.Nodes[1]
			inTree(t, a, tt.before+"; cp -a . "+a.Beside()+"/backup")
			a.Start()
			c.WaitAtRest(wait)
			inTree(t, a, tt.since)
			command(t, "cp", "-r", a.Beside()+"/backup/.", b.Tree())
			c.WaitAtRest(wait)
			want, err := compare.Scan(a.Tree(), compare.Contents)
			must(t, err)
			c.Partition([]int{0}, []int{1})
			b.Start()
			c.WaitAtRest(wait)
			c.Heal()
			c.WaitConnected(wait)
			c.WaitAtRest(wait)
			c.WaitIdentical(wait)
			got, err := compare.Scan(a.Tree(), compare.Contents)
			if ds := compare.Diff(want, got); err != nil || len(ds) > 0 {
				t.Error(ds, err)
			}
		})
	}
}

// What a newcomer cannot read at first is still a part of its copy.
func TestOldCopyThatIsReadLate_I4(t *testing.T) {
	t.Parallel()
	folder, file := cluster.Faults{Errno: unix.EIO, Call: "getdents64", Path: "/d"}, cluster.Faults{Errno: unix.EIO, Call: "openat2", Path: "/d/gone"}
	for name, tt := range map[string]struct {
		faults  cluster.Faults
		restart bool
	}{"folder": {folder, false}, "folder, restart": {folder, true}, "file": {file, false}, "file, restart": {file, true}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := cluster.New(t, cluster.Options{Stopped: true})
			a, b := c.Nodes[0], c.Nodes[1]
			inTree(t, a, "mkdir d; echo 1 >d/gone; echo 2 >d/stays; cp -a d "+b.Tree())
			a.Start()
			c.WaitAtRest(wait)
			inTree(t, a, "rm d/gone")
			c.WaitAtRest(wait)
			disk := b.MakeFlaky()
			disk.Fail(tt.faults)
			b.Start()
			c.Until("reported", wait, func() string {
				if problems := strings.Join(b.Status().Problems, "\n"); !strings.Contains(problems, "input/output error") {
					return problems + "."
				}
				return ""
			})
			if tt.restart {
				b.Stop()
				b.Start()
			}
			disk.Mend()
			c.WaitConnected(wait)
			c.WaitIdentical(wait)
			if _, err := os.Lstat(a.Path("d/gone")); err == nil {
				t.Error("the deleted file is back")
			}
		})
	}
}

// A node that has joined is no newcomer, although each reboot makes it a new actor. What users put back there stays.
func TestRestoredFileIsNoOldCopy_I2(t *testing.T) {
	t.Parallel()
	c := cluster.New(t, cluster.Options{Stopped: true, FS: cluster.Ext4, DiskSize: 64 << 20})
	a, b := c.Nodes[0], c.Nodes[1]
	backup := filepath.Join(a.Beside(), "site")
	create := func() {
		must(t, os.Mkdir(a.Path("site"), 0o755))
		write(t, a.Path("site/page"), "text\n")
	}
	create()
	command(t, "cp", "-a", a.Path("site"), backup)
	time.Sleep(20 * time.Millisecond) // an actor's start is stored in whole milliseconds, and must lie after the backup's ctime
	a.Start()
	b.Start()
	remove := func() {
		c.WaitConnected(wait)
		c.WaitIdentical(wait)
		for _, n := range c.Nodes {
			if _, err := os.Lstat(n.Path("site/page")); err != nil {
				t.Fatal(err)
			}
		}
		before := c.Counters()
		must(t, os.RemoveAll(a.Path("site")))
		c.Until("the deletion is forgotten", wait, func() string {
			if rise := cluster.Since(before, c.Counters()); cluster.Sum(rise, "tombstones_dropped") < 4 {
				return fmt.Sprint(rise)
			}
			return ""
		})
	}
	remove()

	must(t, os.Rename(backup, a.Path("site")))
	remove()

	a.Stop()
	create()
	a.Unmount()
	a.Mount()
	time.Sleep(20 * time.Millisecond) // likewise; the new mount makes a new actor, as a reboot does
	a.Start()
	remove()
}
