package shell

import (
	"context"
	"sync"
	"time"
)

func Sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(d):
		return true
	}
}

// Wake puts a token into a channel of capacity 1, unless one is there.
func Wake(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// WithSlot runs f while it holds one of so many places as the channel has.
func WithSlot(ctx context.Context, places chan struct{}, f func() error) error {
	select {
	case places <- struct{}{}:
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	defer func() { <-places }()
	return f()
}

// UnlessDone drops an error that is nothing but the end of the run.
func UnlessDone(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return nil
	}
	return err
}

// A Queue hands work from the tree's goroutine to a worker and never makes it
// wait: two that wait for each other's full channel would stand still for ever.
// What bounds it is the core, which asks for a thing once and waits for the answer.
type Queue[T any] struct {
	mu    sync.Mutex
	items []T
	some  chan struct{} // holds a token while there may be items
}

func NewQueue[T any]() *Queue[T] { return &Queue[T]{some: make(chan struct{}, 1)} }

func (q *Queue[T]) Push(v T) {
	q.mu.Lock()
	q.items = append(q.items, v)
	q.mu.Unlock()
	Wake(q.some)
}

// Ready is to be received from before pop.
func (q *Queue[T]) Ready() <-chan struct{} { return q.some }

// Pop takes the oldest item, if there is one.
func (q *Queue[T]) Pop() (v T, ok bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.items) == 0 {
		return v, false
	}
	v, q.items = q.items[0], q.items[1:]
	if len(q.items) > 0 {
		Wake(q.some)
	}
	return v, true
}

// Each runs f on items as they come, until ctx ends.
func (q *Queue[T]) Each(ctx context.Context, f func(T)) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-q.Ready():
			if v, ok := q.Pop(); ok {
				f(v)
			}
		}
	}
}
