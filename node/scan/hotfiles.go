package scan

import (
	"sync"
	"time"

	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/clock"
)

// HotFiles finds the files that pause long enough to be inspected, but never long enough to be
// fetched, such as a busy log or a database. No peer would ever get them. After replica.MaxChanging
// they are replicated through file snapshots, like files that cannot even be read once.
type HotFiles struct {
	mu sync.Mutex
	of map[signature.Path]hotFile
}

type hotFile struct {
	since  time.Time // of the first fetch that found it changed, or of its last snapshot
	hot    bool
	pushed time.Time     // when a push succeeded, if it was not inspected since
	took   time.Duration // that push
}

// hotQuiet is how long a hot file must be unchanged to be treated normally again.
const hotQuiet = time.Second

// Missed notes that a path changed before a peer had fetched it.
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

// Pushed notes that a peer has fetched a path. That is not enough yet: if the file changes before the
// peer has applied it, the peer does not show it, unless it takes it as an interim version.
func (s *HotFiles) Pushed(p signature.Path, took time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if f, ok := s.of[p]; ok {
		f.pushed, f.took = clock.Now(), took
		s.of[p] = f
	}
}

// forget notes that a path was unchanged for long enough.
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

// changingFor is called for a changed path. It returns for how long no peer could get the file, and
// whether that makes it hot.
func (s *HotFiles) changingFor(p signature.Path) (time.Duration, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f, ok := s.of[p]
	if !ok {
		return 0, false
	}
	now := clock.Now()
	if !f.pushed.IsZero() && now.Sub(f.pushed) > 2*f.took { // applying takes no longer than fetching
		delete(s.of, p)
		return 0, false
	}
	d := now.Sub(f.since)
	f.hot, f.pushed = f.hot || d >= replica.MaxChanging, time.Time{}
	s.of[p] = f
	return d, f.hot
}
