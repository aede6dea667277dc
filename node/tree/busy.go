package tree

import (
	"context"
	"time"

	"github.com/clsync/clsync/node/control"
	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/signature/clock"
)

// A changeset is merged in one step, and for a million paths that takes seconds. So before a step with
// much work the loop leaves its status, which answers for it meanwhile.

const (
	busyFrom    = 2000                   // paths in a step
	busyPerPath = 200 * time.Microsecond // a step that takes longer hangs
	busyFresh   = time.Second            // for how long one status serves further steps
	busyAnswer  = 10 * time.Millisecond  // how long Status waits for a fresh one
)

// A busyStatus is the status from before a long step.
type busyStatus struct {
	control.Tree
	taken, expires time.Time
}

// noteBusy is called before each step. Several steps may share one commit, so only the loop's next
// turn takes the status back: see idle.
func (t *Tree) noteBusy(now time.Time, ev replica.Event) {
	work := t.core.Work(ev)
	if work < busyFrom {
		return
	}
	s := t.lastBusy
	if now.Sub(s.taken).Abs() > busyFresh {
		s.Tree, s.taken = t.loopStatus(), now
	}
	s.Queue = max(s.Queue, int64(work)) // it must not pass for a tree at rest
	if due := now.Add(answerIn + time.Duration(work)*busyPerPath); t.busy.Load() == nil || due.After(s.expires) {
		s.expires = due
	}
	t.lastBusy = s
	t.busy.Store(&s)
}

func (t *Tree) idle() { t.busy.Store(nil) }

// askStatus returns the loop's status, or the one that it has left before a long step.
func (t *Tree) askStatus(ctx context.Context) (control.Tree, bool) {
	answer, calls := make(chan control.Tree, 1), t.calls
	again := time.NewTicker(busyAnswer)
	defer again.Stop()
	for {
		select {
		case calls <- func() { answer <- t.loopStatus(); t.lastBusy.taken = time.Time{} }: // no later answer may be older
			calls = nil
		case s := <-answer:
			return s, true
		case <-again.C:
			if s := t.busy.Load(); s != nil && clock.Now().Before(s.expires) {
				return s.Tree, true
			}
		case <-t.loopDone:
			return control.Tree{}, false
		case <-ctx.Done():
			return control.Tree{}, false
		}
	}
}
