package monitor

import (
	"cmp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/clock"
)

// pending is the set of hints that wait for the reader. Adding never blocks. When it is
// full, hints become deep hints on folders above them, so no path is forgotten.
type pending struct {
	wake  chan struct{} // filled when there is something to take
	hurry chan struct{} // filled by Monitor.Hurry
	limit int
	added atomic.Uint64 // counts the calls of add
	ended atomic.Bool   // the latest event ends a change, so no more of it need be waited for

	feeding sync.Mutex // see together; taken before mu

	mu        sync.Mutex
	flags     map[signature.Path]hintFlags
	newNames  map[signature.Path]signature.Path // see Hint.To
	written   signature.Path                    // the latest file whose last event was its creation or a write; "" if none
	flushes   []chan struct{}                   // to be closed when all that waits is taken
	collapsed uint64
	pace      pace
}

type hintFlags uint8

const (
	deep hintFlags = 1 << iota
	overflow
	moved
	unlinked
	written // it may be open for writing still
	created
)

func newPending(limit int) *pending {
	return &pending{wake: make(chan struct{}, 1), hurry: make(chan struct{}, 1), limit: limit, flags: make(map[signature.Path]hintFlags), newNames: map[signature.Path]signature.Path{}}
}

func (q *pending) add(p signature.Path, m hintFlags) {
	q.added.Add(1)
	q.ended.Store(false)
	q.mu.Lock()
	q.flags[p] |= m
	delete(q.newNames, p)
	if m&written != 0 {
		q.written = p
	} else if p == q.written {
		q.written = ""
	}
	q.pace.note(clock.Now())
	if len(q.flags) > q.limit {
		q.collapse()
	}
	q.mu.Unlock()
	q.signal()
}

// together calls feed, and keeps what it adds from being taken in parts. The first hint wakes the monitor, which
// would otherwise deliver the old name of a rename without the new one.
func (q *pending) together(feed func()) {
	q.feeding.Lock()
	defer q.feeding.Unlock()
	feed()
}

// renamed connects two names that were just added as moved. Others were ignored, or have been taken.
func (q *pending) renamed(from, to signature.Path) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.flags[from]&q.flags[to]&moved != 0 {
		q.newNames[from] = to
	}
}

func (q *pending) signal() {
	select {
	case q.wake <- struct{}{}:
	default:
	}
}

// flush arranges for c to be closed once the reader has all present hints.
func (q *pending) flush(c chan struct{}) {
	q.mu.Lock()
	q.flushes = append(q.flushes, c)
	q.mu.Unlock()
	q.signal()
}

// beginGathering returns for how long the hints wait that are part of a stream of changes. Unless that is 0, endGathering follows.
func (q *pending) beginGathering(most time.Duration) time.Duration {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.flags) == 0 {
		return 0
	}
	return q.pace.begin(clock.Now(), most)
}

func (q *pending) endGathering() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.pace.end()
}

// rest is called by a backend that can leave its events with the kernel. It calls sleep if hints are being gathered.
func (q *pending) rest(sleep func(time.Duration)) {
	q.mu.Lock()
	d := q.pace.rest(clock.Now())
	q.mu.Unlock()
	if d > 0 {
		sleep(d)
		q.mu.Lock()
		q.pace.rested(clock.Now())
		q.mu.Unlock()
	}
}

// lastWritten returns a file that may be open for writing, or "", and whether its creation is among the hints.
func (q *pending) lastWritten() (p signature.Path, isNew bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.written, q.flags[q.written]&created != 0
}

// take removes and returns all hints, and the channels to close once they are delivered.
func (q *pending) take() ([]Hint, []chan struct{}) {
	q.feeding.Lock()
	q.mu.Lock()
	q.feeding.Unlock()
	flags, newNames, flushes := q.flags, q.newNames, q.flushes
	q.newNames = map[signature.Path]signature.Path{}
	q.flags, q.flushes, q.written = make(map[signature.Path]hintFlags), nil, ""
	select {
	case <-q.wake: // it stands for hints that are taken now
	default:
	}
	q.mu.Unlock()
	dropCovered(flags)
	hints := make([]Hint, 0, len(flags))
	for p, m := range flags {
		h := Hint{Path: p, Deep: m&deep != 0, Overflow: m&overflow != 0, Moved: m&moved != 0, Unlinked: m&(unlinked|moved|deep) == unlinked}
		if to := newNames[p]; !h.Deep && flags[to]&(moved|deep) == moved {
			h.To = to
		}
		hints = append(hints, h)
	}
	slices.SortFunc(hints, func(a, b Hint) int { return cmp.Compare(a.Path, b.Path) })
	return hints, flushes
}

// requeue returns hints that could not be delivered.
func (q *pending) requeue(hints []Hint) {
	for _, h := range hints {
		var m hintFlags
		if h.Deep {
			m |= deep
		}
		if h.Overflow {
			m |= overflow
		}
		if h.Moved {
			m |= moved
		}
		q.add(h.Path, m)
	}
}

func (q *pending) collapses() uint64 {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.collapsed
}

// dropCovered drops the hints beneath a deep hint.
func dropCovered(flags map[signature.Path]hintFlags) {
	anyDeep := false
	for _, m := range flags {
		anyDeep = anyDeep || m&deep != 0
	}
	if !anyDeep {
		return
	}
	for p := range flags {
		if covered(flags, p) {
			delete(flags, p)
		}
	}
}

// covered tells whether a folder above p is hinted deep.
func covered(flags map[signature.Path]hintFlags, p signature.Path) bool {
	for p != "" {
		p, _ = p.Parent()
		if flags[p]&deep != 0 {
			return true
		}
	}
	return false
}

// collapse shrinks the set to half of its limit: first by dropping covered hints, then by
// lifting the deepest hints to their folders, level by level.
func (q *pending) collapse() {
	clear(q.newNames)
	dropCovered(q.flags)
	deepest := 0
	for p := range q.flags {
		deepest = max(deepest, level(p))
	}
	if len(q.flags) > q.limit/2 {
		q.collapsed++
	}
	for n := deepest - 1; n >= 0 && len(q.flags) > q.limit/2; n-- {
		lifted := make(map[signature.Path]hintFlags)
		for p, m := range q.flags {
			if up := ancestor(p, n); up != p {
				p, m = up, m&^moved|deep
			}
			lifted[p] |= m
		}
		q.flags = lifted
	}
}

// level returns the number of names in p.
func level(p signature.Path) int {
	if p == "" {
		return 0
	}
	return 1 + strings.Count(string(p), "/")
}

// ancestor returns the first n names of p.
func ancestor(p signature.Path, n int) signature.Path {
	if n == 0 {
		return ""
	}
	for i := range len(p) {
		if p[i] == '/' {
			if n--; n == 0 {
				return p[:i]
			}
		}
	}
	return p
}
