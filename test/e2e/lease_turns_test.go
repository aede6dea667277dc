package e2e

import (
	"strings"
	"testing"

	"github.com/clsync/clsync/test/cluster"
)

// Of two servers one dies, and later the other. Each time an operator starts the busy unit on the survivor. The dead one returns
// with an index that takes long to open. It must not pass for a second holder, and its variant loses without a question.
func TestDeathsInTurn_I8(t *testing.T) {
	t.Parallel()
	l := newDatabase(t, cluster.Options{Nodes: 2}, withLease)
	dead, survivor := l.Nodes[0], l.Nodes[1]
	l.claim(dead, "--wait", "60s")
	for round := 1; round <= 2; round++ {
		l.passes(survivor, l.passes(dead, 0))
		dead.Kill9()
		l.halt(dead)
		l.claim(survivor, "--alone", "--wait", "60s")
		write(t, survivor.Path("c1", "file"), "of "+survivor.Name)
		l.startSlowly(dead, survivor, leaseTTL/2)
		l.appears(dead, "file", "of "+survivor.Name)
		l.Until("the survivor has a majority", wait, func() string {
			if s := l.lease(survivor); s.Alone {
				return "it holds the unit alone"
			}
			return ""
		})
		l.passes(dead, l.passes(survivor, 0))
		if strings.Contains(survivor.Log(), "holds this unit too") {
			t.Errorf("%s took %s for a second holder", survivor.Name, dead.Name)
		}
		if n := strings.Count(l.says(survivor, "", "units", "history", "c1"), "it held the lease last"); n != round {
			t.Errorf("%d of %d splits were decided by their epochs", n, round)
		}
		dead, survivor = survivor, dead
	}
}
