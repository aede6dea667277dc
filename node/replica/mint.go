package replica

import (
	"time"

	"github.com/clsync/clsync/signature"
)

// mint makes a version of what was found, and changed at a time. It replaces the held version and
// nothing else: what else is listed stays, a conflict.
func (rc *recorder) record(now time.Time, at int64, r signature.Record, found signature.Inspection, sig signature.Signature, fx *Effects) {
	applied := r.Applied.Version
	rc.inspector.warm(now, r.Path)
	if rc.cfg.ReceiveOnly {
		rc.keepLocal(r, found, fx)
		return
	}
	if rc.units.awaitsSwap(r.Path) && !withoutSwapSilence {
		rc.noteUnversioned(r, found) // it goes with the variant that is displaced
		return
	}
	if !rc.mayRecord(r, found, fx) || rc.conflicts.followOriginal(at, r, found, fx) {
		return
	}
	as, behind := rc.intendedSig(r, fx)
	timeOnly := sig.Type == signature.Folder && r.OnDisk.Type == signature.Folder
	if timeOnly {
		same := sig
		same.MTime = r.OnDisk.MTime
		timeOnly = same == r.OnDisk // what is in it came or went
	}
	if there, late, ok := rc.restoreFromOtherName(r, sig, found); ok {
		sig, behind = there, behind || late
	} else if r.Applied.Form != signature.Nothing && sig.Type == r.OnDisk.Type && !withoutAsShown {
		sig = restoreMetadata(sig, r.OnDisk, as)
		if r.Stat.Ino != found.Stat.Ino || r.Stat.Dev != found.Stat.Dev {
			sig.MTime = found.Sig.MTime // another file of the same second, on a disk that keeps no parts of them
		}
	}
	switch {
	case sig.Type == signature.Folder || withoutKept:
	case applied.Sig.Type == signature.Folder:
		sig.FormerFolder = signature.FormerFolder{Set: true, Metadata: applied.Sig.Metadata}
	default:
		sig.FormerFolder = formerFolderOfApplied(r)
	}
	v := signature.Version{Sig: sig, Stamp: stampOf(r, sig, at)}
	asBefore := found.Sig == r.OnDisk && r.Stat.Ino == found.Stat.Ino && r.Stat.Dev == found.Stat.Dev
	if asBefore && v.Sig == applied.Sig && r.Applied.Form == signature.Plain && !rc.lostMetadata(r) {
		rc.count.Echoes++ // it says nothing that the held one does not, and nobody has changed anything
	}
	if was, ok := rc.echo.maybeOurs[r.Path]; ok {
		for _, w := range r.Versions { // a verdict may have given it another name
			if w.Sig.SameContent(was) {
				v.Stamp = max(v.Stamp, w.Stamp+stampStep)
			}
		}
	}
	delete(rc.echo.maybeOurs, r.Path)
	if rc.conflicts.isPreexisting(r, found) {
		v.Case = signature.Preexisting
	}
	rc.seq++
	v.Dot = signature.Dot{Actor: rc.cfg.Self, Seq: rc.seq}
	rc.known[rc.cfg.Self] = rc.seq
	rc.units.noteDivergence(r.Path, rc.seq)
	rc.units.splitFromLaterTerm(now, r.Path, fx)

	versions := []signature.Version{v}
	for _, w := range r.Versions {
		if !replaces(r.Applied, w) && !withoutHeldOnly {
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
	rc.put(r)
	if timeOnly {
		rc.count.FolderVersionsMade++
	} else {
		rc.count.VersionsMade++
	}
	rc.headsDue, fx.Save = true, true
}

// keptOf are the folder facts that what replaces the held version must keep: its own, or
// the greatest of what goes with it.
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

// replaces tells whether a change of what is held here replaces w: the held version, and
// a lesser one of the same content, whatever folder facts either keeps: it would stay
// listed when its content is nowhere any more. A folder that is shown for its children's
// sake does not show a file or link that is listed in its place.
func replaces(applied signature.Applied, w signature.Version) bool {
	if applied.Form == signature.Implied && w.Sig.Exists() {
		return false
	}
	same := applied.Version.Sig.SameContent(w.Sig) && !withoutLesser
	return w.Dot == applied.Version.Dot || applied.Version == partlyApplied(w) || (same || subsumes(applied.Version, w)) && applied.Version.Compare(w) > 0
}

// heldAs is what the disk was to show: a folder that is implied, with the facts that were kept.
func appliedSig(h signature.Applied) signature.Signature {
	if kept := h.Version.Sig.FormerFolder; h.Form == signature.Implied && kept.Set {
		return signature.Signature{Type: signature.Folder, Metadata: kept.Metadata}
	}
	return h.Version.Sig
}

// asShown takes facts that are as they were shown from the held version: a disk
// that cannot keep an attribute must not take it from the others.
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

// asShownElsewhere does that for a new name of an inode: it may be linked with the others,
// or one of them has been renamed to it. Where it is linked, the others may show what was
// written through any of them only when they are looked at. A new file with the number of
// one that has gone has a time of its own. late tells whether the other name does not show all
// yet that a verdict has given it.
func (rc *recorder) restoreFromOtherName(r signature.Record, sig signature.Signature, found signature.Inspection) (there signature.Signature, late, ok bool) {
	if !sig.Linkable() || r.Stat.Ino == found.Stat.Ino && r.Stat.Dev == found.Stat.Dev || withoutAsElsewhere {
		return sig, false, false
	}
	rc.links.sameInode(r.Path, found.Stat, func(q signature.Record) bool {
		ok = q.Applied.Form == signature.Plain && (found.Stat.Links > 1 || q.OnDisk.SameContent(found.Sig)) && q.OnDisk.MTime == found.Sig.MTime
		if ok {
			there, late = restoreMetadata(sig, q.OnDisk, q.Applied.Version.Sig), isPartlyApplied(q.Applied.Version)
		}
		return !ok
	})
	return there, late, ok
}

// The recorder makes versions of local changes, where this node may author.
type recorder struct {
	*Core
	join      map[signature.NodeID]bool   // the nodes to learn from before anything is recorded
	postponed map[signature.Path]targetID // changes not recorded yet, and the target they differed from
}

func newRecorder(c *Core, s Start) *recorder {
	return &recorder{Core: c, join: setOf(s.Join), postponed: map[signature.Path]targetID{}}
}
