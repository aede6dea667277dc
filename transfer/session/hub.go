package session

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"sync"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/clock"
)

var (
	errSelf        = errors.New("that is ourselves")
	errQuarantined = errors.New("dropped not long ago")
	errTooMany     = errors.New("too many peers")
	errStopped     = errors.New("stopped")
)

// A Hub has this node's sessions. Its methods may be called from many goroutines.
type Hub struct {
	cfg      Config
	log      *slog.Logger
	self     signature.NodeID
	instance instance
	ln       net.Listener
	listen   netip.AddrPort

	counts  counters
	reports reports
	limiter limiter
	poke    chan struct{} // capacity 1: the address book changed

	ctx    context.Context // of Run
	stop   context.CancelCauseFunc
	events chan<- Event
	wg     sync.WaitGroup

	mu          sync.Mutex
	running     bool
	stopped     bool // nothing may be started any more
	live        map[signature.NodeID]*session
	last        map[signature.NodeID]*session // the latest of each peer, until its Down is delivered
	ended       map[signature.NodeID]sessionID
	number      uint64                          // of the last session that we decided on
	twins       map[signature.NodeID]twin       // of peers with a live session
	addrs       map[signature.NodeID]netip.Addr // of the last session, also one that has ended
	changed     chan struct{}                   // closed and replaced when live changes
	addressBook addressBook
	strikes     map[signature.NodeID]strikes
	dialling    int

	admitting sync.Mutex // so that a node that dials and is dialled at once is new only once
}

// New makes a Hub and listens, so that Addr is known. Run or Close must follow.
func New(cfg Config) (*Hub, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	cfg.defaults()
	h := &Hub{
		cfg: cfg, log: cfg.Logger, self: cfg.Identity.ID(),
		limiter:     limiter{maxPending: cfg.MaxPending, perAddress: cfg.PerAddress, perSecond: cfg.PerSecond},
		poke:        make(chan struct{}, 1),
		live:        map[signature.NodeID]*session{},
		last:        map[signature.NodeID]*session{},
		ended:       map[signature.NodeID]sessionID{},
		twins:       map[signature.NodeID]twin{},
		addrs:       map[signature.NodeID]netip.Addr{},
		changed:     make(chan struct{}),
		addressBook: addressBook{min: cfg.BackoffMin, max: cfg.BackoffMax, byAddr: map[string]*peerAddr{}},
		strikes:     map[signature.NodeID]strikes{},
	}
	h.ctx, h.stop = context.WithCancelCause(context.Background())
	var err error
	if h.instance, err = newInstance(); err != nil {
		return nil, err
	}
	if h.ln, err = net.Listen("tcp", cfg.Listen); err != nil {
		return nil, fmt.Errorf("listen for peers: %w", err)
	}
	h.listen = h.ln.Addr().(*net.TCPAddr).AddrPort()
	return h, nil
}

// Addr returns where the Hub listens.
func (h *Hub) Addr() net.Addr { return h.ln.Addr() }

// Close ends the Hub: Run returns. It is also for a Hub that never ran.
func (h *Hub) Close() error {
	h.stop(errStopped)
	err := h.ln.Close()
	if errors.Is(err, net.ErrClosed) {
		return nil
	}
	return err
}

// Run accepts, dials and delivers events until ctx ends, and then closes events. It runs once. A session
// stops reading until its event is received. So the receiver must be prompt and must not wait for the
// Hub; Send, Drop, Meet and Forget never wait. After ctx has ended, events may be dropped.
func (h *Hub) Run(ctx context.Context, events chan<- Event) error {
	h.mu.Lock()
	if h.running {
		h.mu.Unlock()
		return errors.New("session: Run was called twice")
	}
	h.running, h.events = true, events
	h.mu.Unlock()
	defer close(events)

	end := context.AfterFunc(ctx, func() { h.stop(context.Cause(ctx)) })
	defer end()
	closeListener := context.AfterFunc(h.ctx, func() { _ = h.ln.Close() })
	defer closeListener()

	h.spawn(h.dialLoop)
	err := h.acceptLoop()
	h.stop(errStopped)
	_ = h.ln.Close()

	h.mu.Lock()
	h.stopped = true
	for _, s := range h.live {
		s.end(errStopped)
	}
	h.mu.Unlock()
	h.wg.Wait()
	return err
}

// spawn runs f in a goroutine that Run waits for. After Run's end it does not.
func (h *Hub) spawn(f func()) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.stopped {
		return false
	}
	h.wg.Go(f)
	return true
}

func (h *Hub) emit(ev Event) {
	if h.ctx.Err() != nil {
		return // select would choose by chance, and might deliver a Down whose Up it has dropped
	}
	select {
	case h.events <- ev:
	case <-h.ctx.Done():
	}
}

// Send queues a frame of a type below 0xf0 for a peer. It never waits: ErrFull
// says that the peer does not keep up, ErrDisconnected that it has no session. The payload
// must not be changed afterwards. A nil error does not say that it arrives.
func (h *Hub) Send(to signature.NodeID, typ byte, payload []byte) error {
	return h.send(to, typ, payload, false)
}

// SendUrgent is Send for a frame that overtakes those of Send which still wait.
func (h *Hub) SendUrgent(to signature.NodeID, typ byte, payload []byte) error {
	return h.send(to, typ, payload, true)
}

func (h *Hub) send(to signature.NodeID, typ byte, payload []byte, urgent bool) error {
	if typ >= firstOwnType || len(payload) > MaxPayload {
		return fmt.Errorf("send %d bytes of type %#02x: %w", len(payload), typ, ErrFrame)
	}
	s := h.session(to)
	if s == nil {
		return ErrDisconnected
	}
	return s.queue.put(frame{typ, payload}, urgent)
}

func (h *Hub) session(id signature.NodeID) *session {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.live[id]
}

// Peers returns who has a session.
func (h *Hub) Peers() []Peer {
	h.mu.Lock()
	defer h.mu.Unlock()
	out := make([]Peer, 0, len(h.live))
	for _, s := range h.live {
		out = append(out, s.peer)
	}
	return out
}

// Drop ends the session with a peer that violated the protocol, and quarantines it, longer
// each time. A frame that was read already may still be delivered.
func (h *Hub) Drop(id signature.NodeID, reason error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.strike(clock.Now(), id, reason)
	if s := h.live[id]; s != nil {
		s.end(fmt.Errorf("%w: %w", ErrDropped, reason))
	}
}
