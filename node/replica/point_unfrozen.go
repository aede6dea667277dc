package replica

import (
	"cmp"
	"time"

	"github.com/clsync/clsync/signature"
)

// The first and the last point of a run are made without a freeze: they are the unit's versions as it starts or stops.
// Those are not of one moment while only some changes are recorded, as when the unit was just copied or a large file
// is still being read. A start then has no point, and a stop waits.

// A lastChange tells when a change was last recorded in a unit that did not run here.
type lastChange struct {
	at        time.Time
	idleSteps uint64 // of the pointSet
	settled   bool   // see noteSettled
}

// noteChange is called for each local change that becomes a version, before its record is written.
func (pt *pointSet) noteChange(now time.Time, p signature.Path) {
	name, ok := pt.cfg.Unit(p)
	switch u := pt.all[name]; {
	case !ok:
	case u != nil && u.runsHere:
		delete(pt.lastChanges, name)
	default:
		pt.lastChanges[name] = lastChange{at: now, idleSteps: pt.idleSteps}
	}
}

// forgetDeleted is called for each record that is written, since a peer may delete a unit too.
func (pt *pointSet) forgetDeleted(r signature.Record) {
	if !folderOnDisk(r) {
		delete(pt.lastChanges, string(r.Path))
	}
}

// noteIdle counts a step after which the inspector is idle. Until the first, nobody knows what was changed while
// the daemon was down.
func (pt *pointSet) noteIdle() {
	if pt.inspector.idle() {
		if pt.idleSteps++; pt.idleSteps == 1 {
			for name := range pt.all {
				pt.pending.requeueUnblocked(name) // see mayHaveUnrecordedRun
			}
		}
	}
}

// noteSettled is noteIdle for one awaited unit, since the rest of the tree may be busy for minutes.
func (pt *pointSet) noteSettled(dir signature.Path) {
	if pt.inspector.awaited[dir] == 0 || !pt.isRecordedFolder(dir) {
		return
	}
	if part := pt.Inspecting(string(dir)); part.Scans+part.Uninspected == 0 {
		pt.lastChanges[string(dir)] = lastChange{settled: true}
	}
}

// partlyRecorded reports whether the versions of a unit may lack changes from before its start. Not every dirty path
// counts, since a start is noticed by the first change after it.
func (pt *pointSet) partlyRecorded(name string) bool {
	dir := unitFolder(name)
	if dir != "" && !pt.isRecordedFolder(dir) || len(pt.recorder.postponed.in(name)) > 0 {
		return true
	}
	last, ok := pt.lastChanges[name]
	if last.settled {
		return false
	}
	return pt.idleSteps == 0 || ok && (last.idleSteps == pt.idleSteps || pt.UnrecordedSince(name, last.at))
}

// UnrecordedSince reports whether a change in a unit was known at that time, and still waits to be recorded. A path that
// cannot be read does not count, since it may wait for ever.
func (c *Core) UnrecordedSince(name string, at time.Time) bool {
	in, dir := c.inspector, unitFolder(name)
	for p, h := range in.hints {
		if first := cmp.Or(h.replaced, h.since); first != 0 && first <= at.UnixNano() && within(p, dir) && !in.isUnreadable(p) {
			return true
		}
	}
	for p, m := range in.changing {
		if !m.since.After(at) && within(p, dir) {
			return true
		}
	}
	for p, since := range in.vanished {
		if !since.After(at) && within(p, dir) {
			return true
		}
	}
	return false
}

func (in *inspector) isUnreadable(p signature.Path) bool {
	failed := in.pending.retry[p]
	return failed.inspection && failed.err != nil
}
