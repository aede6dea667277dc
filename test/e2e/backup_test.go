package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/clsync/clsync/signature/index"
	"github.com/clsync/clsync/test/cluster"
)

const receiveOnly = "\nreceive_only = true\n"

func withBackupNode(t *testing.T, tree string) (c *cluster.Cluster, source, backup *cluster.Node) {
	t.Helper()
	c = cluster.New(t, cluster.Options{Stopped: true, TreeConfig: tree})
	source, backup = c.Nodes[0], c.Nodes[1]
	config := filepath.Join(backup.Dir, "clsync.toml")
	write(t, config, read(t, config)+receiveOnly)
	source.Start()
	backup.Start()
	c.WaitConnected(wait)
	return c, source, backup
}

func reportsLocal(c *cluster.Cluster, n *cluster.Node, paths int) {
	c.Until("local changes are reported", wait, func() string {
		if s := n.TreeStatus(); s.Local != paths {
			return fmt.Sprintf("%d paths changed here", s.Local)
		}
		return ""
	})
}

// TestBackupNode_I2: a receive-only node takes all changes, sends none of its own, says
// which these are, and keeps them when others change the path.
func TestBackupNode_I2(t *testing.T) {
	t.Parallel()
	c, a, b := withBackupNode(t, "")
	arrives(t, c, a, "p")
	write(t, b.Path("p"), "changed on the backup\n")
	write(t, b.Path("own"), "made on the backup\n")
	reportsLocal(c, b, 2)
	write(t, a.Path("q"), "sent after it\n")
	c.Until("sent", wait, func() string {
		if _, err := os.Lstat(b.Path("q")); err != nil {
			return err.Error()
		}
		return ""
	})
	if got := read(t, a.Path("p")); got != "of a\n" {
		t.Errorf("a has %q", got)
	}
	if _, err := os.Lstat(a.Path("own")); err == nil {
		t.Error("a change of the backup was sent")
	}
	write(t, a.Path("p"), "changed on a\n")
	c.Until("replaced", wait, func() string {
		if got := read(t, b.Path("p")); got != "changed on a\n" {
			return got
		}
		return ""
	})
	keeps(t, c, b, "changed on the backup\n")
}

// What was made on a backup node does not keep a folder from being deleted or replaced. It is kept, so no brake counts it.
func TestBackupNodeLetsFoldersGo_I1_I2(t *testing.T) {
	t.Parallel()
	c, a, b := withBackupNode(t, "brake_paths = 10\n")
	inTree(t, a, `mkdir -p deleted/sub replaced; echo 1 >file`)
	c.WaitIdentical(wait)
	c.WaitAtRest(wait)
	inTree(t, b, `mkdir deleted/sub/cache; echo one >deleted/sub/cache/x; echo two >replaced/x; rm file; mkdir file; echo three >file/x`)
	inTree(t, b, `cd deleted/sub/cache; for f in $(seq 30); do echo $f >$f; done`)
	reportsLocal(c, b, 37)
	inTree(t, a, `rm -r deleted replaced; ln -s file replaced; echo 2 >file`)
	c.WaitIdentical(wait)
	c.WaitAtRest(wait)
	for _, content := range []string{"30\n", "one\n", "two\n", "three\n"} {
		keeps(t, c, b, content)
	}
}

// A backup node finds its own changes only after it has heard of later ones. Those must land all the same.
func TestBackupNodeCatchesUp_I1_I2(t *testing.T) {
	t.Parallel()
	c, a, b := withBackupNode(t, "delay = \"1h\"\n") // so that it finds them only when it applies
	reload(t, c, a, "clsync.toml", func(s string) string { return strings.Replace(s, "1h", "0s", 1) })
	inTree(t, a, `for f in edited deleted outlived; do echo 1 >$f; done`)
	c.WaitIdentical(wait)
	inTree(t, b, `echo one >edited; rm deleted; echo two >outlived`)
	inTree(t, a, `echo 2 >edited; echo 2 >deleted; rm outlived`)
	c.WaitIdentical(wait)
	keeps(t, c, b, "one\n")
	keeps(t, c, b, "two\n")
}

// Without its index a backup node takes the others' state of each path that they have.
func TestBackupNodeIsReset_I1_I2(t *testing.T) {
	t.Parallel()
	c, a, b := withBackupNode(t, "")
	inTree(t, a, `mkdir d; cd d; for f in $(seq 3000); do echo $f >$f; done`)
	c.WaitIdentical(wait)
	c.WaitAtRest(wait)
	b.Stop()
	inTree(t, b, `cd d; for f in 9??; do echo own $f >$f; done; rm 8??`)
	must(t, os.Remove(filepath.Join(b.State(), "trees", "data", index.FileName)))
	b.Start()
	c.WaitIdentical(wait)
	keeps(t, c, b, "own 999\n")
}

// Only the backup node has what was deleted by mistake. Some of the deletions have landed before its brake was pulled.
func TestBackupNodeUndoesAMistake_I2(t *testing.T) {
	t.Parallel()
	c, a, b := withBackupNode(t, "brake_paths = 10\n")
	inTree(t, a, `mkdir d; cd d; for f in $(seq 100); do echo $f >$f; done`)
	c.WaitIdentical(wait)
	inTree(t, a, `rm d/1?`)
	c.WaitIdentical(wait)
	inTree(t, a, `rm d/*`)
	c.Until("held back", wait, func() string {
		if b.TreeStatus().Braked == 0 {
			return "nothing"
		}
		return ""
	})
	if _, err := b.Clsync("brake", "undo", "data"); !strings.Contains(errorText(err), "remove receive_only") {
		t.Fatal(err)
	}
	b.Stop()
	config := filepath.Join(b.Dir, "clsync.toml")
	write(t, config, strings.TrimSuffix(read(t, config), receiveOnly))
	b.Start()
	c.WaitConnected(wait)
	_, err := b.Clsync("brake", "undo", "data")
	must(t, err)
	c.WaitIdentical(wait)
	if got := inTree(t, a, `cat d/* | sort -u | wc -l`); got != "100\n" {
		t.Errorf("files that are back: %s", got)
	}
}
