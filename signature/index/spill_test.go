package index

import (
	"os"
	"path/filepath"
	"testing"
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
