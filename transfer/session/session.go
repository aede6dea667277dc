package session

import (
	"bufio"
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/netip"
	"os"
	"sync"
	"time"

	"github.com/clsync/clsync/signature/clock"
	"github.com/clsync/clsync/transfer/trust"
)

const (
	controlBuffer = 16 << 10
	// byeTime is the timeout for sending the last frame to a peer.
	byeTime = 500 * time.Millisecond
	// If a peer keeps sending but reads nothing for stallTimes * DeadAfter, its session ends.
	stallTimes = 6
)

// A session is one control connection that was kept. It has three goroutines: run, which
// delivers Up and Down, and the reader and the writer that run waits for.
type session struct {
	hub       *Hub
	c         *tls.Conn
	br        *bufio.Reader
	ip        netip.Addr
	peer      Peer
	at        string // where its streams are dialled
	said      hello
	sessionID sessionID
	first     []byte   // to be written before all else
	prev      *session // its Down is delivered before our Up
	queue     *queue

	pinged chan struct{} // capacity 1: the peer has pinged

	// Owned by the writer.
	wrote   time.Time
	stalled bool // see Down

	ctx     context.Context
	cancel  context.CancelCauseFunc
	up      chan struct{} // closed when Up was delivered
	done    chan struct{} // closed when all events were delivered
	dropped bool          // no longer live; under hub.mu

	streams streams
}

func newSession(h *Hub, k candidate, t sessionID, first []byte) *session {
	s := &session{
		hub: h, c: k.c, br: k.br, peer: k.peer, at: cmp.Or(k.at, k.peer.Addr), said: k.said, sessionID: t, first: first,
		ip:     remoteIP(k.c.NetConn().(*conn).Conn),
		queue:  newQueue(h.cfg.QueueFrames, h.cfg.QueueBytes),
		pinged: make(chan struct{}, 1),
		up:     make(chan struct{}), done: make(chan struct{}),
	}
	s.ctx, s.cancel = context.WithCancelCause(h.ctx)
	s.streams.init(h.cfg)
	k.src.s = s
	return s
}

// end makes the session end; the first reason counts.
func (s *session) end(why error) { s.cancel(why) }

// run delivers Up, runs the reader and the writer until the session ends, and delivers Down.
func (s *session) run() {
	h := s.hub
	defer close(s.done)
	began := clock.Now()
	stop := context.AfterFunc(s.ctx, func() {
		// The reader ends now; the writer gets time to send bye.
		_ = s.c.SetReadDeadline(time.Unix(1, 0))
		_ = s.c.SetWriteDeadline(clock.Now().Add(byeTime))
	})
	defer stop()
	if err := s.open(); err != nil {
		s.end(err)
	}
	if s.prev != nil {
		<-s.prev.done
		s.prev = nil
	}
	told := s.ctx.Err() == nil
	var wg sync.WaitGroup
	if told {
		h.counts.sessions.Add(1)
		h.log.Info("session", "peer", s.peer.Name, "node", s.peer.ID, "addr", s.peer.Addr)
		h.emit(Up{s.peer})
		close(s.up)
		wg.Go(func() { s.end(s.read()) })
		wg.Go(func() { s.end(s.write()) })
	}
	<-s.ctx.Done()
	why := context.Cause(s.ctx)
	s.queue.close()
	h.mu.Lock()
	h.drop(s)
	if errors.Is(why, ErrFrame) {
		h.counts.malformed.Add(1)
		h.strike(clock.Now(), s.peer.ID, why)
	}
	h.mu.Unlock()
	s.streams.end(fmt.Errorf("%w: %w", ErrDisconnected, why))
	wg.Wait()
	hangUp(s.c)
	if told {
		h.log.Info("session ended", "peer", s.peer.Name, "node", s.peer.ID, "err", why)
		h.emit(Down{ID: s.peer.ID, Err: why, Stalled: s.stalled})
	}
	h.mu.Lock()
	if h.last[s.peer.ID] == s {
		delete(h.last, s.peer.ID)
	}
	h.addressBook.disconnected(clock.Now(), s.peer.ID, time.Since(began), why, rand.Float64())
	h.mu.Unlock()
	h.wakeDialer()
}

// open sends the rest of the handshake.
func (s *session) open() error {
	if err := s.c.SetWriteDeadline(clock.Now().Add(s.hub.cfg.HandshakeTimeout)); err != nil {
		return err
	}
	if len(s.first) == 0 {
		return nil
	}
	_, err := s.c.Write(s.first)
	s.first = nil
	return err
}

// A source reads a control connection. Once there is a session, each read times out after
// DeadAfter. Time spent waiting for our own receiver of events does not count against the peer.
type source struct {
	c *tls.Conn
	s *session
}

func (r *source) Read(p []byte) (int, error) {
	if r.s == nil {
		return r.c.Read(p)
	}
	dead := r.s.hub.cfg.DeadAfter
	if err := r.c.SetReadDeadline(clock.Now().Add(dead)); err != nil {
		return 0, err
	}
	if r.s.ctx.Err() != nil { // we may have overwritten the deadline that was to wake us
		return 0, context.Cause(r.s.ctx)
	}
	n, err := r.c.Read(p)
	if errors.Is(err, os.ErrDeadlineExceeded) {
		err = fmt.Errorf("%w for %s", ErrDead, dead)
	}
	return n, err
}

