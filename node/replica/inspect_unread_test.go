package replica

import (
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/clsync/clsync/signature"
)

func TestQuiescedFolderComesToRestBesideUnreadablePaths_I12(t *testing.T) {
	b := newBench(t)
	b.disk["d"], b.disk["d/bad"] = signature.Inspection{Err: syscall.EIO}, signature.Inspection{Err: syscall.EIO}
	b.disk["a"] = signature.Inspection{Err: syscall.ENAMETOOLONG}
	b.put("d/sound", file("waits for its folder", 0o644), 7, 1)
	b.step(Quiesce{On: true})
	b.step(Hinted{Paths: []signature.Path{"a", "d/bad", "d/sound"}})
	b.wait(unreadAfter / 2)
	if _, is := b.FirstUnread(wholeTree); is || b.Inspecting(wholeTree).Unread > 0 {
		t.Errorf("gives up early: %+v", b.Inspecting(wholeTree))
	}
	b.wait(unreadAfter)
	if part := b.Inspecting(wholeTree); part.Unread != 4 || part.Uninspected != 4 {
		t.Errorf("still waits: %+v", part)
	}
	if first, _ := b.FirstUnread(wholeTree); first.Path != "d" {
		t.Errorf("names %+v, and not the first fault that may pass", first)
	}
	b.put("d", folder(), 5, 1)
	delete(b.disk, "d/bad")
	delete(b.disk, "a")
	b.now = b.now.Add(time.Second) // so its stat is settled
	b.step(Quiesce{On: true})
	b.wait(time.Second)
	if _, is := b.FirstUnread(wholeTree); is || !b.get("d/sound").OnDisk.Exists() {
		t.Errorf("has not tried again: %+v", b.Inspecting(wholeTree))
	}
}

func TestFileThatWaitsForASoundFolderIsNotUnread(t *testing.T) {
	b := newBench(t)
	b.pending.setInspectRetry(b.now, "d/new", NoParent, "its folder could not be inspected", nil, signature.Tick)
	b.wait(2 * unreadAfter) // as behind a backlog
	if s, is := b.FirstUnread(wholeTree); is {
		t.Errorf("would fail a handover: %+v", s)
	}
}

func TestVeryManyPathsThatAreTooLong_I12(t *testing.T) {
	b := newBench(t)
	var all []signature.Path
	for i := range 10 * maxTooLong {
		p := signature.Path(fmt.Sprintf("%s/%03d", strings.Repeat("d", signature.MaxPath), i))
		all, b.disk[p] = append(all, p), signature.Inspection{Err: syscall.ENAMETOOLONG}
	}
	b.step(Hinted{Paths: all, Now: true})
	b.wait(time.Minute)
	if stuck := len(b.Stuck()); stuck != maxTooLong || len(b.inspector.hints) > maxTooLong || slices.Contains(b.scans, "") {
		t.Errorf("%d are reported, %d have hints; scans: %d", stuck, len(b.inspector.hints), len(b.scans))
	}
	for _, p := range all[:maxTooLong] {
		delete(b.disk, p)
	}
	if b.wait(time.Minute); !slices.Contains(b.scans, "") {
		t.Error("nothing looks for the others")
	}
}

// One unit's paths must not hide another's from its handover. Ignored ones must not cause one scan after the other.
func TestPathsThatAreTooLongCountByUnit(t *testing.T) {
	b := leasedBench(t)
	b.step(Rules{Ignored: func(p signature.Path, _ bool) bool { return strings.HasSuffix(string(p), ".tmp") }})
	b.step(ScanDone{})
	b.scans = nil
	var all []signature.Path
	for _, form := range []string{"c1/%s/%03d", "c2/%s/%03d", "c3/%s/%03d.tmp"} {
		for i := range 2 * maxTooLong {
			p := signature.Path(fmt.Sprintf(form, strings.Repeat("d", signature.MaxPath), i))
			all, b.disk[p] = append(all, p), signature.Inspection{Err: syscall.ENAMETOOLONG}
		}
	}
	b.step(Hinted{Paths: all, Now: true})
	b.wait(time.Minute)
	for name, want := range map[string]bool{"c1": true, "c2": true, "c3": false} {
		if _, unread := b.FirstUnread(name); unread != want {
			t.Errorf("%s has an unreadable path: %v", name, unread)
		}
	}
	if len(b.scans) > 0 {
		t.Errorf("scans: %q", b.scans)
	}
}
