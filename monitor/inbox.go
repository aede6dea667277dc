package monitor

import "sync"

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
}

func newInbox(limit int) *inbox {
	return &inbox{wake: make(chan struct{}, 1), limit: limit, names: make(map[string]struct{})}
}

func (b *inbox) add(rel string) {
	b.mu.Lock()
	if !b.all {
		b.names[rel] = struct{}{}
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

// take returns what waits and forgets it. With all, names is empty.
func (b *inbox) take() (names map[string]struct{}, all, overflow bool, flushes []chan struct{}) {
	b.mu.Lock()
	defer b.mu.Unlock()
	names, all, overflow, flushes = b.names, b.all, b.overflow, b.flushes
	b.names, b.all, b.overflow, b.flushes = make(map[string]struct{}), false, false, nil
	return names, all, overflow, flushes
}
