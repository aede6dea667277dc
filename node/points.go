package node

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/clsync/clsync/node/point"
	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/node/unit"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/clock"
	"github.com/clsync/clsync/transfer/disk"
)

// This file finds out which units run here with points, and when the next one of each is due.
// points_make.go makes one; node/replica/point.go says how they work.

const (
	runsEvery    = 2 * time.Second // how often the hook running is asked about a unit with points
	lastPatience = time.Minute     // for a unit that has stopped to come to rest
)

var errPreempted = errors.New("something else with the unit has gone first")

// pointMakers has one maker for each unit of a tree that was asked about.
type pointMakers struct {
	mu     sync.Mutex
	of     map[unit.Name]*pointMaker
	staged []disk.StagedFile // of points that were landing when the last life ended
	saved  uint64            // Core.PointsChanged as it is on disk; of the tree's goroutine
}

// A pointMaker makes the points of one unit. While that runs here it has a goroutine.
type pointMaker struct {
	t    *tree
	unit unit.Name
	view atomic.Pointer[point.View]

	// changing is held from asking whether the unit runs until the core was told of a change.
	changing sync.Mutex
	active   atomic.Bool   // the core was told that it runs
	watched  bool          // it has a goroutine; guarded by changing
	mute     time.Duration // until then the hook is not asked, since it did not answer; likewise

	mu       sync.Mutex // guards the rest
	paused   int
	cancel   context.CancelCauseFunc // of the goroutine's work under way
	idle     chan struct{}           // closed when that has ended
	clean    int64                   // as point.Sync has it
	synced   point.Sync              // the last one
	frozen   bool                    // by a point, and not thawed yet
	pace     point.Pace
	interval time.Duration // as the last point has announced it
	still    time.Duration // the last freeze
	lead     time.Duration // how long it took until it had landed: the next is begun that much before it is due
	safe     time.Time     // the latest moment that another node has
	failure  string        // of the last try
	leftOut  map[signature.NodeID]string
	asked    []signature.NodeID // by the last try
	line     signature.Dot      // likewise
}

func (t *tree) pointMaker(u unit.Name) *pointMaker {
	t.points.mu.Lock()
	defer t.points.mu.Unlock()
	m := t.points.of[u]
	if m == nil {
		m = &pointMaker{t: t, unit: u, clean: point.Now() - int64(clock.SinceBoot())}
		t.points.of[u] = m
	}
	return m
}

// noPoints says why the units of the tree have no points; empty: they have.
func (t *tree) noPoints() string {
	switch c := t.cfg.Load(); {
	case c.Units.None() || c.PointInterval == 0:
		return "point_interval is 0"
	case c.ReceiveOnly:
		return "the tree is receive_only"
	case !t.hooked(hookFreeze) || !t.hooked(hookThaw):
		return "the tree has no hooks freeze and thaw"
	case !c.Lease && !t.hooked(hookRunning):
		return "the tree has neither leases nor the hook running"
	}
	return ""
}

// runs tells whether the unit runs here with points, and whether it stands frozen.
func (m *pointMaker) runs(ctx context.Context) (runs, frozen bool, err error) {
	t := m.t
	if t.cfg.Load().Lease && !t.leaseHeld(m.unit) || t.noPoints() != "" {
		return false, false, nil
	}
	if !t.hooked(hookRunning) {
		return true, false, nil
	}
	runs, says, err := t.askRunning(ctx, m.unit)
	return runs, bytes.EqualFold(bytes.TrimSpace(says), []byte("frozen")), err
}

// noticeStarts tells the core that a unit runs before it takes in the first change of it.
func (t *tree) noticeStarts(ctx context.Context, seen []replica.InspectResult) {
	units := t.cfg.Load().Units
	if units.None() {
		return
	}
	changed := map[unit.Name]bool{}
	for _, s := range seen {
		l := s.Found
		differs := l.Err == nil && !l.Unchanged && l.Sig != s.Task.OnDisk && (l.Sig.Exists() || s.Task.OnDisk.Exists())
		if u, ok := units.Of(s.Task.Path); ok && (differs || s.Later > 0) {
			changed[u] = true
		}
	}
	if len(changed) == 0 || t.noPoints() != "" {
		return
	}
	for u := range changed {
		t.pointMaker(u).noticeStart(ctx)
	}
}

