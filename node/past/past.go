// Package past keeps in a file what a tree's paths were: the versions that they listed and list
// no more, and the contents that were replaced or deleted (replica.Past).
//
// The file stands beside the index and may be lost: then less is known when a conflict is
// decided, and nothing else. So it is written in the background, a program of an earlier release
// leaves it alone, and one that is damaged is begun anew.
package past

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"sync"
	"time"

	"go.etcd.io/bbolt"

	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/clock"
	"github.com/clsync/clsync/signature/wire"
)

// FileName is the name of the file in a tree's state folder.
const FileName = "past.db"

const (
	keepFor    = 45 * 24 * time.Hour
	maxPaths   = 2_000_000 // in the file; beyond them the oldest go sooner
	maxWaiting = 100_000   // not written yet; what comes beyond them is not remembered
	writeEvery = 5 * time.Second
	sweepEvery = time.Hour
	sweepBatch = 10_000
)

var bucket = []byte("past 1")

// A Store is a replica.Past in a file. It is safe for concurrent use.
type Store struct {
	path string

	mu            sync.Mutex
	db            *bbolt.DB // nil: the file cannot be used, and only what waits is known
	waiting, last map[signature.Path]replica.PathHistory
}

var _ replica.History = (*Store)(nil)

// Open opens the file in dir, or begins one. The error says why there was none that could be
// used, or can be: the store works in any case.
func Open(dir string) (*Store, error) {
	s := &Store{path: filepath.Join(dir, FileName), waiting: map[signature.Path]replica.PathHistory{}}
	err := s.open()
	if err == nil || errors.Is(err, os.ErrPermission) {
		return s, err
	}
	return s, errors.Join(err, os.Remove(s.path), s.open())
}

func (s *Store) open() error {
	return guard(func() (err error) {
		s.db, err = bbolt.Open(s.path, 0o600, &bbolt.Options{Timeout: time.Second, NoFreelistSync: true, FreelistType: bbolt.FreelistMapType})
		if err != nil {
			return fmt.Errorf("open %s: %w", s.path, err)
		}
		return s.db.Update(func(tx *bbolt.Tx) error {
			_, err := tx.CreateBucketIfNotExists(bucket)
			return err
		})
	})
}

// guard makes an error of what bbolt does about a damaged file: it panics.
func guard(f func() error) (err error) {
	defer func() {
		if r := recover(); r != nil {
			err = fmt.Errorf("damaged: %v", r)
		}
	}()
	return f()
}

// Get returns what is remembered of a path.
func (s *Store) Get(p signature.Path) (f replica.PathHistory) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if f, ok := s.waiting[p]; ok {
		return f
	}
	if f, ok := s.last[p]; ok || s.db == nil {
		return f
	}
	err := guard(func() error {
		return s.db.View(func(tx *bbolt.Tx) error {
			if b := tx.Bucket(bucket).Get([]byte(p)); b != nil {
				f = decode(b)
			}
			return nil
		})
	})
	if err != nil {
		s.db = nil // Run tells
	}
	return f
}

// Put remembers f.
func (s *Store) Put(p signature.Path, f replica.PathHistory) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, ok := s.waiting[p]; ok || len(s.waiting) < maxWaiting {
		s.waiting[p] = f
	}
}

// Run writes what was put until ctx ends, and then the rest of it, and closes the file.
func (s *Store) Run(ctx context.Context) error {
	write := time.NewTicker(writeEvery)
	defer write.Stop()
	var at []byte // where the sweep is
	age, kept, next := keepFor, 0, clock.Now()
	for {
		select {
		case <-ctx.Done():
			return errors.Join(s.write(), s.Close())
		case <-write.C:
		}
		if err := s.write(); err != nil {
			return errors.Join(err, s.Close())
		}
		if clock.Now().Before(next) {
			continue
		}
		n, end, err := s.sweep(&at, clock.Now().Add(-age).UnixNano())
		if err != nil {
			return errors.Join(err, s.Close())
		}
		if kept += n; end {
			if next = clock.Now().Add(sweepEvery); kept > maxPaths {
				age /= 2
			} else {
				age = keepFor
			}
			kept = 0
		}
	}
}

// Close closes the file. What was not written is forgotten.
func (s *Store) Close() error {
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
	return guard(db.Close)
}

// write makes what waits durable. Meanwhile it is still found.
func (s *Store) write() error {
	s.mu.Lock()
	db := s.db
	if db == nil || len(s.waiting) == 0 {
		s.mu.Unlock()
		return nil
	}
	s.last, s.waiting = s.waiting, map[signature.Path]replica.PathHistory{}
	last := s.last
	s.mu.Unlock()
	now := clock.Now().UnixNano()
	err := guard(func() error {
		return db.Update(func(tx *bbolt.Tx) error {
			b := tx.Bucket(bucket)
			for p, f := range last {
				if err := b.Put([]byte(p), encode(f, now)); err != nil {
					return err
				}
			}
			return nil
		})
	})
	s.mu.Lock()
	s.last = nil
	s.mu.Unlock()
	if err != nil {
		return fmt.Errorf("write %s: %w", s.path, err)
	}
	return nil
}

// sweep goes through a part of the file, forgets what was put before a moment, and counts the rest.
func (s *Store) sweep(at *[]byte, before int64) (kept int, end bool, err error) {
	s.mu.Lock()
	db := s.db
	s.mu.Unlock()
	if db == nil {
		return 0, true, nil
	}
	err = guard(func() error {
		return db.Update(func(tx *bbolt.Tx) error {
			c := tx.Bucket(bucket).Cursor()
			var old [][]byte
			k, v := c.Seek(*at)
			for n := 0; k != nil && n < sweepBatch; n++ {
				if len(v) < 8 || int64(binary.BigEndian.Uint64(v)) < before {
					old = append(old, append([]byte(nil), k...))
				} else {
					kept++
				}
				k, v = c.Next()
			}
			*at, end = append([]byte(nil), k...), k == nil
			for _, k := range old {
				if err := tx.Bucket(bucket).Delete(k); err != nil {
					return err
				}
			}
			return nil
		})
	})
	if err != nil {
		return 0, true, fmt.Errorf("sweep %s: %w", s.path, err)
	}
	return kept, end, nil
}

// encode writes when, and then one value.
func encode(f replica.PathHistory, when int64) []byte {
	w := wire.NewWriter()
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
	return append(binary.BigEndian.AppendUint64(nil, uint64(when)), w.Frame()...)
}

// decode reads it back; what it cannot read is forgotten.
func decode(b []byte) (f replica.PathHistory) {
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
