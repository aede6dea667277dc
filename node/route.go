package node

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/clsync/clsync/node/shell"
	"github.com/clsync/clsync/signature/clock"
	"github.com/clsync/clsync/transfer/message"
	"github.com/clsync/clsync/transfer/session"
	"github.com/clsync/clsync/transfer/trust"
)

// route hands what sessions bring to the trees they are about.
func (n *Node) route(ctx context.Context, events <-chan session.Event) error {
	seen := time.NewTicker(trust.SeenEvery)
	defer seen.Stop()
	defer func() { n.noteSeen(n.connected()...) }()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-seen.C:
			n.noteSeen(n.connected()...)
		case ev, ok := <-events:
			if !ok {
				return nil // the hub has ended; its error says why
			}
			switch ev := ev.(type) {
			case session.Up:
				n.up(ev.Peer)
			case session.Down:
				n.down(ev)
			case session.Frame:
				n.frame(ev)
			case session.Incoming:
				n.incoming(ev)
			case session.Refused:
				n.noteRefused(ev.ID, ev.Name, ev.Addr, ev.Reason)
			}
		}
	}
}

func (n *Node) up(p session.Peer) {
	s, err := readHello(p)
	if err != nil {
		n.noteRefused(p.ID, p.Name, p.Addr, err)
		n.hub.Drop(p.ID, err)
		return
	}
	s.connected, s.since = true, clock.Now()
	n.mu.Lock()
	n.refused.forgive(p.ID, p.Addr)
	n.peers[p.ID] = s
	trees := n.runningLocked()
	n.mu.Unlock()
	n.log.Info("peer connected", "peer", p.Name, "addr", p.Addr)
	if n.hasUnits() {
		n.IntroduceAll()
	} else {
		n.introduce(p)
	}
	n.leases.PeerUp(p.Name)
	n.rememberAddress(p.ID)
	if s.incompatible != nil {
		n.log.Warn("no tree is replicated with this node", "peer", p.Name, "err", s.incompatible)
		return
	}
	for _, t := range trees {
		t.PeerUp(p.ID)
	}
}

func (n *Node) down(ev session.Down) {
	n.noteSeen(ev.ID)
	n.mu.Lock()
	if p := n.peers[ev.ID]; p != nil {
		p.connected, p.since, p.err = false, clock.Now(), ev.Err
	}
	n.mu.Unlock()
	n.log.Warn("peer lost", "peer", n.PeerName(ev.ID), "err", ev.Err)
	if n.hasUnits() {
		n.IntroduceAll()
	}
	if errors.Is(ev.Err, session.ErrFrame) {
		n.Distrust(ev.ID, ev.Err)
	}
	for _, t := range n.running() {
		t.PeerDown(ev)
	}
}

func (n *Node) frame(ev session.Frame) {
	n.mu.Lock()
	p := n.peers[ev.From]
	greeted := p != nil && p.connected
	incompatible, observer := greeted && p.incompatible != nil, greeted && p.observer
	n.mu.Unlock()
	if !greeted { // its hello was refused, and its session is being ended
		return
	}
	if observer && !observerSends(ev.Type) {
		n.Expel(ev.From, fmt.Errorf("%w: it has an observer key, which opens no tree; to hold trees it needs the cluster key", shell.ErrProtocol))
		return
	}
	if ev.Type == message.TypeLeaseAsk || ev.Type == message.TypeLeaseAnswer {
		if err := n.leases.Receive(ev.From, ev.Type, ev.Payload); err != nil {
			n.Expel(ev.From, err)
		}
		return
	}
	if ev.Type == message.TypeAbout {
		if err := n.introduced(ev.From, ev.Payload); err != nil {
			n.Expel(ev.From, err)
		}
		return
	}
	if incompatible {
		return
	}
	if ev.Type == message.TypePulse {
		n.receivePulse(ev)
		return
	}
	name, err := message.TreeOf(ev.Payload)
	if err != nil {
		n.Expel(ev.From, err)
		return
	}
	n.mu.Lock()
	s := n.trees[name]
	n.mu.Unlock()
	if s == nil {
		n.refuseTree(name, ev)
	} else if t := n.tree(name); t != nil {
		t.Receive(ev)
	}
}

// refuseTree sends Close to a peer that begins a tree which is not configured here. A configured tree
// that does not run yet needs no answer: it sends its own head when it starts.
func (n *Node) refuseTree(tree string, ev session.Frame) {
	if ev.Type != message.TypeHead {
		return
	}
	h, err := message.DecodeHead(ev.Payload)
	if err != nil {
		n.Expel(ev.From, err)
		return
	}
	if !h.Begin {
		return
	}
	err = n.hub.Send(ev.From, message.TypeClose, message.Close{Tree: tree}.Encode())
	if err != nil && !errors.Is(err, session.ErrDisconnected) {
		n.hub.Drop(ev.From, fmt.Errorf("tell of a tree that is not here: %w", err))
	}
}

func (n *Node) incoming(ev session.Incoming) {
	p, err := message.DecodePush(ev.Header)
	if err != nil {
		n.Reject(ev.Stream, "malformed header")
		n.Expel(ev.From, err)
		return
	}
	t := n.tree(p.Tree)
	if t == nil {
		n.Reject(ev.Stream, "no such tree here")
		return
	}
	t.Exchange.AcceptPush(ev.From, p, ev.Stream)
}

// Reject turns down a stream that a peer has opened.
func (n *Node) Reject(s *session.Stream, why string) {
	if err := s.Reject(why); err != nil {
		n.log.Debug("stream not rejected", "peer", n.PeerName(s.Peer()), "err", err)
	}
}
