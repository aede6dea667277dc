package session

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/transfer/trust"
)

// OpenStream opens a stream to a peer that has a session and waits until it is
// accepted. ctx bounds the stream's whole life. A *Rejected error says what the
// peer says. Where MaxStreams are open, it waits for one to end.
func (h *Hub) OpenStream(ctx context.Context, to signature.NodeID, header []byte) (*Stream, error) {
	st, err := h.openStream(ctx, to, header)
	if err != nil {
		return nil, fmt.Errorf("open stream: %w", err)
	}
	return st, nil
}

func (h *Hub) openStream(ctx context.Context, to signature.NodeID, header []byte) (*Stream, error) {
	s := h.session(to)
	if s == nil {
		return nil, ErrDisconnected
	}
	if ctx.Err() != nil { // it may be that of an earlier session
		return nil, context.Cause(ctx)
	}
	if len(header) > MaxHeader {
		return nil, fmt.Errorf("%w: header of %d bytes", ErrFrame, len(header))
	}
	for {
		st, fresh, err := h.tryStream(ctx, s, header)
		if err == nil {
			h.counts.streams.Add(1)
			if !fresh {
				h.counts.reused.Add(1)
			}
			return st, nil
		}
		// The peer may have just closed an idle connection. Then try the next, and finally
		// a fresh one. That is safe because a stream does nothing before it is accepted.
		var no *Rejected
		if fresh || errors.As(err, &no) || ctx.Err() != nil || s.ctx.Err() != nil {
			return nil, err
		}
	}
}

// tryStream opens a stream on an idle connection or a fresh one.
func (h *Hub) tryStream(ctx context.Context, s *session, header []byte) (st *Stream, fresh bool, err error) {
	t := &s.streams
	select {
	case t.out <- struct{}{}:
	case <-ctx.Done():
		return nil, false, context.Cause(ctx)
	case <-s.ctx.Done():
		return nil, false, fmt.Errorf("%w: %w", ErrDisconnected, context.Cause(s.ctx))
	}
	l := t.take()
	if fresh = l == nil; fresh {
		if l, err = h.openDataConn(ctx, s); err != nil {
			<-t.out
			return nil, fresh, err
		}
	}
	st = newStream(h, l, s.peer, header, func() { <-t.out })
	return st, fresh, st.open(ctx, header)
}

// dialDataConn dials the peer for streams. If we dialled the session, it uses the same address.
func (h *Hub) dialDataConn(ctx context.Context, s *session) (*dataConn, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	stop := context.AfterFunc(s.ctx, func() { cancel(fmt.Errorf("%w: %w", ErrDisconnected, context.Cause(s.ctx))) })
	defer stop()
	var within time.Duration
	if s.peer.Protocol != trust.FirstALPN {
		within = reachIn
	}
	c, wire, _, err := h.connect(ctx, s.at, s.peer.ID, within)
	if err != nil {
		if ctx.Err() != nil {
			err = context.Cause(ctx)
		}
		return nil, err
	}
	_, err = c.Write([]byte{prefaceStream})
	if err == nil {
		err = c.SetDeadline(time.Time{})
	}
	if err != nil {
		hangUp(c)
		return nil, err
	}
	wire.gathering()
	l := newDataConn(c, wire, &s.streams, true)
	if err := s.streams.add(l); err != nil {
		hangUp(c)
		return nil, err
	}
	return l, nil
}
