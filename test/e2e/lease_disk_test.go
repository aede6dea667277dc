package e2e

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/test/cluster"
)

// logged waits until a node has logged a text.
func (l *leased) logged(n *cluster.Node, text string) {
	l.t.Helper()
	l.WaitLogged(wait, n, text)
}

// A node that cannot write its state takes no questions. The others must not wait for it with a frozen unit.
func TestStalledNodeHoldsUpNoOther(t *testing.T) {
	t.Parallel()
	l := newLeased(t, 3, 0, "")
	a, b, c := l.Nodes[0], l.Nodes[1], l.Nodes[2]
	points := filepath.Join(c.State(), "trees", "data", "points")
	must(t, errors.Join(os.RemoveAll(points), os.Mkdir(points, 0o700))) // no file can replace it
	l.claim(a, "--wait", "60s")
	must(t, put(a, "c1/new", "begins the points\n"))
	l.WaitProblem(wait, a, "Tree data is stopped on node c (index cannot be written")

	out, err := a.Clsync("units", "handover", "c1", "c")
	if err == nil || strings.Contains(out, "freeze") || !strings.Contains(err.Error(), "c is stalled: index cannot be written") {
		t.Fatalf("printed %q, error %v", out, err)
	}
	l.fails(c, "tree data is stopped on c", "units", "claim", "c1")
	l.fails(c, "takes effect once it goes on", "units", "unhold", "c1")
	const asked = "does not say what it knows"
	if out, err := a.Clsync("units", "handover", "c1", "b"); err != nil || strings.Contains(b.Log(), asked) {
		t.Fatalf("printed %q, error %v; b has logged: %s", out, err, b.LogTail(5))
	}

	must(t, os.Remove(l.note(b, "runs")))
	_, err = b.Clsync("units", "yield", "c1")
	must(t, err)
	l.claim(a, "--wait", "60s")
	l.logged(a, asked)

	must(t, os.Remove(points))
	must(t, put(a, "c1/file", "2\n"))
	l.appears(c, "file", "2\n")
}

// A node whose disk hangs stays connected and answers nothing. It must not keep the others from a unit.
func TestHungNodeHoldsUpNoClaim(t *testing.T) {
	t.Parallel()
	l := newLeasedOf(t, cluster.Options{Nodes: 3, FailPoints: true}, []string{"a", "b", "c"}, "lease = true\npoint_interval = \"0s\"")
	a, b, c := l.Nodes[0], l.Nodes[1], l.Nodes[2]
	l.begin(l.Nodes...)
	l.vote()
	l.claim(a, "--wait", "60s")
	l.WaitIdentical(wait)
	c.Stop()
	c.Env = []string{"CLSYNC_FAIL=cut-taken:1:hang"}
	c.Start()
	defer c.Kill9()
	l.WaitConnected(wait)
	must(t, put(a, "c1/file", "2\n"))
	must(t, os.Remove(l.note(a, "runs")))
	l.says(a, "c1", "units", "yield", "c1")
	l.claim(b, "--wait", "60s")
	l.logged(b, "from c: it was silent for 20s")
	l.appears(b, "file", "2\n")
}

// The holder's disk goes, and its server lives on. It must let the unit go, and not take it again.
func TestHolderLosesItsDisk_I1_I9(t *testing.T) {
	t.Parallel()
	l := newLeased(t, 3, 1, `point_interval = "0s"`)
	a, b := l.Nodes[0], l.Nodes[1]
	l.claim(a, "--wait", "60s")
	must(t, os.Rename(a.Tree(), a.Tree()+".away"))
	write(t, filepath.Join(a.Tree()+".away", "c1", "file"), "last\n")
	l.WaitProblem(wait, b, "Tree data is stopped on node a")
	for _, command := range []string{"units checkpoint c1", "units handover c1 b", "units snapshot c1 s", "units rollback c1 s", "conflicts list"} {
		l.fails(a, "tree data is stopped on a", strings.Fields(command)...)
	}
	must(t, os.Remove(l.note(a, "runs")))

	l.says(a, "NOT ALL OF IT", "units", "yield", "c1")
	l.fails(a, "tree data is stopped on a", "units", "claim", "c1")
	l.says(a, "c1", "units", "hold", "c1") // which must not wait for the disk
	l.says(a, "c1", "units", "unhold", "c1")
	l.claim(b, "--wait", "60s")
	l.fails(b, "tree data is stopped on a", "units", "handover", "c1", "a", "--dry-run")
	must(t, put(b, "c1/file", "of b\n"))

	must(t, os.Rename(a.Tree()+".away", a.Tree()))
	l.appears(a, "file", "of b\n")
	l.kept(a, "last\n")
	l.logged(a, "nothing runs here any more")
	l.says(b, "total", "units", "handover", "c1", "a")
}

