package node

import (
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/transfer/message"
	"github.com/clsync/clsync/transfer/session"
)

// AskPulse asks a peer whether a tree makes progress there. The answer goes to that tree's NotePulse.
func (n *Node) AskPulse(to signature.NodeID, tree string) {
	n.sendPulse(to, message.Pulse{Tree: tree, Asks: true})
}

// receivePulse runs in the router, so it needs no tree's loop.
func (n *Node) receivePulse(f session.Frame) {
	p, err := message.DecodePulse(f.Payload)
	switch t := n.tree(p.Tree); {
	case err != nil:
		n.Expel(f.From, err)
	case p.Asks && t == nil:
		n.sendPulse(f.From, message.Pulse{Tree: p.Tree})
	case p.Asks:
		n.sendPulse(f.From, message.Pulse{Tree: p.Tree, Count: t.Pulse()})
	case t != nil:
		t.NotePulse(f.From, p.Count)
	}
}

// sendPulse does not wait for room, since whoever waits asks again.
func (n *Node) sendPulse(to signature.NodeID, p message.Pulse) {
	if n.IsFirstRelease(to) {
		return
	}
	if err := n.hub.Send(to, message.TypePulse, p.Encode()); err != nil {
		n.log.Debug("pulse not sent", "peer", n.PeerName(to), "err", err)
	}
}
