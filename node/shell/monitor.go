package shell

import (
	"context"
	"time"

	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/signature/clock"
)

// Once it is hurried, the monitor holds an event back for less than singleLag, or for streamLag more if others came within streamGap.
const (
	singleLag = 60 * time.Millisecond
	streamLag = 200 * time.Millisecond
	streamGap = time.Second
)

// AwaitMonitor waits until the core has the events of all changes so far.
func (t *Tree) AwaitMonitor(ctx context.Context) error {
	t.HurryMonitor()
	for _, lag := range []time.Duration{singleLag, streamLag} {
		if !Sleep(ctx, lag) {
			return context.Cause(ctx)
		}
		if _, err := t.Submit(ctx, replica.Tick{}); err != nil { // it queues behind them
			return err
		}
		streams := false
		if err := t.Call(ctx, func() { streams = clock.Now().Sub(t.Core().LastEvent()) < streamGap }); err != nil || !streams {
			return err
		}
	}
	return nil
}
