package session

import (
	"bufio"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/clock"
)

// errDuplicate: the two nodes already have a live session.
var errDuplicate = errors.New("another session lives")

// errElsewhere: another process of the same node has a session. That process may have ended
// without our noticing yet.
var errElsewhere = errors.New("another process of this node has a session here, or had one a moment ago")

// ErrClone refuses the later of two processes that run with the same node key.
var ErrClone = errors.New("its key is in use elsewhere as well: a cloned machine. On one of the two stop clsync, change its name in the configuration, remove node.key from its state_dir, and start it again")

// A candidate is a control connection before it is a session.
type candidate struct {
	c    *tls.Conn
	src  *source
	br   *bufio.Reader // of src
	peer Peer
	said hello
	at   string // where we dialled it; empty: the peer has dialled
}

func newCandidate(c *tls.Conn, p Peer) candidate {
	src := &source{c: c}
	return candidate{c: c, src: src, br: bufio.NewReaderSize(src, controlBuffer), peer: p}
}

// greetDialled says hello on a connection we dialled and waits for the answer.
func (h *Hub) greetDialled(c *tls.Conn, p Peer, addr string) (err error) {
	if err := c.SetDeadline(clock.Now().Add(h.cfg.HandshakeTimeout)); err != nil {
		return err
	}
	b, err := h.hello(p)
	if err != nil {
		return err
	}
	if _, err := c.Write(append([]byte{prefaceControl}, b...)); err != nil {
		return err
	}
	defer func() {
		if err != nil {
			h.turnDown(c, declineFrame(err))
		}
	}()
	k := newCandidate(c, p)
	k.at = addr
	if err := k.readHello(); err != nil {
		return err
	}
	if err := h.quarantined(k); err != nil {
		return err
	}
	if h.decides(p.ID) {
		return h.decide(k, nil)
	}
	return h.follow(k)
}

// greetAccepted answers the hello on a connection that the peer dialled.
func (h *Hub) greetAccepted(c *tls.Conn, p Peer) error {
	k := newCandidate(c, p)
	if err := k.readHello(); err != nil {
		return err
	}
	if err := h.quarantined(k); err != nil {
		return err
	}
	b, err := h.hello(p)
	if err != nil {
		return err
	}
	if h.decides(p.ID) {
		return h.decide(k, b)
	}
	if _, err := c.Write(b); err != nil {
		return err
	}
	return h.follow(k)
}

// decides tells whether we, not the peer, decide which connection is kept.
func (h *Hub) decides(id signature.NodeID) bool { return h.self.Compare(id) < 0 }

func (h *Hub) hello(to Peer) ([]byte, error) {
	payload := h.cfg.Hello(to.Protocol)
	if len(payload) > MaxPayload {
		return nil, fmt.Errorf("our hello of %d bytes: %w", len(payload), ErrFrame)
	}
	h.mu.Lock()
	ended := h.ended[to.ID]
	h.mu.Unlock()
	ours := hello{instance: h.instance, listen: h.listen, ended: ended, payload: payload}
	return appendFrame(nil, frame{typeHello, ours.encode()}), nil
}

// readHello reads the peer's hello, or its decline.
func (k *candidate) readHello() error {
	f, err := readFrame(k.br, maxFrame)
	if err != nil {
		return fmt.Errorf("hear hello: %w", err)
	}
	if f.typ != typeHello {
		return declined(f)
	}
	if k.said, err = decodeHello(f.payload); err != nil {
		return err
	}
	ip := remoteIP(k.c.NetConn().(*conn).Conn)
	k.peer.Hello = k.said.payload
	k.peer.Addr = k.said.reach(ip).String()
	return nil
}

// declined reads why the peer does not keep a connection.
func declined(f frame) error {
	if f.typ != typeDecline {
		return fmt.Errorf("%w: type %#02x in the handshake", ErrFrame, f.typ)
	}
	d, err := decodeDecline(f.payload)
	switch {
	case err != nil:
		return err
	case d.duplicate:
		return errDuplicate
	}
	return fmt.Errorf("%w: %q", ErrRefusesUs, d.reason)
}

func declineFrame(why error) []byte {
	d := decline{duplicate: errors.Is(why, errDuplicate), reason: why.Error()}
	return appendFrame(nil, frame{typeDecline, d.encode()})
}

