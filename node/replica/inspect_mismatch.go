package replica

import (
	"time"

	"github.com/clsync/clsync/signature"
)

// Index and disk mismatch if one was rolled back without the other. The owner detects that and says
// so in Start.Mismatch. What the index says of the disk then counts only where the stat proves it,
// and is forgotten elsewhere. So an absent path is no deletion, and a present one replaces nothing:
// it is applied if it equals the winning version, and otherwise a new sibling.
//
// If it is the disk that was rolled back, files from before the rollback have lost already. They
// make no version, go into the conflict store, and give way to the winning version, if there is
// one. That also holds for paths which could be inspected only after the first scan.

// RolledBack returns the Mismatch for a disk that was rolled back to a state no older than since. The
// disk was last known to fit the index at when. All times are nanoseconds since 1970. Peers' clocks
// may be ahead, so when is raised to the latest stamp in the index.
//
// A stat proves that nothing changed after it was taken, but the state between two changes within
// one tick has the same stat as the state after both. Where the disk may be back at such a state,
// RolledBack makes the stat unsettled.
//
// WINDOW: a clock that was set back after since hides such a change.
func RolledBack(ix Index, since, when, now int64) signature.Mismatch {
	var between []signature.Path
	ix.Ascend("", func(r signature.Record) bool {
		for _, v := range r.Versions {
			when = max(when, min(v.Stamp+backdateOf(v.Sig), now))
		}
		if r.Stat.Settled() && r.Stat.CTime+int64(r.Stat.Tick()) >= since {
			between = append(between, r.Path)
		}
		return true
	})
	unsettle(ix, between)
	return signature.Mismatch{Is: true, Old: when}
}

// A mismatch tracks how much of the disk has been checked: folders by the scan, single paths
// by inspections and applies.
type mismatch struct {
	signature.Mismatch
	folders, paths map[signature.Path]bool
	late           map[signature.Path]bool // paths whose inspection failed or did not answer during the first scan
	resumed        bool                    // the first scan was completed before the restart
}

func newMismatch(a signature.Mismatch) mismatch {
	return mismatch{a, map[signature.Path]bool{}, map[signature.Path]bool{}, map[signature.Path]bool{}, !a.Is}
}

// Mismatch returns what must be saved for Start.Mismatch.
func (c *Core) Mismatch() signature.Mismatch { return c.inspector.mismatch.Mismatch }

// unproven reports whether the index may still be wrong about the disk at p.
func (d *mismatch) unproven(p signature.Path) bool {
	if !d.Is || d.paths[p] {
		return false
	}
	parent, _ := p.Parent()
	return !d.folders[parent]
}

// prove notes that the index is right about the disk at p.
func (d *mismatch) prove(p signature.Path) {
	delete(d.late, p)
	if d.Is {
		d.paths[p] = true
	}
}

// disprove handles a path at which the disk differs from the index. Unless a folder is there,
// everything beneath it is absent too.
func (in *inspector) disprove(p signature.Path, is signature.Type) {
	if !in.mismatch.Is {
		return
	}
	if is != signature.Folder {
		for _, q := range in.pathsBeneath(p, func(r signature.Record) bool { return in.mismatch.unproven(r.Path) }) {
			in.forgetOnDisk(in.get(q))
		}
	}
	if in.mismatch.unproven(p) {
		in.forgetOnDisk(in.get(p))
	}
}

// forgetOnDisk forgets what a record says of the disk.
func (in *inspector) forgetOnDisk(r signature.Record) {
	in.mismatch.paths[r.Path] = true
	if r.Applied != (signature.Applied{}) || r.OnDisk.Exists() {
		r.Applied, r.OnDisk, r.Stat = signature.Applied{}, signature.Signature{}, signature.Stat{}
		in.put(r)
	}
}

// proveFolder checks the records of a scanned folder against the disk.
func (in *inspector) proveFolder(ev Scanned) {
	if !in.mismatch.Is {
		return
	}
	present := make(map[signature.Path]bool, len(ev.Entries))
	for _, e := range ev.Entries {
		present[e.Path] = true
		switch r, ok := in.ix.Get(e.Path); {
		case !ok || r.Stat.Settled() && r.Stat.Same(e.Stat) || !in.mismatch.unproven(e.Path):
		case in.mismatch.folders[e.Path]:
			in.forgetOnDisk(r)
		default:
			// A folder is scanned before its parent, so this is none. Forget what the index has beneath it
			// now: its inspection may come only when the index is trusted again.
			in.disprove(e.Path, signature.Absent)
		}
	}
	var absent []signature.Path
	in.ix.Children(ev.Folder, func(r signature.Record) bool {
		if !present[r.Path] && r.OnDisk.Exists() {
			absent = append(absent, r.Path)
		}
		return true
	})
	for _, p := range absent {
		in.disprove(p, signature.Absent)
	}
	in.mismatch.folders[ev.Folder] = true
}

// rejectRolledBack reports whether what was found came back with a rolled-back disk, and if so
// notes it without making a version. The exception is a folder that has a newer child and whose
// metadata no version has: it is recorded with the child.
func (in *inspector) rejectRolledBack(r signature.Record, found signature.Inspection, fx *Effects) bool {
	proven := r.OnDisk.Exists() || in.mismatch.paths[r.Path] // a scan that lacks a deleted name may have failed to see it
	if !in.isRolledBack(r.Path, found) || r.Applied != (signature.Applied{}) && proven {
		return false
	}
	if found.Sig.Type == signature.Folder && !hasFolderMetadata(r.Versions) && in.live[r.Path] > 0 {
		return false
	}
	in.recorder.noteUnversioned(r, found)
	fx.Save = true
	return true
}

// isRolledBack reports whether what was found at p came back with a rolled-back disk.
//
// WINDOW: after a restart, a file that was copied back and could not be inspected before counts as
// changed. Nothing tells it from a file that was copied there while the node was stopped.
func (in *inspector) isRolledBack(p signature.Path, found signature.Inspection) bool {
	d := &in.mismatch
	switch {
	case d.Old == 0 || changedAfter(found, d.Old) || d.resumed && found.Stat.CTime > d.Old:
		return false
	case in.firstScan.running:
		return true
	}
	return d.late[p] || in.failedScans.isLate(p)
}

// changedAfter reports whether what was found was written on this node after old. A write sets
// mtime and ctime by our clock. An mtime beyond ctime is from another clock, and came with an apply
// or with the disk. A new ctime alone means that the disk was restored file by file.
//
// WINDOW: on such a disk, a file that a user elsewhere gave an mtime after old counts as changed
// once our clock has passed that mtime.
func changedAfter(found signature.Inspection, old int64) bool {
	clone := found.Stat.CTime == 0 // a clone of a changing file has no ctime
	return found.Sig.MTime > old && (clone || found.Sig.MTime <= found.Stat.CTime)
}

// endMismatch trusts the index again once the first scan is complete. Paths that could not be
// inspected yet are still suspected of being rolled back.
func (in *inspector) endMismatch(now time.Time, fx *Effects, wake *wakeup) {
	d, left := &in.mismatch, in.firstScan.left
	if d.Mismatch == (signature.Mismatch{}) || in.inFirstScan(now, wake) {
		return
	}
	for p := range left {
		d.late[p] = true
	}
	switch {
	case d.Old == 0 || len(d.late) == 0 && !in.failedScans.anyLate():
		*d, fx.Save = mismatch{}, true
	case d.Is:
		d.Is, fx.Save = false, true
	}
}
