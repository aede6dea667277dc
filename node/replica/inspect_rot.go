package replica

import (
	"fmt"
	"time"

	"github.com/clsync/clsync/signature"
)

// A file whose content differs from its record while its stat does not has rotted, and that must not spread. But our own
// applies change stats: they set metadata, rename, link and unlink. The file is read again after that. If its rot counted
// as a change then, a peer's chmod would destroy the peer's good copy.
//
// WINDOW: rot still passes for a change if a user has changed the file's ctime here, or if the result of our apply is lost.
// The peers then keep what it replaces, as far as mayBeRot recognises it.
// And a write that keeps size and mtime passes for rot if it comes just as we change the stat. That is reported.

// contentKept is Stat.Inspected of a file whose stat an apply has changed, and whose content it has left alone.
// Such a stat is not settled, since a user may have set an attribute within the same tick.
const contentKept = -1

// provesContent reports whether a file that still has this stat was not written since.
func provesContent(s signature.Stat) bool { return s.Settled() || s.Inspected == contentKept }

// keepsContent reports whether an apply has reused a file, and any later write will show in its stat.
func keepsContent(t ApplyTask, after signature.Stat) bool {
	reused := t.Source == NoContent || t.Source == FromMove || t.Source == FromLink
	return reused && t.Target.Type == signature.File && t.Target.Size > 0 && showsWrites(after)
}

// showsWrites reports whether a write would change the mtime even within the tick of the ctime. It sets both to the same
// time, but a disk may keep only whole seconds of the mtime.
func showsWrites(s signature.Stat) bool {
	apart := time.Duration(s.CTime - s.MTime).Abs()
	return s.CTime != 0 && apart > 0 && (s.MTime%int64(time.Second) != 0 || apart > 2*time.Second)
}

// mayBeRot reports whether a peer's version has another content with the same size and mtime, and something else that
// would have made the peer read its file: other rights, or hard links. Without that, a program has likely put the mtime back.
// Some do so with every write to a large file, which must not fill the conflict store.
func mayBeRot(r signature.Record, t target) bool {
	was := appliedSig(r.Applied)
	silent := was.Type == signature.File && t.Sig.Type == signature.File && was.Size == t.Sig.Size && was.MTime == t.Sig.MTime && r.OnDisk.Hash != t.Sig.Hash
	return silent && (!sameOwnerModeXattrs(was, t.Sig) || r.Stat.Links > 1 || !t.Version.Sig.Group.IsZero())
}

// mayUnlink reports whether a task may take a name from a file that has others.
func (t *ApplyTask) mayUnlink() bool { return t.Stat.Links > 1 && t.Expect.Type == signature.File }

// countRelinking counts a task as begun (+1) or ended (-1) for the files whose links it may change.
func (in *inspector) countRelinking(t *ApplyTask, by int) {
	count := func(at inode) {
		if in.relinking[at] += by; in.relinking[at] <= 0 {
			delete(in.relinking, at)
		}
	}
	if t.mayUnlink() {
		count(inodeOf(t.Stat))
	}
	if t.Source == FromLink {
		count(inodeOf(t.From))
	}
}

// noteUnlinked notes a file that an apply has taken a name from. We do not learn the ctime that this has left to the others.
func (in *inspector) noteUnlinked(t *ApplyTask) {
	if t.mayUnlink() && provesContent(t.Stat) && in.links.countNames(t.Stat) > 0 {
		in.unlinked[inodeOf(t.Stat)] = t.Expect.Bare()
	}
}

// forgetUnlinked forgets the files that were inspected since, and all once no inspection is to come.
func (in *inspector) forgetUnlinked(usable map[signature.Path]signature.Inspection) {
	if len(in.unlinked) == 0 {
		return
	}
	for _, found := range usable {
		delete(in.unlinked, inodeOf(found.Stat))
	}
	if in.dirty.len()+len(in.running) == 0 {
		in.unlinked = map[inode]signature.Signature{}
	}
}

