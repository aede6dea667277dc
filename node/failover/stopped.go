package failover

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/clsync/clsync/node/lease"
	"github.com/clsync/clsync/node/shell"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/clock"
)

// A node whose disk is gone still votes and renews. It must neither take a unit nor keep one that has
// ended, or the sound nodes could not start it.

// whyStopped says why the tree's folder cannot be used or its index cannot be written, or nil.
func (us *Units) whyStopped() error {
	if why := us.tree.WhyStalled(); why != "" {
		return fmt.Errorf("tree %s is stopped on %s: %s", us.tree.Name, us.tree.Node.Name(), why)
	}
	return us.root.WhyStopped()
}

var errStopped = errors.New("waited in vain")

// whenStopped calls f once why has failed for a time, and then ends the returned context with errStopped. f does
// not rely on the waiting work to return, which may need the loop.
func whenStopped(ctx context.Context, why func() error, after time.Duration, f func()) (_ context.Context, done func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		for sound := clock.SinceBoot(); shell.Sleep(ctx, RetryEvery); {
			if err := why(); err == nil {
				sound = clock.SinceBoot()
			} else if clock.SinceBoot()-sound >= after {
				f()
				cancel(fmt.Errorf("%w: %w", errStopped, err))
			}
		}
	}()
	return ctx, func() { cancel(nil); <-ended }
}

// returnLease gives a lease back to the voters, but leaves a saved term as it is. It runs in the lease goroutine.
func (l *Leases) returnLease(ctx context.Context, u lease.Unit) {
	h := l.holder(u)
	l.unit(u).oldExpiry = 0
	l.perform(ctx, u, h, h.Yield(clock.SinceBoot(), signature.NodeID{}))
}

// abandon lets the lease of an ended workload go without its last changes, as if this node had died. They are recorded as
// part of the term if the disk comes back. turn is as for release.
func (l *Leases) abandon(ctx context.Context, u lease.Unit, turn uint64) error {
	return l.call(ctx, func(run context.Context) {
		if s := l.unit(u); s.turn == turn && s.saved && !s.losing {
			l.log.Error("lease is let go without the last changes, which cannot be read", "tree", u.Tree, "unit", signature.Quote(u.Name))
			s.losing = true
			l.returnLease(run, u)
			l.background.Go(func() error { return l.finishStop(run, u, nil) })
		}
	})
}

// WarnOfRemoved logs the units that are held in a tree which a reload has removed. Their leases are still renewed:
// the workloads may run, and their hooks are gone with the tree.
func (l *Leases) WarnOfRemoved(tree string) {
	for _, u := range l.heldIn(tree) {
		l.log.Error("a unit of a removed tree is still held here, and no other node gets it: put the tree back, reload, and hand the unit over or yield it",
			"tree", tree, "unit", u.Quote())
	}
}

// awaitsRecording reports whether a term is left only because its last changes are not recorded yet.
func (l *Leases) awaitsRecording(u lease.Unit) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.views[u].ended
}
