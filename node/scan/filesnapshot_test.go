package scan

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/inspect"
	"github.com/clsync/clsync/transfer/disk"
)

func TestSnapshotDue(t *testing.T) { synctest.Test(t, snapshotsDue) }

func snapshotsDue(t *testing.T) {
	var s FileSnapshots
	due := func(want bool, changing time.Duration) {
		t.Helper()
		if got := s.due("p", changing); got != want {
			t.Errorf("after %v: due is %v", changing, got)
		}
	}
	due(false, replica.MaxChanging-1)
	due(true, replica.MaxChanging)

	// It gave none: less and less often, but never less than every maxPause.
	fail := func(err error, changing, took time.Duration) {
		s.failed("p", changing, pauseAfter(err, changing, took))
	}
	fail(inspect.ErrChanging, replica.MaxChanging, time.Second)
	due(false, 2*replica.MaxChanging-1)
	due(true, 2*replica.MaxChanging)
	fail(disk.ErrNoRoom, 10*maxPause, 0)
	due(false, 11*maxPause-1)
	due(true, 11*maxPause)
	due(true, replica.MaxChanging) // it rested in between

	// A small database would otherwise be held up for minutes by a few unlucky attempts.
	fail(inspect.ErrChanging, time.Hour, time.Millisecond)
	due(false, time.Hour+hotQuiet/4)
	due(true, time.Hour+hotQuiet)

	// The dearer the last one, the later the next.
	s.add("p", snapshot{id: "s1", took: time.Minute})
	due(false, pauseFor*time.Minute-1)
	due(true, pauseFor*time.Minute)

	// One that nobody has asked for yet stays for a while.
	s.add("p", snapshot{id: "s0"})
	due(false, unfetched-1)
	due(true, unfetched)
	s.Use("s0")()
	due(true, replica.MaxChanging)

	// None while the last one is on its way.
	s.add("p", snapshot{id: "s2"})
	first, second := s.Use("s2"), s.Use("s2")
	due(false, maxPause-1)
	due(true, maxPause)
	first()
	due(false, replica.MaxChanging)
	time.Sleep(3 * time.Second)
	second()
	due(false, replica.MaxChanging) // the peer applies it
	time.Sleep(3 * time.Second)
	due(true, replica.MaxChanging)
	if len(s.users) != 0 {
		t.Errorf("users %v", s.users)
	}
}

func TestSnapshotsAreFew(t *testing.T) {
	batches := 0
	batch := func() string { batches++; return fmt.Sprint("s", batches) }
	var s FileSnapshots
	hash := func(i int) signature.Hash {
		return signature.Hash{Algorithm: signature.SHA256, Sum: [32]byte{byte(i), 1}}
	}
	add := func(p string, i int) string {
		return s.add(signature.Path(p), snapshot{id: batch(), hash: hash(i)})
	}
	first := batch()
	s.add("p0", snapshot{id: first, hash: hash(0)})
	for i := 1; i < maxSnapshots; i++ {
		if old := add(fmt.Sprintf("p%d", i), i); old != "" {
			t.Fatalf("%s goes for the one of p%d", old, i)
		}
	}
	renewed, _ := s.Find(hash(1))
	if old := add("p1", 100); old != renewed {
		t.Errorf("%s goes for the next one of its path, want %s", old, renewed)
	}
	if old := add("more", 101); old != first {
		t.Errorf("%s goes when all are taken, want the oldest, %s", old, first)
	}
	if id, ok := s.Find(hash(0)); ok {
		t.Errorf("%s is still found", id)
	}
	if id, _ := s.Find(hash(100)); id == "" || s.forget("p1") != id || s.forget("p1") != "" {
		t.Errorf("forgetting p1, with %q", id)
	}
	if n := len(s.Paths()); n != maxSnapshots-1 {
		t.Errorf("%d left", n)
	}
}

func TestUnrecordedSnapshotIsNotWaitedFor(t *testing.T) {
	var s FileSnapshots
	s.add("log", snapshot{id: "s1", hash: signature.EmptyHash})
	for onDisk, due := range map[signature.Hash]bool{signature.EmptyHash: false, {}: true} {
		if s.indexed("log", onDisk); s.due("log", replica.MaxChanging) != due {
			t.Errorf("the index has %v: want due = %v", onDisk, due)
		}
	}
}
