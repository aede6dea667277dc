package replica

import (
	"time"

	"github.com/clsync/clsync/signature"
)

// The recorder makes versions of local changes, where this node may author.
type recorder struct {
	*Core
	join       map[signature.NodeID]bool // the nodes to learn from before anything is recorded
	postponed  *unitMap[targetID]        // changes not recorded yet, and the target they differed from
	reviewDue  bool                      // see reviewLocal
	retryLater []signature.Path          // see retryLocal
}

func newRecorder(c *Core, s Start) *recorder {
	return &recorder{Core: c, join: setOf(s.Join), postponed: newUnitMap[targetID](c), reviewDue: true}
}

// record makes a version of a local change that happened at the given time. The version replaces
// the applied one only. Other versions stay as its siblings.
func (rc *recorder) record(now time.Time, at int64, r signature.Record, found signature.Inspection, sig signature.Signature, fx *Effects) {
	rc.inspector.warm(now, r.Path, found)
	if rc.cfg.ReceiveOnly {
		rc.keepLocal(r, found, fx)
		return
	}
	if rc.units.awaitsSwap(r.Path) {
		rc.noteUnversioned(r, found) // it is kept with the losing variant
		return
	}
	if !rc.mayRecord(r, found, fx) || rc.conflicts.followOriginal(at, r, found, fx) {
		return
	}
	recorded, behind := rc.sigToRecord(r, found, sig, fx)
	rc.countChange(r, found, sig, recorded)
	v := signature.Version{Sig: recorded, Stamp: rc.echo.stampAboveOurs(r, stampOf(r, recorded, at))}
	if rc.conflicts.isPreexisting(r, found) {
		v.Case = signature.Preexisting
	}
	v.Dot = rc.newChangeDot(r.Path, fx)
	rc.units.splitFromLaterTerm(now, r.Path, fx)
	rc.points.splitFromOtherRun(now, r.Path, fx)
	if !onlyFolderTime(r, sig) { // an ignored file changes that too
		rc.units.noteAbsentChange(now, r.Path, v.Dot.Seq, fx)
	}

	versions := []signature.Version{v}
	for _, w := range r.Versions {
		if !replaces(r.Applied, w) {
			versions = append(versions, w)
		}
	}
	signature.SortVersions(versions)
	r.Versions = versions
	rc.links.leftInode(r.Path, r.Stat, found.Stat)
	r.Applied = signature.Applied{Version: v, Form: signature.Plain}
	if behind && v.Sig.Bare() != found.Sig {
		r.Applied.Version = partlyApplied(v)
	}
	if !r.OnDisk.Exists() && found.Sig.Exists() {
		rc.brake.countCreated(now, r.Path)
	}
	r.OnDisk, r.Stat = found.Sig, found.Stat
	if found.Sig.Type == signature.Absent {
		r.Stat = signature.Stat{}
	}
	rc.points.noteChange(now, r.Path)
	rc.put(r)
}

// sigToRecord adds to sig what the disk cannot tell: metadata that it does not store, and that of a
// folder which the change replaces. behind reports that the disk may still lack some of it.
func (rc *recorder) sigToRecord(r signature.Record, found signature.Inspection, sig signature.Signature, fx *Effects) (_ signature.Signature, behind bool) {
	intended, behind := rc.intendedSig(r, fx)
	if there, late, ok := rc.restoreFromOtherName(r, sig, found); ok {
		sig, behind = there, behind || late
	} else if r.Applied.Form != signature.Nothing && sig.Type == r.OnDisk.Type {
		sig = restoreMetadata(sig, r.OnDisk, intended)
		if inodeOf(r.Stat) != inodeOf(found.Stat) {
			sig.MTime = found.Sig.MTime // another file of the same second, on a disk with whole seconds
		}
	}
	switch applied := r.Applied.Version; {
	case sig.Type == signature.Folder:
	case applied.Sig.Type == signature.Folder:
		sig.FormerFolder = signature.FormerFolder{Set: true, Metadata: applied.Sig.Metadata}
	default:
		sig.FormerFolder = formerFolderOfApplied(r)
	}
	return sig, behind
}

// countChange updates the counters for a change that was found as sig.
func (rc *recorder) countChange(r signature.Record, found signature.Inspection, sig, recorded signature.Signature) {
	asBefore := found.Sig == r.OnDisk && inodeOf(r.Stat) == inodeOf(found.Stat)
	if asBefore && recorded == r.Applied.Version.Sig && r.Applied.Form == signature.Plain && !rc.lostMetadata(r) {
		rc.count.Echoes++ // a version although nothing has changed, against I3
	}
	if onlyFolderTime(r, sig) {
		rc.count.FolderVersionsMade++
	} else {
		rc.count.VersionsMade++
	}
}

// onlyFolderTime reports whether nothing but a folder's mtime differs from what the disk had.
func onlyFolderTime(r signature.Record, sig signature.Signature) bool {
	sig.MTime = r.OnDisk.MTime
	return sig.Type == signature.Folder && sig == r.OnDisk
}

// mayAuthor reports whether versions may be made here.
func (rc *recorder) mayAuthor() bool {
	return !rc.cfg.ReceiveOnly && len(rc.join) == 0
}

