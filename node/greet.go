package node

import (
	"errors"
	"fmt"
	"slices"

	"github.com/clsync/clsync/node/config"
	"github.com/clsync/clsync/node/control"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/transfer/message"
	"github.com/clsync/clsync/transfer/session"
	"github.com/clsync/clsync/transfer/trust"
)

// hello tells a peer which versions we speak.
func (n *Node) hello(protocol string) []byte {
	if protocol == trust.FirstALPN {
		return message.EncodeFirst()
	}
	return message.Hello{Versions: message.Versions, Leases: message.LeaseVersions, Release: n.release}.Encode()
}

// readHello decodes a peer's hello. Nodes without a common protocol version keep their session: they
// may still vote on leases, and both can show the problem in status.
func readHello(p session.Peer) (*peerState, error) {
	decode := message.DecodeHello
	if p.Protocol == trust.FirstALPN {
		decode = message.DecodeFirst
	}
	h, err := decode(p.Hello)
	if err != nil {
		return nil, err
	}
	s := &peerState{name: p.Name, addr: p.Addr, protocol: p.Protocol, observer: p.Observer, release: h.Release}
	s.votes = message.Common(message.LeaseVersions, h.Leases) != 0
	if message.Common(message.Versions, h.Versions) == 0 {
		s.incompatible = h.Incompatible()
	}
	return s, nil
}

// about describes this node for its peers.
func (n *Node) about() message.About {
	a := message.About{Release: n.release, Keys: n.identity.Keys()}
	a.Settings, a.Trees = n.Config().Same()
	if n.hasUnits() {
		a.Partners = slices.DeleteFunc(n.connected(), func(id signature.NodeID) bool { return !n.IsPartner(id) })
	}
	for tree, why := range n.stoppedTrees() {
		if of := a.Trees[tree]; of != nil {
			of[control.TreeStops] = why
		}
	}
	for _, t := range n.running() {
		if of, mode := a.Trees[t.Name], t.Scanner.TopMode.Load(); of != nil && mode != 0 {
			of[control.TreeTop] = fmt.Sprintf("%03o", mode&0o777)
		}
	}
	return a
}

// introduce tells peers about this node. Older releases do not ask for it.
func (n *Node) introduce(to ...session.Peer) {
	n.introducing.Lock()
	defer n.introducing.Unlock()
	frame := n.about().Encode()
	for _, p := range to {
		if p.Protocol == trust.FirstALPN {
			continue
		}
		if err := n.hub.Send(p.ID, message.TypeAbout, frame); err != nil && !errors.Is(err, session.ErrDisconnected) {
			n.log.Debug("peer not told about this node", "peer", p.Name, "err", err)
		}
	}
}

// introduced notes what a peer says of itself.
func (n *Node) introduced(from signature.NodeID, payload []byte) error {
	a, err := message.DecodeAbout(payload)
	if err != nil {
		return err
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if p := n.peers[from]; p != nil {
		p.about = &a
	}
	return nil
}

// aboutStatus is an About as status shows it.
func aboutStatus(a *message.About) *control.About {
	if a == nil {
		return nil
	}
	return &control.About{Keys: a.Keys, Settings: a.Settings, Trees: a.Trees}
}

func (n *Node) hasUnits() bool {
	return slices.ContainsFunc(n.Config().Trees, func(t config.Tree) bool { return !t.Units.None() })
}

// IntroduceAll tells all peers about this node again.
func (n *Node) IntroduceAll() { n.introduce(n.hub.Peers()...) }
