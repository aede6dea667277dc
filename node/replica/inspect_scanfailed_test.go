package replica

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/clsync/clsync/signature"
)

// scannedButD plays a scan of the whole disk that cannot list d.
func (b *bench) scannedButD() {
	b.step(Scanned{Folder: "d"})
	b.step(Scanned{Entries: []Entry{{Path: "d", Stat: b.disk["d"].Stat}}})
	b.step(ScanDone{Errors: []ScanError{{"d", errors.New("input/output error")}}})
}

func TestFailedScanIsReportedAndRepeated_I1(t *testing.T) {
	b := newBench(t)
	b.put("d", signature.Signature{Type: signature.Folder, Metadata: signature.Metadata{Mode: 0o755, MTime: 1}}, 5, 1)
	b.restart()
	b.scannedButD()
	for range 8 {
		b.scans = nil
		b.wait(21 * time.Second)
		if stuck := b.Stuck(2); len(stuck) != 1 || stuck[0].Path != "d" || !stuck[0].Unreadable || !slices.Equal(b.scans, []signature.Path{"d"}) {
			t.Fatalf("reports %+v, and scans %q", stuck, b.scans)
		}
		b.step(ScanDone{Path: "d", Errors: []ScanError{{"d", errors.New("input/output error")}}})
	}
	b.step(Hinted{Paths: []signature.Path{""}, Deep: true})
	b.scanned()
	b.scans = nil
	if b.wait(time.Minute); len(b.Stuck(1))+len(b.scans) > 0 {
		t.Errorf("after a scan that got through, reports %+v, and scans %q", b.Stuck(1), b.scans)
	}
}

func TestTreePutBackAndListedLate_I5(t *testing.T) {
	b := settled(t)
	b.put("d/gone", file("deleted since", 0o644), 22, 1)
	b.adrift = signature.Mismatch{Is: true, Old: epoch.Add(time.Minute).UnixNano()}
	b.restart()
	b.scannedButD()
	b.wait(time.Minute)
	b.step(Scanned{Folder: "d", Entries: []Entry{{"d/gone", b.disk["d/gone"].Stat}, {"d/r", b.disk["d/r"].Stat}}})
	b.step(ScanDone{Path: "d"})
	b.wait(time.Second)
	b.made(0, "of what came back with the disk")
	if gone := b.carriesOut()["d/gone"]; gone.Target.Type != signature.Absent || gone.Keep == nil || b.Mismatch() != (signature.Mismatch{}) {
		t.Errorf("what was deleted long ago: %+v; the index is %+v", gone, b.Mismatch())
	}
}
