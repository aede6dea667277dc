package node

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"syscall"
	"time"

	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/clock"
	"github.com/clsync/clsync/transfer/message"
	"github.com/clsync/clsync/transfer/session"
)

// inbound takes in a frame, or the begin or end of a session. It returns the event
// that the core is to see, if any.
func (t *tree) inbound(ctx context.Context, in inbound) replica.Event {
	switch {
	case in.up:
		old, next := t.sessions[in.from], &peerSession{serving: new(int), answering: new(int)}
		if old != nil {
			next.serving, next.answering = old.serving, old.answering
		}
		t.endSession(in.from)
		t.sessions[in.from] = next
		h := t.head()
		h.Begin = true
		t.send(in.from, message.TypeHead, h.Encode())
		return replica.PeerDown{ID: in.from} // no cut may go before it has sent its head
	case in.down:
		if t.sessions[in.from] == nil {
			return nil
		}
		t.endSession(in.from)
		t.missing(in.from, clock.Now())
		return replica.PeerDown{ID: in.from}
	}
	s := t.sessions[in.from]
	if s == nil || s.rogue {
		return nil // of a session that has ended, or is about to
	}
	ev, err := t.decode(ctx, in, s)
	if err != nil {
		s.rogue, s.taking, s.held = true, nil, nil
		t.node.rogue(in.from, fmt.Errorf("tree %s: %w", t.name, err))
		return nil
	}
	return ev
}

func (t *tree) endSession(id signature.NodeID) {
	if s := t.sessions[id]; s != nil {
		if s.stream != nil {
			s.stream.stop()
		}
		delete(t.sessions, id)
		t.fetches.abandon(id)
		t.asks.abandon(id)
	}
}

// ErrProtocol is why a session ends whose peer breaks the protocol.
var ErrProtocol = errors.New("protocol broken")

func (t *tree) decode(ctx context.Context, in inbound, s *peerSession) (replica.Event, error) {
	if in.typ != message.TypeHead && in.typ != message.TypeClose && !s.open {
		return nil, nil // sent before the peer knew that we begin anew
	}
	switch in.typ {
	case message.TypeHead:
		h, err := message.DecodeHead(in.payload)
		if err != nil {
			return nil, err
		}
		if err := t.neverMade(h.Known); err != nil {
			t.disowns()
			return nil, err
		}
		if !s.open || h.Begin {
			if h.Begin {
				if s.begins++; s.begins > maxBegins {
					return nil, fmt.Errorf("%w: the tree is begun %d times", ErrProtocol, s.begins)
				}
				t.endSession(in.from)
				s = &peerSession{begins: s.begins, serving: s.serving, answering: s.answering}
				t.sessions[in.from] = s
				t.send(in.from, message.TypeHead, t.head().Encode())
			}
			s.open, s.known, s.braked = true, h.Known, h.Braked
			return replica.PeerUp{ID: in.from, Known: h.Known, Applied: h.Applied, Digest: h.Digest, ReceiveOnly: h.ReceiveOnly, NoPoints: t.node.isFirstRelease(in.from)}, nil
		}
		s.known, s.braked = h.Known, h.Braked
		return replica.HeadIn{ID: in.from, Known: h.Known, Applied: h.Applied, Digest: h.Digest}, nil
	case message.TypeChangeset:
		return t.takePage(in, s)
	case message.TypeClose:
		if _, err := message.DecodeClose(in.payload); err != nil {
			return nil, err
		}
		t.endSession(in.from)
		t.sessions[in.from] = &peerSession{begins: s.begins, serving: s.serving, answering: s.answering}
		return replica.PeerDown{ID: in.from, Left: true}, nil
	case message.TypeAck:
		a, err := message.DecodeAck(in.payload)
		if err == nil && a.Changeset > s.nextCut {
			err = fmt.Errorf("%w: ack of cut %d, of %d sent", ErrProtocol, a.Changeset, s.nextCut)
		}
		if err != nil || a.Changeset != s.sending || s.sending == 0 {
			return nil, err // a late ack of a cut that was given up says nothing
		}
		s.sending = 0
		return replica.Acked{ID: in.from, OK: true}, nil
	case message.TypeWant:
		w, err := message.DecodeWant(in.payload)
		if err != nil {
			return nil, err
		}
		if refusal := t.serve(ctx, in.from, w, s.serving); refusal != nil {
			t.sendSoon(in.from, s, message.TypeDone, refusal)
		}
		return nil, nil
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
		t.fetches.answered(in.from, d)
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
		t.asks.replied(in.from, r)
		return nil, nil
	}
	return nil, fmt.Errorf("%w: frame type %d", ErrProtocol, in.typ)
}

