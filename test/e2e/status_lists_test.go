package e2e

import (
	"fmt"
	"strings"
	"testing"

	"github.com/clsync/clsync/test/cluster"
)

// TestStatusCountsWhatItDoesNotList has more paths that cannot land than status names. They come first by name, and
// must not hide one that cannot be read.
func TestStatusCountsWhatItDoesNotList(t *testing.T) {
	t.Parallel()
	c := connected(t, cluster.Options{FS: cluster.Ext4, DiskSize: 64 << 20})
	a, b := c.Nodes[0], c.Nodes[1]
	command(t, "mkdir", a.Path("fixed"))
	c.WaitIdentical(wait)
	command(t, "chattr", "+i", a.Path("fixed"))
	t.Cleanup(func() { command(t, "chattr", "-i", a.Path("fixed")) })
	for i := range 250 {
		write(t, b.Path("fixed", fmt.Sprint(i)), "cannot land\n")
	}
	c.WaitProblem(wait, a, "has 251 paths that cannot land here") // with their folder
	command(t, "mkdir", "-p", a.Path("long")+strings.Repeat("/"+strings.Repeat("x", 255), 16))
	c.WaitProblem(wait, a, "has 1 path that cannot be read")
	if s := a.TreeStatus(); len(s.Blocked) != 100 {
		t.Errorf("lists %d blocked paths", len(s.Blocked))
	}
	if out, err := a.Clsync("status"); err == nil || !strings.Contains(out, "and 241 more") {
		t.Errorf("status ends with %v:\n%s", err, out)
	}
}
