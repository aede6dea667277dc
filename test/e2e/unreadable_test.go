package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/test/cluster"
)

// restartFlaky starts a node anew, with calls that fail.
func restartFlaky(n *cluster.Node, faults cluster.Faults) *cluster.Flaky {
	n.Stop()
	disk := n.MakeFlaky()
	disk.Fail(faults)
	n.Start()
	return disk
}

// claimFlaky returns three nodes, of which the first holds c1 and has calls that fail.
func claimFlaky(t *testing.T, faults cluster.Faults) (*leased, *cluster.Flaky) {
	l := newLeased(t, 3, 1, withoutPoints)
	disk := restartFlaky(l.Nodes[0], faults)
	l.WaitConnected(wait)
	l.claim(l.Nodes[0], "--wait", "60s")
	return l, disk
}

// A damaged folder can be inspected, but not listed. Nothing would tell that its files are missing on the standby.
func TestFolderThatCannotBeListed_I1_I2(t *testing.T) {
	t.Parallel()
	l, disk := claimFlaky(t, cluster.Faults{Errno: unix.EUCLEAN, Call: "getdents64", Path: "/c1/damaged"})
	a, b := l.Nodes[0], l.Nodes[1]
	must(t, os.MkdirAll(a.Beside()+"/made/sub", 0o755))
	write(t, a.Beside()+"/made/sub/file", "1\n")
	must(t, os.Rename(a.Beside()+"/made", a.Path("c1/damaged")))
	l.Until("reported", wait, func() string {
		s := a.Status()
		if !slices.ContainsFunc(s.Problems, func(p string) bool { return strings.Contains(p, "c1/damaged: cannot be listed") }) {
			return strings.Join(s.Problems, "\n") + "."
		}
		return ""
	})
	for _, command := range [][]string{{"verify"}, {"units", "handover", "c1", "b"}} {
		if out, err := a.Clsync(command...); err == nil || !strings.Contains(out+err.Error(), "cannot be listed") {
			t.Errorf("%s: %s, %v", command, out, err)
		}
	}
	disk.Mend()
	l.appears(b, "damaged/sub/file", "1\n")
	l.says(a, "total", "units", "handover", "c1", "b")
}

// makeTooLong makes a path in c1 that is too long. Anybody in a container can, and a build that is killed may leave one.
func makeTooLong(t *testing.T, n *cluster.Node) {
	inTree(t, n, "cd c1; for i in $(seq 21); do mkdir "+strings.Repeat("x", 200)+"; cd -P x*; done")
}

// The path is within the limit, but rsync puts its folder in front.
func TestFileThatRsyncCannotSendIsLogged(t *testing.T) {
	t.Parallel()
	c := connected(t, cluster.Options{})
	a := c.Nodes[0]
	inTree(t, a, "head -c 2M /dev/urandom >../f; from=$PWD/../f; for i in $(seq 20); do mkdir "+strings.Repeat("x", 199)+"; cd -P x*; done; mv $from "+strings.Repeat("f", 95))
	c.WaitLogged(wait, a, "rsync cannot send a file")
}

// The peer only says that contents do not come, and refers to this node.
func TestRemovedRsyncIsReported_I12(t *testing.T) {
	t.Parallel()
	system, err := exec.LookPath("rsync")
	must(t, err)
	rsync := filepath.Join(t.TempDir(), "rsync")
	install := func() { must(t, exec.Command("install", system, rsync).Run()) }
	install()
	c := connected(t, cluster.Options{Config: fmt.Sprintf("rsync = %q\n", rsync)})
	a, b := c.Nodes[0], c.Nodes[1]
	must(t, os.Remove(rsync))
	write(t, a.Path("file"), strings.Repeat("x", 2<<20))
	c.WaitProblem(wait, a, "rsync does not start")
	install()
	awaitPath(c, b, "file")
	if out, err := a.Clsync("status"); err != nil {
		t.Error(out, err)
	}
}

func TestPathTooLongStopsNoPoint_I12(t *testing.T) {
	t.Parallel()
	l := newLeased(t, 3, 1, "")
	a, b := l.Nodes[0], l.Nodes[1]
	l.claim(a, "--wait", "60s")
	makeTooLong(t, a)
	l.WaitProblem(wait, a, "file name too long")
	write(t, a.Path("c1/file"), "2\n")
	l.appears(b, "file", "2\n")
	l.WaitProblem(wait, a, "file name too long")
	l.fails(a, "more than 4095 bytes", "units", "snapshot", "c1", "whole")
	l.fails(a, "file name too long", "units", "handover", "c1", "b")
	must(t, os.Remove(l.note(a, "runs")))
	if out, err := b.Clsync("verify"); err == nil || !strings.Contains(out, "beneath it, the path has more than 4095 bytes") {
		t.Errorf("verify: %s, %v", out, err)
	}
}

