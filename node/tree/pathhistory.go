package tree

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"math"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"time"

	"go.etcd.io/bbolt"

	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/clock"
	"github.com/clsync/clsync/signature/index"
	"github.com/clsync/clsync/signature/wire"
)

// historyFile is the name of the file in a tree's state folder.
const historyFile = "past.db"

const (
	maxHistoryWaiting = 100_000 // unwritten paths; further ones are dropped
	writeHistoryFrom  = 20_000  // unwritten paths that do not wait for the time
	writeHistoryEvery = 5 * time.Second
)

var historyBucket = []byte("past 1")

// A historyStore is a replica.History in a file: each path's superseded versions and former contents.
// It is safe for concurrent use.
//
// If the file is lost, conflicts are merely decided with less information. So it is written in the
// background, earlier releases ignore it, and a damaged one is replaced.
type historyStore struct {
	path   string
	many   chan struct{} // tells Run that many paths wait
	expiry historyExpiry // owned by Run

	mu            sync.Mutex
	db            *bbolt.DB                 // nil: the file is unusable, and only waiting is known
	empty         bool                      // the file has no entry, as in a join, which asks for every path
	waiting, last map[signature.Path][]byte // encoded, which takes a sixth of the memory
}

var _ replica.History = (*historyStore)(nil)

// openHistory opens or creates the file in dir. The store works even if there is an error, which says
// why the file was replaced or is unusable.
func openHistory(dir string) (*historyStore, error) {
	s := &historyStore{path: filepath.Join(dir, historyFile), many: make(chan struct{}, 1), waiting: map[signature.Path][]byte{}}
	s.expiry = historyExpiry{limit: maxHistoryPaths, batch: sweepHistoryBatch}
	err := s.open()
	if err == nil || errors.Is(err, os.ErrPermission) {
		return s, err
	}
	return s, errors.Join(err, os.Remove(s.path), s.open())
}

// dropHistory is for a tree whose index was lost or rolled back. A path may have one of its old contents again, which
// only the index knew. If the other nodes lack theirs too, each would take that for an old copy, and delete it.
func dropHistory(dir string) error {
	if err := os.Remove(filepath.Join(dir, historyFile)); !errors.Is(err, os.ErrNotExist) {
		return err
	}
	return nil
}

func (s *historyStore) open() error {
	// bbolt reads all pages in a goroutine of its own, where a panic would end the daemon.
	if err := index.VerifyPages(s.path); err != nil && !errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("open %s: %w", s.path, err)
	}
	return index.Guarded(func() (err error) {
		s.db, err = bbolt.Open(s.path, 0o600, &bbolt.Options{Timeout: time.Second, NoFreelistSync: true, FreelistType: bbolt.FreelistMapType})
		if err != nil {
			return fmt.Errorf("open %s: %w", s.path, err)
		}
		return s.db.Update(func(tx *bbolt.Tx) error {
			b, err := tx.CreateBucketIfNotExists(historyBucket)
			if err == nil {
				first, _ := b.Cursor().First()
				s.empty = first == nil
			}
			return err
		})
	})
}

// Get returns what is remembered of a path.
func (s *historyStore) Get(p signature.Path) (f replica.PathHistory) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if b, ok := s.waiting[p]; ok {
		return decodeHistory(b)
	}
	if b, ok := s.last[p]; ok || s.db == nil || s.empty {
		return decodeHistory(b)
	}
	err := index.Guarded(func() error {
		return s.db.View(func(tx *bbolt.Tx) error {
			if b := tx.Bucket(historyBucket).Get([]byte(p)); b != nil {
				f = decodeHistory(b)
			}
			return nil
		})
	})
	if err != nil {
		s.db = nil // go on without the file
	}
	return f
}

// Put remembers f.
func (s *historyStore) Put(p signature.Path, f replica.PathHistory) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.hasRoomFor(p) {
		s.waiting[p] = encodeHistory(f, clock.Now().UnixNano())
	}
	if len(s.waiting) == writeHistoryFrom {
		select {
		case s.many <- struct{}{}:
		default:
		}
	}
}

func (s *historyStore) hasRoomFor(p signature.Path) bool {
	return len(s.waiting) < maxHistoryWaiting || s.waiting[p] != nil
}

