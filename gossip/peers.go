package gossip

import (
	"maps"
	"net/netip"
	"slices"

	"github.com/clsync/clsync/signature"
)

// Remember says where a node was reached that the caller has let in, now or before a restart.
// Unless it is a member, it is looked for there. So the nodes find each other although their seeds are dead.
func (c *Cluster) Remember(id signature.NodeID, addr netip.AddrPort) {
	c.mu.Lock()
	c.peers[id] = addr
	c.mu.Unlock()
	if !c.isMember(id) {
		c.seek.addUnreachable(id, addr) // without room, it is found through the others
	}
}

// Forget stops looking for a node.
func (c *Cluster) Forget(id signature.NodeID) {
	c.mu.Lock()
	delete(c.peers, id)
	c.mu.Unlock()
	c.seek.forget(id)
}

// peerAddrs returns the remembered addresses, in order.
func (c *Cluster) peerAddrs() []netip.AddrPort {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.SortedFunc(maps.Values(c.peers), netip.AddrPort.Compare)
}

// Port returns the port on which a member gossips, or 0 if id is no member.
func (c *Cluster) Port(id signature.NodeID) uint16 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.members[id].addr.Port()
}