// hideRot gives an inspection the recorded hash if the content differs or is unreadable, although nobody has written it.
func (in *inspector) hideRot(s *InspectResult, fx *Effects) {
	if s.Found.Err == nil && (s.Found.Sig.Type != signature.File || s.Found.Sig.Hash == s.Task.OnDisk.Hash) || in.echo.overtaken(*s) {
		return
	}
	if s.FromView || in.points.rereads[s.Task.Path] { // these look for writes through a mapping
		return
	}
	found := s.Found.OrUnreadable()
	if found.Err == nil && found.Sig == s.Task.OnDisk && inodeOf(found.Stat) == inodeOf(s.Task.Stat) { // it is being repaired
		s.Found = found
		return
	}
	right, is := in.rottedFrom(*s, found)
	if !is {
		return
	}
	fx.Rotten = append(fx.Rotten, found)
	if found.Sig.Hash = right; !found.Stat.Settled() {
		in.recheckUnsettled(in.now, found.Path, found.Stat)
		found.Stat.Inspected = contentKept
	}
	s.Found = found
}

// rottedFrom returns the hash that a file should have, if it has rotted. It voids an inspection that only the result of a
// running apply can explain.
func (in *inspector) rottedFrom(s InspectResult, found signature.Inspection) (signature.Hash, bool) {
	was := s.Task.OnDisk
	switch {
	case found.Err != nil || found.Sig.Hash == was.Hash:
	case s.RottedFrom != signature.Hash{}:
		return s.RottedFrom, true
	case found.Sig.Size != was.Size || inodeOf(found.Stat) != inodeOf(s.Task.Stat):
	case in.relinking[inodeOf(found.Stat)] > 0 && found.Sig.MTime == was.MTime:
		in.applier.reserve(found.Path)
	default:
		r := in.get(found.Path)
		return was.Hash, r.OnDisk.Hash == was.Hash && in.isUnwritten(r, found)
	}
	return signature.Hash{}, false
}

// isUnwritten reports whether only our own work has changed a file's stat since it had the content of r.
func (in *inspector) isUnwritten(r signature.Record, found signature.Inspection) (is bool) {
	now, right := found.Stat, found.Sig
	right.Hash = r.OnDisk.Hash
	switch {
	case r.Stat.Same(now) && provesContent(r.Stat):
		return true
	case in.unlinked[inodeOf(now)] == right, right == r.OnDisk && in.lostHiddenName(r, now):
		return showsWrites(now) // we do not know which ctime the unlink has left, so this one may be of a write
	case now.Links > 1 && r.Stat.Inspected != 0: // the apply may have gone through another name
		in.links.onInode(r.Path, now, facet{}, func(q signature.Record) bool {
			is = q.Stat.Same(now) && provesContent(q.Stat) && q.OnDisk.Hash == r.OnDisk.Hash
			return !is
		})
	}
	return is
}

// lostHiddenName reports whether a file has lost a name that the index does not have, and no event has named r.
// A name that a peer has deleted stays in our private folder for some minutes.
func (in *inspector) lostHiddenName(r signature.Record, now signature.Stat) bool {
	_, hinted := in.hints[r.Path]
	return !hinted && provesContent(r.Stat) && now.Links < r.Stat.Links && in.links.countNames(now) < int(r.Stat.Links)
}

// rejectCutShort reports whether a file has lost its end although nobody has truncated it, which would have changed its ctime.
// XFS shows that after a reboot if it could not store a write. No version is made, so the recorded content is fetched again.
func (in *inspector) rejectCutShort(r signature.Record, found signature.Inspection, fx *Effects) bool {
	whole := found.Stat
	whole.Size = r.Stat.Size
	if r.Applied.Form != signature.Plain || found.Sig.Type != signature.File || found.Stat.Size >= r.Stat.Size || !r.Stat.Settled() || !r.Stat.Same(whole) {
		return false
	}
	in.recorder.noteUnversioned(r, found)
	in.headsDue, fx.Save = true, true
	fx.Notices = append(fx.Notices, Notice{Kind: NoticeCutShort, Path: r.Path, Text: fmt.Sprintf("%d of %d bytes are left", found.Stat.Size, r.Stat.Size)})
	return true
}
