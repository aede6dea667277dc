package e2e

import (
	"os"
	"strings"
	"testing"

	"github.com/clsync/clsync/test/cluster"
)

// Each unit that changes while a node is away takes one of 4096 places. Beyond them no split is found, which must not go unsaid.
func TestNoRoomForMoreUnitsIsSaid_I9_I12(t *testing.T) {
	t.Parallel()
	c := connected(t, cluster.Options{TreeConfig: aUnit})
	a, b := c.Nodes[0], c.Nodes[1]
	saysSo := func(want bool) func() string {
		return func() string {
			if notices := strings.Join(a.Status().Notices, "\n"); strings.Contains(notices, "can remember no more units") != want {
				return "notices: " + notices
			}
			return ""
		}
	}
	b.Stop()
	c.WaitLogged(lostBound, a, "msg=lost")
	for i := range 4100 {
		must(t, os.Mkdir(a.Path(name(i)), 0o755))
	}
	c.Until("said to be full", wait, saysSo(true))
	c.WaitLogged(wait, a, "4096 units are remembered")
	b.Start()
	c.Until("with room again", wait, saysSo(false))
	c.WaitIdentical(wait)
}
