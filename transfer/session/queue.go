package session

import (
	"slices"
	"sync"
)

// A queue holds what is to be sent to one peer. It is bounded in frames and
// bytes; full, it takes nothing more.
type queue struct {
	maxFrames, maxBytes int
	wake                chan struct{} // capacity 1: a token says that something may be queued

	mu      sync.Mutex
	waiting []frame
	urgent  int // how many at the front of waiting
	frames  int // waiting, and taken but not written
	bytes   int
	closed  bool
}

func newQueue(frames, bytes int) *queue {
	return &queue{maxFrames: frames, maxBytes: bytes, wake: make(chan struct{}, 1)}
}

// put adds a frame. An urgent one goes before all that are not.
func (q *queue) put(f frame, urgent bool) error {
	q.mu.Lock()
	defer q.mu.Unlock()
	switch {
	case q.closed:
		return ErrDisconnected
	case q.frames >= q.maxFrames, q.frames > 0 && q.bytes+f.size() > q.maxBytes:
		return ErrFull
	}
	at := len(q.waiting)
	if urgent {
		at = q.urgent
		q.urgent++
	}
	q.waiting = slices.Insert(q.waiting, at, f)
	q.frames++
	q.bytes += f.size()
	select {
	case q.wake <- struct{}{}:
	default:
	}
	return nil
}

// take returns the next frame. It still counts until wrote is called for it.
func (q *queue) take() (f frame, ok bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.waiting) == 0 {
		return f, false
	}
	f, q.waiting[0] = q.waiting[0], frame{}
	q.waiting, q.urgent = q.waiting[1:], max(0, q.urgent-1)
	return f, true
}

func (q *queue) wrote(f frame) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.frames--
	q.bytes -= f.size()
}

func (q *queue) close() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.closed, q.waiting = true, nil
}
