package node

import (
	"context"
	"crypto/sha256"
	"net"
	"net/netip"
	"slices"
	"strconv"

	"github.com/clsync/clsync/gossip"
	"github.com/clsync/clsync/node/config"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/clock"
	"github.com/clsync/clsync/transfer/session"
	"github.com/clsync/clsync/transfer/trust"
)

func (n *Node) gossipConfig(c *config.Config, keys trust.Keys) gossip.Config {
	g := gossip.Config{
		ID: n.id, Name: c.Name, Cluster: c.Cluster, SessionPort: port(n.hub.Addr()),
		Listen: c.Gossip.Listen, Advertise: advertisedHost(c), ForwardedPort: forwardedPort(c), Seeds: c.Gossip.Seeds,
		Keys: keys.Gossip(c.Cluster), BeaconKeys: keys.Beacon(c.Cluster), Version: n.release, Logger: n.log,
		Multicast: gossip.MulticastConfig{Off: !c.Multicast.Enabled, Group: c.Multicast.Group, Interfaces: c.Multicast.Interfaces},
	}
	for _, p := range c.Gossip.CIDRs {
		g.CIDRs = append(g.CIDRs, p.String())
	}
	if c.Gossip.Fast {
		g.Timing = gossip.Fast
	}
	return g
}

// advertisedHost returns the host that peers are told, for sessions and gossip alike. Empty leaves it to gossip.
func advertisedHost(c *config.Config) string {
	if c.Advertise == "" && config.BoundTo(c.Gossip.Listen) == "" {
		at, err := netip.ParseAddr(config.BoundTo(c.Listen))
		allowed := len(c.Gossip.CIDRs) == 0 || slices.ContainsFunc(c.Gossip.CIDRs, func(p netip.Prefix) bool { return p.Contains(at) })
		if err == nil && at.IsGlobalUnicast() && allowed { // else gossip could not be reached there
			return at.String()
		}
	}
	return host(c.Advertise)
}

// forwardedPort returns the port of the option advertise, or 0. The first release ignored it, so a configuration may have that of gossip there.
func forwardedPort(c *config.Config) int {
	_, port, _ := net.SplitHostPort(c.Advertise) // both were checked when they were loaded
	if _, gossips, _ := net.SplitHostPort(c.Gossip.Listen); port == gossips {
		return 0
	}
	n, _ := strconv.Atoi(port)
	return n
}

// Meet makes another node of this process the seed of this one, as soon as it listens. So both can leave
// their ports to the kernel.
func (n *Node) Meet(ctx context.Context, other *Node) error {
	select {
	case <-other.cluster.Listens():
		return n.cluster.SetSeeds([]string{other.cluster.Addr().String()})
	case <-ctx.Done():
		return ctx.Err()
	}
}

// followGossip handles gossip events. Gossip only says where a peer can be dialled.
func (n *Node) followGossip(ctx context.Context, events <-chan gossip.Event) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case ev := <-events:
			switch ev := ev.(type) {
			case gossip.Alive:
				n.noteAlive(ev.Member.ID, true)
				n.hub.Meet(ev.Member.ID, ev.Member.SessionAddr)
				n.rememberAddress(ev.Member.ID)
			case gossip.Found:
				n.hub.MeetSpare(ev.ID, ev.Addr)
			case gossip.Gone:
				n.noteAlive(ev.ID, false)
				n.log.Info("peer is gone", "peer", ev.Name)
			case gossip.Left:
				n.log.Info("peer has said goodbye", "peer", n.KnownName(ev.ID))
			case gossip.Head:
				n.meetSender(ev)
			case gossip.Conflict:
				n.noteRefused(signature.NodeID{}, ev.Name, ev.Addr, session.ErrClone)
			case gossip.Stranger:
				n.noteStranger(ev)
			}
		}
	}
}

