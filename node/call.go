package node

import (
	"context"
	"errors"

	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/signature"
)

// How other goroutines reach the one that owns a tree's core and index.

var errTreeEnded = errors.New("the tree has ended")

// call runs f in the tree's goroutine and waits for it.
func (t *tree) call(ctx context.Context, f func()) error {
	done := make(chan struct{})
	select {
	case t.calls <- func() { defer close(done); f() }:
	case <-t.loopDone:
		return errTreeEnded
	case <-ctx.Done():
		return ctx.Err()
	}
	select {
	case <-done:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// deliver hands over what an apply has done, also at the end.
func (t *tree) deliver(ev replica.Event) {
	select {
	case t.events <- ev:
	case <-t.loopDone:
	}
}

// post hands an event to the tree's goroutine.
func (t *tree) post(ctx context.Context, ev replica.Event) {
	select {
	case t.events <- ev:
	case <-ctx.Done():
	}
}

// A submitted event is one that somebody waits for.
type submitted struct {
	replica.Event
	known chan signature.VersionVector // capacity 1
}

// submit has the core take in an event, even if ctx has ended. It returns what is known then.
func (t *tree) submit(ctx context.Context, ev replica.Event) (signature.VersionVector, error) {
	s := submitted{ev, make(chan signature.VersionVector, 1)}
	t.deliver(s)
	select {
	case k := <-s.known:
		return k, nil
	case <-t.loopDone:
		return nil, errTreeEnded
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

// job runs f in the goroutine that changes the disk, and waits for it.
func (t *tree) job(ctx context.Context, f func(context.Context) error) error {
	done := make(chan error, 1)
	t.jobs.push(func(ctx context.Context) { done <- f(ctx) })
	select {
	case err := <-done:
		return err
	case <-t.jobsDone:
		return errTreeEnded
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
