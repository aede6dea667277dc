package scan

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/clock"
	"github.com/clsync/clsync/signature/inspect"
	"github.com/clsync/clsync/transfer/disk"
)

// maxSnapshots bounds the file snapshots, of which a path has one at most. The oldest is dropped
// first; peers that lack it wait for the next one of that path.
const maxSnapshots = 64

// A snapshot may copy the whole file. So after a success the pause is pauseFor times as long as the snapshot took.
// After a failure it doubles, up to maxPause. But a small file that was written to meanwhile may well be
// still the next time, and trying costs little: it waits no more than retryFor times as long as the attempt took.
const (
	maxPause = 10 * time.Minute
	pauseFor = 4
	retryFor = 200
)

// pauseAfter returns how long to wait after a failed snapshot of a file that has been changing for that long.
func pauseAfter(err error, changing, took time.Duration) time.Duration {
	pause := min(changing, maxPause)
	if errors.Is(err, inspect.ErrChanging) {
		pause = min(pause, max(retryFor*took, hotQuiet/2))
	}
	return pause
}

// unfetched is how long a snapshot waits for its first fetch. On a loaded machine peers need longer
// than replica.MaxChanging, and every snapshot would be replaced before they had it.
const unfetched = time.Minute

// snapshotFile copies a file that has been changing for too long into staging. The copy becomes the
// version and is served from there, while the live file keeps changing.
func (sc *Scanner) snapshotFile(ctx context.Context, r *inspect.Root, task replica.InspectTask) (signature.Inspection, bool) {
	// A receive-only node sends no changes.
	if sc.tree.Config().ReceiveOnly || !sc.Snapshots.due(task.Path, task.Changing) {
		return signature.Inspection{}, false
	}
	d, err := sc.root.Open(r)
	if err != nil {
		sc.tree.Log.Warn("private folder cannot be opened", "err", err)
		return signature.Inspection{}, false
	}
	defer d.Close()
	id := sc.root.ScratchBatch(ctx)
	began := clock.Now()
	found, err := d.Snapshot(ctx, id, task.Path)
	took := time.Since(began)
	if err != nil {
		sc.Snapshots.failed(task.Path, task.Changing, pauseAfter(err, task.Changing, took))
		if !errors.Is(err, inspect.ErrChanging) && !inspect.IsAbsent(err) && ctx.Err() == nil {
			sc.tree.Log.Warn("a file that is written without pause cannot be copied for the peers; tried again", "path", task.Path.Quote(), "err", err)
		}
		return signature.Inspection{}, false
	}
	sc.tree.Log.Debug("snapshot", "path", task.Path.Quote(), "bytes", found.Sig.Size, "took", took)
	sc.removeSnapshot(d, sc.Snapshots.add(task.Path, snapshot{id: id, hash: found.Sig.Hash, took: took}))
	return found, true
}

// dropSnapshot forgets the snapshot of a path that was found at rest.
func (sc *Scanner) dropSnapshot(r *inspect.Root, p signature.Path) {
	id := sc.Snapshots.forget(p)
	if id == "" {
		return
	}
	d, err := sc.root.Open(r)
	if err != nil {
		sc.tree.Log.Warn("staging cannot be cleared; done at the next start", "err", err)
		return
	}
	defer d.Close()
	sc.removeSnapshot(d, id)
}

func (sc *Scanner) removeSnapshot(d *disk.Tree, id string) {
	if id == "" {
		return
	}
	if err := d.RemoveBatch(id); err != nil {
		sc.tree.Log.Warn("staging cannot be cleared; done at the next start", "err", err)
	}
}

// SweepSnapshots drops the snapshots of deleted or ignored paths, which may never be inspected again.
func (sc *Scanner) SweepSnapshots(ctx context.Context) {
	paths := sc.Snapshots.Paths()
	if len(paths) == 0 {
		return
	}
	sc.root.With(ctx, func(r *inspect.Root) {
		for _, p := range paths {
			if _, err := r.Stat(p); err != nil || sc.tree.Ignored(p, false) {
				sc.dropSnapshot(r, p)
			}
		}
	})
}

