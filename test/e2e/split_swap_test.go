package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/clsync/clsync/test/cluster"
)

// A large unit takes minutes to be made ready; here its hook does. Other units go on meanwhile, and a hold prevents the exchange.
func TestSwapHoldsUpNoOtherUnit_I9_I12(t *testing.T) {
	t.Parallel()
	hooks, notes := t.TempDir(), t.TempDir()
	program(t, hooks, "before-apply", fmt.Sprintf("[ \"$CLSYNC_UNIT\" = c1 ] || exit 0; while [ -e %s/slow ]; do touch %[1]s/begun; sleep 0.05; done\n", notes))
	c := parted(t, cluster.Options{TreeConfig: fmt.Sprintf("hooks = %q\n", hooks)}, []int{0}, []int{1})
	a, b := c.Nodes[0], c.Nodes[1]
	waitLost(t, c, a, b)
	before := a.TreeStatus().Counters["versions_made"]
	changeOn(t, a, 0)
	noted(t, c, a, before)
	changeOn(t, b, 3)
	wins, loses := variantOf(t, b.Path("c1")), variantOf(t, a.Path("c1"))
	exists := func(path string) func() string {
		return func() string {
			if _, err := os.Stat(path); err != nil {
				return err.Error()
			}
			return ""
		}
	}
	write(t, filepath.Join(notes, "slow"), "")
	c.Heal()
	c.Until("a begins the swap", 2*wait, exists(filepath.Join(notes, "begun")))
	write(t, b.Path("c2", "new"), "beside the swap\n")
	c.Until("the other unit goes on", wait, exists(a.Path("c2", "new")))

	_, err := a.Clsync("units", "hold", "c1")
	must(t, err)
	must(t, os.Remove(filepath.Join(notes, "slow")))
	c.Until("the swap ends", wait, func() string {
		if !strings.Contains(a.Log(), "an operator has held it meanwhile") {
			return "not yet"
		}
		return ""
	})
	left, err := filepath.Glob(a.Path(".clsync", "conflicts", "*"))
	if d := differ(loses, variantOf(t, a.Path("c1"))); d != "" || len(left) > 0 || err != nil {
		t.Fatalf("in spite of the hold: %s; the conflict store has %q, %v", d, left, err)
	}
	_, err = a.Clsync("units", "unhold", "c1")
	must(t, err)
	c.Until("a has the winner's variant", wait, func() string { return differ(wins, variantOf(t, a.Path("c1"))) })
	c.WaitIdentical(wait)
}
