package tree

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/clsync/clsync/node/control"
	"github.com/clsync/clsync/signature/clock"
)

// A loop in a long step answers with the status that it has left. One that hangs must not seem well.
func TestStatusOfABusyLoop(t *testing.T) { synctest.Test(t, statusOfABusyLoop) }

func statusOfABusyLoop(t *testing.T) {
	var tree Tree // no loop takes its calls
	ask := func(patience time.Duration) (control.Tree, bool) {
		ctx, cancel := context.WithTimeout(t.Context(), patience)
		defer cancel()
		return tree.askStatus(ctx)
	}
	tree.busy.Store(&busyStatus{Queue: 7, expires: clock.Now().Add(time.Hour)})
	if s, ok := ask(time.Minute); !ok || s.Queue != 7 {
		t.Errorf("during the step: %+v, %v", s, ok)
	}
	tree.idle()
	if _, ok := ask(busyLate - 1); ok {
		t.Error("the status outlives its step, although the loop is not late")
	}
	if s, ok := ask(time.Minute); !ok || s.Queue == 0 {
		t.Errorf("a loop that is late after the step: %+v, %v", s, ok)
	}
	time.Sleep(answerIn) // on the clock of the test
	if _, ok := ask(time.Minute); ok {
		t.Error("a loop that hangs after the step is answered for")
	}
	tree.busy.Store(&busyStatus{expires: clock.Now()})
	if _, ok := ask(time.Minute); ok {
		t.Error("a step that hangs is answered for")
	}
}
