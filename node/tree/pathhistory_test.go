package tree

import (
	"context"
	"os"
	"path/filepath"
	"reflect"
	"testing"
	"time"

	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/clock"
)

func sampleHistory() replica.PathHistory {
	a := signature.Actor{Node: signature.NodeID{1}, Incarnation: 2}
	hash := signature.Hash{Algorithm: signature.SHA256, Sum: [32]byte{3}}
	return replica.PathHistory{
		Bases: []replica.Base{{
			Version: signature.Version{Dot: signature.Dot{Actor: a, Seq: 4}, Sig: signature.Signature{Type: signature.File, Hash: hash, Size: 1}, Stamp: 5},
			By:      signature.Dot{Actor: a, Seq: 6}, Had: signature.VersionVector{a: 5, {Node: a.Node}: 0},
		}},
		Contents: []replica.OldContent{{Hash: hash, Till: 7}, {Till: 8}},
	}
}

// run lets a store run, and end.
func run(t *testing.T, s *historyStore) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := s.Run(ctx); err != nil {
		t.Fatal(err)
	}
}

func TestStoreOutlivesARestart(t *testing.T) {
	dir, want := t.TempDir(), sampleHistory()
	for life := range 3 {
		s, err := openHistory(dir)
		if err != nil {
			t.Fatal(err)
		}
		if life > 0 && !reflect.DeepEqual(s.Get("a/b"), want) {
			t.Errorf("life %d: %+v", life, s.Get("a/b"))
		}
		s.Put("a/b", want)
		if got := s.Get("a/b"); !reflect.DeepEqual(got, want) {
			t.Errorf("before it is written: %+v", got)
		}
		run(t, s)
	}
}

func TestDamagedStoreIsBegunAnew(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, historyFile), make([]byte, 1<<16), 0o600); err != nil {
		t.Fatal(err)
	}
	s, err := openHistory(dir)
	if err == nil {
		t.Error("nothing is said")
	}
	s.Put("a", sampleHistory())
	run(t, s)
	if s, err = openHistory(dir); err != nil || len(s.Get("a").Bases) != 1 {
		t.Errorf("%v, %+v", err, s.Get("a"))
	}
	run(t, s)
}

func TestOldIsForgotten(t *testing.T) {
	s, err := openHistory(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	s.Put("a", sampleHistory())
	if err := s.write(); err != nil {
		t.Fatal(err)
	}
	for _, tt := range []struct {
		before time.Time
		kept   int
	}{{clock.Now().Add(-time.Hour), 1}, {clock.Now().Add(time.Hour), 0}} {
		var at []byte
		if kept, end, err := s.sweep(&at, tt.before.UnixNano()); err != nil || !end || kept != tt.kept {
			t.Errorf("kept %d, at the end %v, %v", kept, end, err)
		}
	}
	if f := s.Get("a"); len(f.Contents) > 0 {
		t.Errorf("%+v", f)
	}
	run(t, s)
}
