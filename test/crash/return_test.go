package crash

import (
	"fmt"
	"os/exec"
	"testing"
	"time"

	"github.com/clsync/clsync/signature/fail"
	"github.com/clsync/clsync/test/cluster"
	"github.com/clsync/clsync/test/compare"
)

// A node returns with an old tree, and dies before one of its first commits. The next start must still know that the tree is old.
func TestOldTreeOutlivesACrash_I4_I10(t *testing.T) {
	t.Parallel()
	for name, restore := range map[string]string{
		"image": `find . -mindepth 1 -delete; cp -a "$BACKUP"/. .`,
		"copy":  `find . -mindepth 1 -delete; cp -a "$BACKUP"/* .; rm -r "$STATE"/trees`,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := cluster.New(t, cluster.Options{FailPoints: true})
			a, b := c.Nodes[0], c.Nodes[1]
			sh := func(n *cluster.Node, script string) {
				t.Helper()
				cmd := exec.Command("sh", "-ec", script)
				cmd.Dir, cmd.Env = n.Tree(), append(cmd.Environ(), "BACKUP="+n.Beside()+"/backup", "STATE="+n.State())
				if out, err := cmd.CombinedOutput(); err != nil {
					t.Fatalf("%s: %v: %s", script, err, out)
				}
			}
			settle := func() {
				t.Helper()
				c.WaitConnected(30 * time.Second)
				c.WaitAtRest(30 * time.Second)
				c.WaitIdentical(30 * time.Second)
			}
			scan := func() compare.Tree {
				t.Helper()
				tree, err := compare.Scan(a.Tree(), compare.Contents)
				if err != nil {
					t.Fatal(err)
				}
				return tree
			}
			sh(a, `echo 1 >deleted; echo 1 >edited`)
			settle()
			sh(b, `cp -a . "$BACKUP"`)
			sh(a, `rm deleted; echo 2 >edited; echo 1 >made`)
			settle()
			want := scan()
			for commit := 1; commit <= 3; commit++ {
				b.Stop()
				sh(b, restore)
				b.Env = []string{fmt.Sprintf("CLSYNC_FAIL=%v:%d:kill", fail.IndexCommit, commit)}
				if b.Launch(); !b.Ended(convergeIn) {
					t.Fatalf("it never came to commit %d", commit)
				}
				b.Env = nil
				b.Start()
				settle()
				if ds := compare.Diff(want, scan()); len(ds) > 0 {
					t.Fatalf("after a crash before commit %d: %v", commit, ds)
				}
			}
		})
	}
}
