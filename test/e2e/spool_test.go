package e2e

import (
	"os"
	"testing"
	"time"

	"github.com/clsync/clsync/test/cluster"
	"github.com/clsync/clsync/test/load"
)

// New files wait in a flood. Those that stay arrive after it, and without another event.
func TestSpool_I1_I5(t *testing.T) {
	mixed(t, func(t *testing.T, monitor string) {
		c := connected(t, cluster.Options{Nodes: 2, Monitor: monitor, TreeConfig: "brake_percent = 100\n"})
		for _, n := range c.Nodes {
			must(t, os.Mkdir(n.Path(n.Name), 0o755))
			c.WaitIdentical(wait)
			left, err := load.Spool(n.Path(n.Name), 1500*time.Millisecond)
			must(t, err)
			c.WaitIdentical(wait)
			has, err := os.ReadDir(n.Path(n.Name))
			if must(t, err); len(has) != left {
				t.Errorf("%s has %d files, not %d", n.Name, len(has), left)
			}
		}
	})
}