// noticeStart begins to make points if the unit runs. ctx is that of the tree.
func (m *pointMaker) noticeStart(ctx context.Context) {
	m.changing.Lock()
	defer m.changing.Unlock()
	if m.isActive() || clock.SinceBoot() < m.mute {
		return
	}
	// All looks of the tree wait for the answer.
	limited, cancel := context.WithTimeout(ctx, 5*runsEvery)
	defer cancel()
	runs, _, err := m.runs(limited)
	if err != nil && limited.Err() != nil {
		m.mute = clock.SinceBoot() + lastPatience
	}
	if !runs {
		return
	}
	if m.t.cfg.Load().Lease {
		m.t.tellAuthority(ctx, string(m.unit))
	}
	m.t.post(ctx, replica.Started{Unit: string(m.unit), Fresh: m.t.ready.Load(), Interval: m.wanted()})
	m.locked(func() { m.safe = clock.Now() })
	m.activate(ctx)
}

// activate is called with changing held.
func (m *pointMaker) activate(ctx context.Context) {
	m.locked(func() { m.failure, m.leftOut, m.asked = "", map[signature.NodeID]string{}, nil })
	m.active.Store(true)
	if !m.watched {
		m.watched = true
		m.t.background.Go(func() error { m.watch(ctx); return nil })
	}
}

func (m *pointMaker) locked(f func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	f()
}

func (m *pointMaker) wanted() time.Duration { return time.Duration(m.t.cfg.Load().PointInterval) }

// watch makes points for as long as the unit runs.
func (m *pointMaker) watch(ctx context.Context) {
	m.unlessPaused(ctx, func(ctx context.Context) { m.failed(m.thaw(ctx)) })
	for rest := min(runsEvery, m.wanted()); wait(ctx, rest); {
		rest = runsEvery
		m.unlessPaused(ctx, func(ctx context.Context) { rest = m.tend(ctx) })
		m.changing.Lock()
		m.watched = m.isActive()
		over := !m.watched
		m.changing.Unlock()
		if over {
			return
		}
	}
}

// tend does what is due, and returns for how long nothing will be.
func (m *pointMaker) tend(ctx context.Context) time.Duration {
	if !m.isActive() || m.failed(m.thaw(ctx)) {
		return runsEvery
	}
	runs, frozen, err := m.runs(ctx)
	switch {
	case err != nil:
	case !runs:
		err = m.noticeStop(ctx)
	case frozen:
		err = errors.New("somebody else has frozen it, and a point would thaw it")
	default:
		var left time.Duration
		if left, err = m.untilDue(ctx); err == nil && left > 0 {
			return min(left, runsEvery)
		} else if err == nil {
			if err = m.make(ctx); err == nil {
				return 0
			}
		}
	}
	if ctx.Err() == nil {
		m.failed(err)
	}
	return runsEvery
}

// untilDue says in how long the next point is to be begun. One that has failed, and a peer that
// has come or has none of the present line, wait no longer than the pace demands.
func (m *pointMaker) untilDue(ctx context.Context) (time.Duration, error) {
	peers, line, err := m.t.pointPeers(ctx, m.unit)
	m.mu.Lock()
	defer m.mu.Unlock()
	m.asked = slices.DeleteFunc(m.asked, func(id signature.NodeID) bool { return !slices.Contains(peers, id) })
	if err != nil || len(peers) == 0 || !m.t.ready.Load() {
		return runsEvery, err
	}
	due := max(m.pace.Due(m.wanted())-m.lead, m.pace.Earliest())
	if m.failure != "" || line != m.line || len(m.asked) < len(peers) {
		due = m.pace.Earliest()
	}
	return due - clock.SinceBoot(), nil
}

