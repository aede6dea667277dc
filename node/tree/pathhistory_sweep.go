package tree

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"slices"
	"time"

	"go.etcd.io/bbolt"

	"github.com/clsync/clsync/signature/clock"
	"github.com/clsync/clsync/signature/index"
)

// A spool adds paths to the history without end. So sweeps begin and advance with the writes, not only with the time.
// One that finds too many paths works out which are the oldest, and the next forgets them. The file then
// stays below one and a half times the limit.
const (
	historyFor        = 45 * 24 * time.Hour
	maxHistoryPaths   = 2_000_000
	sweepHistoryEvery = 24 * time.Hour
	sweepHistoryBatch = 10_000 // entries in one transaction
	sweptPerWritten   = 16
	samplesPerLimit   = 1000
)

// A historyExpiry decides when the history is swept, and what is forgotten.
type historyExpiry struct {
	limit, batch int

	began   time.Time // the last sweep
	written int       // entries since then
	owed    int       // entries to be swept before the next write
	running *historySweep
}

// A historySweep goes through the file in order.
type historySweep struct {
	before int64 // what was put earlier is forgotten
	at     []byte
	kept   int
	sample []int64 // when some of the kept entries were put
}

func (e *historyExpiry) wrote(n int) { e.written, e.owed = e.written+n, e.owed+n*sweptPerWritten }

// batches begins a sweep if one is due, and returns how many batches of it may be done now.
func (e *historyExpiry) batches(now time.Time) int {
	if e.running == nil && (e.written >= e.limit/4 || now.Sub(e.began).Abs() >= sweepHistoryEvery) {
		e.begin(now, now.Add(-historyFor).UnixNano())
	}
	n := 1 + e.owed/e.batch
	e.owed = 0
	return n
}

func (e *historyExpiry) begin(now time.Time, before int64) {
	e.began, e.written, e.running = now, 0, &historySweep{before: before}
}

// swept takes the times of the entries that a batch has kept, and the key after it, or nil.
func (e *historyExpiry) swept(now time.Time, kept []int64, next []byte) {
	s, stride := e.running, max(1, e.limit/samplesPerLimit)
	for _, when := range kept {
		if s.kept%stride == 0 {
			s.sample = append(s.sample, when)
		}
		s.kept++
	}
	if s.at = next; next != nil {
		return
	}
	if e.running = nil; s.kept > e.limit {
		slices.Sort(s.sample)
		e.begin(now, s.sample[len(s.sample)-1-e.limit*3/4/stride]+1) // three quarters of the limit stay
	}
}

// sweep does the batches that are due.
func (s *historyStore) sweep(ctx context.Context) error {
	s.mu.Lock()
	db, e := s.db, &s.expiry
	s.mu.Unlock()
	for n := e.batches(clock.Now()); n > 0 && e.running != nil && db != nil && ctx.Err() == nil; n-- {
		if err := index.Guarded(func() error { return sweepBatch(db, e) }); err != nil {
			return fmt.Errorf("sweep %s: %w", s.path, err)
		}
	}
	return nil
}

// sweepBatch commits only if it has forgotten something, so that a node at rest does not sync its disk.
func sweepBatch(db *bbolt.DB, e *historyExpiry) error {
	var old [][]byte
	var kept []int64
	var next []byte
	err := db.View(func(tx *bbolt.Tx) error {
		c := tx.Bucket(historyBucket).Cursor()
		k, v := c.Seek(e.running.at)
		for ; k != nil && len(old)+len(kept) < e.batch; k, v = c.Next() {
			if len(v) < 8 || int64(binary.BigEndian.Uint64(v)) < e.running.before {
				old = append(old, bytes.Clone(k))
			} else {
				kept = append(kept, int64(binary.BigEndian.Uint64(v)))
			}
		}
		next = bytes.Clone(k)
		return nil
	})
	if err == nil && len(old) > 0 {
		err = db.Update(func(tx *bbolt.Tx) error {
			for _, k := range old {
				if err := tx.Bucket(historyBucket).Delete(k); err != nil {
					return err
				}
			}
			return nil
		})
	}
	if err == nil {
		e.swept(clock.Now(), kept, next)
	}
	return err
}