func TestPathTooLongKeepsNoLease_I12(t *testing.T) {
	t.Parallel()
	l := newLeased(t, 3, 1, withoutPoints)
	a, b := l.Nodes[0], l.Nodes[1]
	l.claim(a, "--wait", "60s")
	inTree(t, a, "echo 1 >c1/file")
	makeTooLong(t, a)
	yield := func(n *cluster.Node, words string) {
		must(t, os.Remove(l.note(n, "runs")))
		l.says(n, words, "units", "yield", "c1")
	}
	yield(a, "NOT ALL OF IT")
	l.logged(a, "file name too long; mend it, or ignore it")
	l.claim(b)
	l.appears(b, "file", "1\n")
	yield(b, "all of it is on a")

	l.claim(a)
	inTree(t, a, "rm -r c1/x*")
	yield(a, "all of it is on b")
}

func TestYieldWaitsForADiskThatFails_I9(t *testing.T) {
	t.Parallel()
	l, disk := claimFlaky(t, cluster.Faults{Errno: unix.EIO, Call: "openat2", Path: "/c1/last"})
	a, b := l.Nodes[0], l.Nodes[1]
	write(t, a.Path("c1/last"), "1\n")
	defer time.AfterFunc(4*time.Second, func() { disk.Mend() }).Stop() // later than a handover would give up
	l.says(a, "all of it is on b", "units", "yield", "c1", "--stopped")
	if got, err := os.ReadFile(b.Path("c1/last")); string(got) != "1\n" {
		t.Errorf("b has %q: %v", got, err)
	}
}

// The winner is in place, but the loser cannot enter the conflict store yet. That is no sign that a user has replaced it.
func TestLoserThatCannotBeKeptYet_I2_I3(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		faults cluster.Faults
		linked bool // such a loser is copied
	}{
		"no description":      {cluster.Faults{Errno: unix.EDQUOT, Call: "write", Path: "/meta.json"}, false},
		"a copy is left over": {cluster.Faults{Errno: unix.EIO, Call: "unlinkat"}, true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			loserCannotBeKeptYet(t, c.faults, c.linked)
		})
	}
}

func loserCannotBeKeptYet(t *testing.T, faults cluster.Faults, linked bool) {
	c := connected(t, cluster.Options{})
	a, b := c.Nodes[0], c.Nodes[1]
	if a.Status().Node.ID < b.Status().Node.ID { // the lower ID decides; if that were a, only a might keep the loser
		a, b = b, a
	}
	disk := restartFlaky(b, faults)
	c.Unplug(0)
	for _, n := range []*cluster.Node{b, a} { // the later one wins
		if write(t, n.Path("p"), n.Name); linked && n == b {
			must(t, os.Link(b.Path("p"), filepath.Join(b.Beside(), "p")))
		}
		c.WaitAtRest(wait)
	}
	c.Heal()
	c.WaitIdentical(wait)
	c.WaitAtRest(wait)
	if disk.Mend(); disk.Failed() == 0 {
		t.Fatal("no call has failed")
	}
	c.WaitDecided(wait)
	keeps(t, c, b, b.Name)
	if !strings.Contains(a.Log()+b.Log(), "conflict decided") {
		t.Error("the conflict has ended without a verdict")
	}
}

func TestUnreadableKeptStateHidesNoOther_I2(t *testing.T) {
	t.Parallel()
	c := connected(t, cluster.Options{})
	a, b := c.Nodes[0], c.Nodes[1]
	inTree(t, a, "echo one >p; echo two >q")
	c.WaitIdentical(wait)
	inTree(t, a, ": >p; : >q")
	var entries []string
	c.Until("both are kept", wait, func() string {
		if entries, _ = filepath.Glob(b.Store() + "/emptied/*/content"); len(entries) < 2 {
			return "not yet"
		}
		return ""
	})
	id := func(i int) string { return strings.TrimPrefix(filepath.Dir(entries[i]), b.Store()+"/") }
	restartFlaky(b, cluster.Faults{Errno: unix.EIO, Call: "pread64", Path: id(0) + "/meta.json"})
	if out, err := b.Clsync("conflicts", "list"); err != nil || strings.Count(out, "cannot be read") != 1 || !strings.Contains(out, id(1)) {
		t.Errorf("list: %s, %v", out, err)
	}
	if out, err := b.Clsync("conflicts", "restore", id(0)); err == nil || !strings.Contains(err.Error(), entries[0]) {
		t.Errorf("restore: %s, %v", out, err)
	}
	for _, command := range [][]string{{"conflicts", "restore", id(1)}, {"conflicts", "drop", id(0)}} {
		_, err := b.Clsync(command...)
		must(t, err)
	}
}
