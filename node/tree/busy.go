package tree

import (
	"context"
	"time"

	"github.com/clsync/clsync/node/control"
	"github.com/clsync/clsync/signature/clock"
)

// A changeset is merged in one step, and for a million paths that takes seconds. So before a step with
// much work the loop leaves its status, which answers for it meanwhile. The steps, commits and statuses between
// two long steps are slow too, so it also answers for a loop that is late just after one.

const (
	busyFrom    = 2000                   // paths in a step
	busyPerPath = 200 * time.Microsecond // a step that takes longer hangs
	busyFresh   = time.Second            // for how long one status serves further steps, at least
	busyShare   = 20                     // and how many times as long as it took: it reads many records while peers lag
	busyAnswer  = 10 * time.Millisecond  // how often Status checks whether a long step has begun
	busyLate    = 40 * time.Millisecond  // for how long it waits for a loop that has just ended one
)

// A busyStatus is the status from before a long step.
type busyStatus struct {
	control.Tree
	taken, expires time.Time
	took           time.Duration
}

// noteBusy is called before each step, with its number of paths. Several steps may share one commit, so only the
// loop's next turn takes the status back: see idle.
func (t *Tree) noteBusy(now time.Time, work int) {
	if work < busyFrom {
		return
	}
	if now.Sub(t.lastBusy.taken).Abs() > max(busyFresh, busyShare*t.lastBusy.took) {
		t.takeStatus()
	}
	s := t.lastBusy
	s.Queue = max(s.Queue, int64(work)) // it must not pass for a tree at rest
	if due := now.Add(answerIn + time.Duration(work)*busyPerPath); t.busy.Load() == nil || due.After(s.expires) {
		s.expires = due
	}
	t.lastBusy = s
	t.busy.Store(&s)
}

// takeStatus returns the loop's status, and keeps it for long steps. So no later answer is older.
func (t *Tree) takeStatus() control.Tree {
	s := &t.lastBusy
	s.taken = clock.Now()
	s.Tree = t.loopStatus()
	s.took = clock.Now().Sub(s.taken)
	if old := t.afterBusy.Load(); old != nil {
		t.leaveAfterBusy(old.expires)
	}
	return s.Tree
}

// leaveAfterBusy leaves the latest status for a loop that is late.
func (t *Tree) leaveAfterBusy(expires time.Time) {
	s := &busyStatus{Tree: t.lastBusy.Tree, expires: expires}
	if s.Queue = max(s.Queue, 1); !clock.Now().Before(expires) {
		s = nil
	}
	t.afterBusy.Store(s)
}

// idle is called by the loop when it has ended a turn.
func (t *Tree) idle() {
	if t.busy.Load() != nil {
		t.leaveAfterBusy(clock.Now().Add(answerIn))
	}
	t.busy.Store(nil)
	t.silent.Store(nil)
}

// askStatus returns the loop's status, or the one that it has left before a long step.
func (t *Tree) askStatus(ctx context.Context) (control.Tree, bool) {
	answer, calls := make(chan control.Tree, 1), t.calls
	ask := func() { answer <- t.takeStatus() }
	select {
	case calls <- ask:
		calls = nil
	default: // while all cores are busy, even a short wait costs a turn behind the other goroutines
		if s, ok := t.busy.Load().status(); ok {
			return s, true
		}
	}
	again, late := time.NewTicker(busyAnswer), time.After(busyLate)
	defer again.Stop()
	for {
		select {
		case calls <- ask:
			calls = nil
		case s := <-answer:
			return s, true
		case <-again.C:
			if s, ok := t.busy.Load().status(); ok {
				return s, true
			}
		case <-late:
			if s, ok := t.afterBusy.Load().status(); ok {
				return s, true
			}
		case <-t.loopDone:
			return control.Tree{}, false
		case <-ctx.Done():
			return control.Tree{}, false
		}
	}
}

// status returns what was left, unless s is nil or has expired.
func (s *busyStatus) status() (control.Tree, bool) {
	if s != nil && clock.Now().Before(s.expires) {
		return s.Tree, true
	}
	return control.Tree{}, false
}
