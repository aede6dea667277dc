package session

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"time"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/clock"
)

const (
	prefaceControl = 1
	prefaceStream  = 2
	prefaceLent    = 3
)

// maxDials bounds the dials under way at once, and how many begin per second.
const maxDials = 16

// Meet says that the peer id, or any peer if id is zero, may be at addr (host:port). An address
// that has worked is dialled, with back-off, whenever its peer is disconnected, until Forget. One
// that never worked is dropped an hour after the last Meet, so callers repeat the call.
func (h *Hub) Meet(id signature.NodeID, addr string) { h.meet(id, addr, h.addressBook.meet) }

// MeetSpare is Meet for an address that the peer does not advertise. It is dialled if the others fail.
func (h *Hub) MeetSpare(id signature.NodeID, addr string) { h.meet(id, addr, h.addressBook.meetSpare) }

func (h *Hub) meet(id signature.NodeID, addr string, note func(time.Time, signature.NodeID, string)) {
	if id == h.self {
		return
	}
	h.mu.Lock()
	note(clock.Now(), id, addr)
	h.mu.Unlock()
	h.wakeDialer()
}

// Forget drops an address, and all addresses of a peer if id is not zero. A live
// session goes on.
func (h *Hub) Forget(id signature.NodeID, addr string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.addressBook.forget(id, addr)
}

// Unreached returns the address at which a disconnected peer was last dialled, and the
// error. The error is nil if the peer was never dialled, or the last dial succeeded.
func (h *Hub) Unreached(id signature.NodeID) (addr string, err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.addressBook.unreached(id)
}

// wakeDialer wakes the dial loop.
func (h *Hub) wakeDialer() {
	select {
	case h.poke <- struct{}{}:
	default:
	}
}

// dialLoop dials the addresses that are due, and closes idle data connections.
func (h *Hub) dialLoop() {
	for h.ctx.Err() == nil {
		now := clock.Now()
		h.mu.Lock()
		due, again := h.due(now)
		h.mu.Unlock()
		for _, at := range due {
			if !h.spawn(func() { h.try(at.addr); h.wakeDialer() }) {
				return
			}
		}
		wait := clock.OnBeat(h.sweep(now))
		if !again.IsZero() {
			wait = min(wait, again.Sub(now))
		}
		timer := time.NewTimer(max(wait, time.Millisecond))
		select {
		case <-timer.C:
		case <-h.poke:
		case <-h.ctx.Done():
		}
		timer.Stop()
	}
}

// due picks the addresses to dial now. h.mu is held.
func (h *Hub) due(now time.Time) ([]*peerAddr, time.Time) {
	var free time.Time // when the first quarantined peer is dialled again
	due, again := h.addressBook.due(now, func(id signature.NodeID) bool {
		until := h.strikes[id].again
		if h.live[id] == nil && now.Before(until) && (free.IsZero() || until.Before(free)) {
			free = until
		}
		return h.live[id] == nil && !now.Before(until)
	})
	if again.IsZero() || !free.IsZero() && free.Before(again) {
		again = free
	}
	for len(due) > maxDials-h.dialling { // later: a dial that ends wakes the loop
		due[len(due)-1].dialing = false
		due = due[:len(due)-1]
	}
	h.dialling += len(due)
	return due, again
}

// try dials one address and notes the result.
func (h *Hub) try(addr string) {
	h.counts.dials.Add(1)
	p, err := h.dial(addr)
	now := clock.Now()
	h.mu.Lock()
	h.dialling--
	switch {
	case err == nil:
		h.addressBook.reached(now, addr, p.ID)
	case errors.Is(err, errSelf):
		h.addressBook.own(now, addr)
	default:
		h.counts.failedDial.Add(1)
		h.addressBook.failed(now, addr, rand.Float64(), err)
	}
	h.mu.Unlock()
	if err != nil && !errors.Is(err, errSelf) && h.ctx.Err() == nil {
		h.refuse(addr, p, err)
	}
}

// dial opens a control connection to addr. It returns nil if the node there has a session
// afterwards, on this connection or another.
func (h *Hub) dial(addr string) (Peer, error) {
	c, _, p, err := h.connect(h.ctx, addr, signature.NodeID{}, 0)
	if err != nil {
		return p, err
	}
	done := context.AfterFunc(h.ctx, func() { hangUp(c) })
	defer done()
	if err = h.admit(p); err == nil {
		err = explain(h.greetDialled(c, p, addr))
	}
	if err != nil {
		hangUp(c)
		if errors.Is(err, errDuplicate) {
			return p, nil
		}
	}
	return p, err
}

// ErrStalled is what a dial meets where large packets get lost: TCP connects by small ones, and TLS begins with a large one.
var ErrStalled = errors.New("it accepts the connection, and then does not answer")

// connect dials and does the TLS handshake. If within is not zero, it bounds the TCP connect.
func (h *Hub) connect(ctx context.Context, addr string, expect signature.NodeID, within time.Duration) (*tls.Conn, *conn, Peer, error) {
	ctx, cancel := context.WithTimeout(ctx, h.cfg.HandshakeTimeout)
	defer cancel()
	d := net.Dialer{Timeout: within}
	raw, err := d.DialContext(ctx, "tcp", addr)
	if err != nil {
		return nil, nil, Peer{}, err
	}
	wire := newConn(raw)
	c := tls.Client(wire, h.cfg.Identity.TLSClient(expect))
	p, err := h.handshake(ctx, c)
	if err == nil {
		err = c.SetDeadline(clock.Now().Add(h.cfg.HandshakeTimeout))
	}
	if err != nil {
		_ = raw.Close()
		if errors.Is(err, context.DeadlineExceeded) {
			err = ErrStalled
		}
		return nil, nil, p, fmt.Errorf("meet %s: %w", addr, explain(err))
	}
	return c, wire, p, nil
}
