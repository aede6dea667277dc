package index

import (
	"context"
	"errors"
	"iter"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/signature"
)

// doing returns an Owner that does some work of its own before each call.
func doing(work func()) Owner {
	return func(f func()) error {
		work()
		f()
		return nil
	}
}

// compacting compacts s again and again. Each step goes on until the owner is needed, or an error.
func compacting(s *Store) (step func() (error, bool), stop func()) {
	return iter.Pull(func(yield func(error) bool) {
		ctx, cancel := context.WithCancel(context.Background())
		defer cancel()
		pause := func(err error) {
			if ctx.Err() == nil && !yield(err) {
				cancel()
			}
		}
		for ctx.Err() == nil {
			pause(s.Compact(ctx, doing(func() { pause(nil) })))
		}
	})
}

func statIndex(t *testing.T, dir string) os.FileInfo {
	t.Helper()
	if _, err := os.Stat(filepath.Join(dir, compactName)); err == nil {
		t.Error("a copy is left")
	}
	st, err := os.Stat(filepath.Join(dir, FileName))
	if err != nil {
		t.Fatal(err)
	}
	return st
}

func TestCompactionAfterMassDelete(t *testing.T) {
	const paths = 20_000
	dir, meta := fastDir(t), Meta{Actor: actorB}
	s := mustOpen(t, dir, here)
	if fill(t, s, paths); s.Wasteful() {
		t.Error("wasteful when full")
	}
	for i := range paths {
		if i%10 != 0 {
			s.Put(signature.Record{Path: samplePath(i)})
		}
	}
	if committed(t, s, meta); !s.Wasteful() {
		t.Error("not wasteful")
	}
	before, calls := statIndex(t, dir).Size(), 0
	var says []string
	err := s.Compact(t.Context(), doing(func() {
		s.Put(signature.Record{Path: samplePath(10 * calls)})
		s.Put(sample(paths + calls))
		committed(t, s, meta)
		says, calls = dump(s, nil), calls+1
	}))
	if after := statIndex(t, dir).Size(); err != nil || after > before/4 || s.Wasteful() || calls < 8 {
		t.Errorf("from %d to %d bytes in %d calls: %v", before, after, calls, err)
	}
	if s.db.NoSync || s.log != nil {
		t.Error("later commits are not synced, or still logged")
	}
	closed(t, s)
	s = mustOpen(t, dir, here)
	defer closed(t, s)
	if f := s.Found(); !f.Continuous || !f.Clean || s.Len() != paths/10 || !slices.Equal(dump(s, nil), says) {
		t.Errorf("the copy answers otherwise: %d records, %+v", s.Len(), f)
	}
}

// No commit follows the compaction, as after a crash.
func TestCompactionProvesOnlyWhatWasProven_I11(t *testing.T) {
	for _, proof := range []Proof{here, {BootID: "another", Mount: 1}} {
		dir := lived(t)
		s := mustOpen(t, dir, proof)
		s.Put(sample(2))
		if err := s.Compact(t.Context(), doing(func() {})); err != nil || s.Len() != 2 {
			t.Fatal(s.Len(), err)
		}
		closed(t, s)
		s = mustOpen(t, dir, proof)
		if f := s.Found(); f.State != Continued || f.Continuous != (proof == here) || s.Len() != 1 {
			t.Errorf("%v: %d records, %+v", proof, s.Len(), f)
		}
		closed(t, s)
	}
}

func TestFailedCompactionLeavesTheIndex(t *testing.T) {
	defer func(was int) { spillFrom = was }(spillFrom)
	spillFrom = 1000
	fullDisk := func(t *testing.T, s *Store) { fillDisk(t, filepath.Join(s.dir, "ballast")) }
	commits := func(n, records int) func(*testing.T, *Store) {
		return func(t *testing.T, s *Store) {
			for range n {
				for range records {
					s.Put(sample(s.Len()))
				}
				committed(t, s, Meta{Actor: actorA})
			}
		}
	}
	for name, tt := range map[string]struct {
		atCall int
		do     func(*testing.T, *Store)
		want   error
	}{
		"the copy would just fit": {1, func(t *testing.T, s *Store) {
			used, _ := s.space()
			ballast := filepath.Join(s.dir, "ballast")
			if err := os.Truncate(ballast, int64(fillDisk(t, ballast))-used*3/2); err != nil {
				t.Fatal(err)
			}
		}, unix.ENOSPC},
		"the disk fills": {3, fullDisk, unix.ENOSPC},
		"many commits":   {3, commits(10, 50), ErrBusy},
		"a spill":        {3, commits(1, 500), ErrBusy},
		"the copy is damaged": {3, func(t *testing.T, s *Store) {
			s.log.entries = []entry{{records, pair{key: string(samplePath(0))}}}
		}, ErrDamaged},
	} {
		t.Run(name, func(t *testing.T) {
			dir := tmpfs(t, "16m")
			s := mustOpen(t, dir, here)
			fill(t, s, 2000)
			calls := 0
			err := s.Compact(t.Context(), doing(func() {
				if calls++; calls == tt.atCall {
					tt.do(t, s)
				}
			}))
			if !errors.Is(err, tt.want) || s.Err() != nil {
				t.Errorf("%v, kept %v", err, s.Err())
			}
			statIndex(t, dir)
			if err := os.RemoveAll(filepath.Join(dir, "ballast")); err != nil {
				t.Fatal(err)
			}
			commits(1, 1)(t, s)
			says := dump(s, nil)
			closed(t, s)
			s = mustOpen(t, dir, here)
			defer closed(t, s)
			if !s.Continuous() || !slices.Equal(dump(s, nil), says) {
				t.Errorf("it answers otherwise: %+v", s.Found())
			}
		})
	}
}
