package e2e

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/test/cluster"
	"github.com/clsync/clsync/test/compare"
)

// onFUSE shows the trees of those nodes through bindfs. Like NFS, and ZFS before 2.2, that has no flags for a rename.
func onFUSE(t *testing.T, nodes []string, options ...string) cluster.Options {
	cluster.Need(t, "bindfs")
	if err := unix.Access("/dev/fuse", unix.W_OK); err != nil {
		t.Skip("needs FUSE: ", err)
	}
	return cluster.Options{Prepare: func(n *cluster.Node) error {
		if !slices.Contains(nodes, n.Name) {
			return nil
		}
		return exec.Command("bindfs", slices.Concat(options, []string{n.Tree(), n.Tree()})...).Run()
	}}
}

// hangFUSE makes the bindfs at dir answer nothing, as NFS without its server.
func hangFUSE(t *testing.T, dir string) (resume func()) {
	t.Helper()
	files, err := filepath.Glob("/proc/[0-9]*/cmdline")
	must(t, err)
	for _, file := range files {
		if args, _ := os.ReadFile(file); bytes.HasPrefix(args, []byte("bindfs\x00")) && bytes.HasSuffix(args, []byte("\x00"+dir+"\x00")) {
			pid, err := strconv.Atoi(filepath.Base(filepath.Dir(file)))
			must(t, err)
			must(t, unix.Kill(pid, unix.SIGSTOP))
			resume = sync.OnceFunc(func() { must(t, unix.Kill(pid, unix.SIGCONT)) })
			late := time.AfterFunc(10*wait, func() { // a command that hangs would never let the test end
				t.Error("the test has not ended while the disk hangs")
				resume()
			})
			t.Cleanup(func() { late.Stop(); resume() })
			return resume
		}
	}
	t.Fatal("no bindfs serves ", dir)
	return nil
}

// A file system that ignores chmod and chown must not give its own modes and owners to the other nodes.
// Each step goes on from the one before.
func TestDroppedModesAndOwnersStayElsewhere_I3(t *testing.T) {
	t.Parallel()
	o := onFUSE(t, []string{"b"}, "--chmod-ignore", "--chown-ignore", "--chgrp-ignore")
	o.FailPoints = true
	c := connected(t, o)
	a, b := c.Nodes[0], c.Nodes[1]
	check := func(want string, names ...string) {
		t.Helper()
		c.WaitIdenticalBut(wait, compare.Mode, compare.Owner, compare.Group)
		for _, name := range names {
			if got := command(t, "stat", "--printf", "%a %u:%g", a.Path(name)); got != want {
				t.Fatalf("%s has %s on a, want %s", name, got, want)
			}
		}
	}
	inTree(t, a, `mkdir d; echo secret >d/key; ln -s key d/symlink; chown -Rh 33:34 d; chmod 750 d d/key; touch -d 2020-01-01 d/key`)
	check("750 33:34", "d", "d/key")
	inTree(t, a, `chmod 710 d d/key; ln d/key d/link`)
	check("710 33:34", "d", "d/key", "d/link")

	b.Stop()
	inTree(t, a, `mkdir d/sub; echo new >d/sub/f; chown -R 33:34 d/sub; chmod -R 710 d/sub`)
	b.Env = []string{"CLSYNC_FAIL=run-ended:1:kill"}
	if b.Launch(); !b.Ended(wait) {
		t.Fatal("b has not died")
	}
	b.Env = nil
	b.Start()
	c.WaitConnected(wait)
	check("710 33:34", "d", "d/sub", "d/sub/f")
	if made := c.Counters()[b.Name]["versions_made"]; made != 0 {
		t.Errorf("b has made %d versions", made)
	}

	must(t, os.WriteFile(b.Path("d/sub/f"), []byte("edited on b"), 0))
	check("710 33:34", "d/sub/f")
	inTree(t, b, `mv d/sub/f d/sub/g`)
	check("710 33:34", "d/sub", "d/sub/g")
}

// Where a folder cannot be exchanged, the old object goes first. A crash between the two steps must not pass for a deletion.
func TestTypeChangesWithoutExchange_I1_I10(t *testing.T) {
	t.Parallel()
	o := onFUSE(t, []string{"b"})
	o.FailPoints = true
	c := connected(t, o)
	a, b := c.Nodes[0], c.Nodes[1]
	for _, step := range []struct{ script, crash string }{
		{`mkdir -p x/sub; echo 1 >x/sub/f; echo 2 >y; ln -s x z`, ""},
		{`rm -r x y z; ln -s y x; mkdir y z; echo 3 >y/f`, ""},
		{`mv y/f f; rmdir y; mv f y`, ""},
		{`rm y; mkdir y; echo 4 >y/f`, "removed:1:kill"},
		{`rmdir z; echo 5 >z`, "removed-folder:1:kill"},
	} {
		b.Stop() // so that it never sees the path vacant
		noticed(t, c, a, func() { inTree(t, a, step.script) })
		if step.crash != "" {
			b.Env = []string{"CLSYNC_FAIL=" + step.crash}
			if b.Launch(); !b.Ended(wait) {
				t.Fatal("b has not died")
			}
			b.Env = nil
		}
		b.Start()
		c.WaitConnected(wait)
		c.WaitIdentical(wait)
		if made := c.Counters()[b.Name]["versions_made"]; made != 0 {
			t.Fatalf("b has made %d versions after %s", made, step.script)
		}
	}
}

