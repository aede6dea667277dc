package tree

import (
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/bbolt"

	"github.com/clsync/clsync/signature"
)

// withHistory runs a test in virtual time. turn lets time pass, does what Run does then, and counts the file's paths and commits.
func withHistory(t *testing.T, test func(t *testing.T, s *historyStore, turn func(time.Duration) (paths, commits int))) {
	synctest.Test(t, func(t *testing.T) {
		s, err := openHistory(t.TempDir())
		if err != nil {
			t.Fatal(err)
		}
		defer run(t, s)
		s.db.NoSync = true
		test(t, s, func(after time.Duration) (paths, commits int) {
			time.Sleep(after)
			if err := errors.Join(s.write(), s.sweep(t.Context()), s.db.View(func(tx *bbolt.Tx) error {
				paths, commits = tx.Bucket(historyBucket).Stats().KeyN, tx.ID()
				return nil
			})); err != nil {
				t.Fatal(err)
			}
			return paths, commits
		})
	})
}

func TestOldIsForgotten(t *testing.T) {
	withHistory(t, func(t *testing.T, s *historyStore, turn func(time.Duration) (int, int)) {
		s.Put("old", sampleHistory())
		_, before := turn(0)
		if paths, commits := turn(historyFor - time.Hour); paths != 1 || commits != before {
			t.Errorf("before its time: %d paths, %d commits", paths, commits-before)
		}
		s.Put("new", sampleHistory())
		if paths, _ := turn(sweepHistoryEvery); paths != 1 || len(s.Get("new").Bases) != 1 {
			t.Errorf("after its time: %d paths, the new one is %+v", paths, s.Get("new"))
		}
	})
}

// Each write adds more paths than a batch of the sweep reads.
func TestHistoryOfASpoolIsBounded_I12(t *testing.T) {
	const limit, all = 2000, 10_000
	for order, factor := range map[string]uint32{"rising": 1, "falling": 1<<32 - 1, "scattered": 2654435761} {
		name := func(i int) signature.Path { return signature.Path(fmt.Sprintf("%08x", uint32(i)*factor)) }
		withHistory(t, func(t *testing.T, s *historyStore, turn func(time.Duration) (int, int)) {
			s.expiry.limit, s.expiry.batch = limit, 30
			for i := 1; i <= all; i++ {
				if s.Put(name(i), sampleHistory()); i%50 != 0 {
					continue
				}
				if paths, _ := turn(writeHistoryEvery); paths > limit*3/2 {
					t.Fatalf("%s names: %d paths of %d are kept", order, paths, i)
				}
				if recent := max(1, i-limit*2/3); len(s.Get(name(recent)).Bases) == 0 {
					t.Fatalf("%s names: path %d of %d is forgotten", order, recent, i)
				}
			}
		})
	}
}
