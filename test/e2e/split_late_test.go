package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/clsync/clsync/test/cluster"
)

// A party may take long to answer, as over a link that has just come back. What it has recorded by then counts.
func TestSplitIsDecidedByWhatThePartiesHadWhenTheyAnswered_I9(t *testing.T) {
	t.Parallel()
	hooks, notes := t.TempDir(), t.TempDir()
	slow, asked := filepath.Join(notes, "slow"), filepath.Join(notes, "asked")
	program(t, hooks, "running", fmt.Sprintf("while [ -e %s ]; do touch %s; sleep 0.05; done\nexit 1\n", slow, asked))
	c := connected(t, cluster.Options{Nodes: 2, TreeConfig: fmt.Sprintf("%shooks = %q\n", aUnit, hooks)})
	a, b := c.Nodes[0], c.Nodes[1]
	must(t, os.Mkdir(a.Path("c1"), 0o755))
	write(t, a.Path("c1", "who"), "nobody\n")
	c.WaitIdentical(wait)
	c.Partition([]int{0}, []int{1})
	waitLost(t, c, a, b)
	write(t, a.Path("c1", "who"), "a\n")
	write(t, b.Path("c1", "boot.log"), "noise\n")
	c.WaitAtRest(wait)

	write(t, slow, "")
	c.Heal()
	c.Until("a party is asked", longWait, func() string {
		if _, err := os.Stat(asked); err != nil {
			return err.Error()
		}
		return ""
	})
	before := b.TreeStatus().Counters["versions_made"]
	write(t, b.Path("c1", "who"), "b\n")
	c.Until("b has recorded it", wait, func() string {
		if b.TreeStatus().Counters["versions_made"] == before {
			return "not yet"
		}
		return ""
	})
	must(t, os.Remove(slow))
	c.WaitIdentical(longWait)
	if got := read(t, a.Path("c1", "who")); got != "b\n" {
		t.Errorf("%q has won", got)
	}
}
