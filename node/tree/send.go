package tree

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/node/shell"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/clock"
	"github.com/clsync/clsync/transfer/message"
	"github.com/clsync/clsync/transfer/session"
)

func (t *Tree) ack(id signature.NodeID) {
	if s := t.sessions[id]; s != nil {
		s.granted = t.Exchange.Budget(id)
		t.sendSoon(id, s, message.TypeAck, message.Ack{Tree: t.Name, Changeset: s.toAck, Budget: s.granted}.Encode())
	}
}

// grantFirstBudget acknowledges changeset 0. Otherwise a peer's first small change would need a want and a new connection.
func (t *Tree) grantFirstBudget(id signature.NodeID, s *peerSession) {
	if s.granted = t.Exchange.Budget(id); s.granted > 0 {
		t.sendSoon(id, s, message.TypeAck, message.Ack{Tree: t.Name, Budget: s.granted}.Encode())
	}
}

// sendTo sends a small frame to a peer, if it has a session.
func (t *Tree) sendTo(id signature.NodeID, typ byte, payload []byte) {
	if s := t.sessions[id]; s != nil {
		t.sendSoon(id, s, typ, payload)
	}
}

// sendSoon sends a small frame now, or later if a changeset fills the peer's queue.
func (t *Tree) sendSoon(id signature.NodeID, s *peerSession, typ byte, payload []byte) {
	s.outbox.put(typ, payload)
	t.flush(id, s)
}

func (t *Tree) flush(id signature.NodeID, s *peerSession) {
	err := s.outbox.flush(clock.Now(), func(typ byte, payload []byte) error { return t.node.Hub().Send(id, typ, payload) })
	if err != nil {
		t.node.Hub().Drop(id, fmt.Errorf("send to peer: %w", err))
	}
}

// sendFirstHead sends the head that begins a tree, or answers that. It bypasses the outbox, since nothing may
// overtake it. If the queue is full the peer is dropped, and catches up in its next session.
func (t *Tree) sendFirstHead(id signature.NodeID, begin bool) {
	h := t.head()
	if h.Begin = begin; !t.node.IsFirstRelease(id) {
		h.Incarnation = t.actor.Incarnation
	}
	switch err := t.node.Hub().Send(id, message.TypeHead, h.Encode()); {
	case err == nil, errors.Is(err, session.ErrDisconnected):
	default:
		t.node.Hub().Drop(id, fmt.Errorf("send to peer: %w", err))
	}
}

// sendChangeset sends a changeset page by page, without blocking the loop.
func (t *Tree) sendChangeset(ctx context.Context, c replica.ChangesetOut) {
	s := t.sessions[c.To]
	if s == nil {
		return // the core is about to get PeerDown
	}
	t.sendDeferredHead()
	t.lastSent++
	id := t.lastSent
	s.sending = id
	t.Exchange.Offer(t.actor, c, s.budget)
	// The loop sends a small changeset itself, as far as there is room. A goroutine does the rest.
	var late []byte
	if c.Changeset.Len() < smallChangeset {
		err := message.Pages(t.Name, id, c.Changeset, func(b []byte) error {
			if late != nil {
				return session.ErrFull // a second page, after one that must wait
			}
			err := t.node.Hub().Send(c.To, message.TypeChangeset, b)
			if errors.Is(err, session.ErrFull) {
				late = b
				return nil
			}
			return err
		})
		if err == nil && late == nil || errors.Is(err, session.ErrDisconnected) {
			return
		}
	}
	st := &changesetStream{}
	s.stream = st
	t.Go(func() error {
		skip := late // the pages before it were sent
		err := message.Pages(t.Name, id, c.Changeset, func(b []byte) error {
			if skip != nil && !bytes.Equal(b, skip) {
				return nil
			}
			skip = nil
			return shell.RetryWhileFull(ctx, func() error {
				return st.send(func() error { return t.node.Hub().Send(c.To, message.TypeChangeset, b) })
			})
		})
		// The peer discards a partial changeset, and the next session begins with a new one. A session that
		// has ended already needs no drop.
		if err != nil && !errors.Is(err, session.ErrDisconnected) && ctx.Err() == nil {
			t.node.Hub().Drop(c.To, fmt.Errorf("changeset %d of tree %s could not be sent: %w", id, t.Name, err))
		}
		return nil
	})
}

// A changesetStream is a changeset being sent in the background. After stop no page is sent, so none
// can follow the head that begins the tree anew.
type changesetStream struct {
	mu      sync.Mutex
	stopped bool
}

func (s *changesetStream) stop() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.stopped = true
}

func (s *changesetStream) send(page func() error) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.stopped {
		return session.ErrDisconnected
	}
	return page()
}

// smallChangeset is the number of paths below which the loop sends a changeset itself.
const smallChangeset = 1000
