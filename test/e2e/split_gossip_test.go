package e2e

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/clsync/clsync/test/cluster"
)

// firewall adds or deletes rules that drop the sessions between two nodes, and let their gossip pass.
func firewall(t *testing.T, c *cluster.Cluster, verb string, i, j int) {
	for from, to := range map[int]int{i: j, j: i} {
		for _, port := range []string{"sport", "dport"} {
			must(t, c.Net.IP(from, fmt.Sprintf("rule %s to %s ipproto tcp %s 7370 blackhole", verb, c.Nodes[to].Addr, port)))
		}
	}
}

// Gossip carries no changes. So nodes that only gossip are split, unless another has sessions with both.
func TestSplitBesideGossip_I9(t *testing.T) {
	t.Parallel()
	c := withUnits(t, cluster.Options{Nodes: 3})
	a, b := c.Nodes[0], c.Nodes[1]
	before := len(a.Log())
	firewall(t, c, "add", 0, 1)
	c.WaitLogged(wait, a, `msg="peer lost"`)
	write(t, b.Path("c2", "relayed"), "through c\n")
	awaitPath(c, a, "c2/relayed")
	c.AssertSilent(5 * time.Second) // longer than a node needs to be lost
	if log := a.Log()[before:]; strings.Contains(log, "msg=lost") {
		t.Fatal("lost beside a relay:\n", log)
	}

	firewall(t, c, "add", 2, 1)
	splitUnit(t, c, func() {
		firewall(t, c, "del", 0, 1)
		firewall(t, c, "del", 2, 1)
	})
}
