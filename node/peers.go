package node

import (
	"time"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/clock"
	"github.com/clsync/clsync/transfer/message"
	"github.com/clsync/clsync/transfer/trust"
)

type peerState struct {
	name, addr string
	connected  bool
	since      time.Time
	err        error // why it is disconnected

	protocol     string         // trust.ALPN, or what older releases speak
	release      string         // as it says; empty: gossip may tell
	incompatible error          // why no tree is replicated with it, though it is connected
	observer     bool           // it has an observer key only
	votes        bool           // it shares a version of the lease protocol with us
	about        *message.About // the last one; nil: it has said nothing
	notPushing   time.Time      // since when it fails to begin the pushes that it is asked for; zero: it does not
}

func (n *Node) connected() (ids []signature.NodeID) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for id, p := range n.peers {
		if p.connected {
			ids = append(ids, id)
		}
	}
	return ids
}

// partnerNamed returns the partner of that name, or zero.
func (n *Node) partnerNamed(to string) signature.NodeID {
	var peer signature.NodeID
	n.mu.Lock()
	for id, p := range n.peers {
		if p.connected && p.incompatible == nil && p.name == to {
			peer = id
		}
	}
	n.mu.Unlock()
	return peer
}

// IsPartner reports whether a node is connected, and can replicate with this one.
func (n *Node) IsPartner(id signature.NodeID) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	p := n.peers[id]
	return p != nil && p.connected && p.incompatible == nil && !p.observer
}

// Voter returns the connected node of that name, if it speaks our lease protocol.
func (n *Node) Voter(name string) (signature.NodeID, bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for id, p := range n.peers {
		if p.connected && p.votes && p.name == name {
			return id, true
		}
	}
	return signature.NodeID{}, false
}

// IsFirstRelease reports whether a peer may be of the release that has neither points nor inline contents.
func (n *Node) IsFirstRelease(id signature.NodeID) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	p := n.peers[id]
	return p == nil || p.protocol == trust.FirstALPN
}

// NotePushing notes whether a peer began the push that it was asked for. A peer that never does cannot
// dial this node, and its release is too old to report that.
func (n *Node) NotePushing(id signature.NodeID, yes bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	p := n.peers[id]
	switch {
	case p == nil:
	case yes:
		p.notPushing = time.Time{}
	case p.notPushing.IsZero():
		p.notPushing = clock.Now()
	}
}

// noteSeen stores when nodes were last connected, for status after a restart.
func (n *Node) noteSeen(ids ...signature.NodeID) {
	if err := n.nodes.Seen(clock.Now(), ids...); err != nil {
		n.log.Warn("when nodes were last seen is not kept", "err", err)
	}
}

// Expel ends the session of a peer that breaks the protocol, and reports it.
func (n *Node) Expel(id signature.NodeID, why error) {
	n.Distrust(id, why)
	n.hub.Drop(id, why)
}

// Distrust logs that a peer's message was refused, and shows it in status. The session goes on.
func (n *Node) Distrust(id signature.NodeID, why error) {
	n.mu.Lock()
	var addr string
	if p := n.peers[id]; p != nil {
		addr = p.addr
	}
	n.mu.Unlock()
	n.log.Error("refused what a peer sent", "peer", n.PeerName(id), "err", why)
	n.noteRefused(id, n.PeerName(id), addr, why)
}

func (n *Node) noteRefused(id signature.NodeID, name, addr string, why error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.refused.note(clock.Now(), id, name, addr, why)
}

// KnownName is PeerName, but also knows the nodes that have not connected since the start.
func (n *Node) KnownName(id signature.NodeID) string {
	if k, ok := n.nodes.Get(id); ok {
		return k.Name
	}
	return n.PeerName(id)
}

// PeerName returns a node's name, or a prefix of its ID if it has not connected since the start.
func (n *Node) PeerName(id signature.NodeID) string {
	n.mu.Lock()
	defer n.mu.Unlock()
	if p := n.peers[id]; p != nil && p.name != "" {
		return p.name
	}
	if id == n.id {
		return n.name
	}
	return id.String()[:12]
}
