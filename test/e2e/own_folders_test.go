package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/clsync/clsync/test/cluster"
)

// A cleaner takes what is in run_dir. Commands must reach the daemon again.
func TestDeletedSocketIsRestored(t *testing.T) {
	t.Parallel()
	c := connected(t, cluster.Options{})
	a := c.Nodes[0]
	must(t, os.Remove(a.Socket()))
	c.WaitLogged(wait, a, "the control socket was deleted, and is made again")
	if out, err := a.Clsync("status"); err != nil {
		t.Errorf("status ends with %v:\n%s", err, out)
	}
	a.Stop()
	if _, err := os.Lstat(a.Socket()); err == nil {
		t.Error("the socket is left behind")
	}
}

// An operator moves state_dir away beneath the daemon, and puts back a copy. Status says what the next start would find.
func TestStateIsLostBeneathADaemon_I11(t *testing.T) {
	t.Parallel()
	c := connected(t, cluster.Options{})
	a, b := c.Nodes[0], c.Nodes[1]
	write(t, a.Path("deleted"), "before\n")
	c.WaitIdentical(wait)
	aside := filepath.Join(filepath.Dir(a.State()), "aside")
	must(t, os.Rename(a.State(), aside))
	c.WaitProblem(wait, a, "uses an index that was deleted or replaced")
	c.WaitProblem(wait, a, "node.key, was deleted or replaced")

	command(t, "cp", "-a", aside, a.State())
	c.Until("left with the problem of the index", wait, func() string {
		if all := a.Status().Problems; len(all) != 1 || !strings.Contains(all[0], "uses an index") {
			return "problems: " + strings.Join(all, "\n")
		}
		return ""
	})
	must(t, os.Remove(b.Path("deleted")))
	write(t, a.Path("new"), "unknown to the copy\n")
	c.WaitIdentical(wait)
	a.Stop()
	a.Start()
	c.WaitConnected(wait)
	c.WaitIdentical(wait)
	if s := a.Status(); !s.Healthy {
		t.Errorf("after the restart: %q", s.Problems)
	}
	if _, err := os.Lstat(b.Path("deleted")); err == nil || read(t, b.Path("new")) != "unknown to the copy\n" {
		t.Error("what was done meanwhile is taken back")
	}
}
