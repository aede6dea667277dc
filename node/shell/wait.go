package shell

import (
	"context"
	"sync"
	"time"
)

// Sleep waits for d. It returns false if ctx ends first.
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

// WithSlot runs f once it has a slot of a semaphore.
func WithSlot(ctx context.Context, slots chan struct{}, f func() error) error {
	select {
	case slots <- struct{}{}:
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	defer func() { <-slots }()
	return f()
}

// UnlessDone returns err, or nil if ctx has ended: then the error only reflects the shutdown.
func UnlessDone(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return nil
	}
	return err
}

// A Queue hands work from the loop to a worker. Push never waits, because the two would deadlock on
// each other's full channel. The core bounds the length: it asks for each thing once, and then waits
// for the result.
type Queue[T any] struct {
	mu    sync.Mutex
	items []T
	some  chan struct{} // holds a token while there may be items
}

// NewQueue returns an empty queue.
func NewQueue[T any]() *Queue[T] { return &Queue[T]{some: make(chan struct{}, 1)} }

// Push appends an item.
func (q *Queue[T]) Push(v T) {
	q.mu.Lock()
	q.items = append(q.items, v)
	q.mu.Unlock()
	Wake(q.some)
}

// Ready signals that Pop may return an item.
func (q *Queue[T]) Ready() <-chan struct{} { return q.some }

// Pop takes the oldest item, if there is one.
func (q *Queue[T]) Pop() (v T, ok bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.items) == 0 {
		return v, false
	}
	v = q.items[0]
	clear(q.items[:1]) // or the array would keep it alive
	q.items = q.items[1:]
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
