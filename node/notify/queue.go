package notify

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/clsync/clsync/node/shell"
)

type queued struct {
	Event
	when time.Time
}

// A queue has the events whose hooks must run in order, such as a hold and its end. Other events do not wait behind them.
type queue struct {
	limit  int
	merges bool          // an event that is equal to a waiting one adds nothing
	turn   chan struct{} // has a token while a hook runs; queues that share it run one at a time
	news   chan struct{}

	mu     sync.Mutex
	events []queued
}

func newQueue(limit int, turn chan struct{}) *queue {
	return &queue{limit: limit, turn: turn, news: make(chan struct{}, 1)}
}

// add reports whether the hook will hear of the event.
func (q *queue) add(w queued) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.merges && slices.ContainsFunc(q.events, func(other queued) bool { return other.Event == w.Event }) {
		return true
	}
	if len(q.events) == q.limit {
		return false
	}
	q.events = append(q.events, w)
	shell.Wake(q.news)
	return true
}

// next waits for the oldest event and removes it. It fails only when ctx ends.
func (q *queue) next(ctx context.Context) (queued, bool) {
	for ctx.Err() == nil {
		if w, ok := q.take(); ok {
			return w, true
		}
		select {
		case <-ctx.Done():
		case <-q.news:
		}
	}
	return queued{}, false
}

func (q *queue) take() (queued, bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.events) == 0 {
		return queued{}, false
	}
	w := q.events[0]
	q.events = slices.Delete(q.events, 0, 1)
	return w, true
}
