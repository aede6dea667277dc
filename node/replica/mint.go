package replica

import (
	"time"

	"github.com/clsync/clsync/signature"
)

// mint makes a version of what was found, and changed at a time. It replaces the held version and
// nothing else: what else is listed stays, a conflict.
func (c *Core) mint(now time.Time, at int64, r signature.Record, l signature.Inspection, sig signature.Signature, fx *Effects) {
	held := r.Applied.Version
	c.warm(now, r.Path)
	if c.cfg.ReceiveOnly {
		c.keepLocal(r, l, fx)
		return
	}
	if c.swaps(r.Path) && !withoutSwapSilence {
		c.unversioned(r, l) // it goes with the variant that is displaced
		return
	}
	if !c.mayMint(r, l, fx) || c.follows(at, r, l, fx) {
		return
	}
	as, behind := c.shallShow(r, fx)
	timeOnly := sig.Type == signature.Folder && r.OnDisk.Type == signature.Folder
	if timeOnly {
		same := sig
		same.MTime = r.OnDisk.MTime
		timeOnly = same == r.OnDisk // what is in it came or went
	}
	if there, late, ok := c.asShownElsewhere(r, sig, l); ok {
		sig, behind = there, behind || late
	} else if r.Applied.Form != signature.Nothing && sig.Type == r.OnDisk.Type && !withoutAsShown {
		sig = asShown(sig, r.OnDisk, as)
		if r.Stat.Ino != l.Stat.Ino || r.Stat.Dev != l.Stat.Dev {
			sig.MTime = l.Sig.MTime // another file of the same second, on a disk that keeps no parts of them
		}
	}
	switch {
	case sig.Type == signature.Folder || withoutKept:
	case held.Sig.Type == signature.Folder:
		sig.FormerFolder = signature.FormerFolder{Set: true, Metadata: held.Sig.Metadata}
	default:
		sig.FormerFolder = keptOf(r)
	}
	v := signature.Version{Sig: sig, Stamp: stampOf(r, sig, at)}
	asBefore := l.Sig == r.OnDisk && r.Stat.Ino == l.Stat.Ino && r.Stat.Dev == l.Stat.Dev
	if asBefore && v.Sig == held.Sig && r.Applied.Form == signature.Plain && !c.orphaned(r) {
		c.count.Echoes++ // it says nothing that the held one does not, and nobody has changed anything
	}
	if was, ok := c.perhaps[r.Path]; ok {
		for _, w := range r.Versions { // a verdict may have given it another name
			if w.Sig.SameContent(was) {
				v.Stamp = max(v.Stamp, w.Stamp+lift)
			}
		}
	}
	delete(c.perhaps, r.Path)
	if c.brought(r, l) {
		v.Case = signature.Preexisting
	}
	c.seq++
	v.Dot = signature.Dot{Actor: c.cfg.Self, Seq: c.seq}
	c.knowledge[c.cfg.Self] = c.seq
	c.mark(r.Path, c.seq)
	c.overstayed(now, r.Path, fx)

	listed := []signature.Version{v}
	for _, w := range r.Versions {
		if !replaces(r.Applied, w) && !withoutHeldOnly {
			listed = append(listed, w)
		}
	}
	signature.SortVersions(listed)
	r.Versions = listed
	c.leftInode(r.Path, r.Stat, l.Stat)
	r.Applied = signature.Applied{Version: v, Form: signature.Plain}
	if behind && v.Sig.Bare() != l.Sig {
		r.Applied.Version = butForLinks(v)
	}
	if !r.OnDisk.Exists() && l.Sig.Exists() {
		c.brake.makes(now, r.Path)
	}
	r.OnDisk, r.Stat = l.Sig, l.Stat
	if l.Sig.Type == signature.Absent {
		r.Stat = signature.Stat{}
	}
	c.put(r)
	if timeOnly {
		c.count.FolderVersionsMade++
	} else {
		c.count.VersionsMade++
	}
	c.headsDue, fx.Save = true, true
}

// keptOf are the folder facts that what replaces the held version must keep: its own, or
// the greatest of what goes with it.
func keptOf(r signature.Record) signature.FormerFolder {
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
func replaces(held signature.Applied, w signature.Version) bool {
	if held.Form == signature.Implied && w.Sig.Exists() {
		return false
	}
	same := held.Version.Sig.SameContent(w.Sig) && !withoutLesser
	return w.Dot == held.Version.Dot || held.Version == butForLinks(w) || (same || says(held.Version, w)) && held.Version.Compare(w) > 0
}

// heldAs is what the disk was to show: a folder that is implied, with the facts that were kept.
func heldAs(h signature.Applied) signature.Signature {
	if kept := h.Version.Sig.FormerFolder; h.Form == signature.Implied && kept.Set {
		return signature.Signature{Type: signature.Folder, Metadata: kept.Metadata}
	}
	return h.Version.Sig
}

// asShown takes facts that are as they were shown from the held version: a disk
// that cannot keep an attribute must not take it from the others.
func asShown(sig, shown, held signature.Signature) signature.Signature {
	if held.Type != sig.Type {
		return sig
	}
	if sig.Mode == shown.Mode {
		sig.Mode = held.Mode
	}
	if sig.UID == shown.UID {
		sig.UID = held.UID
	}
	if sig.GID == shown.GID {
		sig.GID = held.GID
	}
	if sig.MTime == shown.MTime {
		sig.MTime = held.MTime
	}
	if sig.Xattrs == shown.Xattrs {
		sig.Xattrs = held.Xattrs
	}
	return sig
}

// asShownElsewhere does that for a new name of an inode: it may be linked with the others,
// or one of them has been renamed to it. Where it is linked, the others may show what was
// written through any of them only when they are looked at. A new file with the number of
// one that has gone has a time of its own. late tells whether the other name does not show all
// yet that a verdict has given it.
func (c *Core) asShownElsewhere(r signature.Record, sig signature.Signature, l signature.Inspection) (there signature.Signature, late, ok bool) {
	if !sig.Linkable() || r.Stat.Ino == l.Stat.Ino && r.Stat.Dev == l.Stat.Dev || withoutAsElsewhere {
		return sig, false, false
	}
	c.sameInode(r.Path, l.Stat, func(q signature.Record) bool {
		ok = q.Applied.Form == signature.Plain && (l.Stat.Links > 1 || q.OnDisk.SameContent(l.Sig)) && q.OnDisk.MTime == l.Sig.MTime
		if ok {
			there, late = asShown(sig, q.OnDisk, q.Applied.Version.Sig), isBehind(q.Applied.Version)
		}
		return !ok
	})
	return there, late, ok
}
