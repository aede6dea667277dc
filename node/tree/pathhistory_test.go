package tree

import (
	"bytes"
	"context"
	"errors"
	"os"
	"path/filepath"
	"reflect"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/signature"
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

// No time passes, so only their number has the entries written.
func TestManyEntriesAreWrittenAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, err := openHistory(t.TempDir())
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error)
		go func() { done <- s.Run(ctx) }()
		for i := range writeHistoryFrom {
			s.Put(signature.Path(strconv.Itoa(i)), sampleHistory())
		}
		if synctest.Wait(); len(s.waiting) > 0 || len(s.Get("0").Bases) != 1 {
			t.Errorf("%d entries wait; the first is %+v", len(s.waiting), s.Get("0"))
		}
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
}

// A full disk does not end the history, nor lose what waited for it.
func TestHistoryOutlivesAFullDisk_I12(t *testing.T) {
	dir := t.TempDir()
	if err := unix.Mount("tmpfs", dir, "tmpfs", 0, "size=1m"); err != nil {
		t.Skip("needs to mount a tmpfs: ", err)
	}
	defer unix.Unmount(dir, unix.MNT_DETACH)
	synctest.Test(t, func(t *testing.T) {
		s, err := openHistory(dir)
		if full := os.WriteFile(dir+"/ballast", make([]byte, 1<<20), 0o600); err != nil || !errors.Is(full, unix.ENOSPC) {
			t.Fatal(err, full)
		}
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error)
		go func() { done <- s.Run(ctx) }()
		for i := range 1000 {
			s.Put(signature.Path(strconv.Itoa(i)), sampleHistory())
		}
		time.Sleep(3 * writeHistoryEvery)
		synctest.Wait()
		err = os.Remove(dir + "/ballast")
		cancel()
		if err = errors.Join(err, <-done); err != nil {
			t.Fatal(err)
		}
		if s, err = openHistory(dir); err != nil || !reflect.DeepEqual(s.Get("999"), sampleHistory()) {
			t.Errorf("after a restart: %+v, %v", s.Get("999"), err)
		}
		run(t, s)
	})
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

// Whichever page is damaged or cut off, the daemon lives, and the file is replaced.
func TestDamagedPageOfTheHistory(t *testing.T) {
	dir := t.TempDir()
	file := filepath.Join(dir, historyFile)
	start := func() (found int) {
		s, _ := openHistory(dir)
		for i := range 200 {
			p := signature.Path(strconv.Itoa(i))
			found += len(s.Get(p).Bases)
			s.Put(p, sampleHistory())
		}
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		_ = s.Run(ctx) // it may report the damage
		return found
	}
	start()
	whole, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	const page = 4096
	for at := 2 * page; at < len(whole); at += page {
		zeroed, garbled := bytes.Clone(whole), bytes.Clone(whole)
		clear(zeroed[at : at+page])
		clear(garbled[at+page/8 : at+page])
		for _, damaged := range [][]byte{garbled, zeroed, whole[:at]} {
			if err := errors.Join(os.Remove(file), os.WriteFile(file, damaged, 0o600)); err != nil {
				t.Fatal(err)
			}
			if start(); start() != 200 {
				t.Fatalf("damage at %d stays", at)
			}
		}
	}
}
