package monitor

import (
	"cmp"
	"sync"
)

// inbox collects the names that were created or removed, for the goroutine that sets
// watches. Adding never blocks, since fsnotify stops reading the kernel's queue while an
// event is not received. If it overflows, all folders are armed again.
type inbox struct {
	wake  chan struct{} // filled when there is something to take
	limit int

	mu       sync.Mutex
	names    map[string]struct{}
	all      bool
	overflow bool
	flushes  []chan struct{} // flushes that wait for all of the above
	waiting  chan struct{}   // closed once the names that wait are armed; nil without any
	taken    chan struct{}   // the same for those that are being armed
}

func newInbox(limit int) *inbox {
	return &inbox{wake: make(chan struct{}, 1), limit: limit, names: make(map[string]struct{})}
}

func (b *inbox) add(rel string) {
	b.mu.Lock()
	if !b.all {
		b.names[rel] = struct{}{}
	}
	if b.waiting == nil {
		b.waiting = make(chan struct{})
	}
	if len(b.names) > b.limit {
		b.all = true
		clear(b.names)
	}
	b.mu.Unlock()
	b.signal()
}

// addAll asks to arm all folders again; overflow says that events were lost.
func (b *inbox) addAll(overflow bool) {
	b.mu.Lock()
	b.all, b.overflow = true, b.overflow || overflow
	clear(b.names)
	b.mu.Unlock()
	b.signal()
}

func (b *inbox) signal() {
	select {
	case b.wake <- struct{}{}:
	default:
	}
}

// flush queues c behind the present contents.
func (b *inbox) flush(c chan struct{}) {
	b.mu.Lock()
	b.flushes = append(b.flushes, c)
	b.mu.Unlock()
	b.signal()
}

// take returns what waits and forgets it. With all, names is empty. Call done when they are armed.
func (b *inbox) take() (names map[string]struct{}, all, overflow bool, flushes []chan struct{}) {
	b.mu.Lock()
	defer b.mu.Unlock()
	names, all, overflow, flushes = b.names, b.all, b.overflow, b.flushes
	b.names, b.all, b.overflow, b.flushes = make(map[string]struct{}), false, false, nil
	b.taken, b.waiting = b.waiting, nil
	return names, all, overflow, flushes
}

func (b *inbox) done() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.taken != nil {
		close(b.taken)
		b.taken = nil
	}
}

// arming returns a channel that is closed once the names added so far are armed, or nil if they are.
func (b *inbox) arming() <-chan struct{} {
	b.mu.Lock()
	defer b.mu.Unlock()
	return cmp.Or(b.waiting, b.taken)
}
