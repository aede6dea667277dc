package tree

import (
	"cmp"
	"context"
	"fmt"
	"sync/atomic"

	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/node/shell"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/clock"
	"github.com/clsync/clsync/transfer/message"
)

// A peerSession is the loop's state of a session.
type peerSession struct {
	open        bool                    // the peer has sent its head: it has the tree
	midway      bool                    // we began in the middle of the session, and no first page has come since
	headLast    bool                    // a head has come since the latest page
	sending     uint64                  // ID of the changeset that awaits its ack; 0: none
	stream      *changesetStream        // the last changeset sent in the background
	known       signature.VersionVector // as the peer's last head says
	braked      uint64                  // likewise
	incarnation uint64                  // the present one of the peer; 0 if no head has told it
	receiving   *incomingChangeset
	unconfirmed *incomingChangeset
	toAck       uint64        // ID of the peer's changeset that is acked next
	budget      int64         // bytes that we may offer with the next changeset
	granted     int64         // and that the peer may
	serving     *int          // wants being served; kept when the peer begins the tree anew
	answering   *atomic.Int32 // questions that are worked on; likewise
	outbox      outbox
	begins      int
	expelled    bool // it broke the protocol; further frames are dropped
}

func (s *peerSession) noteHead(h message.Head) {
	s.known, s.braked, s.incarnation = h.Known, h.Braked, cmp.Or(h.Incarnation, s.incarnation)
}

// mayBe reports whether an actor of the peer may be its present one. The first release tells only which ones it knows.
func (s *peerSession) mayBe(a signature.Actor) bool {
	return s.incarnation == a.Incarnation || s.incarnation == 0 && s.known[a] > 0
}

// Peers returns the nodes that have or had a session. It runs in the loop.
func (t *Tree) Peers() map[signature.NodeID]shell.Peer {
	all := map[signature.NodeID]shell.Peer{}
	for id, at := range t.disconnected {
		all[id] = shell.Peer{Disconnected: at}
	}
	for id, s := range t.sessions {
		p := shell.Peer{Connected: true, Open: s.open, Disconnected: t.disconnected[id]}
		if s.receiving != nil {
			p.Pages = s.receiving.nextPage
		}
		all[id] = p
	}
	return all
}

// handleInbound handles a frame, or the start or end of a session, and returns the event for the core,
// if any. If a frame is malformed or breaks the protocol, the peer's partial changeset is discarded,
// its session is ended, and status reports it.
func (t *Tree) handleInbound(ctx context.Context, in inbound) replica.Event {
	switch {
	case in.up:
		old, next := t.sessions[in.from], &peerSession{midway: in.midway, serving: new(int), answering: new(atomic.Int32)}
		if old != nil {
			next.serving, next.answering = old.serving, old.answering
		}
		t.endSession(in.from)
		t.sessions[in.from] = next
		t.sendFirstHead(in.from, true)
		return replica.PeerDown{ID: in.from} // send no changeset before the peer's head has come
	case in.down:
		if t.sessions[in.from] == nil {
			return nil
		}
		t.endSession(in.from)
		t.peerDisconnected(in.from, clock.Now())
		return replica.PeerDown{ID: in.from, Absent: in.stalled && !t.Config().Units.None()}
	}
	s := t.sessions[in.from]
	if s == nil || s.expelled {
		return nil // of a session that has ended, or is about to
	}
	ev, err := t.handleFrame(ctx, in, s)
	if err != nil {
		s.expelled, s.receiving, s.unconfirmed = true, nil, nil
		t.node.Expel(in.from, fmt.Errorf("tree %s: %w", t.Name, err))
		return nil
	}
	return ev
}

func (t *Tree) endSession(id signature.NodeID) {
	if s := t.sessions[id]; s != nil {
		if s.stream != nil {
			s.stream.stop()
		}
		delete(t.sessions, id)
		t.Exchange.Batches.Abandon(id)
		t.asks.abandon(id)
	}
	t.sendDeferredHead() // a new session with that peer begins with a newer one
}