// A disk that hangs gives no error. The node must say so, answer commands, and let the unit go.
func TestHoldersDiskHangs_I1_I9(t *testing.T) {
	t.Parallel()
	holdersDiskHangs(t, onFUSE(t, []string{"a"}), (*cluster.Node).Tree)
}

// The same with a block device, as with iSCSI. The kernel still answers most reads from its cache.
func TestHoldersDeviceHangs_I1_I9(t *testing.T) {
	if os.Getenv("CLSYNC_SOAK") == "" {
		t.Skip("needs CLSYNC_SOAK=1: other tests could set up no loop device meanwhile")
	}
	o, dir := onFUSE(t, nil), t.TempDir()
	images := func(*cluster.Node) string { return dir }
	must(t, exec.Command("bindfs", dir, dir).Run())
	t.Cleanup(func() { must(t, unix.Unmount(dir, unix.MNT_DETACH)) })
	o.Prepare = func(n *cluster.Node) error {
		if n.Name != "a" {
			return nil
		}
		d, err := cluster.NewDisk(cluster.Ext4, filepath.Join(dir, "fs"), 64<<20)
		if err != nil {
			return err
		}
		return errors.Join(unix.Mount(filepath.Join(dir, "fs"), n.Tree(), "", unix.MS_BIND, ""), d.Unmount())
	}
	holdersDiskHangs(t, o, images)
}

// holdersDiskHangs stops the bindfs on which the tree of the first node depends.
func holdersDiskHangs(t *testing.T, o cluster.Options, fuse func(*cluster.Node) string) {
	o.Nodes = 3
	l := newLeasedOf(t, o, []string{"a", "b", "c"}, "lease = true")
	a, b := l.Nodes[0], l.Nodes[1]
	l.begin(l.Nodes...)
	l.vote()
	l.claim(a, "--wait", "60s")
	resume := hangFUSE(t, fuse(a))
	l.says(a, "c1", "units", "list")
	l.Until("a notices", 3*wait, func() string { // which takes up to 40 s
		if problems := strings.Join(a.Status().Problems, "; "); !strings.Contains(problems, "its disk has not answered") {
			return "its problems: " + problems
		}
		return ""
	})
	l.WaitProblem(wait, b, "Tree data is stopped on node a")
	l.fails(a, "tree data is stopped on a", "conflicts", "list")
	must(t, os.Remove(l.note(a, "runs")))
	l.says(a, "NOT ALL OF IT", "units", "yield", "c1")
	l.claim(b, "--wait", "60s")
	must(t, put(b, "c1/file", "of b\n"))

	resume()
	l.appears(a, "file", "of b\n")
	l.logged(a, "nothing runs here any more")
	l.says(b, "total", "units", "handover", "c1", "a")
}

// One disk that hangs must not keep the other trees from a reload or a start.
func TestOtherTreesStartWhileDiskHangs(t *testing.T) {
	t.Parallel()
	c := connected(t, onFUSE(t, []string{"a"}))
	a, b := c.Nodes[0], c.Nodes[1]
	arrives(t, c, a, "before")
	resume := hangFUSE(t, a.Tree())
	for _, n := range c.Nodes {
		config := filepath.Join(n.Dir, "clsync.toml")
		must(t, os.Mkdir(filepath.Join(n.Dir, "other"), 0o755))
		write(t, config, read(t, config)+fmt.Sprintf("\n[[tree]]\nname = \"other\"\npath = %q\n", filepath.Join(n.Dir, "other")))
	}
	replicates := func(name string) {
		t.Helper()
		write(t, filepath.Join(a.Dir, "other", name), name)
		c.Until("the other tree replicates after a "+name, wait, func() string {
			if _, err := os.Lstat(filepath.Join(b.Dir, "other", name)); err != nil {
				return err.Error()
			}
			return ""
		})
	}
	check := exec.Command(cluster.Binary(t, false), "check-config", filepath.Join(a.Dir, "clsync.toml"))
	if out, err := check.CombinedOutput(); err != nil || !strings.Contains(string(out), "has not answered") {
		t.Errorf("printed %q, error %v", out, err)
	}
	a.Reload()
	b.Reload()
	replicates("reload")
	a.Kill9()
	a.Launch()
	replicates("start")
	resume()
	arrives(t, c, a, "after")
}

