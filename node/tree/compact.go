package tree

import (
	"context"
	"errors"
	"time"

	"github.com/clsync/clsync/node/shell"
	"github.com/clsync/clsync/signature/clock"
	"github.com/clsync/clsync/signature/index"
)

// Large batches free many pages of the index and use them again. So a compaction waits for their end.
const (
	calmFor        = 5 * time.Second
	calmOperations = 10_000 // on the index, in that time
	calmWait       = 10 * time.Minute
)

// After a compaction the next one waits compactShare times as long as it took; after a failure, compactAgain.
const (
	compactShare = 50
	compactAgain = time.Hour
)

// noteWaste wakes runCompactions if there is work for it. It runs in the loop.
func (t *Tree) noteWaste() {
	if len(t.wasteful) == 0 && t.index.Wasteful() {
		t.wasteful <- struct{}{} // nobody else sends
	}
}

// runCompactions shrinks the index beside the loop, whenever much of it is free.
func (t *Tree) runCompactions(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-t.wasteful:
		}
		t.awaitCalm(ctx)
		shell.Sleep(ctx, t.compact(ctx))
	}
}

func (t *Tree) awaitCalm(ctx context.Context) {
	for range calmWait / calmFor {
		before := t.index.Operations()
		if !shell.Sleep(ctx, calmFor) || t.index.Operations()-before < calmOperations {
			return
		}
	}
}

// compact compacts the index if that is still worthwhile, and returns the pause before the next time.
func (t *Tree) compact(ctx context.Context) time.Duration {
	// A call must not be left behind while it uses the copy. The end of the loop ends the wait for it.
	inLoop := func(f func()) error { return t.Call(context.WithoutCancel(ctx), f) }
	var wasteful bool
	if ctx.Err() != nil || inLoop(func() { wasteful = t.index.Wasteful() }) != nil || !wasteful {
		return 0
	}
	began := clock.Now()
	switch err := t.index.Compact(ctx, inLoop); {
	case err == nil:
		t.Log.Info("index compacted", "took", time.Since(began))
	case ctx.Err() == nil && !errors.Is(err, index.ErrBusy):
		t.Log.Warn("index stays larger than it must be; tried again later", "err", err)
		return compactAgain
	}
	return compactShare * time.Since(began)
}