// handleFrame decodes a frame and dispatches it. An error means that the peer broke the protocol.
func (t *Tree) handleFrame(ctx context.Context, in inbound, s *peerSession) (replica.Event, error) {
	if in.typ != message.TypeHead && in.typ != message.TypeClose && !s.open {
		return nil, nil // sent before the peer knew that we begin anew
	}
	switch in.typ {
	case message.TypeHead:
		h, err := message.DecodeHead(in.payload)
		if err != nil {
			return nil, err
		}
		if err := t.checkOwnSeq(h.Known); err != nil {
			t.disownActor()
			return nil, err
		}
		if !s.open && !h.Begin && !s.midway {
			return nil, nil // a busy peer has not noticed yet that its last session has ended; it will begin the tree
		}
		if !s.open || h.Begin {
			if h.Begin {
				if s.begins++; s.begins > maxBegins {
					return nil, fmt.Errorf("%w: the tree is begun %d times", shell.ErrProtocol, s.begins)
				}
				t.endSession(in.from)
				s = &peerSession{begins: s.begins, serving: s.serving, answering: s.answering}
				t.sessions[in.from] = s
				t.sendFirstHead(in.from, false)
			}
			s.open = true
			s.noteHead(h)
			t.grantFirstBudget(in.from, s)
			return replica.PeerUp{ID: in.from, Known: h.Known, Applied: h.Applied, Digest: h.Digest, ReceiveOnly: h.ReceiveOnly,
				FirstRelease: t.node.IsFirstRelease(in.from), Incarnation: h.Incarnation}, nil
		}
		s.headLast = true
		s.noteHead(h)
		return replica.HeadIn{ID: in.from, Known: h.Known, Applied: h.Applied, Digest: h.Digest}, nil
	case message.TypeChangeset:
		return t.receivePage(in, s)
	case message.TypeClose:
		if _, err := message.DecodeClose(in.payload); err != nil {
			return nil, err
		}
		t.endSession(in.from)
		t.sessions[in.from] = &peerSession{begins: s.begins, serving: s.serving, answering: s.answering}
		return replica.PeerDown{ID: in.from, NoTree: true}, nil
	case message.TypeAck:
		a, err := message.DecodeAck(in.payload)
		if err == nil && a.Changeset > t.lastSent {
			err = fmt.Errorf("%w: ack of changeset %d, of %d sent", shell.ErrProtocol, a.Changeset, t.lastSent)
		}
		if err == nil && a.Changeset == 0 {
			s.budget = a.Budget
		}
		if err != nil || a.Changeset != s.sending || s.sending == 0 {
			return nil, err // a late ack of an abandoned changeset is ignored
		}
		s.sending, s.budget = 0, a.Budget
		return replica.Acked{ID: in.from, OK: true}, nil
	case message.TypeRename:
		return t.receiveRename(in, s)
	case message.TypeRefusal:
		r, err := message.DecodeRefusal(in.payload)
		if err != nil || r.ID != s.sending || s.sending == 0 {
			return nil, err
		}
		s.sending = 0
		return replica.Acked{ID: in.from}, nil
	case message.TypeOffer:
		o, err := message.DecodeOffer(in.payload)
		if err == nil && s.granted > 0 && o.Bytes() <= s.granted {
			t.Exchange.Offered(o)
		}
		s.granted = 0
		return nil, err
	case message.TypeWant:
		w, err := message.DecodeWant(in.payload)
		if err != nil {
			return nil, err
		}
		if refusal := t.Exchange.Serve(ctx, in.session, in.from, w, s.serving); refusal != nil {
			t.sendSoon(in.from, s, message.TypeDone, refusal)
		}
		return nil, nil
	case message.TypeRelay:
		if _, err := message.DecodeRelay(in.payload); err != nil {
			return nil, err
		}
		return replica.RelayAsked{ID: in.from}, nil
	case message.TypeSums:
		m, err := message.DecodeSums(in.payload)
		if err != nil {
			return nil, err
		}
		return replica.Sums{From: in.from, Sums: m.Sums}, nil
	case message.TypeDiffer:
		m, err := message.DecodeDiffer(in.payload)
		if err != nil {
			return nil, err
		}
		return replica.Differ{From: in.from, Leaves: m.Leaves, Empty: m.Empty}, nil
	case message.TypeDone:
		d, err := message.DecodeDone(in.payload)
		if err != nil {
			return nil, err
		}
		t.Exchange.Batches.Answered(in.from, d)
		return nil, nil
	case message.TypeAsk:
		q, err := message.DecodeAsk(in.payload)
		if err != nil {
			return nil, err
		}
		return nil, t.asked(ctx, in.from, q, s)
	case message.TypeReply:
		r, err := message.DecodeReply(in.payload)
		if err != nil {
			return nil, err
		}
		t.asks.end(in.from, r, nil)
		return nil, nil
	}
	return nil, fmt.Errorf("%w: frame type %d", shell.ErrProtocol, in.typ)
}

// maxBegins bounds how often a peer may begin a tree in one session, since each time it can demand the
// whole index.
const maxBegins = 1000
