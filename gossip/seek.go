package gossip

import (
	"context"
	"errors"
	"log/slog"
	"math/rand/v2"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/clsync/clsync/gossip/why"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/clock"
)

const (
	maxUnreachable = 64 // former members that are tried at their last address
	maxFound       = 64 // nodes that multicast has heard
	maxJoins       = 8  // at a time
)

// A target is an address to join.
type target struct {
	id          signature.NodeID // zero for a seed
	seed        string           // host and port as configured; else empty
	addrs       []netip.AddrPort // of a seed: as last resolved
	unreachable bool
	next        time.Time
	wait        time.Duration // the last back-off
	busy        bool

	why     *failure                // for a seed: why the last attempt failed; nil: it succeeded
	failing time.Time               // the first failure since the last success
	tried   bool                    // an attempt has finished
	told    map[why.Cause]time.Time // when each cause was logged since the last success; a dead host causes two in turn
}

// A seeker joins seeds, nodes found by multicast, and unreachable members, until they are members.
// memberlist forgets dead nodes after a while and would never find them again by itself.
type seeker struct {
	log     *slog.Logger
	pace    pace
	port    uint16 // of seeds without one
	join    func(signature.NodeID, netip.AddrPort) error
	member  func(signature.NodeID) bool
	present func(netip.AddrPort) bool // a member, or this node, is there
	lookup  func(ctx context.Context, host string) ([]netip.Addr, error)

	sessionPort uint16
	strangers   *strangers

	mu          sync.Mutex
	targets     map[string]*target
	unreachable int
	found       int
	kick        chan struct{} // holds one token after a change
}

func newSeeker(seeds []string, p pace, log *slog.Logger) *seeker {
	s := &seeker{
		log: log, pace: p, strangers: &strangers{},
		targets: map[string]*target{},
		kick:    make(chan struct{}, 1),
		lookup: func(ctx context.Context, host string) ([]netip.Addr, error) {
			return net.DefaultResolver.LookupNetIP(ctx, "ip", host)
		},
	}
	for _, seed := range seeds {
		s.targets["seed "+seed] = &target{seed: seed}
	}
	return s
}

func (s *seeker) signal() {
	select {
	case s.kick <- struct{}{}:
	default:
	}
}

// hear adds a node that multicast has heard, and tells whether there was room.
func (s *seeker) hear(id signature.NodeID, addr netip.AddrPort) bool {
	key := "node " + addr.String()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.targets[key] != nil {
		return true
	}
	if s.found >= maxFound {
		return false
	}
	s.found++
	s.targets[key] = &target{id: id, addrs: []netip.AddrPort{addr}}
	s.signal()
	return true
}

// addUnreachable adds a former member, and tells whether there was room.
func (s *seeker) addUnreachable(id signature.NodeID, addr netip.AddrPort) bool {
	key := "lost " + id.String()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.targets[key] == nil {
		if s.unreachable >= maxUnreachable {
			return false
		}
		s.unreachable++
	}
	s.targets[key] = &target{id: id, addrs: []netip.AddrPort{addr}, unreachable: true, next: clock.Now().Add(s.jitter(s.pace.retryMin))}
	s.signal()
	return true
}

// recheckSeeds schedules a check of all seeds, since one of them may no longer be a member.
func (s *seeker) recheckSeeds() {
	s.mu.Lock()
	defer s.mu.Unlock()
	soon := clock.Now().Add(s.jitter(s.pace.retryMin))
	for _, t := range s.targets {
		if t.seed != "" && !t.busy && t.wait == 0 && soon.Before(t.next) {
			t.next = soon
		}
	}
	s.signal()
}

// retryAll ends every back-off.
func (s *seeker) retryAll() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, t := range s.targets {
		t.next, t.wait = time.Time{}, 0
	}
	s.signal()
}

// forget stops looking for a member that is back or has left.
func (s *seeker) forget(id signature.NodeID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for key, t := range s.targets {
		if t.seed == "" && t.id == id {
			s.remove(key, t)
		}
	}
}

func (s *seeker) remove(key string, t *target) {
	if s.targets[key] != t {
		return
	}
	delete(s.targets, key)
	if t.unreachable {
		s.unreachable--
	} else {
		s.found--
	}
}

func (s *seeker) jitter(d time.Duration) time.Duration {
	return d*3/4 + rand.N(d/2+1)
}