// failed notes why there is no new point, if err is an error.
func (m *pointMaker) failed(err error) bool {
	if err == nil {
		return false
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.failure == "" {
		m.t.log.Warn("no point could be made; tried again", "unit", m.unit.Quote(), "err", err)
	}
	m.failure = err.Error()
	return true
}

// noticeStop makes the last point of a unit that has stopped without a word.
func (m *pointMaker) noticeStop(ctx context.Context) error {
	m.reread(ctx)
	for end := clock.SinceBoot() + lastPatience; ctx.Err() == nil; {
		limited, cancel := context.WithTimeout(ctx, runsEvery)
		_, restless := m.t.settle(limited, m.unit, true)
		cancel()
		m.changing.Lock()
		runs, _, err := m.runs(ctx) // it may have been started again
		over := err != nil || runs
		if !over && ctx.Err() == nil && (restless == nil || clock.SinceBoot() > end || m.t.noPoints() != "") {
			over, err = true, m.deactivate(ctx)
		}
		m.changing.Unlock()
		if over {
			return err
		}
	}
	return context.Cause(ctx)
}

// deactivate is called with changing held.
func (m *pointMaker) deactivate(ctx context.Context) error {
	if !m.active.Swap(false) {
		return nil
	}
	m.dropNote()
	_, err := m.t.submit(ctx, replica.Stopped{Unit: string(m.unit)})
	return err
}

// stopped ends the points of a unit that does not run here any more.
func (m *pointMaker) stopped(ctx context.Context) error {
	m.changing.Lock()
	defer m.changing.Unlock()
	return m.deactivate(ctx)
}

// last lists all of a unit that has stopped, as its last point if it had any. It returns what
// this node then knows.
func (m *pointMaker) last(ctx context.Context) (k signature.VersionVector, err error) {
	defer m.pause(ctx)()
	m.reread(ctx)
	if k, err = m.t.settle(ctx, m.unit, true); err != nil {
		return nil, err
	}
	return k, m.stopped(ctx)
}

// reread has the files read again that may have been written through a shared map.
func (m *pointMaker) reread(ctx context.Context) {
	if m.isActive() {
		ev := replica.Reread{Unit: string(m.unit)}
		m.locked(func() { ev.Since, ev.Trusted = m.clean, m.synced.Trusts })
		m.t.post(ctx, ev)
	}
}

// claimed notes that nothing has any file of the unit mapped.
func (m *pointMaker) claimed() {
	if !m.isActive() {
		m.locked(func() { m.clean = point.Sync{Began: point.Now()}.Cleaned() })
	}
}

// pause ends the point that is under way and waits for that, as long as ctx lasts. None begins
// until resume is called.
func (m *pointMaker) pause(ctx context.Context) (resume func()) {
	m.mu.Lock()
	m.paused++
	cancel, idle := m.cancel, m.idle
	m.mu.Unlock()
	if cancel != nil {
		cancel(errPreempted)
		select {
		case <-idle:
		case <-ctx.Done():
		}
	}
	return func() { m.locked(func() { m.paused-- }) }
}

func (m *pointMaker) unlessPaused(ctx context.Context, f func(context.Context)) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	idle, paused := make(chan struct{}), false
	defer close(idle)
	if m.locked(func() { paused, m.cancel, m.idle = m.paused > 0, cancel, idle }); !paused {
		f(ctx)
	}
}

// isActive reports whether the unit runs here with points.
func (m *pointMaker) isActive() bool { return m.active.Load() }

// noteSafe notes that another node has the unit as it was at that time.
func (m *pointMaker) noteSafe(at time.Time) { m.locked(func() { m.safe = at }) }

// makeNow makes a point for a caller that has paused the maker. A failure shows in status.
func (m *pointMaker) makeNow(ctx context.Context) { m.failed(m.make(ctx)) }
