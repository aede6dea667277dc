package e2e

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/clsync/clsync/test/cluster"
	"github.com/clsync/clsync/test/compare"
)

// A file is rewritten whenever a good part of it has travelled. It arrives all the same, as it was at one moment.
func TestFileOutrunsItsLink_I4_I12(t *testing.T) {
	t.Parallel()
	const size = 6 << 20
	c := connected(t, cluster.Options{})
	a, b := c.Nodes[0], c.Nodes[1]
	throttle(t, c, "12mbit")
	saved, next := map[string]bool{}, 0
	c.Until("arrived", longWait, func() string {
		if got, err := os.ReadFile(b.Path("dump")); err == nil {
			if !saved[string(got)] {
				t.Error("the peer has a content that was never saved")
			}
			return ""
		}
		if got := bytesReceived(t, b); got >= next {
			content := noiseOf(size)
			saved[string(content)], next = true, got+size*2/5
			a.Pause()
			must(t, os.WriteFile(a.Path("dump"), content, 0o644))
			a.Cont()
		}
		return fmt.Sprint(len(saved), " versions")
	})
	throttle(t, c, "1gbit")
	c.WaitIdenticalBut(wait, compare.Holes)
	c.AssertNoStaging()
}

// Faster peers would wait with a slow one, if a busy log got no new snapshot until that has the last.
func TestSlowPeerHoldsBackNoSnapshot_I12(t *testing.T) {
	t.Parallel()
	c := connected(t, cluster.Options{Config: "log_level = \"debug\"\n", TreeConfig: "big_size = \"1MiB\"\nbig_delay = \"5s\"\n"})
	a := c.Nodes[0]
	throttle(t, c, "1mbit") // the file takes longer than the test waits
	size := int64(15 << 20)
	must(t, os.WriteFile(a.Path("log"), noiseOf(int(size)), 0o644))
	c.Until("a second snapshot", wait, func() string {
		size++
		must(t, os.Truncate(a.Path("log"), size))
		if n := strings.Count(a.Log(), "msg=snapshot"); n < 2 {
			return fmt.Sprint(n, " snapshots")
		}
		return ""
	})
	throttle(t, c, "1gbit")
	c.WaitIdenticalBut(wait, compare.Holes)
	c.AssertNoStaging()
}
