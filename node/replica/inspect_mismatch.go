package replica

import (
	"time"

	"github.com/clsync/clsync/signature"
)

// An index and a disk are adrift where one of them was put back to an earlier state
// without the other. What the index says of the disk holds then for those paths alone
// whose stat mark proves it; of all others it is forgotten. So nothing that is absent was
// deleted here, and what stands there replaces nothing: it is held if it is what others
// list, and otherwise a change of its own, in conflict with theirs.
//
// On a disk that was put back, what is as old as that has lost already: it makes no
// version, goes into the conflict store, and leaves its place to what is listed, if
// anything is. That holds for what no look could find yet when all else was looked through
// until one does.

// PutBack is how a disk that was put back to an earlier state stands with its index. That
// state is no older than since, and the tree was last known to fit the index at when, both in
// nanoseconds since 1970. What others made was dated by their clocks, which may be ahead:
// whatever the index lists is no younger than what stands there.
//
// A stat mark proves that nothing has changed after it was taken. A state between two changes
// within one tick has the same mark as that after both, so where the disk may be as it was
// then, the mark is taken for one that has not settled.
//
// WINDOW: a clock that was put back after since hides such a change.
func PutBack(ix Index, since, when, now int64) signature.Mismatch {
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
	for _, p := range between {
		r, _ := ix.Get(p)
		r.Stat.Inspected = 0
		ix.Put(r)
	}
	return signature.Mismatch{Is: true, Old: when}
}

// A drift is that, and how far the disk was gone through: folders by a scan, and single
// paths by looks and applies.
type mismatch struct {
	signature.Mismatch
	folders, paths map[signature.Path]bool
	late           map[signature.Path]bool // the last look there has failed, or none has answered
	resumed        bool                    // an earlier life has looked all else through
}

func newMismatch(a signature.Mismatch) mismatch {
	return mismatch{a, map[signature.Path]bool{}, map[signature.Path]bool{}, map[signature.Path]bool{}, !a.Is}
}

// Mismatch is what a later life must go on with.
func (c *Core) Mismatch() signature.Mismatch { return c.inspector.mismatch.Mismatch }

// doubts tells whether what the index says of the disk at p is not proven yet.
func (d *mismatch) unproven(p signature.Path) bool {
	if !d.Is || d.paths[p] || withoutDrift {
		return false
	}
	parent, _ := p.Parent()
	return !d.folders[parent]
}

// proven notes that the index says what the disk shows at p.
func (d *mismatch) prove(p signature.Path) {
	delete(d.late, p)
	if d.Is {
		d.paths[p] = true
	}
}

// sight takes in that the disk does not show at p what the index says, and where that is no
// folder, that nothing is beneath.
func (in *inspector) disprove(p signature.Path, is signature.Type) {
	if !in.mismatch.Is {
		return
	}
	if is != signature.Folder {
		var beneath []signature.Record
		in.ix.Ascend(p, func(r signature.Record) bool {
			if in.mismatch.unproven(r.Path) {
				beneath = append(beneath, r)
			}
			return true
		})
		for _, r := range beneath {
			in.forgetOnDisk(r)
		}
	}
	if in.mismatch.unproven(p) {
		in.forgetOnDisk(in.get(p))
	}
}

func (in *inspector) forgetOnDisk(r signature.Record) {
	in.mismatch.paths[r.Path] = true
	if r.Applied != (signature.Applied{}) || r.OnDisk.Exists() {
		r.Applied, r.OnDisk, r.Stat = signature.Applied{}, signature.Signature{}, signature.Stat{}
		in.put(r)
	}
}

// passed takes in that a scan has gone through a folder.
func (in *inspector) proveFolder(ev Scanned, present map[signature.Path]bool) {
	if !in.mismatch.Is {
		return
	}
	for _, e := range ev.Entries {
		if r, ok := in.ix.Get(e.Path); ok && !(r.Stat.Settled() && r.Stat.Same(e.Stat)) && in.mismatch.unproven(e.Path) {
			in.forgetOnDisk(r)
		}
	}
	var gone []signature.Path
	in.ix.Children(ev.Folder, func(r signature.Record) bool {
		if !present[r.Path] && r.OnDisk.Exists() {
			gone = append(gone, r.Path)
		}
		return true
	})
	for _, p := range gone {
		in.disprove(p, signature.Absent)
	}
	in.mismatch.folders[ev.Folder] = true
}

// outdated takes in what stands on a disk that was put back, and is as old as that. A folder
// of whose facts nothing listed tells is not, where something newer in it is: it is minted
// with that.
func (in *inspector) rejectRolledBack(r signature.Record, found signature.Inspection, fx *Effects) bool {
	if !in.isRolledBack(r.Path, found) || r.Applied != (signature.Applied{}) || withoutOutdated {
		return false
	}
	if found.Sig.Type == signature.Folder && !hasFolderMetadata(r.Versions) && in.live[r.Path] > 0 {
		return false
	}
	in.recorder.noteUnversioned(r, found)
	fx.Save = true
	return true
}

// cameBack tells whether what a look has found at p came with a disk that was put back.
//
// WINDOW: in a later life, what was copied back file by file and no look could find before
// passes for changed: nothing tells it from what was copied there between the two lives.
func (in *inspector) isRolledBack(p signature.Path, found signature.Inspection) bool {
	d := &in.mismatch
	switch {
	case d.Old == 0 || changedAfter(found, d.Old) || d.resumed && found.Stat.CTime > d.Old:
		return false
	case in.firstScan.running:
		return true
	}
	return d.late[p] && !withoutLate
}

// changedAfter tells whether what stands there was changed here after that. A write gives both
// times by the clock of this node. An mtime beyond ctime was given by another, which may be
// ahead, and came with an apply or with the disk; ctime alone is new where a disk was put back
// file by file.
//
// WINDOW: there, what users elsewhere dated after that themselves passes for changed once the
// clock has got further.
func changedAfter(found signature.Inspection, old int64) bool {
	moving := found.Stat.CTime == 0 // and this is a moment of it
	return found.Sig.MTime > old && (moving || found.Sig.MTime <= found.Stat.CTime)
}

// driftEnds lets an index that was adrift count again, once the disk was looked through. What
// came with a disk that was put back, and no look could find yet, is as old as before.
func (in *inspector) endMismatch(now time.Time, fx *Effects, wake *wakeup) {
	d, left := &in.mismatch, in.firstScan.left
	if d.Mismatch == (signature.Mismatch{}) || in.inFirstScan(now, wake) {
		return
	}
	for p := range left {
		d.late[p] = true
	}
	switch {
	case d.Old == 0 || len(d.late) == 0:
		*d, fx.Save = mismatch{}, true
	case d.Is:
		d.Is, fx.Save = false, true
	}
}
