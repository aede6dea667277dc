package tree

import (
	"context"
	"errors"
	"time"

	"github.com/clsync/clsync/signature/clock"
	"github.com/clsync/clsync/signature/index"
)

// A step for millions of paths may take longer than systemd's watchdog waits. If the daemon were killed for
// that, it would begin the same step again, for ever. So a loop that does not answer is alive while it works
// on its index.

const (
	workingEvery = 100 * time.Millisecond // how often that is checked
	longestStep  = time.Hour              // after that the loop is taken to run in a circle
)

// Alive returns nil as soon as the loop answers or is seen to work.
func (t *Tree) Alive(ctx context.Context) error {
	for before := t.index.Operations(); ; {
		soon, cancel := context.WithTimeout(ctx, workingEvery)
		err := t.Call(soon, t.idle)
		cancel()
		switch {
		case !errors.Is(err, context.DeadlineExceeded):
			return err
		case t.worksSince(before):
			return nil
		case ctx.Err() != nil:
			return err
		}
	}
}

// worksSince reports whether a loop that does not answer has used its index since that had so many operations.
func (t *Tree) worksSince(before uint64) bool {
	now := clock.Now()
	t.silent.CompareAndSwap(nil, &now)
	since := t.silent.Load()
	return since == nil || t.index.Operations() != before && now.Sub(*since) < longestStep
}

// Pulse returns a count that changes while the tree works on its index, or opens it. It is never 0.
func (t *Tree) Pulse() uint64 {
	count := uint64(1)
	if t.hasIndex.Load() {
		count += t.index.Operations()
	}
	if !t.Opened.Load() {
		count += index.VerifyReads()
	}
	return count
}
