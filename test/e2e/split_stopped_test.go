package e2e

import (
	"os"
	"strings"
	"testing"
	"time"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/test/cluster"
)

// A node whose daemon does not run is apart from the others, although it cannot note that.
func TestSplitWhileStopped_I9(t *testing.T) {
	t.Parallel()
	type node = cluster.Node
	for name, tt := range map[string]struct {
		stop, resume                        func(*node)
		bothStop, stoppedWins, firstRelease bool
	}{
		"killed":                   {stop: (*node).Kill9, resume: (*node).Start},
		"paused":                   {stop: (*node).Pause, resume: (*node).Cont},
		"both are stopped":         {stop: (*node).Stop, resume: (*node).Start, bothStop: true, stoppedWins: true},
		"beside the first release": {stop: (*node).Stop, resume: (*node).Start, firstRelease: true, stoppedWins: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := withUnits(t, cluster.Options{})
			a, b := c.Nodes[0], c.Nodes[1]
			if tt.firstRelease {
				program := cluster.FirstRelease(t)
				a.Stop()
				a.Program = program
				a.Start()
				c.WaitConnected(wait)
			}
			losses := func() int { return strings.Count(a.Log(), "msg=lost ") }
			before := losses() // a slow restart counts too
			tt.stop(b)
			c.Until("b is lost", lostBound, func() string {
				if losses() == before {
					return "not noticed"
				}
				return ""
			})
			if tt.bothStop {
				a.Stop()
			}
			time.Sleep(3 * time.Second) // a start counts as an absence only this long after the stop; longer does no harm
			winner, loser := a, b
			if tt.stoppedWins {
				winner, loser = b, a
			}
			changeOn(t, loser, 0)
			time.Sleep(2 * signature.Tick) // file times are coarse, and the later change must win
			changeOn(t, winner, 3)
			write(t, a.Path("c2", "other"), "changed on one side only\n")
			must(t, os.Chtimes(b.Path("c2"), time.Time{}, time.Now())) // as by an ignored file
			wins, loses := variantOf(t, winner.Path("c1")), variantOf(t, loser.Path("c1"))
			if tt.bothStop {
				a.Start()
			}
			tt.resume(b)
			c.Until("the winner's variant is everywhere", 2*wait, func() string { return differ(wins, variantOf(t, loser.Path("c1"))) })
			c.WaitIdentical(wait)
			if kept := keptUnits(t, loser); len(kept) != 1 || differ(loses, variantOf(t, kept[0])) != "" || len(keptUnits(t, winner)) > 0 {
				t.Errorf("the loser keeps %q, the winner %q", kept, keptUnits(t, winner))
			}
			if got := read(t, b.Path("c2", "other")); got != "changed on one side only\n" {
				t.Errorf("the other unit has %q", got)
			}
		})
	}
}
