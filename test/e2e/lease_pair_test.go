package e2e

import (
	"fmt"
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
		startSlowly(t, l.Cluster, dead, survivor, leaseTTL/2)
		l.appears(dead, "file", "of "+survivor.Name)
		l.awaitMajority(survivor)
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

// The same as TestRandomOperator with two servers and no third voter. The survivor of a death goes on by an operator's
// word, or by itself with alone = "claim". No split may be left to a person.
func TestRandomOperatorOfTwo_I2_I9(t *testing.T) {
	eachOperatorSeed(t, func(t *testing.T, seed uint64) {
		tree, flags := "", []string{"--alone"}
		if seed%2 == 1 {
			tree, flags = `alone = "claim"`, nil
		}
		o := newOperatorOf(t, seed, cluster.Options{Nodes: 2}, tree)
		death := func() {
			dead := o.crash()
			o.takeOver(flags...)
			o.up(dead)
			o.awaitMajority(o.holder)
			o.checkpoint()
		}
		steps := []func(){o.handOver, o.move, o.editAndMove, o.checkpoint, o.snapshot, o.rollBack, o.reboot, death, death}
		if tree != "" { // otherwise the holder may lose its lease meanwhile
			steps = append(steps, func() {
				o.standbyCutOff()
				o.awaitMajority(o.holder)
				o.checkpoint()
			})
		}
		o.play(steps)
	})
}

// awaitMajority waits until a node that has held c1 alone holds it by a majority.
func (l *leased) awaitMajority(n *cluster.Node) {
	l.t.Helper()
	l.Until(n.Name+" has a majority", wait, func() string {
		if s := l.lease(n); s.Alone || !s.Here {
			return fmt.Sprintf("%+v", s)
		}
		return ""
	})
}
