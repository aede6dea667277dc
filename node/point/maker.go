package point

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/node/shell"
	"github.com/clsync/clsync/node/unit"
	"github.com/clsync/clsync/node/workload"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/clock"
)

var (
	errPreempted = errors.New("something else with the unit has gone first")
	errFrozen    = errors.New("somebody else has frozen it, and a point would thaw it")
)

// A Maker makes the points of one unit. While that runs here it has a goroutine.
type Maker struct {
	ps    *Points
	unit  unit.Name
	view  atomic.Pointer[View]
	ahead atomic.Pointer[baseline] // of ReadAhead; whoever takes it closes it

	// changing is locked from asking whether the unit runs until the core has the answer.
	changing  sync.Mutex
	active    atomic.Bool   // the core was told that it runs
	recorded  atomic.Bool   // by RecordLast, so that a start needs no scan of the whole tree
	watched   bool          // it has a goroutine; guarded by changing
	muteUntil time.Duration // the hook timed out and is not asked until then; likewise

	mu        sync.Mutex // guards the rest
	paused    int
	cancel    context.CancelCauseFunc // of the goroutine's work under way
	idle      chan struct{}           // closed when that has ended
	clean     int64                   // see Sync.Clean
	synced    Sync                    // the last one
	frozen    bool                    // by a point, and not thawed yet
	pace      Pace
	poll      poll
	interval  time.Duration // as the last point has announced it
	frozenFor time.Duration // duration of the last freeze
	lead      time.Duration // how long the last point took; the next begins that much early
	safe      time.Time     // the time of the newest state that another node has
	failure   string        // of the last try
	skipped   map[signature.NodeID]string
	asked     []signature.NodeID // by the last try
	branch    signature.Dot      // likewise
}

// runs reports whether the unit runs here with points, and whether it is frozen.
func (m *Maker) runs(ctx context.Context) (runs, frozen bool, err error) {
	ps := m.ps
	if ps.tree.Config().Lease && !ps.units.LeaseHeld(m.unit) || ps.whyOff() != "" {
		return false, false, nil
	}
	if !ps.tree.HasHook(workload.Running) {
		return true, false, nil
	}
	return ps.hooks.AskRunning(ctx, m.unit)
}

// noticeStart begins to make points if the unit runs. ctx is that of the tree.
func (m *Maker) noticeStart(ctx context.Context) {
	m.changing.Lock()
	defer m.changing.Unlock()
	if m.Active() || clock.SinceBoot() < m.muteUntil {
		return
	}
	// All inspections of the tree wait for this answer.
	limited, cancel := context.WithTimeout(ctx, 5*runsEvery)
	defer cancel()
	runs, _, err := m.runs(limited)
	if err != nil && limited.Err() != nil {
		m.muteUntil = clock.SinceBoot() + stopTimeout
	}
	if !runs {
		return
	}
	if m.ps.tree.Config().Lease {
		m.ps.units.PostAuthority(ctx, string(m.unit))
	}
	// A peer's changeset may overtake posted events. Until the core knows of the lease, a new index takes this node's
	// own term for a winner, and an active unit would be stopped for it.
	started := replica.Started{Unit: string(m.unit), Fresh: m.ps.tree.Scanned.Load() || m.recorded.Load(), Interval: m.WantedInterval()}
	if _, err := m.ps.tree.Submit(ctx, started); err != nil {
		return
	}
	m.locked(func() { m.safe = clock.Now() })
	m.activate(ctx)
}

// activate starts making points. The caller has locked changing.
func (m *Maker) activate(ctx context.Context) {
	m.locked(func() { m.failure, m.skipped, m.asked = "", map[signature.NodeID]string{}, nil })
	m.active.Store(true)
	if !m.watched {
		m.watched = true
		m.ps.tree.Go(func() error { m.watch(ctx); return nil })
	}
}

func (m *Maker) locked(f func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	f()
}

// WantedInterval returns point_interval.
func (m *Maker) WantedInterval() time.Duration {
	return time.Duration(m.ps.tree.Config().PointInterval)
}