// turnDown tries to tell the peer why its connection is refused. It drains the input,
// because closing with unread data would reset the connection and lose the reason.
func (h *Hub) turnDown(c *tls.Conn, last []byte) {
	if err := c.SetDeadline(clock.Now().Add(byeTime)); err != nil {
		return
	}
	if _, err := c.Write(last); err != nil {
		return
	}
	if err := c.CloseWrite(); err == nil {
		_, _ = io.CopyN(io.Discard, c, 2*maxFrame)
	}
}

// decide keeps or refuses the candidate, as the lower node. first is sent ahead of the keep frame.
func (h *Hub) decide(k candidate, first []byte) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	if err := h.mayKeep(k); err != nil {
		return err
	}
	h.number++
	return h.start(k, sessionID{h.instance, h.number}, appendFrame(first, frame{typeKeep, encodeKeep(h.number)}))
}

// mayKeep tells whether the lower node keeps a candidate. h.mu is held.
func (h *Hub) mayKeep(k candidate) error {
	old := h.live[k.peer.ID]
	if old == nil {
		if len(h.live) >= h.cfg.MaxPeers {
			return errTooMany
		}
		return nil
	}
	if k.said.instance != old.said.instance {
		return h.twin(k)
	}
	if !k.said.ended.covers(old.sessionID) {
		return errDuplicate
	}
	return nil
}

// A twin is another process of a node that has a live session.
type twin struct {
	instance instance
	since    time.Time // when it was first refused
}

// twin refuses a second process of a node while the first has a session. If the first has ended
// unnoticed, its session dies within DeadAfter. If it lasts longer, the second is a clone. h.mu is held.
func (h *Hub) twin(k candidate) error {
	now := clock.Now()
	t := h.twins[k.peer.ID]
	if t.instance != k.said.instance {
		t = twin{k.said.instance, now}
		h.twins[k.peer.ID] = t
	}
	if now.Sub(t.since) > h.cfg.DeadAfter {
		return ErrClone
	}
	return errElsewhere
}

// follow waits for the lower node's decision.
func (h *Hub) follow(k candidate) error {
	f, err := readFrame(k.br, maxFrame)
	if err != nil {
		return fmt.Errorf("hear the verdict: %w", err)
	}
	if f.typ != typeKeep {
		return declined(f)
	}
	number, err := decodeKeep(f.payload)
	if err != nil {
		return err
	}
	t := sessionID{k.said.instance, number}
	h.mu.Lock()
	defer h.mu.Unlock()
	old := h.live[k.peer.ID]
	switch {
	case h.ended[k.peer.ID].covers(t), old != nil && old.sessionID.covers(t):
		return errDuplicate // an older decision that arrived late
	case old != nil && k.said.instance != old.said.instance:
		return h.twin(k)
	case old == nil && len(h.live) >= h.cfg.MaxPeers:
		return errTooMany
	}
	return h.start(k, t, nil)
}

// start begins a session, which replaces the peer's previous one. h.mu is held.
func (h *Hub) start(k candidate, t sessionID, first []byte) error {
	if h.stopped || h.ctx.Err() != nil {
		return errStopped
	}
	id := k.peer.ID
	if old := h.live[id]; old != nil {
		old.end(ErrReplaced)
		h.drop(old)
	}
	s := newSession(h, k, t, first)
	delete(h.twins, id)
	s.prev = h.last[id]
	h.live[id], h.last[id] = s, s
	h.addrs[id] = s.ip
	h.wg.Go(s.run)
	h.addressBook.meetSpare(clock.Now(), id, s.peer.Addr)
	close(h.changed)
	h.changed = make(chan struct{})
	return nil
}

// drop removes s from the live sessions. h.mu is held.
func (h *Hub) drop(s *session) {
	if s.dropped {
		return
	}
	s.dropped = true
	if h.live[s.peer.ID] == s {
		delete(h.live, s.peer.ID)
	}
	if old, ok := h.ended[s.peer.ID]; !ok || old.decider != s.sessionID.decider || old.number < s.sessionID.number {
		h.ended[s.peer.ID] = s.sessionID
	}
}