// FileSnapshots tracks the copies in staging of files that change without pause.
type FileSnapshots struct {
	mu    sync.Mutex
	last  uint64
	taken map[signature.Path]snapshot
	tried map[signature.Path]failure
	users map[string]int // pushes under way, by snapshot
}

// A failure is that of a snapshot, when its file had been changing for at.
type failure struct{ at, pause time.Duration }

type snapshot struct {
	id   string
	seq  uint64
	hash signature.Hash
	took time.Duration

	applyUntil time.Time // a peer that has fetched it may still be verifying and applying it
	fetched    bool      // by at least one peer
	unrecorded bool      // no version was made of it
}

// due reports whether to take a snapshot of a path that has been changing for that long. There is no
// new one while the last is in use or being applied: a slow peer of the first release would get one after
// the other, each superseded before it is on the disk.
func (s *FileSnapshots) due(p signature.Path, changing time.Duration) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	tried, last := s.tried[p], s.taken[p]
	switch {
	case changing < max(replica.MaxChanging, min(pauseFor*last.took, maxPause)):
		return false
	case (s.users[last.id] > 0 || clock.Now().Before(last.applyUntil)) && changing < maxPause:
		return false
	case last.id != "" && !last.fetched && !last.unrecorded && changing < unfetched:
		return false
	}
	return changing < tried.at || changing >= tried.at+tried.pause
}

// indexed notes which content the index has for a path. The core drops an inspection if an apply was
// tried meanwhile, and then no peer will ask for its snapshot.
func (s *FileSnapshots) indexed(p signature.Path, h signature.Hash) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if last, ok := s.taken[p]; ok {
		last.unrecorded = last.hash != h
		s.taken[p] = last
	}
}

// Use notes that a snapshot is fetched, and must stay the latest until done is called.
func (s *FileSnapshots) Use(id string) (done func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.users == nil {
		s.users = map[string]int{}
	}
	s.users[id]++
	began := clock.Now()
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		for p, t := range s.taken {
			if now := clock.Now(); t.id == id {
				t.fetched, t.applyUntil = true, now.Add(now.Sub(began)) // applying takes no longer than fetching
				s.taken[p] = t
			}
		}
		if s.users[id]--; s.users[id] == 0 {
			delete(s.users, id)
		}
	}
}

func (s *FileSnapshots) failed(p signature.Path, changing, pause time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.tried == nil || len(s.tried) > 16*maxSnapshots {
		s.tried = map[signature.Path]failure{}
	}
	s.tried[p] = failure{changing, pause}
}

// add remembers a snapshot and returns the ID of the one that it evicts, if any.
func (s *FileSnapshots) add(p signature.Path, taken snapshot) (old string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.taken == nil {
		s.taken = map[signature.Path]snapshot{}
	}
	delete(s.tried, p)
	goes, full := p, s.taken[p].id == "" && len(s.taken) >= maxSnapshots
	if full {
		for q, t := range s.taken {
			if goes == p || t.seq < s.taken[goes].seq {
				goes = q
			}
		}
	}
	old = s.taken[goes].id
	delete(s.taken, goes)
	s.last++
	taken.seq = s.last
	s.taken[p] = taken
	return old
}

// forget forgets a path and returns its snapshot, if there is one.
func (s *FileSnapshots) forget(p signature.Path) (id string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	id = s.taken[p].id
	delete(s.taken, p)
	delete(s.tried, p)
	return id
}

// Find returns the snapshot with that content.
func (s *FileSnapshots) Find(h signature.Hash) (id string, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, t := range s.taken {
		if t.hash == h {
			return t.id, true
		}
	}
	return "", false
}

// Paths lists the paths that have a snapshot.
func (s *FileSnapshots) Paths() []signature.Path {
	s.mu.Lock()
	defer s.mu.Unlock()
	ps := make([]signature.Path, 0, len(s.taken))
	for p := range s.taken {
		ps = append(ps, p)
	}
	return ps
}
