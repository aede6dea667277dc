package scan

import (
	"sync"
	"time"

	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/clock"
)

// HotFiles are the files that lie still for long enough to be looked at, and never for as
// long as it takes to fetch them: a log with a line every few milliseconds, a database.
// No peer would ever have one. After Restless they are shown by snapshots, as are those
// that cannot even be read once.
type HotFiles struct {
	mu sync.Mutex
	of map[signature.Path]hotFile
}

type hotFile struct {
	since  time.Time // of the first fetch that found it moved, or of its last snapshot
	hot    bool
	pushed time.Time     // when a peer had all of it, if it has not been looked at since
	took   time.Duration // that push
}

// hotQuiet is how long such a file must lie still to be fetched as others are.
const hotQuiet = time.Second

// Missed notes that a path has moved before a peer had it.
func (s *HotFiles) Missed(p signature.Path) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.of == nil || len(s.of) > 16*maxSnapshots {
		s.of = map[signature.Path]hotFile{}
	}
	if _, ok := s.of[p]; !ok {
		s.of[p] = hotFile{since: clock.Now()}
	}
}

// Pushed notes that a peer has all of a path. What is changed again before the peer can have
// landed that takes its place there: nothing lands, however often it succeeds.
func (s *HotFiles) Pushed(p signature.Path, took time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if f, ok := s.of[p]; ok {
		f.pushed, f.took = clock.Now(), took
		s.of[p] = f
	}
}

// forget notes that a path lay still for long enough.
func (s *HotFiles) forget(p signature.Path) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.of, p)
}

// snapshotTaken notes that there is a snapshot of the path now.
func (s *HotFiles) snapshotTaken(p signature.Path) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if f, ok := s.of[p]; ok {
		f.since = clock.Now()
		s.of[p] = f
	}
}

// changingFor says for how long no peer could have a path that has changed; zero and false: it is as
// others are.
func (s *HotFiles) changingFor(p signature.Path) (time.Duration, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f, ok := s.of[p]
	if !ok {
		return 0, false
	}
	now := clock.Now()
	if !f.pushed.IsZero() && now.Sub(f.pushed) > 2*f.took { // landing takes no longer than fetching
		delete(s.of, p)
		return 0, false
	}
	d := now.Sub(f.since)
	f.hot, f.pushed = f.hot || d >= replica.MaxChanging, time.Time{}
	s.of[p] = f
	return d, f.hot
}