// maxBegins bounds how often a peer begins a tree anew within one session: each time
// it gets all that it says it lacks.
const maxBegins = 1000

// maxCuts bounds what the cuts that are not complete yet take in memory, those of
// all peers together. About two million paths are 1 GiB. A small machine gives half of what it has.
func maxCuts() int {
	var m syscall.Sysinfo_t
	if syscall.Sysinfo(&m) != nil {
		return 1 << 30
	}
	return int(min(1<<30, (uint64(m.Totalram)+uint64(m.Totalswap))*uint64(m.Unit)/2))
}

// takePage keeps a page aside. The last one makes the cut whole.
func (t *tree) takePage(in inbound, s *peerSession) (replica.Event, error) {
	p, err := message.DecodeChangesetPage(in.payload)
	if err != nil {
		return nil, err
	}
	if p.Page == 0 {
		if s.taking != nil || s.held != nil {
			return nil, fmt.Errorf("%w: cut %d begins before the last one has ended", ErrProtocol, p.ID)
		}
		s.taking = &cutIn{id: p.ID, dots: signature.VersionVector{}}
	}
	c := s.taking
	if c == nil || c.id != p.ID || c.nextPage != p.Page {
		return nil, fmt.Errorf("%w: page %d of cut %d out of order", ErrProtocol, p.Page, p.ID)
	}
	debug := t.log.Enabled(context.Background(), slog.LevelDebug)
	for _, l := range p.Paths {
		for _, v := range l.Versions {
			if debug {
				t.log.Debug("told of", "path", l.Path.Quote(), "version", v.Dot.String(), "content", v.Sig.Hash.String(), "peer", t.node.peerName(in.from))
			}
			if v.Dot.Actor == t.actor && v.Dot.Seq > t.core.Seq() {
				return nil, fmt.Errorf("%w: %s lists %v, which this node never made", ErrProtocol, l.Path.Quote(), v.Dot)
			}
			c.dots[v.Dot.Actor] = max(c.dots[v.Dot.Actor], v.Dot.Seq)
		}
		c.weight += 64 + len(l.Path) + replica.Weight(l.Versions)
	}
	for _, u := range p.Units {
		c.weight += 512 + len(u.Name) + 64*(len(u.Divergences)+len(u.Split.Parties)+len(u.Split.Found))
	}
	for _, r := range p.Runs {
		c.weight += 256 + len(r.Unit) + 64*len(r.Point)
	}
	c.Units, c.Runs = append(c.Units, p.Units...), append(c.Runs, p.Runs...)
	if len(c.dots) > signature.MaxActors {
		return nil, fmt.Errorf("%w: a cut of more than %d actors", ErrProtocol, signature.MaxActors)
	}
	c.Paths = append(c.Paths, p.Paths...)
	c.nextPage++
	if !p.Last {
		return nil, t.makeRoom(in.from, s)
	}
	s.taking = nil
	if !p.Known.CoversAll(c.dots) {
		return nil, fmt.Errorf("%w: cut %d lists what its knowledge does not cover", ErrProtocol, p.ID)
	}
	if err := t.neverMade(p.Known); err != nil {
		return nil, err
	}
	c.Known, c.Whole, c.Pruned, c.Since, c.completed = p.Known, p.Whole, p.Pruned, p.Since, clock.Now()
	if _, rests := t.hearsay(in.from, p.Known); rests {
		s.held = c
		return nil, nil
	}
	s.acks = p.ID
	return replica.ChangesetIn{From: in.from, Changeset: c.Changeset}, nil
}

