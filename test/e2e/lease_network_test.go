package e2e

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/clsync/clsync/test/cluster"
)

// The servers are set up as in the manual. They get other addresses, and a firewall leaves two of them only the way through the third.
func TestRandomNetworks_I2_I9(t *testing.T) {
	eachOperatorSeed(t, func(t *testing.T, seed uint64) {
		o := newOperatorOf(t, seed, cluster.Options{Nodes: 3, Invited: true}, []string{"", withoutPoints, wholeTree}[seed/8%3])
		o.play([]func(){o.handOver, o.move, o.restart, o.death, o.renumber, o.returnRenumbered, o.behindFirewall, o.behindFirewall, o.behindFirewall, o.deathBehindFirewall})
	})
}

// giveAddress gives a node an address that no other has, though one may have had it.
func (o *operator) giveAddress(n *cluster.Node) {
	var free []string
	for host := range 5 {
		addr := fmt.Sprint("10.99.0.", host+1)
		if !slices.ContainsFunc(o.Nodes, func(n *cluster.Node) bool { return n.Addr == addr }) {
			free = append(free, addr)
		}
	}
	n.Addr = pick(o.rnd, free)
	o.log(n, "has the address", n.Addr)
	must(o.t, o.Net.IP(slices.Index(o.Nodes, n), "addr flush dev eth0", "addr add "+n.Addr+"/24 dev eth0"))
}

func (o *operator) awaitAddress(n *cluster.Node) {
	o.Until("all have "+n.Name+" at its address", wait, func() string {
		for _, other := range o.Nodes {
			for _, p := range other.Status().Peers {
				if p.Name == n.Name && (!p.Connected || p.Addr != n.Addr+":7370") {
					return other.Name + " has it at " + p.Addr
				}
			}
		}
		return ""
	})
	o.WaitConnected(wait)
}

func (o *operator) renumber() {
	o.awaitVoters()
	n := o.standby()
	o.giveAddress(n)
	o.work()
	o.awaitAddress(n)
}

func (o *operator) returnRenumbered() {
	dead := o.crash()
	o.takeOver()
	o.giveAddress(dead)
	o.up(dead)
	o.awaitAddress(dead)
}

func (o *operator) connected(n, to *cluster.Node) bool {
	for _, p := range n.Status().Peers {
		if p.Name == to.Name {
			return p.Connected
		}
	}
	return false
}

// block drops the sessions between two nodes, until the returned function is called.
func (o *operator) block(a, b *cluster.Node) (lift func()) {
	o.awaitVoters()
	o.log(a, "has a firewall before", b.Name)
	i, j := slices.Index(o.Nodes, a), slices.Index(o.Nodes, b)
	firewall(o.t, o.Cluster, "add", i, j)
	o.work()
	o.Until("their session has ended", wait, func() string {
		if o.connected(a, b) || o.connected(b, a) {
			return "not yet"
		}
		return ""
	})
	return func() {
		o.log(a, "has no firewall")
		firewall(o.t, o.Cluster, "del", i, j)
		o.restarted = time.Now()
	}
}

// behindFirewall moves the unit among all three. Nothing may be lost by that.
func (o *operator) behindFirewall() {
	order := o.rnd.Perm(3)
	lift := o.block(o.Nodes[order[0]], o.Nodes[order[1]])
	for range 4 {
		o.work()
		pick(o.rnd, []func(){o.move, o.move, o.handOverDirectly})()
		o.restarted = time.Now() // one voter may have missed that
	}
	lift()
	o.WaitConnected(wait)
}

func (o *operator) handOverDirectly() {
	if to := o.standby(); o.connected(o.holder, to) {
		o.awaitVoters()
		o.run(o.holder, "handover", to.Name)
		o.holder = to
		o.expectLatest(to)
	}
}

// deathBehindFirewall lets a holder die of which one standby has only heard through the other.
func (o *operator) deathBehindFirewall() {
	lift := o.block(o.holder, o.standby())
	o.work()
	dead := o.crash()
	o.takeOver()
	lift()
	o.up(dead)
}
