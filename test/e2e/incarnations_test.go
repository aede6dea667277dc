package e2e

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/index"
	"github.com/clsync/clsync/test/cluster"
)

// editIndex changes a stopped node's index as years would.
func editIndex(t *testing.T, n *cluster.Node, edit func(*index.Meta)) {
	t.Helper()
	store, err := index.Open(filepath.Dir(indexOf(n)), index.Proof{})
	must(t, err)
	meta := store.Meta()
	edit(&meta)
	must(t, store.Commit(meta))
	must(t, store.Close())
}

// Years of reboots use up the incarnations. That is said in time, and the manual's remedy loses nothing and sends no equal file.
func TestIncarnationsRunOut_I2_I12(t *testing.T) {
	t.Parallel()
	c := connected(t, cluster.Options{Service: true})
	a, b := c.Nodes[0], c.Nodes[1]
	some(t, a)
	c.WaitIdentical(wait)
	says := func(n *cluster.Node, text string, asProblem bool) {
		t.Helper()
		c.Until(n.Name+" says "+text, wait, func() string {
			s := n.Status()
			lines := s.Notices
			if asProblem {
				lines = s.Problems
			}
			if slices.ContainsFunc(lines, func(l string) bool { return strings.Contains(l, text) && strings.Contains(l, "docs/recovery.md") }) {
				return ""
			}
			return strings.Join(slices.Concat(s.Problems, s.Notices), "\n")
		})
	}
	reboot := func(n *cluster.Node, incarnations int) {
		n.Stop()
		editIndex(t, n, func(m *index.Meta) {
			for i := uint64(1); len(m.Known) < incarnations; i++ {
				m.Known[signature.Actor{Node: m.Actor.Node, Incarnation: i}] = 1
			}
		})
		must(t, os.Remove(filepath.Join(n.Dir, "run", "index-data"))) // the continuity proof: this start adds one more
		n.Start()
	}
	reboot(a, 3071)
	says(b, "has used 3072 of 4096 incarnations", false)
	reboot(a, 4095)
	says(b, "has used 4096 of 4096 incarnations", true)
	arrives(t, c, a, "with the last incarnation")

	reboot(b, 0)
	says(b, "all 4096 incarnations are used", true)
	write(t, a.Path("only on a"), "a\n")
	write(t, b.Path("only on b"), "b\n")

	for _, n := range c.Nodes {
		n.Stop()
		must(t, os.Remove(indexOf(n)))
	}
	for _, n := range c.Nodes {
		n.Start()
	}
	c.WaitIdentical(wait)
	c.WaitAtRest(wait)
	for _, n := range c.Nodes {
		s := n.Status()
		if tree := s.Trees[0]; tree.Conflicts != 0 || tree.Counters["contents_received"] != 1 || strings.Contains(strings.Join(slices.Concat(s.Problems, s.Notices), ""), "incarnations") {
			t.Errorf("%s afterwards: %+v", n.Name, s)
		}
	}
	read(t, a.Path("only on b"))
	arrives(t, c, b, "afterwards")
}

// renewIndexes does what docs/recovery.md says, in a cluster with a leased unit.
func (o *operator) renewIndexes() {
	o.stop()
	o.WaitIdenticalBut(wait, o.loose...)
	for _, n := range o.servers {
		o.down(n)
	}
	for _, n := range o.servers {
		o.log(n, "index removed")
		must(o.t, os.Remove(indexOf(n)))
	}
	for _, n := range o.servers {
		n.Start()
	}
	o.WaitConnected(wait)
	o.start(pick(o.rnd, o.servers))
	o.checkpoint()
}

func TestRandomRenewals_I9(t *testing.T) {
	eachOperatorSeed(t, func(t *testing.T, seed uint64) {
		o := newOperator(t, seed)
		o.play([]func(){o.renewIndexes, o.renewIndexes, o.handOver, o.snapshot, o.rollBack, o.death, o.holderCutOff})
	})
}
