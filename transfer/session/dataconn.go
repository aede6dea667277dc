package session

import (
	"bufio"
	"crypto/tls"
	"errors"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/clsync/clsync/signature/clock"
	"github.com/clsync/clsync/transfer/trust"
)

var errTooManyStreams = errors.New("too many streams")

// streams are the data connections of one session, of both directions.
type streams struct {
	idleMost int
	inMost   int           // twice MaxStreams: the peer may see one end before we do
	out      chan struct{} // a token per stream that we opened

	mu    sync.Mutex
	why   error // set: the session ended
	conns map[*dataConn]struct{}
	idle  []*dataConn // ours that carry no stream, the latest last
	in    int         // number of connections on which the peer opens streams
	wg    sync.WaitGroup

	dialState dialState
	calls     []chan *dataConn // callers that wait for the peer to dial
	lending   int              // connections that we are dialling because the peer called
}

func (t *streams) init(cfg Config) {
	t.idleMost, t.inMost = cfg.IdleStreams, 2*cfg.MaxStreams
	t.out = make(chan struct{}, cfg.MaxStreams)
	t.conns = map[*dataConn]struct{}{}
}

// A dataConn carries one stream after another. One side opens all of them: the one that
// dialled, or the one that sent the call.
type dataConn struct {
	c     *tls.Conn
	wire  *conn
	r     *bufio.Reader
	of    *streams
	ours  bool      // we open its streams
	since time.Time // idle since

	once sync.Once
	dead chan struct{}
	why  error // set before dead is closed
}

func newDataConn(c *tls.Conn, wire *conn, of *streams, ours bool) *dataConn {
	return &dataConn{c: c, wire: wire, r: bufio.NewReaderSize(c, 16<<10), of: of, ours: ours, dead: make(chan struct{})}
}

// fail closes the connection; the first reason counts.
func (l *dataConn) fail(why error) {
	l.once.Do(func() {
		l.why = why
		close(l.dead)
		if l.c != nil {
			hangUp(l.c)
		}
		l.of.remove(l)
	})
}

// cause returns the reason given to fail, if any, in place of the I/O error err.
func (l *dataConn) cause(err error) error {
	select {
	case <-l.dead:
		return l.why
	default:
		return err
	}
}

func (t *streams) add(l *dataConn) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.why != nil {
		return t.why
	}
	if !l.ours {
		if t.in >= t.inMost {
			return errTooManyStreams
		}
		t.in++
		t.wg.Add(1)
	}
	t.conns[l] = struct{}{}
	return nil
}

func (t *streams) remove(l *dataConn) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if _, ok := t.conns[l]; !ok {
		return
	}
	delete(t.conns, l)
	if !l.ours {
		t.in--
	}
	t.idle = slices.DeleteFunc(t.idle, func(o *dataConn) bool { return o == l })
}

// take returns the most recently used idle connection, or nil.
func (t *streams) take() *dataConn {
	t.mu.Lock()
	defer t.mu.Unlock()
	n := len(t.idle)
	if n == 0 {
		return nil
	}
	l := t.idle[n-1]
	t.idle = t.idle[:n-1]
	return l
}

// free keeps a connection for the next stream, or closes it.
func (t *streams) free(l *dataConn) {
	t.mu.Lock()
	keep := t.why == nil && len(t.idle) < t.idleMost
	if keep {
		l.since = clock.Now()
		t.idle = append(t.idle, l)
	}
	t.mu.Unlock()
	if !keep {
		l.fail(io.EOF)
	}
}

// pick returns the connections that ok accepts.
func (t *streams) pick(ok func(*dataConn) bool) (out []*dataConn) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for l := range t.conns {
		if ok(l) {
			out = append(out, l)
		}
	}
	return out
}

// expire closes the connections that have been idle for after, and says when to call again.
// They leave the idle list first, so that no stream can take one meanwhile.
func (t *streams) expire(now time.Time, after time.Duration) (next time.Duration) {
	t.mu.Lock()
	var old []*dataConn
	next = after
	t.idle = slices.DeleteFunc(t.idle, func(l *dataConn) bool {
		if left := after - now.Sub(l.since); left > 0 {
			next = min(next, left)
			return false
		}
		old = append(old, l)
		return true
	})
	t.mu.Unlock()
	for _, l := range old {
		l.fail(io.EOF)
	}
	return next
}

// end ends all streams and waits until no more Incoming events can come.
func (t *streams) end(why error) {
	t.mu.Lock()
	t.why = why
	t.mu.Unlock()
	for _, l := range t.pick(func(*dataConn) bool { return true }) {
		l.fail(why)
	}
	t.wg.Wait()
}

// recheck ends the streams whose peers came with a key that is no longer accepted.
func (t *streams) recheck(id *trust.Identity) {
	for _, l := range t.pick(func(l *dataConn) bool { return id.Verify(l.c.ConnectionState()) != nil }) {
		l.fail(trust.ErrStranger)
	}
}

// sweep closes data connections that have been idle too long, and says when to sweep again.
func (h *Hub) sweep(now time.Time) time.Duration {
	h.mu.Lock()
	var all []*session
	for _, s := range h.live {
		all = append(all, s)
	}
	h.mu.Unlock()
	next := h.cfg.IdleFor
	for _, s := range all {
		next = min(next, s.streams.expire(now, h.cfg.IdleFor))
	}
	return next
}

// arrived reports whether more has come than was read, as far as that is known without asking the kernel.
func (l *dataConn) arrived() bool { return l.r.Buffered() > 0 || l.wire.r.Buffered() > 0 }
