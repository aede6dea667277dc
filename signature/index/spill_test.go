package index

import (
	"errors"
	"os"
	"path/filepath"
	"reflect"
	"testing"

	"golang.org/x/sys/unix"
)

// What has spilled is not in the index before its commit, and afterwards the index is still proven.
func TestSpill_I10_I11(t *testing.T) {
	defer func(was int) { spillFrom = was }(spillFrom)
	spillFrom = 100
	dir := lived(t)
	s := mustOpen(t, dir, here)
	for i := range 1000 {
		s.Put(sample(i))
	}
	if s.pending() >= spillFrom {
		t.Fatalf("%d entries are in memory", s.pending())
	}
	crashed := filepath.Join(t.TempDir(), "crashed")
	if err := os.CopyFS(crashed, os.DirFS(dir)); err != nil {
		t.Fatal(err)
	}
	committed(t, s, Meta{Actor: actorA})
	if s.db.NoSync {
		t.Error("later commits are not synced")
	}
	closed(t, s)
	for at, want := range map[string]int{crashed: 1, dir: 1000} {
		s := mustOpen(t, at, here)
		_, err := os.Stat(filepath.Join(at, newName))
		if f := s.Found(); f.State != Continued || f.Continuous != (at == dir) || s.Len() != want || err == nil {
			t.Errorf("%d records, not %d: %+v; the copy: %v", s.Len(), want, f, err)
		}
		closed(t, s)
	}
}

// A disk that fills halfway through a spill loses nothing, and takes the rest once it has room.
func TestSpillToFullDisk_I10(t *testing.T) {
	defer func(was int) { spillFrom = was }(spillFrom)
	spillFrom = 400
	dir := tmpfs(t, "16m")
	s := mustOpen(t, dir, here)
	const n = 2000
	ballast := filepath.Join(dir, "ballast")
	for i := range n {
		if s.Put(sample(i)); i == n/4 {
			fillDisk(t, ballast)
		}
	}
	if s.original == nil || s.unspilled == 0 {
		t.Fatal("no spill has failed")
	}
	if err := s.Commit(Meta{Actor: actorA}); !errors.Is(err, unix.ENOSPC) || s.Err() != nil {
		t.Fatalf("commit: %v, kept %v", err, s.Err())
	}
	if err := os.Remove(ballast); err != nil {
		t.Fatal(err)
	}
	committed(t, s, Meta{Actor: actorA})
	closed(t, s)
	s = mustOpen(t, dir, here)
	defer closed(t, s)
	for i := range n {
		if got, _ := s.Get(sample(i).Path); !reflect.DeepEqual(got, sample(i)) {
			t.Fatalf("record %d: %+v, %v; found %+v", i, got, s.Err(), s.Found())
		}
	}
}
