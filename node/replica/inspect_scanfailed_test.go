package replica

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/clsync/clsync/signature"
)

var errIO = errors.New("input/output error")

// scannedButD plays a scan of the whole disk that cannot list d.
func (b *bench) scannedButD() {
	b.step(Scanned{Folder: "d"})
	b.step(Scanned{Entries: []Entry{{Path: "d", Stat: b.disk["d"].Stat}}})
	b.step(ScanDone{Errors: []ScanError{{"d", errIO}}})
}

func TestFailedScanIsReportedAndRepeated_I1(t *testing.T) {
	b := newBench(t)
	b.put("d", signature.Signature{Type: signature.Folder, Mode: 0o755, MTime: 1}, 5, 1)
	b.restart()
	b.scannedButD()
	for range 8 {
		b.scans = nil
		b.wait(21 * time.Second)
		if stuck := b.Stuck(); len(stuck) != 1 || stuck[0].Path != "d" || !stuck[0].Unreadable || !slices.Equal(b.scans, []signature.Path{"d"}) {
			t.Fatalf("reports %+v, and scans %q", stuck, b.scans)
		}
		b.step(ScanDone{Path: "d", Errors: []ScanError{{"d", errIO}}})
	}
	b.step(Hinted{Paths: []signature.Path{""}, Deep: true})
	b.scanned()
	b.scans = nil
	if b.wait(time.Minute); len(b.Stuck())+len(b.scans) > 0 {
		t.Errorf("after a scan that got through, reports %+v, and scans %q", b.Stuck(), b.scans)
	}
}

func TestFailedScanOutlastsOneThatFailsAboveIt_I9(t *testing.T) {
	b := newBench(t)
	b.put("d", signature.Signature{Type: signature.Folder, Mode: 0o755, MTime: 1}, 5, 1)
	b.restart()
	b.scannedButD()
	b.step(Hinted{Paths: []signature.Path{""}, Deep: true})
	b.step(ScanDone{Errors: []ScanError{{"", errIO}}})
	if s, is := b.FirstUnread("d"); !is || s.Path != "d" {
		t.Errorf("reports %+v", s)
	}
}

// A list that lacks a name does not prove that its deletion is still applied. Simulated with seed 100902, I/O errors and outruns.
func TestDeletedFilePutBackAndListedLate_I4_I5(t *testing.T) {
	b := settled(t)
	b.put("d/gone", file("deleted since", 0o644), 22, 1)
	old := b.disk["d/gone"]
	b.step(Hinted{Paths: []signature.Path{"d/gone"}})
	b.wait(time.Second)
	delete(b.disk, "d/gone")
	b.step(Hinted{Paths: []signature.Path{"d/gone"}})
	b.wait(time.Minute)

	b.disk["d/gone"] = old
	b.adrift = signature.Mismatch{Is: true, Old: b.now.UnixNano()}
	b.restart()
	b.scannedButD()
	b.wait(time.Minute)
	b.step(Scanned{Folder: "d", Entries: []Entry{{"d/gone", old.Stat}, {"d/r", b.disk["d/r"].Stat}}})
	b.step(ScanDone{Path: "d"})
	b.wait(time.Minute)
	b.made(0, "after the restart")
	if gone := b.carriesOut()["d/gone"]; gone.Target.Type != signature.Absent || gone.Keep == nil {
		t.Errorf("what was deleted: %+v", gone)
	}
}

func TestTreePutBackAndListedLate_I5(t *testing.T) {
	for name, list := range map[string]func(b *bench){
		"all at once": func(b *bench) {
			b.step(Scanned{Folder: "d", Entries: []Entry{{"d/gone", b.disk["d/gone"].Stat}, {"d/r", b.disk["d/r"].Stat}}})
			b.step(ScanDone{Path: "d"})
		},
		"the file is inspected last": func(b *bench) {
			gone := b.disk["d/gone"]
			b.disk["d/gone"] = signature.Inspection{Err: errIO}
			b.step(Hinted{Paths: []signature.Path{"d/gone"}})
			b.step(Scanned{Folder: "d", Entries: []Entry{{"d/r", b.disk["d/r"].Stat}}})
			b.step(ScanDone{Path: "d", Errors: []ScanError{{"d/gone", errIO}}})
			b.wait(time.Second)
			b.step(ScanDone{Path: "d/gone"})
			b.disk["d/gone"] = gone
		},
	} {
		b := settled(t)
		b.put("d/gone", file("deleted since", 0o644), 22, 1)
		b.adrift = signature.Mismatch{Is: true, Old: epoch.Add(time.Minute).UnixNano()}
		b.restart()
		b.scannedButD()
		b.wait(time.Minute)
		list(b)
		b.wait(time.Minute)
		b.made(0, name)
		if gone := b.carriesOut()["d/gone"]; gone.Target.Type != signature.Absent || gone.Keep == nil || b.Mismatch() != (signature.Mismatch{}) {
			t.Errorf("%s: what was deleted long ago: %+v; the index is %+v", name, gone, b.Mismatch())
		}
	}
}
