package tree

import (
	"context"
	"fmt"
	"time"

	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/node/shell"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/index"
)

// The methods of shell.Loop, which documents them. Ask is in ask.go, Peers in session.go.

func (t *Tree) Core() *replica.Core              { return t.core }
func (t *Tree) Index() *index.Store              { return t.index }
func (t *Tree) Done() <-chan struct{}            { return t.loopDone }
func (t *Tree) Go(f func() error)                { t.background.Go(f) }
func (t *Tree) QueueJob(f func(context.Context)) { t.jobs.Push(f) }

func (t *Tree) Call(ctx context.Context, f func()) error {
	done := make(chan struct{})
	select {
	case t.calls <- func() { defer close(done); f() }:
	case <-t.loopDone:
		return shell.ErrTreeEnded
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

func (t *Tree) Deliver(ev replica.Event) {
	select {
	case t.events <- ev:
	case <-t.loopDone:
	}
}

func (t *Tree) Post(ctx context.Context, ev replica.Event) {
	select {
	case t.events <- ev:
	case <-t.loopDone:
	case <-ctx.Done():
	}
}

// A submitted event is one that somebody waits for.
type submitted struct {
	replica.Event
	known chan signature.VersionVector // capacity 1
}

func (t *Tree) Submit(ctx context.Context, ev replica.Event) (signature.VersionVector, error) {
	s := submitted{ev, make(chan signature.VersionVector, 1)}
	t.Deliver(s)
	select {
	case k := <-s.known:
		return k, nil
	case <-t.loopDone:
		return nil, shell.ErrTreeEnded
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

// A command is an event that is committed whether the core asks for that or not.
type command struct {
	replica.Event
	done chan struct{}
}

func (t *Tree) Commit(ctx context.Context, ev replica.Event) error {
	c := command{ev, make(chan struct{})}
	t.Post(ctx, c)
	for poll := time.NewTicker(stalledPoll); ; {
		select {
		case <-c.done:
			return nil
		case <-t.loopDone:
			return shell.ErrTreeEnded
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-poll.C:
			if why := t.WhyStalled(); why != "" {
				return fmt.Errorf("tree %s is stopped: %s; this takes effect once it goes on, unless the daemon ends before", t.Name, why)
			}
		}
	}
}

// stalledPoll is how soon a command notices that its commit has failed.
const stalledPoll = 100 * time.Millisecond

func (t *Tree) HurryMonitor() { t.Scanner.Hurry() }

func (t *Tree) RunJob(ctx context.Context, f func(context.Context) error) error {
	done := make(chan error, 1)
	t.QueueJob(func(ctx context.Context) { done <- f(ctx) })
	select {
	case err := <-done:
		return err
	case <-t.jobsDone:
		return shell.ErrTreeEnded
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
