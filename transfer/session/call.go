package session

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/clock"
	"github.com/clsync/clsync/transfer/trust"
)

// A node that needs a data connection dials the peer. If that fails, as behind a one-way firewall,
// it sends a call: the peer then dials, and lends the connection to the caller for its streams.

const (
	// reachIn is how long a TCP connection may take where the peer can be called instead. A
	// firewall that drops packets answers nothing at all.
	reachIn = 2 * time.Second
	// maxRetryPause is the longest pause after a failure to make a data connection.
	maxRetryPause = time.Minute
)

// ErrNoDataConn is why no stream can be opened to a peer that has a session.
var ErrNoDataConn = errors.New("no connection for contents can be made")

// dialState remembers how data connections to a peer are made. streams.mu guards it.
type dialState struct {
	lent  bool // the peer dials: that worked last
	fails int
	err   error     // of the last try; nil: it worked
	until time.Time // no other try before
}

// openDataConn dials or calls the peer, starting with the way that worked last. If both fail, the
// error is cached for a while, so that not every stream waits for a connection that hangs.
func (h *Hub) openDataConn(ctx context.Context, s *session) (*dataConn, error) {
	t := &s.streams
	began := clock.Now()
	t.mu.Lock()
	w := t.dialState
	t.mu.Unlock()
	if began.Before(w.until) {
		return nil, w.err
	}
	type maker struct {
		lent bool
		make func(context.Context, *session) (*dataConn, error)
	}
	makers := []maker{{false, h.dialDataConn}}
	if s.peer.Protocol != trust.FirstALPN {
		makers = append(makers, maker{true, h.callDataConn})
	}
	if w.lent {
		slices.Reverse(makers)
	}
	var why error
	for _, m := range makers {
		l, err := m.make(ctx, s)
		if err == nil {
			t.mu.Lock()
			t.dialState = dialState{lent: m.lent}
			t.mu.Unlock()
			return l, nil
		}
		if ctx.Err() != nil || s.ctx.Err() != nil {
			return nil, err
		}
		if why == nil || !m.lent { // our own dial error says more than a failed call
			why = err
		}
	}
	h.log.Warn("contents cannot be sent", "peer", s.peer.Name, "addr", s.at, "err", why)
	took := clock.Now().Sub(began)
	t.mu.Lock()
	defer t.mu.Unlock()
	t.dialState.fails++
	t.dialState.err = fmt.Errorf("%w: %w", ErrNoDataConn, why)
	t.dialState.until = clock.Now().Add(min(maxRetryPause, 10*took+time.Second<<min(t.dialState.fails, 6)))
	return nil, t.dialState.err
}

// DataConnError returns the address of a connected peer and the error, if a recent attempt to make a
// data connection to it failed.
func (h *Hub) DataConnError(id signature.NodeID) (addr string, err error) {
	s := h.session(id)
	if s == nil {
		return "", nil
	}
	t := &s.streams
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.dialState.err == nil || clock.Now().Sub(t.dialState.until) > maxRetryPause { // the error is out of date
		return "", nil
	}
	return s.at, t.dialState.err
}

// callDataConn asks a peer to dial us, and waits for the connection.
func (h *Hub) callDataConn(ctx context.Context, s *session) (*dataConn, error) {
	t := &s.streams
	wait := make(chan *dataConn, 1)
	t.mu.Lock()
	t.calls = append(t.calls, wait)
	t.mu.Unlock()
	err := s.queue.put(frame{typ: typeCall}, false)
	if err == nil {
		timer := time.NewTimer(2 * h.cfg.HandshakeTimeout)
		defer timer.Stop()
		select {
		case l := <-wait:
			return l, nil
		case <-timer.C:
			err = errors.New("the peer was asked to dial, and did not reach this node")
		case <-ctx.Done():
			err = context.Cause(ctx)
		case <-s.ctx.Done():
			err = fmt.Errorf("%w: %w", ErrDisconnected, context.Cause(s.ctx))
		}
	}
	t.mu.Lock()
	i := slices.Index(t.calls, wait)
	if i >= 0 {
		t.calls = slices.Delete(t.calls, i, i+1)
	}
	t.mu.Unlock()
	if i < 0 { // it is coming just now
		select {
		case l := <-wait:
			return l, nil
		case <-s.ctx.Done():
		}
	}
	return nil, err
}

// acceptLent accepts a data connection that a peer dialled because we called it.
func (h *Hub) acceptLent(c *tls.Conn, wire *conn, p Peer) error {
	s := h.session(p.ID)
	if s == nil {
		return ErrDisconnected
	}
	if err := c.SetDeadline(time.Time{}); err != nil {
		return err
	}
	t := &s.streams
	t.mu.Lock()
	if len(t.calls) == 0 {
		t.mu.Unlock()
		return errors.New("nobody waits for this connection any more")
	}
	wait := t.calls[0]
	t.calls = t.calls[1:]
	t.mu.Unlock()
	l := newDataConn(c, wire, t, true)
	if err := t.add(l); err != nil {
		return err // the session has ended, and the waiting caller knows that
	}
	wire.gathering()
	wait <- l // buffered for this one value
	return nil
}

// answerCall dials a peer that has sent a call, and serves the streams that it opens there.
func (s *session) answerCall() {
	h, t := s.hub, &s.streams
	t.mu.Lock()
	full := t.lending >= t.inMost
	if !full {
		t.lending++
	}
	t.mu.Unlock()
	if full {
		return // the call will time out
	}
	h.spawn(func() {
		c, wire, _, err := h.connect(s.ctx, s.at, s.peer.ID, 0)
		if err == nil {
			if _, err = c.Write([]byte{prefaceLent}); err != nil {
				hangUp(c)
			}
		}
		t.mu.Lock()
		t.lending--
		t.mu.Unlock()
		if err == nil {
			if err = h.serveDataConn(s, c, wire, 2*h.cfg.IdleFor); err != nil {
				hangUp(c)
			}
		}
		if err != nil && s.ctx.Err() == nil {
			h.log.Warn("no connection can be made for what the peer has to send", "peer", s.peer.Name, "addr", s.at, "err", err)
		}
	})
}