// makeRoom gives up the greatest of the cuts that are not complete where all of them
// together are too much.
func (t *tree) makeRoom(from signature.NodeID, s *peerSession) error {
	sum, most := 0, s
	for id, o := range t.sessions {
		if o.taking == nil {
			continue
		}
		sum += o.taking.weight
		if o.taking.weight > most.taking.weight {
			from, most = id, o
		}
	}
	if sum <= maxCuts() {
		return nil
	}
	err := fmt.Errorf("%w: a cut of %d listings and no end, too big for this node", ErrProtocol, len(most.taking.Paths))
	if most == s {
		return err
	}
	most.rogue, most.taking = true, nil
	t.node.rogue(from, fmt.Errorf("tree %s: %w", t.name, err))
	return nil
}

// neverMade tells whether a peer claims to know changes that this node has never made.
// It lies, or this node's index was put back to an older state, or the node was cloned:
// nothing of the peer may be taken in before a person has looked.
func (t *tree) neverMade(k signature.VersionVector) error {
	if seq := k[t.actor]; seq > t.core.Seq() {
		return fmt.Errorf("%w: peer knows change %d of this node, which has made %d: this node's index was restored or copied, or the peer lies",
			ErrProtocol, seq, t.core.Seq())
	}
	return nil
}

func (t *tree) ack(id signature.NodeID) {
	if s := t.sessions[id]; s != nil {
		t.sendSoon(id, s, message.TypeAck, message.Ack{Tree: t.name, Changeset: s.acks}.Encode())
	}
}

// sendHeads tells all peers what is known and landed, and gossip the same in brief.
func (t *tree) sendHeads() {
	h := t.head()
	frame := h.Encode()
	for id, s := range t.sessions {
		t.sendSoon(id, s, message.TypeHead, frame)
	}
	t.node.announce(t.name, h)
}

// sendTo sends a small frame to a peer, if it has a session.
func (t *tree) sendTo(id signature.NodeID, typ byte, payload []byte) {
	if s := t.sessions[id]; s != nil {
		t.sendSoon(id, s, typ, payload)
	}
}

// sendSoon sends a small frame, now or once there is room for it: a cut on its way
// may fill the peer's queue for as long as it takes.
func (t *tree) sendSoon(id signature.NodeID, s *peerSession, typ byte, payload []byte) {
	s.outbox.put(typ, payload)
	t.flush(id, s)
}

func (t *tree) flush(id signature.NodeID, s *peerSession) {
	err := s.outbox.flush(clock.Now(), func(typ byte, payload []byte) error { return t.node.hub.Send(id, typ, payload) })
	if err != nil {
		t.node.hub.Drop(id, fmt.Errorf("send to peer: %w", err))
	}
}

// send sends the head that begins a tree, which nothing may overtake. A peer that takes
// nothing is dropped: what it missed, it gets at its next session.
func (t *tree) send(id signature.NodeID, typ byte, payload []byte) {
	switch err := t.node.hub.Send(id, typ, payload); {
	case err == nil, errors.Is(err, session.ErrGone):
	default:
		t.node.hub.Drop(id, fmt.Errorf("send to peer: %w", err))
	}
}