// run joins what is to be joined until ctx ends.
func (s *seeker) run(ctx context.Context) error {
	var joins errgroup.Group
	joins.SetLimit(maxJoins)
	timer := time.NewTimer(0)
	defer timer.Stop()
	for ctx.Err() == nil {
		timer.Reset(s.start(ctx, &joins))
		select {
		case <-timer.C:
		case <-s.kick:
		case <-ctx.Done():
		}
	}
	return joins.Wait()
}

// start begins all joins that are due and returns the time until the next.
func (s *seeker) start(ctx context.Context, joins *errgroup.Group) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := clock.Now()
	sleep := time.Hour
	for key, t := range s.targets {
		if t.busy {
			continue // it kicks when it is done
		}
		if d := t.next.Sub(now); d > 0 {
			sleep = min(sleep, d)
			continue
		}
		if s.satisfied(t) {
			if t.seed == "" {
				s.remove(key, t)
				continue
			}
			rest := clock.OnBeat(s.pace.check)
			t.wait, t.next = 0, now.Add(rest)
			sleep = min(sleep, rest)
			continue
		}
		// If maxJoins are running, the next to finish wakes the loop.
		t.busy = joins.TryGo(func() error {
			s.attempt(ctx, key, t)
			return nil
		})
	}
	return sleep
}

func (s *seeker) satisfied(t *target) bool {
	if t.seed == "" && s.member(t.id) {
		return true
	}
	return slices.ContainsFunc(t.addrs, s.present)
}

// attempt makes one try to join t and sets the time of the next.
func (s *seeker) attempt(ctx context.Context, key string, t *target) {
	addrs, err := s.resolve(ctx, t)
	if err == nil {
		err = s.joinAny(ctx, t.id, addrs)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	t.busy = false
	if len(addrs) > 0 {
		t.addrs = addrs
	}
	if ctx.Err() == nil {
		s.note(t, key, addrs, err)
	}
	if err != nil {
		t.wait = min(max(2*t.wait, s.pace.retryMin), s.pace.retryMax)
	} else {
		// It may have answered at another address than it advertises. Then it never appears
		// satisfied, and must not be asked all the time.
		t.wait = s.pace.retryMax
	}
	if t.seed == "" && !t.unreachable {
		// A node found by multicast is tried once per beacon.
		s.remove(key, t)
	}
	t.next = clock.Now().Add(s.jitter(t.wait))
	s.signal()
}

const (
	seedWarnAfter = 15 * time.Second // before the log says that a seed cannot be joined: it may be starting
	seedReminder  = time.Hour        // before it says so again
)

// note stores and logs the result of an attempt to join t. s.mu is held.
func (s *seeker) note(t *target, key string, addrs []netip.AddrPort, err error) {
	if err != nil {
		s.log.Debug("join", "peer", key, "err", err)
	}
	if t.seed == "" {
		return
	}
	t.tried = true
	if err == nil {
		if len(t.told) > 0 {
			s.log.Info("seed is joined", "seed", t.seed)
		}
		t.why, t.told = nil, nil
		return
	}
	now := clock.Now()
	if t.why == nil {
		t.failing, t.told = now, map[why.Cause]time.Time{}
	}
	t.why = s.explain(addrs, err)
	if now.Sub(t.failing) >= seedWarnAfter && now.Sub(t.told[t.why.cause]) >= seedReminder {
		t.told[t.why.cause] = now
		s.log.Warn("seed cannot be joined; it is tried again and again", "seed", t.seed, "err", t.why.Error())
	}
}

func (s *seeker) resolve(ctx context.Context, t *target) ([]netip.AddrPort, error) {
	if t.seed == "" {
		return t.addrs, nil
	}
	host, port, err := splitSeed(t.seed, s.port)
	if err != nil {
		return nil, err
	}
	if a, err := netip.ParseAddr(host); err == nil {
		return []netip.AddrPort{netip.AddrPortFrom(a.Unmap(), port)}, nil
	}
	ips, err := s.lookup(ctx, host)
	if err != nil {
		return nil, err
	}
	var addrs []netip.AddrPort
	for _, a := range ips[:min(len(ips), 8)] {
		addrs = append(addrs, netip.AddrPortFrom(a.Unmap(), port))
	}
	return addrs, nil
}

// joinAny joins by the first address that answers. Ours is not asked.
func (s *seeker) joinAny(ctx context.Context, id signature.NodeID, addrs []netip.AddrPort) error {
	err := errors.New("no address")
	for _, a := range addrs {
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if s.present(a) {
			return nil
		}
		if err = s.join(id, a); err == nil {
			return nil
		}
	}
	return err
}
