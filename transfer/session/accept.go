package session

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"time"

	"github.com/clsync/clsync/signature/clock"
	"github.com/clsync/clsync/transfer/trust"
)

// acceptLoop takes connections until the Hub ends. Running out of descriptors is
// no reason to end.
func (h *Hub) acceptLoop() error {
	pause := 5 * time.Millisecond
	for {
		raw, err := h.ln.Accept()
		if h.ctx.Err() != nil {
			if err == nil {
				_ = raw.Close()
			}
			return nil
		}
		if errors.Is(err, net.ErrClosed) {
			return fmt.Errorf("accept peers: %w", err)
		}
		if err != nil {
			if _, ok := h.reports.first(clock.Now(), "accept"); ok {
				h.log.Warn("accept", "err", err)
			}
			select {
			case <-h.ctx.Done():
			case <-time.After(pause):
			}
			pause = min(2*pause, time.Second)
			continue
		}
		pause = 5 * time.Millisecond
		h.counts.accepted.Add(1)
		ip := remoteIP(raw)
		h.mu.Lock()
		member := slices.Contains(slices.Collect(maps.Values(h.addrs)), ip)
		h.mu.Unlock()
		leave, ok := h.limiter.enter(clock.Now(), ip, member)
		if !ok {
			h.counts.turnedAway.Add(1)
			_ = raw.Close()
			continue
		}
		if !h.spawn(func() { defer leave(); h.receive(raw, leave) }) {
			leave()
			_ = raw.Close()
		}
	}
}

// receive takes a connection from TLS to its session or streams.
func (h *Hub) receive(raw net.Conn, leave func()) {
	wire := newConn(raw)
	c := tls.Server(wire, h.cfg.Identity.TLSServer())
	addr := raw.RemoteAddr().String()
	done := context.AfterFunc(h.ctx, func() { _ = raw.Close() })
	defer done()
	p, err := h.handshake(h.ctx, c)
	if err != nil {
		h.counts.handshakes.Add(1)
		h.refuse(addr, Peer{}, explain(err))
		_ = raw.Close()
		return
	}
	if err := c.SetDeadline(clock.Now().Add(h.cfg.HandshakeTimeout)); err != nil {
		_ = raw.Close()
		return
	}
	var preface [1]byte
	if _, err := c.Read(preface[:]); err != nil {
		h.counts.handshakes.Add(1)
		h.refuse(addr, p, explain(err))
		_ = raw.Close()
		return
	}
	err = h.admit(p)
	switch preface[0] {
	case prefaceControl:
		if err == nil {
			err = h.greetAccepted(c, p)
		}
		if err != nil {
			h.turnDown(c, declineFrame(err))
		}
		if errors.Is(err, errDuplicate) { // not an error
			_ = raw.Close()
			return
		}
	case prefaceStream:
		if err == nil {
			err = h.serve(c, wire, p, leave)
		}
		if err != nil {
			h.turnDown(c, rejectChunk(err.Error()))
		}
	case prefaceLent:
		if err == nil {
			err = h.acceptLent(c, wire, p)
		}
		if err == nil {
			leave()
			return
		}
	default:
		err = fmt.Errorf("%w: preface %#02x", ErrFrame, preface[0])
	}
	if err != nil {
		h.counts.refused.Add(1)
		h.refuse(addr, p, err)
		_ = raw.Close()
	}
}

// handshake does the TLS handshake and identifies the peer.
func (h *Hub) handshake(ctx context.Context, c *tls.Conn) (Peer, error) {
	ctx, cancel := context.WithTimeout(ctx, h.cfg.HandshakeTimeout)
	defer cancel()
	if err := c.HandshakeContext(ctx); err != nil {
		return Peer{}, err
	}
	cs := c.ConnectionState()
	id, name, err := trust.PeerOf(cs)
	return Peer{ID: id, Name: name, Protocol: cs.NegotiatedProtocol, Observer: trust.IsObserver(cs)}, err
}

// admit tells whether a member is let in, and pins its name.
func (h *Hub) admit(p Peer) error {
	if p.ID == h.self {
		return errSelf
	}
	h.admitting.Lock()
	defer h.admitting.Unlock()
	_, met := h.cfg.Nodes.Get(p.ID)
	if h.cfg.Admits != nil {
		if err := h.cfg.Admits(p, met); err != nil {
			return err
		}
	}
	now := clock.Now()
	err := h.cfg.Nodes.Admit(now, p.Name, p.ID)
	if err == nil && !met && h.cfg.Met != nil {
		h.cfg.Met(p)
	}
	if errors.Is(err, trust.ErrOtherName) && h.session(p.ID) == nil { // with a live session it is a clone, not a rename
		if err = h.cfg.Nodes.Rename(now, p.Name, p.ID); err == nil {
			h.log.Info("node has another name now", "peer", p.Name, "node", p.ID.String())
		}
	}
	return err
}