// read delivers the peer's frames until the session ends.
func (s *session) read() error {
	for {
		f, err := readFrame(s.br, maxFrame)
		if err != nil {
			if err == io.EOF {
				return errors.New("peer hung up")
			}
			return fmt.Errorf("read from peer: %w", err)
		}
		switch {
		case f.typ == typePing:
			if s.hub.self.Compare(s.peer.ID) < 0 {
				continue // the answer to ours, for which the writer need not wake
			}
			select {
			case s.pinged <- struct{}{}:
			default:
			}
		case f.typ == typeBye:
			return fmt.Errorf("peer ended the session: %q", f.payload[:min(len(f.payload), MaxReason)])
		case f.typ == typeCall && s.peer.Protocol != trust.FirstALPN:
			s.answerCall()
		case f.typ == typeDecline: // we kept the connection, but the peer refuses it
			return s.declined(declined(f))
		case f.typ >= firstOwnType || len(f.payload) > MaxPayload:
			return fmt.Errorf("%w: %d bytes of type %#02x", ErrFrame, len(f.payload), f.typ)
		default:
			if s.ctx.Err() != nil {
				return context.Cause(s.ctx)
			}
			select {
			case s.hub.events <- Frame{s.peer.ID, f.typ, f.payload, s.ctx}:
			case <-s.ctx.Done():
				return context.Cause(s.ctx)
			}
		}
	}
}

// declined ends a session that the peer refused. Unless it was a duplicate, the peer is quarantined.
func (s *session) declined(why error) error {
	if errors.Is(why, errDuplicate) {
		return why
	}
	h := s.hub
	h.mu.Lock()
	h.strike(clock.Now(), s.peer.ID, why)
	h.mu.Unlock()
	h.refuse(s.peer.Addr, s.peer, why)
	return why
}

// pingAt is when the peer is pinged, if nothing is sent to it until then: after half of
// DeadAfter at the latest. The lower node pings all its peers at the same moments; the
// upper one waits longer, and answers with its own ping. An idle node so wakes once for
// all sessions in which it is the lower one, and once for each other.
func (s *session) pingAt(wrote time.Time) time.Time {
	every := max(s.hub.cfg.DeadAfter/2, time.Millisecond)
	if s.hub.self.Compare(s.peer.ID) > 0 {
		return wrote.Add(every)
	}
	beat := every * 4 / 5
	first := clock.FirstBeat()
	return first.Add((wrote.Sub(first) + beat/4 + beat - 1) / beat * beat)
}

// write sends what is queued, and pings, until the session ends.
func (s *session) write() error {
	bw := bufio.NewWriterSize(deadlineWriter{s}, 64<<10)
	generation := ^uint64(0) // the keys may have changed since the handshake: the first check counts
	s.wrote = clock.Now()
	defer func() { s.noteWrite(clock.Now()) }() // the session may end before the first write after a pause
	ping := time.After(s.pingAt(s.wrote).Sub(s.wrote))
	for {
		for f, ok := s.queue.take(); ok; f, ok = s.queue.take() {
			if err := writeFrame(bw, f); err != nil {
				return fmt.Errorf("write to peer: %w", err)
			}
			s.queue.wrote(f)
			s.noteWrite(clock.Now())
		}
		if err := bw.Flush(); err != nil {
			return fmt.Errorf("write to peer: %w", err)
		}
		due := s.pingAt(s.wrote)
		select {
		case <-s.queue.wake:
			continue
		case <-s.pinged:
			due = s.wrote.Add(s.hub.cfg.DeadAfter / 4)
		case <-ping:
		case <-s.ctx.Done():
			return s.bye(bw)
		}
		if err := s.recheck(&generation); err != nil {
			s.end(err)
			return s.bye(bw)
		}
		now := clock.Now()
		if !now.Before(due) {
			if err := writeFrame(bw, frame{typ: typePing}); err != nil {
				return fmt.Errorf("write to peer: %w", err)
			}
			s.noteWrite(now)
		}
		// Not Reset: a timer that is put off wakes the process at its old time as well.
		ping = time.After(s.pingAt(s.wrote).Sub(now))
	}
}

func (s *session) noteWrite(now time.Time) {
	s.stalled = s.stalled || now.Sub(s.wrote) >= s.hub.cfg.DeadAfter
	s.wrote = now
}

// A deadlineWriter renews the deadline for each write, so a slow peer only has to make progress.
type deadlineWriter struct{ *session }

func (s deadlineWriter) Write(p []byte) (int, error) {
	if err := s.c.SetWriteDeadline(clock.Now().Add(stallTimes * s.hub.cfg.DeadAfter)); err != nil {
		return 0, err
	}
	if s.ctx.Err() != nil { // we may have overwritten the deadline for bye
		if err := s.c.SetWriteDeadline(clock.Now().Add(byeTime)); err != nil {
			return 0, err
		}
	}
	return s.c.Write(p)
}

func (s *session) bye(bw *bufio.Writer) error {
	why := context.Cause(s.ctx)
	text := why.Error()
	if why == context.Canceled { // the peer's operator reads it
		text = "its daemon stops"
	}
	if err := writeFrame(bw, frame{typeBye, []byte(truncate(text))}); err == nil {
		_ = bw.Flush() // the peer finds out anyway
	}
	return why
}

// recheck tells whether the peer is still a member: the operator may have removed
// it, or taken the key out that its certificates come from.
func (s *session) recheck(generation *uint64) error {
	if err := s.hub.cfg.Nodes.Check(s.peer.Name, s.peer.ID); err != nil {
		return err
	}
	now := s.hub.cfg.Identity.Generation()
	if now == *generation {
		return nil
	}
	*generation = now
	s.streams.recheck(s.hub.cfg.Identity)
	return s.hub.cfg.Identity.Verify(s.c.ConnectionState())
}
