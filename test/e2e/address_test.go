package e2e

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/clsync/clsync/test/cluster"
)

// advertises waits until a node names a host for its gossip.
func advertises(c *cluster.Cluster, n *cluster.Node, host string) {
	c.Until(n.Name+" advertises "+host, wait, func() string {
		if at := n.Status().Node.Gossip; at != host+":7371" {
			return at
		}
		return ""
	})
}

// The power fails, and the server that has invited the others does not come back.
func TestNodesMeetWithoutTheirSeed_I1(t *testing.T) {
	t.Parallel()
	c := connected(t, cluster.Options{Nodes: 3, Invited: true})
	for _, n := range c.Nodes {
		n.Stop()
	}
	for _, n := range c.Nodes[1:] {
		n.Start()
	}
	write(t, c.Nodes[1].Path("file"), "without a\n")
	awaitPath(c, c.Nodes[2], "file")
}

// All servers boot faster than their DHCP server. Later two of them get each other's address, and so must hear of the new ones by gossip.
func TestAddressesComeAndChange_I1(t *testing.T) {
	t.Parallel()
	c := cluster.New(t, cluster.Options{Nodes: 3, Invited: true, Stopped: true, Race: true})
	for i, n := range c.Nodes {
		must(t, c.Net.IP(i, "addr flush dev eth0"))
		n.Start()
		advertises(c, n, "127.0.0.1")
	}
	for _, hosts := range [][]int{{0, 1, 2}, {0, 2, 1}} {
		for i, host := range hosts {
			must(t, c.Net.IP(i, "addr flush dev eth0"))
			must(t, c.Net.IP(i, "addr add "+c.Net.Addr(host)+"/24 dev eth0"))
		}
		for i, host := range hosts {
			advertises(c, c.Nodes[i], c.Net.Addr(host))
			c.Until("all have "+c.Nodes[i].Name+" at its address", wait, func() string {
				for _, n := range c.Nodes {
					for _, p := range n.Status().Peers {
						if p.Name == c.Nodes[i].Name && (!p.Connected || p.Addr != c.Net.Addr(host)+":7370") {
							return n.Name + " has it at " + p.Addr
						}
					}
				}
				return ""
			})
		}
		c.WaitConnected(wait)
		arrives(t, c, c.Nodes[1], "from "+c.Net.Addr(hosts[1]))
	}
}

// The first server has no seed to tell it which of its networks leads to the others.
func TestFirstNodeLearnsItsAddress(t *testing.T) {
	t.Parallel()
	c := cluster.New(t, cluster.Options{Invited: true, Stopped: true})
	a, b := c.Nodes[0], c.Nodes[1]
	must(t, c.Net.IP(0, "addr add 10.8.0.1/32 dev lo"))
	a.Start()
	advertises(c, a, "10.8.0.1")
	b.Start()
	advertises(c, a, a.Addr)
	arrives(t, c, b, "file")
}

// A pair has a cable of its own beside the switch. The one in use fails.
func TestSecondNetworkTakesOver_I1(t *testing.T) {
	t.Parallel()
	c := cluster.New(t, cluster.Options{Invited: true, Stopped: true})
	a, b := c.Nodes[0], c.Nodes[1]
	must(t, c.Net.Cable(0, 1, "eth1"))
	for i := range c.Nodes {
		must(t, c.Net.IP(i, fmt.Sprintf("addr add 192.168.7.%d/24 dev eth1", i+1), "link set eth1 up"))
	}
	file := filepath.Join(b.Dir, "clsync.toml")
	write(t, file, strings.Replace(read(t, file), `:7371"]`, `:7371", "192.168.7.1"]`, 1))
	a.Start()
	b.Start()
	c.WaitConnected(wait)
	if b.Status().Peers[0].Addr == a.Addr+":7370" {
		c.Partition([]int{0}, []int{1})
	} else { // a busy machine has taken too long for the first dial
		must(t, c.Net.IP(0, "link set eth1 down"))
	}
	write(t, a.Path("file"), "by the other\n")
	awaitPath(c, b, "file")
}
