package replica

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/clsync/clsync/signature"
)

// A scan may be unable to list a folder, or to take the stat of a name. The folder's own inspection may succeed all the same,
// and no event tells of what has changed beneath it before. So its scan is repeated until it succeeds, and it is reported meanwhile.

// A ScanError is a path beneath which a scan could not look.
type ScanError struct {
	Path signature.Path
	Err  error
}

// MissedRoot reports whether the scan could not list the top of the tree.
func (ev ScanDone) MissedRoot() bool {
	return slices.ContainsFunc(ev.Errors, func(e ScanError) bool { return e.Path == "" })
}

type failedScan struct {
	err   error
	since time.Time
	tries int
	late  bool // as in mismatch.late, for all beneath
}

// failedScans has the paths whose last scan has failed.
type failedScans struct {
	all     map[signature.Path]failedScan
	retries *schedule
}

// noteScanErrors replaces what had failed where a scan has looked by what has failed now.
func (in *inspector) noteScanErrors(now time.Time, scanned map[signature.Path]bool, errs []ScanError) {
	f, again := &in.failedScans, make(map[signature.Path]failedScan, len(errs))
	for _, e := range errs {
		s, ok := f.all[e.Path]
		if !ok {
			s.since, s.late = now, in.firstScan.running && in.mismatch.Old != 0 || f.isLate(e.Path)
		}
		s.err, s.tries = e.Err, s.tries+1
		if again[e.Path] = s; s.late && e.Path != "" { // its inspection may succeed later than its scan
			in.mismatch.late[e.Path] = true
			in.markDirty(e.Path, now)
		}
		f.retries.by(e.Path, now.Add(retryWait(s.tries)))
	}
	maps.DeleteFunc(f.all, func(p signature.Path, _ failedScan) bool {
		_, covered := folderAbove(scanned, p)
		_, missed := folderAbove(again, p)
		return covered && !missed
	})
	maps.Copy(f.all, again)
}

// retryScans asks for the failed scans that are due.
func (in *inspector) retryScans(now time.Time, wake *wakeup) {
	var due []signature.Path
	next := in.failedScans.retries.due(now, func(p signature.Path) bool {
		due = append(due, p)
		return true
	})
	for _, p := range due {
		in.failedScans.retries.drop(p)
		if _, still := in.failedScans.all[p]; still {
			in.scan(p)
		}
	}
	if !next.IsZero() {
		wake.by(next)
	}
}

// isLate reports whether p lies where the first scan of a rolled-back disk could not look.
func (f *failedScans) isLate(p signature.Path) bool {
	above, ok := folderAbove(f.all, p)
	return ok && f.all[above].late
}

func (f *failedScans) anyLate() bool {
	for _, s := range f.all {
		if s.late {
			return true
		}
	}
	return false
}

func (f *failedScans) stuck(p signature.Path) (Stuck, bool) {
	s, ok := f.all[p]
	return Stuck{Path: cmp.Or(p, "."), Why: "cannot be listed", Err: s.err, Since: s.since, Unreadable: true}, ok
}
