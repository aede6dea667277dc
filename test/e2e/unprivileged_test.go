package e2e

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/clsync/clsync/test/cluster"
)

var asNobody = []string{"setpriv", "--reuid=65534", "--regid=65534", "--clear-groups"}

// withoutRoot has the daemons run asNobody.
func withoutRoot(t *testing.T) cluster.Options {
	program := cluster.Binary(t, false)
	return cluster.Options{Shipped: true, Prepare: func(n *cluster.Node) error {
		n.Wrap, n.Program = asNobody, filepath.Join(n.Dir, "clsync")
		if err := errors.Join(exec.Command("cp", program, n.Program).Run(), exec.Command("chown", "-R", "65534:65534", n.Dir).Run()); err != nil {
			return err
		}
		return os.Chmod(filepath.Dir(n.Dir), 0o755)
	}}
}

// TestReadOnlyFoldersWithoutRoot_I3: an ordinary user replicates what Go's module cache or an unpacked archive
// looks like. The receiver has to make each folder writable for a moment, and no node takes that for a change.
func TestReadOnlyFoldersWithoutRoot_I3(t *testing.T) {
	t.Parallel()
	c := connected(t, withoutRoot(t))
	a, b := c.Nodes[0], c.Nodes[1]
	for _, script := range []string{
		`for d in 1 2 3; do mkdir -p m/$d/sub; for f in $(seq 100); do echo $d$f >m/$d/sub/$f; done; done; chmod -R a-w m`,
		`chmod u+w m/1/sub; rm -f m/1/sub/2; echo new >m/1/sub/new; chmod -R a-w m`,
		`chmod u+w m; mv m/2 m/4; chmod a-w m`,
		`chmod -R u+w m; rm -r m/3; chmod -R a-w m`,
	} {
		b.Stop() // so that it never sees a writable folder
		command(t, append(asNobody, "env", "-C", a.Tree(), "sh", "-ec", script)...)
		b.Start()
		c.WaitConnected(wait)
		c.WaitIdentical(wait)
		if made := c.Counters()[b.Name]["versions_made"]; made != 0 {
			t.Fatalf("the receiver has made %d versions after %s", made, script)
		}
	}
}