// sendCut streams a cut, waiting where the peer's queue is full.
func (t *tree) sendCut(ctx context.Context, c replica.ChangesetOut) {
	s := t.sessions[c.To]
	if s == nil {
		return // its end is on the way to the core
	}
	s.nextCut++
	id := s.nextCut
	s.sending = id
	// A small one goes at once, if there is room. One that must wait, or be cut into
	// pages first, is not the tree's goroutine's to send.
	var late []byte
	if len(c.Changeset.Paths) < smallCut {
		err := message.Pages(t.name, id, c.Changeset, func(b []byte) error {
			if late != nil {
				return session.ErrFull // a second page, after one that must wait
			}
			err := t.node.hub.Send(c.To, message.TypeChangeset, b)
			if errors.Is(err, session.ErrFull) {
				late = b
				return nil
			}
			return err
		})
		if err == nil && late == nil || errors.Is(err, session.ErrGone) {
			return
		}
	}
	st := &cutStream{}
	s.stream = st
	t.background.Go(func() error {
		skip := late // pages before it have gone
		err := message.Pages(t.name, id, c.Changeset, func(b []byte) error {
			if skip != nil && !bytes.Equal(b, skip) {
				return nil
			}
			skip = nil
			return sendPatiently(ctx, func() error {
				return st.send(func() error { return t.node.hub.Send(c.To, message.TypeChangeset, b) })
			})
		})
		// A broken-off cut counts for nothing; the next session begins with another
		// one. If this session has ended already, that is not the peer's fault.
		if err != nil && !errors.Is(err, session.ErrGone) && ctx.Err() == nil {
			t.node.hub.Drop(c.To, fmt.Errorf("cut %d of tree %s could not be sent: %w", id, t.name, err))
		}
		return nil
	})
}

// A cutStream is a cut on its way to a peer: after stop no page of it goes out, not
// even one behind the head that begins the tree anew.
type cutStream struct {
	mu      sync.Mutex
	stopped bool
}

func (s *cutStream) stop() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.stopped = true
}

func (s *cutStream) send(page func() error) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.stopped {
		return session.ErrGone
	}
	return page()
}

// smallCut is the number of listings up to which a cut is sent by the tree's
// goroutine.
const smallCut = 1000

// sendPatiently waits for room in the peer's queue, up to half a minute.
func sendPatiently(ctx context.Context, send func() error) error {
	for start := clock.Now(); ; {
		if ctx.Err() != nil {
			return ctx.Err()
		}
		err := send()
		if !errors.Is(err, session.ErrFull) || time.Since(start) > 30*time.Second {
			return err
		}
		if !wait(ctx, 5*time.Millisecond) {
			return ctx.Err()
		}
	}
}

// sendWaiting sends a frame to a peer. It waits while the queue is full, so the loop must not call it.
func (t *tree) sendWaiting(ctx context.Context, to signature.NodeID, typ byte, frame []byte) error {
	return sendPatiently(ctx, func() error { return t.node.hub.Send(to, typ, frame) })
}

// A peerInfo is the state of a tree's session with one node.
type peerInfo struct {
	Connected    bool
	Open         bool      // it has sent its head, so it has the tree
	Disconnected time.Time // when a session last ended; zero: never
}

// peers returns the nodes that have or had a session. It runs in the loop.
func (t *tree) peers() map[signature.NodeID]peerInfo {
	all := map[signature.NodeID]peerInfo{}
	for id, at := range t.disconnected {
		all[id] = peerInfo{Disconnected: at}
	}
	for id, s := range t.sessions {
		all[id] = peerInfo{Connected: true, Open: s.open, Disconnected: t.disconnected[id]}
	}
	return all
}

// peerUp tells the tree that a session has begun.
func (t *tree) peerUp(id signature.NodeID) { t.frames.push(inbound{from: id, up: true}) }

// peerDown tells the tree that a session has ended.
func (t *tree) peerDown(id signature.NodeID) { t.frames.push(inbound{from: id, down: true}) }

// receiveFrame queues a frame for the loop. Only the node's router calls it.
func (t *tree) receiveFrame(f session.Frame) {
	t.frames.push(inbound{from: f.From, typ: f.Type, payload: f.Payload})
}