// watch makes points for as long as the unit runs.
func (m *Maker) watch(ctx context.Context) {
	m.unlessPaused(ctx, func(ctx context.Context) { m.failed(m.thaw(ctx)) })
	for rest := min(runsEvery, m.WantedInterval()); shell.Sleep(ctx, rest); {
		rest = runsEvery
		m.unlessPaused(ctx, func(ctx context.Context) { rest = m.tend(ctx) })
		m.changing.Lock()
		m.watched = m.Active()
		over := !m.watched
		m.changing.Unlock()
		if over {
			return
		}
	}
}

// tend makes a point if one is due, or notices that the unit has stopped. It returns how long to sleep.
func (m *Maker) tend(ctx context.Context) time.Duration {
	if !m.Active() || m.failed(m.thaw(ctx)) {
		return runsEvery
	}
	if m.rests() {
		if left, err := m.untilDue(ctx); err == nil && left > 0 {
			return min(left, runsEvery)
		}
	}
	m.locked(func() { m.poll.asked = clock.SinceBoot() })
	runs, frozen, err := m.runs(ctx)
	switch {
	case err != nil:
	case !runs:
		err = m.noticeStop(ctx)
	case frozen:
		err = errFrozen
	default:
		var left time.Duration
		if left, err = m.untilDue(ctx); err == nil && left > 0 {
			return min(left, runsEvery)
		} else if err == nil {
			if err = m.make(ctx, false); err == nil {
				return 0
			}
		}
	}
	if ctx.Err() == nil {
		m.failed(err)
	}
	return runsEvery
}

// rests reports whether the hook running need not be asked yet. Without leases the unit's end is urgent:
// a start elsewhere before its last point would be a split.
func (m *Maker) rests() (rests bool) {
	if !m.ps.tree.Config().Lease || !m.ps.units.LeaseHeld(m.unit) || m.ps.whyOff() != "" {
		return false
	}
	m.locked(func() { rests = clock.SinceBoot() < m.poll.due() })
	return rests
}

// untilDue returns the time until the next point is to begin. After a failure, a new peer or a change
// of branch, that is as soon as the pace allows.
func (m *Maker) untilDue(ctx context.Context) (time.Duration, error) {
	peers, branch, err := m.ps.Peers(ctx, m.unit)
	m.mu.Lock()
	defer m.mu.Unlock()
	m.asked = slices.DeleteFunc(m.asked, func(id signature.NodeID) bool { return !slices.Contains(peers, id) })
	scanning := !m.ps.tree.Scanned.Load() && clock.SinceBoot()-m.ps.began < m.WantedInterval() // after that the unit gets its own scan
	if err != nil || len(peers) == 0 || scanning {
		return runsEvery, err
	}
	due := max(m.pace.Due(m.WantedInterval())-m.lead, m.pace.Earliest())
	if m.failure != "" || branch != m.branch || len(m.asked) < len(peers) {
		due = m.pace.Earliest()
	}
	return due - clock.SinceBoot(), nil
}