// Run writes and expires entries in the background. When ctx ends it writes the rest and closes the file.
func (s *historyStore) Run(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return errors.Join(s.write(), s.Close())
		case <-s.many:
		case <-time.After(clock.OnBeat(writeHistoryEvery)):
		}
		err := s.write()
		if err == nil {
			err = s.sweep(ctx)
		}
		// On a full disk the entries wait for room. The index reports that.
		if err != nil && !errors.Is(err, syscall.ENOSPC) && !errors.Is(err, syscall.EDQUOT) {
			return errors.Join(err, s.Close())
		}
	}
}

// Close closes the file. What was not written is forgotten.
func (s *historyStore) Close() error {
	if s == nil {
		return nil
	}
	s.mu.Lock()
	db := s.db
	s.db = nil
	s.mu.Unlock()
	if db == nil {
		return nil
	}
	return index.Guarded(db.Close)
}

// write makes the waiting entries durable. Meanwhile Get finds them in last. If it fails, they wait again.
func (s *historyStore) write() error {
	s.mu.Lock()
	db := s.db
	if db == nil || len(s.waiting) == 0 {
		s.mu.Unlock()
		return nil
	}
	s.last, s.waiting, s.empty = s.waiting, map[signature.Path][]byte{}, false
	last := s.last
	s.mu.Unlock()
	err := index.Guarded(func() error {
		return db.Update(func(tx *bbolt.Tx) error {
			b := tx.Bucket(historyBucket)
			for _, p := range slices.Sorted(maps.Keys(last)) { // in any other order bbolt takes quadratic time
				if err := b.Put([]byte(p), last[p]); err != nil {
					return err
				}
			}
			return nil
		})
	})
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.last = nil; err != nil {
		newer := s.waiting
		s.waiting = last
		for p, b := range newer {
			if s.hasRoomFor(p) {
				s.waiting[p] = b
			}
		}
		return fmt.Errorf("write %s: %w", s.path, err)
	}
	s.expiry.wrote(len(last))
	return nil
}

// encodeHistory encodes the time of its last change, then the history.
func encodeHistory(f replica.PathHistory, when int64) []byte {
	return wire.Encode(0, func(w *wire.Writer) {
		w.Raw(binary.BigEndian.AppendUint64(make([]byte, 0, 8), uint64(when)))
		writeHistory(w, f)
	})
}

func writeHistory(w *wire.Writer, f replica.PathHistory) {
	w.Array(2)
	w.Array(len(f.Bases))
	for _, b := range f.Bases {
		w.Array(3)
		signature.WriteVersion(w, b.Version)
		signature.WriteDot(w, b.By)
		signature.WriteVersionVector(w, b.Had)
	}
	w.Array(len(f.Contents))
	for _, s := range f.Contents {
		w.Array(3)
		w.Uint(uint64(s.Hash.Algorithm))
		w.Bytes(s.Hash.Sum[:])
		w.Int(s.Till)
	}
}

// decodeHistory is the inverse of encodeHistory. A damaged entry counts as empty.
func decodeHistory(b []byte) (f replica.PathHistory) {
	if len(b) < 8 {
		return f
	}
	r := wire.NewReader(b[8:])
	r.Tuple(2)
	for range r.Array(math.MaxUint16) {
		r.Tuple(3)
		f.Bases = append(f.Bases, replica.Base{Version: signature.ReadVersion(r), By: signature.ReadDot(r), Had: signature.ReadVersionVector(r)})
	}
	for range r.Array(math.MaxUint16) {
		var s replica.OldContent
		r.Tuple(3)
		s.Hash.Algorithm = signature.Algorithm(r.Uint(uint64(signature.SHA256)))
		r.Fixed(s.Hash.Sum[:])
		s.Till = r.Int()
		f.Contents = append(f.Contents, s)
	}
	if r.Err() != nil {
		return replica.PathHistory{}
	}
	return f
}

// runHistory runs the history store. Its failure does not stop the tree.
func (t *Tree) runHistory(ctx context.Context) error {
	if err := t.history.Run(ctx); err != nil {
		t.Log.Warn("the history of paths cannot be written; the next start begins anew", "err", err)
	}
	return nil
}