// Taking the tree out is what an operator does about a disk that hangs.
func TestTreeIsRemovedWhileItsDiskHangs(t *testing.T) {
	t.Parallel()
	c := connected(t, onFUSE(t, []string{"a"}))
	a := c.Nodes[0]
	arrives(t, c, a, "before")
	with, other := read(t, filepath.Join(a.Dir, "clsync.toml")), filepath.Join(a.Dir, "other")
	must(t, os.Mkdir(other, 0o755))
	resume := hangFUSE(t, a.Tree())
	write(t, c.Nodes[1].Path("meanwhile"), "is to land on the disk that hangs")
	c.Until("a has work for its disk", wait, func() string {
		if a.Status().Trees[0].Pending == 0 {
			return "nothing is pending"
		}
		return ""
	})
	reload(t, c, a, "clsync.toml", func(config string) string {
		node, _, _ := strings.Cut(config, "[[tree]]")
		return node + fmt.Sprintf("[[tree]]\nname = \"other\"\npath = %q\n", other)
	})
	reload(t, c, a, "clsync.toml", func(string) string { return with })
	if problems := strings.Join(a.Status().Problems, "; "); !strings.Contains(problems, "still waits for its former disk") {
		t.Errorf("its problems: %s", problems)
	}
	resume()
	arrives(t, c, a, "after")
}

// The outage that cuts a node off may also take its storage.
func TestMinorityStopsWhileDiskHangs(t *testing.T) {
	t.Parallel()
	o := onFUSE(t, []string{"a"})
	o.Nodes = 3
	l := newLeasedOf(t, o, []string{"a", "b", "c"}, `minority = "stop-hook"`)
	a := l.Nodes[0]
	l.begin(l.Nodes...)
	must(t, os.WriteFile(l.note(a, "runs"), nil, 0o600))
	hangFUSE(t, a.Tree())
	l.Partition([]int{0}, []int{1, 2})
	l.Until("what runs on a is ended", wait, func() string {
		if !l.noted(a, "runs").IsZero() {
			return "it runs"
		}
		return ""
	})
}

// A workload goes on although its tree cannot start. So its lease must be renewed, and it must be stopped in time.
func TestLeaseOfTreeThatDoesNotRun(t *testing.T) {
	t.Parallel()
	l := newLeased(t, 3, 0, "")
	a, b := l.Nodes[0], l.Nodes[1]
	l.claim(a, "--wait", "60s")
	state := filepath.Join(a.State(), "trees", "data")
	a.Kill9()
	must(t, errors.Join(os.Rename(state, state+".away"), os.WriteFile(state, nil, 0o600)))
	a.Start()
	if out, err := b.Clsync("units", "claim", "c1", "--wait", (3 * leaseTTL / 2).String()); err == nil && !l.noted(a, "runs").IsZero() {
		t.Fatalf("it runs on a, and b says: %s", out)
	}

	l.fails(a, "tree data does not run", "drain")

	l.Partition([]int{0}, []int{1, 2})
	l.claim(b, "--wait", "60s")
	if !l.noted(a, "runs").IsZero() {
		t.Fatal("b has the unit, and a has not stopped what it ran")
	}

	l.Heal()
	a.Pause() // or it might make the folder anew
	must(t, errors.Join(os.Remove(state), os.Rename(state+".away", state)))
	a.Cont()
	l.logged(a, "nothing runs here any more")
	must(t, put(b, "c1/file", "2\n"))
	l.appears(a, "file", "2\n")
}

// The workload may still run, so the lease stays. The way out that the log names must work.
func TestLeaseOfRemovedTree(t *testing.T) {
	t.Parallel()
	l := newLeased(t, 3, 0, "")
	a := l.Nodes[0]
	l.claim(a, "--wait", "60s")
	whole := read(t, filepath.Join(a.Dir, "clsync.toml"))
	reload(t, l.Cluster, a, "clsync.toml", func(s string) string { return s[:strings.Index(s, "[[tree]]")] })
	l.logged(a, "a unit of a removed tree is still held here")
	reload(t, l.Cluster, a, "clsync.toml", func(string) string { return whole })
	l.WaitConnected(wait)
	l.says(a, "total", "units", "handover", "c1", "b")
}