// failed notes why there is no new point, if err is an error.
func (m *Maker) failed(err error) bool {
	if err == nil {
		return false
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.failure == "" {
		m.ps.tree.Log.Warn("no point could be made; tried again", "unit", m.unit.Quote(), "err", err)
	}
	m.failure = err.Error()
	return true
}

// noticeStop makes the last point of a unit that has stopped without a yield or handover.
func (m *Maker) noticeStop(ctx context.Context) error {
	if err := m.reread(ctx); err != nil {
		return err
	}
	// The scan of a large unit outlasts several questions to the hook.
	recording, cancel := context.WithCancel(ctx)
	recorded := make(chan error, 1)
	var recorder sync.WaitGroup
	defer recorder.Wait()
	defer cancel()
	recorder.Go(func() {
		_, err := m.recordStopped(recording)
		recorded <- err
	})
	for began := clock.SinceBoot(); ctx.Err() == nil; {
		done := true
		select {
		case err := <-recorded:
			if err != nil {
				return err
			}
		case <-time.After(runsEvery):
			done = m.ps.whyOff() != "" || !m.mayStillSettle(ctx, clock.SinceBoot()-began)
		}
		m.changing.Lock()
		runs, _, err := m.runs(ctx) // it may have been started again
		over := err != nil || runs
		if !over && ctx.Err() == nil && done {
			over, err = true, m.deactivate(ctx)
		}
		m.changing.Unlock()
		if over {
			return err
		}
	}
	return context.Cause(ctx)
}

// mayStillSettle reports whether the last point should wait on, so long after the stop. Later writers get stopTimeout.
// The unit's own last changes get as long as any point, since a large file takes minutes to read.
func (m *Maker) mayStillSettle(ctx context.Context, waited time.Duration) bool {
	if waited < stopTimeout {
		return true
	}
	var unrecorded bool
	err := m.ps.tree.Call(ctx, func() {
		core, name := m.ps.tree.Core(), string(m.unit)
		unrecorded = core.UnrecordedSince(name, clock.Now().Add(runsEvery-waited)) || core.Rereading(name) // events may come a little late
	})
	return err == nil && unrecorded && waited < replica.PointsOverdue
}

// deactivate stops making points. The caller has locked changing.
func (m *Maker) deactivate(ctx context.Context) error {
	if !m.active.Swap(false) {
		return nil
	}
	m.dropNote()
	_, err := m.ps.tree.Submit(ctx, replica.Stopped{Unit: string(m.unit)})
	return err
}

// HandedOver ends the run before the frozen unit is stopped, so that what is written meanwhile is no side of a split.
// The maker stays active until Stopped, or it would take such a write for a new start.
func (m *Maker) HandedOver() { m.ps.tree.Deliver(replica.Stopped{Unit: string(m.unit)}) }

// Stopped ends the points of a unit that does not run here any more.
func (m *Maker) Stopped(ctx context.Context) error {
	m.changing.Lock()
	defer m.changing.Unlock()
	return m.deactivate(ctx)
}

// RecordLast records all changes of a stopped unit, as its last point if it has points.
func (m *Maker) RecordLast(ctx context.Context) (r Recorded, err error) {
	defer m.Pause(ctx)()
	if err := m.reread(ctx); err != nil {
		return r, err
	}
	if r, err = m.recordStopped(ctx); err != nil {
		return r, err
	}
	m.recorded.Store(true)
	return r, m.Stopped(ctx)
}

// faultWait is how long a stopped unit waits for a disk that fails. What is found later is no part of its last point or term.
const faultWait = 30 * time.Second

// recordStopped records the changes of a stopped unit, as far as they can be read.
func (m *Maker) recordStopped(ctx context.Context) (Recorded, error) {
	for began := clock.SinceBoot(); ; {
		r, err := m.ps.units.RecordChanges(ctx, m.unit, true)
		if err != nil || r.Unread == nil {
			return r, err
		}
		waited := clock.SinceBoot() - began
		if !r.MayPass || waited >= faultWait {
			m.ps.tree.Log.Warn("a unit has stopped, and its last changes may be incomplete on the other nodes", "unit", m.unit.Quote(), "err", r.Unread)
			return r, nil
		}
		if !shell.Sleep(ctx, min(max(waited, time.Second), faultWait-waited)) { // each try scans the unit
			return Recorded{}, fmt.Errorf("%w: %w", context.Cause(ctx), r.Unread)
		}
	}
}

// Claimed notes that the unit was just claimed, so that no process has its files mapped.
func (m *Maker) Claimed() {
	if !m.Active() {
		m.locked(func() { m.clean = Sync{Began: Now()}.Cleaned() })
	}
}

// Pause cancels the point in progress and waits for its end, or for ctx. No point begins until resume
// is called.
func (m *Maker) Pause(ctx context.Context) (resume func()) {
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

func (m *Maker) unlessPaused(ctx context.Context, f func(context.Context)) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	idle, paused := make(chan struct{}), false
	defer close(idle)
	if m.locked(func() { paused, m.cancel, m.idle = m.paused > 0, cancel, idle }); !paused {
		f(ctx)
	}
}

// Active reports whether the unit runs here with points.
func (m *Maker) Active() bool { return m.active.Load() }

// NoteSafe notes that another node has the unit as it was at that time.
func (m *Maker) NoteSafe(at time.Time) { m.locked(func() { m.safe = at }) }

// MakeNow makes a point for a caller that has paused the maker. What somebody else has frozen stays so. A failure shows in status.
func (m *Maker) MakeNow(ctx context.Context) {
	if !m.failed(m.thaw(ctx)) {
		m.failed(m.make(ctx, true))
	}
}
