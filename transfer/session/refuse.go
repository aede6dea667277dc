package session

import (
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/clock"
	"github.com/clsync/clsync/transfer/trust"
)

// Counts are what a Hub has seen since it began.
type Counts struct {
	Accepted   uint64 // connections taken from the listener
	TurnedAway uint64 // of these, closed at once: too many
	Handshakes uint64 // ended in TLS or in the hello: plain TCP, other protocols, strangers, too slow
	Refused    uint64 // members that are not let in
	Dials      uint64
	FailedDial uint64
	Sessions   uint64 // that came up
	Malformed  uint64 // sessions and streams that ended by bytes that are not of the protocol
	Streams    uint64 // opened by us
	Reused     uint64 // of these, on a connection that had carried another
	Served     uint64 // opened by peers
}

type counters struct {
	accepted, turnedAway, handshakes, refused, dials, failedDial, sessions, malformed, streams, reused, served atomic.Uint64
}

// Counts returns the current counts.
func (h *Hub) Counts() Counts {
	c := &h.counts
	return Counts{
		Accepted: c.accepted.Load(), TurnedAway: c.turnedAway.Load(), Handshakes: c.handshakes.Load(),
		Refused: c.refused.Load(), Dials: c.dials.Load(), FailedDial: c.failedDial.Load(), Sessions: c.sessions.Load(),
		Malformed: c.malformed.Load(), Streams: c.streams.Load(), Reused: c.reused.Load(), Served: c.served.Load(),
	}
}

const (
	reportEvery = 10 * time.Second // one report of one kind from one address
	maxReports  = 256
)

// reports keeps what strangers do from filling the log.
type reports struct {
	mu   sync.Mutex
	last map[string]*report
}

type report struct {
	at      time.Time
	skipped int
}

// first tells whether to report key now, and how many such reports were suppressed before.
func (r *reports) first(now time.Time, key string) (skipped int, ok bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	e := r.last[key]
	if e == nil {
		if len(r.last) >= maxReports {
			for k, e := range r.last {
				if now.Sub(e.at) >= reportEvery {
					delete(r.last, k)
				}
			}
		}
		if len(r.last) >= maxReports {
			return 0, false
		}
		if r.last == nil {
			r.last = map[string]*report{}
		}
		r.last[key] = &report{at: now}
		return 0, true
	}
	if now.Sub(e.at) < reportEvery {
		e.skipped++
		return 0, false
	}
	skipped = e.skipped
	*e = report{at: now}
	return skipped, true
}

// remarkable are the reasons an operator may want to know.
var remarkable = []error{
	trust.ErrOtherKey, trust.ErrOtherName, trust.ErrRemoved, trust.ErrStranger, trust.ErrNodesFull, ErrRefusesUs, ErrClone,
}

// refuse reports why a connection failed.
func (h *Hub) refuse(addr string, p Peer, reason error) {
	host, _, err := net.SplitHostPort(addr)
	if err != nil {
		host = addr
	}
	kind := "other"
	for _, e := range remarkable {
		if errors.Is(reason, e) {
			kind = e.Error()
		}
	}
	skipped, ok := h.reports.first(clock.Now(), host+" "+p.Name+" "+kind)
	if !ok {
		return
	}
	log := h.log.With("addr", addr, "err", reason, "skipped", skipped)
	if kind == "other" {
		log.Debug("connection refused", "peer", p.Name)
		return
	}
	log.Warn("connection refused", "peer", p.Name)
	select {
	case h.events <- Refused{Addr: addr, ID: p.ID, Name: p.Name, Reason: reason}:
	default: // nobody listens just now, and strangers must not hold us up
	}
}

// explain tells what the other side's TLS alert means, where it means anything.
func explain(err error) error {
	var op *net.OpError
	if errors.As(err, &op) && op.Op == "remote error" && strings.Contains(err.Error(), "bad certificate") {
		return fmt.Errorf("%w: %w", ErrRefusesUs, err)
	}
	return err
}

// maxQuarantine is the longest quarantine. After as long again without a Drop, the doubling starts over.
const maxQuarantine = 5 * time.Minute

// quarantineRedial is how often a quarantined peer is dialled. It may have restarted, which
// only its hello shows.
const quarantineRedial = 10 * time.Second

// strikes is the quarantine state of one process of a peer.
type strikes struct {
	n     int
	of    instance
	why   error
	until time.Time
	again time.Time // when it is dialled next
}

// quarantined returns an error if the candidate is in quarantine. A restart of the peer ends that.
func (h *Hub) quarantined(k candidate) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	s, now := h.strikes[k.peer.ID], clock.Now()
	if !now.Before(s.until) {
		return nil
	}
	restarted := s.of != instance{} && s.of != k.said.instance
	if restarted {
		s.until = now // the count stays, so the next quarantine is still longer
	}
	s.again = earlier(s.until, now.Add(quarantineRedial))
	h.strikes[k.peer.ID] = s
	if restarted {
		return nil
	}
	return fmt.Errorf("%w: %w", errQuarantined, s.why)
}

func earlier(a, b time.Time) time.Time {
	if a.Before(b) {
		return a
	}
	return b
}

// strike notes a Drop. h.mu is held.
func (h *Hub) strike(now time.Time, id signature.NodeID, why error) {
	s := h.strikes[id]
	if last := h.last[id]; last != nil {
		s.of = last.said.instance
	}
	s.why = why
	if now.Sub(s.until) > maxQuarantine {
		s.n = 0
	}
	s.n++
	s.until = now.Add(min(maxQuarantine, h.cfg.Quarantine<<min(s.n-1, 20)))
	s.again = earlier(s.until, now.Add(quarantineRedial))
	h.strikes[id] = s
	for old, s := range h.strikes {
		if now.Sub(s.until) > maxQuarantine {
			delete(h.strikes, old)
		}
	}
}
