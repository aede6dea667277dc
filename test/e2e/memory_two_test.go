package e2e

import (
	"fmt"
	"os"
	"testing"

	"github.com/clsync/clsync/test/cluster"
)

// Two nodes lose their index at once, and the third knows the earlier changes of both. Neither can confirm its own to
// the other before it has learned them, so neither may wait for that.
func TestTwoLoseTheirIndex_I1_I11(t *testing.T) {
	t.Parallel()
	c := cluster.New(t, cluster.Options{Nodes: 3})
	a, b, survivor := c.Nodes[0], c.Nodes[1], c.Nodes[2]
	for _, n := range c.Nodes {
		write(t, n.Path("of-"+n.Name), n.Name)
	}
	c.WaitIdentical(wait)
	for _, n := range c.Nodes {
		n.Stop()
	}
	for _, n := range []*cluster.Node{a, b} {
		must(t, os.Remove(indexOf(n)))
		n.Start()
	}
	c.Until("a and b have heard each other", wait, func() string {
		for _, n := range []*cluster.Node{a, b} {
			if waits := n.TreeStatus().Joining; len(waits) != 1 {
				return fmt.Sprint(n.Name, " waits for ", waits)
			}
		}
		return ""
	})
	survivor.Start()
	write(t, a.Path("afterwards"), "a")
	c.WaitIdentical(wait)
}