// mayRecord reports whether a local change may become a version now. If not, the change is
// postponed or has lost.
func (rc *recorder) mayRecord(r signature.Record, found signature.Inspection, fx *Effects) bool {
	if !rc.mayAuthor() {
		rc.postpone(r.Path)
		return false
	}
	unit, is := rc.units.authority(r.Path)
	switch is {
	case Author:
		return true
	case Foreign:
		if rc.cannotBeUndone(r, found) {
			rc.postpone(r.Path)
		} else {
			rc.keepLocal(r, found, fx)
		}
		return false
	}
	rc.postpone(r.Path)
	rc.units.askAuthority(unit, fx)
	return false
}

// mayOverride reports whether a version may be made at p although nothing changed there.
func (rc *recorder) mayOverride(p signature.Path) bool {
	_, is := rc.units.authority(p)
	return is == Author && rc.mayAuthor() && !rc.units.splitBlocked(p)
}

// overrideIsBlocked is the opposite of mayOverride, except that a unit counts as free until the voters were asked.
func (rc *recorder) overrideIsBlocked(p signature.Path) bool {
	unit, is := rc.units.authority(p)
	return is == Foreign || rc.units.leases[unit].asked || !rc.mayAuthor() || rc.units.splitBlocked(p)
}

// formerFolderOfApplied returns the folder metadata that a local change must keep: that of the
// applied version, or else of the greatest sibling that it also replaces.
func formerFolderOfApplied(r signature.Record) signature.FormerFolder {
	if r.Applied.Version.Sig.FormerFolder.Set {
		return r.Applied.Version.Sig.FormerFolder
	}
	for _, w := range r.Versions {
		if w.Sig.FormerFolder.Set && replaces(r.Applied, w) {
			return w.Sig.FormerFolder
		}
	}
	return signature.FormerFolder{}
}

// restoreMetadata takes from the applied version each attribute that has not changed on the disk. A
// disk that cannot store an attribute must not remove it from the other nodes.
func restoreMetadata(sig, onDisk, applied signature.Signature) signature.Signature {
	if applied.Type != sig.Type {
		return sig
	}
	if sig.Mode == onDisk.Mode {
		sig.Mode = applied.Mode
	}
	if sig.UID == onDisk.UID {
		sig.UID = applied.UID
	}
	if sig.GID == onDisk.GID {
		sig.GID = applied.GID
	}
	if sig.MTime == onDisk.MTime {
		sig.MTime = applied.MTime
	}
	if sig.Xattrs == onDisk.Xattrs {
		sig.Xattrs = applied.Xattrs
	}
	return sig
}

// restoreFromOtherName is restoreMetadata for a new name of a known inode, made by a link or a
// rename. The contents of links may differ in the index, since the other names may not have been
// inspected after a write. A new file that reuses an inode number has another mtime. late reports
// that the other name is only partly applied.
func (rc *recorder) restoreFromOtherName(r signature.Record, sig signature.Signature, found signature.Inspection) (there signature.Signature, late, ok bool) {
	overtaken := r.Stat.Inspected == 0 && !r.OnDisk.SameContent(found.Sig) // the stat may be of what replaced our apply
	if !sig.Linkable() || inodeOf(r.Stat) == inodeOf(found.Stat) && !overtaken {
		return sig, false, false
	}
	rc.links.onInode(r.Path, found.Stat, facetOf(found.Sig), func(q signature.Record) bool {
		ok = q.Applied.Form == signature.Plain && (found.Stat.Links > 1 || q.OnDisk.SameContent(found.Sig)) && q.OnDisk.MTime == found.Sig.MTime
		if ok {
			there, late = restoreMetadata(sig, q.OnDisk, q.Applied.Version.Sig), isPartlyApplied(q.Applied.Version)
		}
		return !ok
	})
	return there, late, ok
}

// intendedSig returns the applied signature, merged with the access and attributes of lesser
// siblings of the same content, because a local change replaces those too. behind reports that the
// disk may not have that metadata yet.
func (rc *recorder) intendedSig(r signature.Record, fx *Effects) (s signature.Signature, behind bool) {
	s = appliedSig(r.Applied)
	v := r.Applied.Version
	behind = isPartlyApplied(v)
	if r.Applied.Form != signature.Plain || !v.Sig.Exists() {
		return s, behind
	}
	with := signature.Record{Path: r.Path, Versions: []signature.Version{v}}
	for _, w := range r.Versions {
		if w.Dot != v.Dot && replaces(r.Applied, w) && w.Sig.SameContent(v.Sig) && !sameOwnerModeXattrs(w.Sig, v.Sig) {
			with.Versions = append(with.Versions, w)
		}
	}
	if len(with.Versions) == 1 {
		return s, behind
	}
	u := rc.conflicts.rule(with, target{v, signature.Plain, v.Sig.Bare()})
	rc.conflicts.noticeLostMetadata(r.Path, u, fx)
	u.sig.MTime = s.MTime
	return u.sig, true
}

// currentSig returns what is on the disk as a signature for the peers: with the metadata that this
// disk cannot store, and with its link group. After a rollback only the version of another name may
// know that group.
func (rc *recorder) currentSig(r signature.Record) signature.Signature {
	if !r.OnDisk.Exists() {
		return signature.Signature{Type: signature.Absent}
	}
	sig := r.OnDisk
	if r.Applied.Form != signature.Nothing {
		sig = restoreMetadata(sig, r.OnDisk, appliedSig(r.Applied))
	}
	if sig.Linkable() && r.Stat.Links > 1 {
		sig.Group = rc.links.groupOf(r, signature.Inspection{Path: r.Path, Sig: r.OnDisk, Stat: r.Stat})
	}
	return sig
}
