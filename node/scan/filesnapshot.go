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

// maxSnapshots bounds how many are kept, one per path: the oldest goes first. Peers
// then wait for the next one of that path, if they do not have it yet.
const maxSnapshots = 64

// Taking a snapshot may read and write all of the file. So a path that gave none
// waits for the next try up to maxPause longer than for the last, and one that gave
// one waits for pauseFor times as long as that took.
const (
	maxPause = 10 * time.Minute
	pauseFor = 4
)

// unfetched is how long a snapshot stands that no peer has asked for: on a machine with
// much else to do they need longer than Restless, and each would be gone before they had it.
const unfetched = time.Minute

// snapshotFile takes a snapshot of a file that has moved for too long. It is the version
// then, and served from staging, although the live file has gone on.
func (sc *Scanner) snapshotFile(ctx context.Context, r *inspect.Root, task replica.InspectTask) (signature.Inspection, bool) {
	// What a receive-only node shows of its own is not sent.
	if sc.tree.Config().ReceiveOnly || !sc.Snapshots.due(task.Path, task.Changing) {
		return signature.Inspection{}, false
	}
	d, err := sc.root.Open(r)
	if err != nil {
		sc.tree.Log.Warn("private folder cannot be opened", "err", err)
		return signature.Inspection{}, false
	}
	defer d.Close()
	began, id := clock.Now(), sc.root.ScratchBatch()
	found, err := d.Snapshot(ctx, id, task.Path)
	if err != nil {
		sc.Snapshots.failed(task.Path, task.Changing)
		if !errors.Is(err, inspect.ErrChanging) && !inspect.IsAbsent(err) && ctx.Err() == nil {
			sc.tree.Log.Warn("a file that is written without pause cannot be shown; tried again", "path", task.Path.Quote(), "err", err)
		}
		return signature.Inspection{}, false
	}
	took := time.Since(began)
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

// SweepSnapshots forgets the paths at which nothing stands any more, or nothing that
// is replicated: no look need have said so.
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

// FileSnapshots remembers which there are, and which paths gave none.
type FileSnapshots struct {
	mu    sync.Mutex
	last  uint64
	taken map[signature.Path]snapshot
	tried map[signature.Path]time.Duration // how long it had moved then
	users map[string]int                   // pushes under way, by snapshot
}

type snapshot struct {
	id   string
	seq  uint64
	hash signature.Hash
	took time.Duration

	fetched    bool // by a peer at least
	unrecorded bool // no version was made of it
}

// due tells whether a path that has moved for so long is to give a snapshot. If it
// gave none, the next try is after twice the time. While its last one is on its way
// to a peer there is no next one: a peer whose line is slower than the writer would
// get one after the other, and each too late.
func (s *FileSnapshots) due(p signature.Path, changing time.Duration) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	at, last := s.tried[p], s.taken[p]
	switch {
	case changing < max(replica.MaxChanging, min(pauseFor*last.took, maxPause)):
		return false
	case s.users[last.id] > 0 && changing < maxPause:
		return false
	case last.id != "" && !last.fetched && !last.unrecorded && changing < unfetched:
		return false
	}
	return changing < at || changing >= at+min(at, maxPause)
}

// indexed notes which content the index has of a path. The look that took a snapshot is dropped if
// an apply was tried meanwhile, and then no peer will ask for that one.
func (s *FileSnapshots) indexed(p signature.Path, h signature.Hash) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if last, ok := s.taken[p]; ok {
		last.unrecorded = last.hash != h
		s.taken[p] = last
	}
}

// Use notes that a snapshot is pushed; what it returns, that it no longer is.
func (s *FileSnapshots) Use(id string) (done func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.users == nil {
		s.users = map[string]int{}
	}
	s.users[id]++
	for p, t := range s.taken {
		if t.id == id {
			t.fetched = true
			s.taken[p] = t
		}
	}
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.users[id]--; s.users[id] == 0 {
			delete(s.users, id)
		}
	}
}

func (s *FileSnapshots) failed(p signature.Path, changing time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.tried == nil || len(s.tried) > 16*maxSnapshots {
		s.tried = map[signature.Path]time.Duration{}
	}
	s.tried[p] = changing
}

// add remembers a snapshot and returns the one that is to go for it, if any.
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

func (s *FileSnapshots) Paths() []signature.Path {
	s.mu.Lock()
	defer s.mu.Unlock()
	ps := make([]signature.Path, 0, len(s.taken))
	for p := range s.taken {
		ps = append(ps, p)
	}
	return ps
}