// recallAddresses has gossip look for the known nodes where they were last reached.
func (n *Node) recallAddresses() {
	for _, known := range n.nodes.List() {
		if known.Gossip.IsValid() && !known.Removed {
			n.cluster.Remember(known.ID, known.Gossip)
		}
	}
}

// rememberAddress stores where a node gossips, once it is both connected and a member. The host is that of
// its session, since the one that it advertises may be out of reach.
func (n *Node) rememberAddress(id signature.NodeID) {
	var at netip.AddrPort
	n.mu.Lock()
	if p := n.peers[id]; p != nil && p.connected {
		at, _ = netip.ParseAddrPort(p.addr) // invalid on error
	}
	n.mu.Unlock()
	at = netip.AddrPortFrom(at.Addr(), n.cluster.Port(id))
	if !at.IsValid() || at.Port() == 0 {
		return
	}
	n.cluster.Remember(id, at)
	if err := n.nodes.SetGossip(clock.Now(), id, at); err != nil {
		n.log.Warn("the address of a node is not kept", "peer", n.PeerName(id), "err", err)
	}
}

// noteAlive notes that gossip has heard of a node, or does not any more.
func (n *Node) noteAlive(id signature.NodeID, is bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if _, known := n.heard[id]; is && !known {
		n.heard[id] = clock.Now()
	} else if !is {
		delete(n.heard, id)
	}
}

// noteStranger notes a host whose gossip is of another key or cluster.
func (n *Node) noteStranger(ev gossip.Stranger) {
	why := error(trust.ErrStranger)
	if ev.Cluster != "" {
		why = otherCluster(ev.Cluster)
	}
	n.noteRefused(signature.NodeID{}, "", ev.Addr, why)
}

// meetSender dials a node that gossips a head and has no session with us.
func (n *Node) meetSender(ev gossip.Head) {
	n.mu.Lock()
	p := n.peers[ev.From]
	known := p != nil && p.connected
	n.mu.Unlock()
	if known {
		return
	}
	for _, m := range n.cluster.Members() {
		if m.ID == ev.From {
			n.hub.Meet(m.ID, m.SessionAddr)
		}
	}
}

// Announce gossips a digest of a tree's encoded head.
func (n *Node) Announce(tree string, head []byte) {
	sum := sha256.Sum256(head)
	if err := n.cluster.Announce(tree, sum[:16]); err != nil {
		n.log.Debug("head not announced", "tree", tree, "err", err)
	}
}

// Reachable returns the nodes that gossip believes to be alive, and that have a session with this node or with one of the relays.
// Gossip alone carries no changes: it may pass a firewall or tunnel that sessions do not.
func (n *Node) Reachable(relays []signature.NodeID) map[signature.NodeID]bool {
	members := n.cluster.Members()
	n.mu.Lock()
	defer n.mu.Unlock()
	ids := map[signature.NodeID]bool{}
	for _, m := range members {
		p := n.peers[m.ID]
		ids[m.ID] = p != nil && p.connected && p.incompatible == nil || slices.ContainsFunc(relays, func(id signature.NodeID) bool {
			relay := n.peers[id]
			return relay != nil && (relay.about == nil || slices.Contains(relay.about.Partners, m.ID)) // the first release does not say
		})
	}
	return ids
}

// releases returns which release each node runs, as far as gossip tells: the first release
// does not say it on a session.
func (n *Node) releases() map[signature.NodeID]string {
	all := map[signature.NodeID]string{}
	for _, m := range n.cluster.Members() {
		all[m.ID] = m.Version
	}
	return all
}

func port(a net.Addr) int {
	if t, ok := a.(*net.TCPAddr); ok {
		return t.Port
	}
	return 0
}

// host returns the host of host:port, or all of s where there is no port.
func host(s string) string {
	if h, p, err := net.SplitHostPort(s); err == nil {
		if _, err := strconv.Atoi(p); err == nil {
			return h
		}
	}
	return s
}