// FUSE and NFS keep a file that is unlinked while it is open under a hidden name beside it, and clsync has it open.
func TestDeletionLeavesNoHiddenName_I3(t *testing.T) {
	t.Parallel()
	c := connected(t, onFUSE(t, []string{"b"}))
	a, b := c.Nodes[0], c.Nodes[1]
	inTree(t, a, `mkdir d; echo 1 >d/deleted; echo 2 >d/renamed`)
	c.WaitIdentical(wait)
	for _, name := range []string{"d/deleted", "d/renamed"} {
		f, err := os.Open(b.Path(name)) // so that a hidden name would stay
		must(t, err)
		defer f.Close()
	}
	inTree(t, a, `rm d/deleted; mv d/renamed d/new`)
	c.WaitIdentical(wait)
	if names, err := os.ReadDir(a.Path("d")); err != nil || len(names) != 1 {
		t.Errorf("a has %v, %v", names, err)
	}
}

// A deleted file that a program still reads gets its hidden name in clsync's own folder. That is no error, and nothing to keep.
func TestDeletedFileIsStillRead(t *testing.T) {
	t.Parallel()
	o := onFUSE(t, []string{"b"})
	o.TreeConfig = "brake_percent = 100\n" // deletions are not kept for a while
	c := connected(t, o)
	a, b := c.Nodes[0], c.Nodes[1]
	must(t, put(a, "read", "1\n"))
	c.WaitIdentical(wait)
	f, err := os.Open(b.Path("read"))
	must(t, err)
	defer f.Close()
	must(t, os.Remove(a.Path("read")))
	c.WaitIdentical(wait)
	b.Stop() // the start sweeps
	b.Start()
	c.WaitConnected(wait)
	must(t, put(a, "later", "2\n"))
	c.WaitIdentical(wait)
	if read, err := io.ReadAll(f); string(read) != "1\n" {
		t.Errorf("the program reads %q, %v", read, err)
	}
	must(t, f.Close())
	for _, own := range []string{"grace", "conflicts"} {
		c.Until(own+" is empty", wait, func() string {
			if names, err := os.ReadDir(b.Path(".clsync", own)); err != nil || len(names) > 0 {
				return fmt.Sprint(names, err)
			}
			return ""
		})
	}
	if strings.Contains(b.Log(), "not empty") {
		t.Error("b has logged an error")
	}
}

// The kernel caches the attributes of FUSE, and a stat that races with a rename leaves a folder's old time there.
// No event follows, so the folder would differ until the next scan. A change behind the mount leaves the same.
func TestFolderTimeIsNotTakenFromCache_I1(t *testing.T) {
	t.Parallel()
	o := onFUSE(t, []string{"a"}, "-o", "attr_timeout=600,entry_timeout=600")
	var behind *os.Root
	mount := o.Prepare
	o.Prepare = func(n *cluster.Node) (err error) {
		if n.Name == "a" {
			behind, err = os.OpenRoot(n.Tree())
		}
		return errors.Join(err, mount(n))
	}
	c := connected(t, o)
	defer behind.Close()
	a, b := c.Nodes[0], c.Nodes[1]
	inTree(t, a, `mkdir d; echo 1 >d/f`)
	c.WaitIdentical(wait)
	_, err := os.Stat(a.Path("d")) // fills the cache
	must(t, err)
	date := time.Date(2020, 1, 1, 0, 0, 0, 0, time.UTC)
	must(t, behind.Chtimes("d", date, date))
	must(t, os.Chmod(a.Path("d/f"), 0o600)) // its folder is inspected with it
	c.Until("b has the folder's time", wait, func() string {
		st, err := os.Stat(b.Path("d"))
		must(t, err)
		if !st.ModTime().Equal(date) {
			return "it has " + st.ModTime().String()
		}
		return ""
	})
}

// A deleted file is kept for a while. One that a program still reads by then must not keep the later ones for ever.
func TestKeptDeletionsExpireBesideOneThatIsRead(t *testing.T) {
	t.Parallel()
	c := connected(t, onFUSE(t, []string{"b"}))
	a, b := c.Nodes[0], c.Nodes[1]
	must(t, errors.Join(put(a, "read", "1\n"), put(a, "later", "2\n")))
	c.WaitIdentical(wait)
	f, err := os.Open(b.Path("read"))
	must(t, err)
	defer f.Close()
	for _, name := range []string{"read", "later"} {
		must(t, os.Remove(a.Path(name)))
		c.WaitIdentical(wait)
	}
	b.Stop()
	runs, err := filepath.Glob(b.Path(".clsync", "deleted", "*"))
	if err != nil || len(runs) != 2 {
		t.Fatalf("kept: %q, %v", runs, err)
	}
	for i, run := range runs { // a name begins with its time
		runs[i] = filepath.Join(filepath.Dir(run), "0"+filepath.Base(run)[1:])
		must(t, os.Rename(run, runs[i]))
	}
	b.Start()
	c.Until("the later deletion expires", wait, func() string {
		if _, err := os.Lstat(runs[1]); !errors.Is(err, os.ErrNotExist) {
			return fmt.Sprint("it is still there: ", err)
		}
		return ""
	})
}
