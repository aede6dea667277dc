package replica

import (
	"maps"
	"slices"
	"time"

	"github.com/clsync/clsync/signature"
)

// When two trees first merge, they have no common base. Where contents are equal, the metadata comes from the
// tree that was started first: a node that joins with a copy made by "cp -r" must not give all files to root.
//
// An actor's name tells when it began. So all nodes judge alike, whatever they remember, and the
// newcomer makes no version where it only has to follow.

// startedTogether is the distance below which neither of two actors began first. Then the older
// file is the original, and the other the copy.
const startedTogether = 300 * time.Millisecond

// predates reports whether v is by an earlier actor than w, and existed before w's actor began.
func predates(v, w signature.Version) bool {
	began, ok := w.Dot.Actor.Began()
	if !ok || v.Stamp >= began {
		return false
	}
	first, ok := v.Dot.Actor.Began()
	if apart := time.Duration(began - first).Abs(); ok && apart < startedTogether && v.Stamp != w.Stamp {
		return v.Stamp < w.Stamp
	}
	return !ok || first < began
}

// preferOriginal takes all metadata from the version that predates the others, if all have the same content.
func (u *ruling) preferOriginal(versions []signature.Version) {
	for _, v := range versions {
		if !v.Sig.SameContent(u.sig) {
			return
		}
	}
	for _, v := range versions {
		if predates(v, u.of) {
			u.of, u.sig = v, v.Sig
		}
	}
}

// followOriginal reports whether what was found is a newcomer's copy of the winning version. If so,
// no version is made, and the original's metadata will be applied.
func (re *resolver) followOriginal(at int64, r signature.Record, found signature.Inspection, fx *Effects) bool {
	mine := signature.Version{Dot: signature.Dot{Actor: re.cfg.Self}, Stamp: stampOf(r, found.Sig, at)}
	t, ok := re.targetOf(r)
	if r.Applied.Form != signature.Nothing || !ok || t.Form != signature.Plain || !t.Sig.Exists() || !found.Sig.SameContent(t.Sig) || !predates(t.Version, mine) {
		return false
	}
	if !sameOwnerModeXattrs(found.Sig, t.Sig) {
		u := ruling{sig: t.Sig, lost: []signature.Version{{Sig: found.Sig, Stamp: mine.Stamp}}}
		re.noticeLostMetadata(r.Path, u, fx)
	}
	r.Applied = unversioned
	r.OnDisk, r.Stat = found.Sig, found.Stat
	re.put(r)
	fx.Save = true
	return true
}

// hiddenOriginal returns the version that is on our disk, if a newcomer's copy of it wins and would change its time or may break its
// links. That is no conflict, since nothing else differs. It happens when the newcomer scans a path before it hears of the original.
func (re *resolver) hiddenOriginal(r signature.Record) (original signature.Version, ok bool) {
	if len(r.Versions) < 2 || r.Versions[0].Case != signature.Preexisting || r.Applied.Form != signature.Plain || contested(r.Versions) {
		return original, false
	}
	w := r.Versions[0]
	original, ok = r.Find(r.Applied.Version.Dot)
	if by := original.Dot.Actor.Node; re.peers.connected[by] != nil && by != w.Dot.Actor.Node {
		return original, false // its author decides, so that not all nodes do
	}
	linked := original.Sig.Linkable() && (r.Stat.Links > 1 || !w.Sig.Group.IsZero())
	return original, ok && predates(original, w) && (original.Sig.MTime != w.Sig.MTime || linked)
}

// keepOriginals decides for the hidden originals at once, so that the copies are not applied here.
func (re *resolver) keepOriginals(fx *Effects) {
	for _, p := range slices.Sorted(maps.Keys(re.hidden)) {
		r := re.get(p)
		if v, ok := re.hiddenOriginal(r); ok && re.recorder.mayOverride(p) && !re.isUnsettled(p) {
			re.verdict(r, target{v, signature.Plain, v.Sig.Bare()}, ruling{sig: v.Sig, of: v, merged: true}, fx)
		}
	}
	clear(re.hidden)
}

// isUnsettled reports whether the record of p may not tell what is on the disk, until an apply or an inspection ends.
func (re *resolver) isUnsettled(p signature.Path) bool {
	return re.applier.reserved(p) || re.echo.unresolved(p)
}

// A node that joins with an old copy of the tree brings back what was deleted or replaced since. It
// cannot know that, but the others remember their old contents. So it flags its versions as
// preexisting, and a node that recognises one replaces it by its sibling or by a deletion. That
// version is overriding, so the newcomer keeps its copy in the conflict store.

// oldCopyWindow is how long after an actor began its versions may be refused as old copies. A first
// merge may take a while; after that they are accepted for good.
const oldCopyWindow = 24 * time.Hour

// isPreexisting reports whether a newcomer has brought along what was found: it existed before this actor began. A file
// snapshot has no ctime, and is of a file that somebody is writing now. A folder may be implied by children that were recorded first.
func (re *resolver) isPreexisting(r signature.Record, found signature.Inspection) bool {
	began, ok := re.cfg.Self.Began()
	first := r.Applied.Form == signature.Nothing || r.Applied.Form == signature.Implied
	return ok && re.mayHaveBrought(r.Path) && first && found.Sig.Exists() && found.Stat.CTime != 0 && found.Stat.CTime < began
}

func (re *resolver) mayHaveBrought(p signature.Path) bool {
	_, unlisted := folderAbove(re.broughtUnlisted, p)
	return re.newcomer || re.brought[p] || unlisted
}

// bringsUnread reports whether a part of a newcomer's copy could not be read yet, so that a restart must not end its time as a newcomer.
// A path that never becomes readable must not keep it one for ever.
func (re *resolver) bringsUnread() bool {
	if !re.units.newIndex || !re.newcomer && len(re.brought)+len(re.broughtUnlisted) == 0 {
		return false
	}
	for p := range re.failedPaths() {
		if _, unlisted := re.inspector.failedScans.all[p]; !unlisted && !re.inspector.neverInspected(p) {
			continue
		}
		if s, _ := re.stuck(p); re.now.Sub(s.Since) < firstScanTimeout && re.mayHaveBrought(p) {
			return true
		}
	}
	return false
}

// noteSettledIn ends the time as a newcomer once all of the disk has been seen. An old file that turns up later was
// put there by somebody, as when a backup is moved in.
func (re *resolver) noteSettledIn() {
	if !re.newcomer || re.inspector.unscanned() || !re.inspector.idle() {
		return
	}
	re.newcomer, re.brought, re.broughtUnlisted = false, map[signature.Path]bool{}, maps.Clone(re.inspector.failedScans.all)
	for p := range re.inspector.dirty.at { // such as a copy that was too fresh to be read
		re.brought[p] = true
	}
}

// mayBeOldCopy reports whether what a newcomer has brought would win over a change made in the
// cluster. A verdict would make that final, so it waits for a node that may recognise the copy.
func mayBeOldCopy(versions []signature.Version) bool {
	return versions[0].Case == signature.Preexisting && slices.ContainsFunc(versions, func(v signature.Version) bool { return v.Case != signature.Preexisting })
}

// addContent remembers a content unless r still has it. If there are too many, it forgets the
// shortest-lived, which is the least likely to have been copied.
func (f *PathHistory) addContent(s signature.Signature, r signature.Record, now int64) {
	if slices.ContainsFunc(r.Versions, func(v signature.Version) bool { return v.Sig.SameContent(s) }) {
		return
	}
	key := contentHash(s)
	f.Contents = append(slices.DeleteFunc(slices.Clone(f.Contents), func(o OldContent) bool { return o.Hash == key }), OldContent{key, now})
	if len(f.Contents) <= MaxOldContents {
		return
	}
	least := 1
	for i := 1; i < len(f.Contents); i++ {
		if f.Contents[i].Till-f.Contents[i-1].Till < f.Contents[least].Till-f.Contents[least-1].Till {
			least = i
		}
	}
	f.Contents = slices.Delete(f.Contents, least, least+1)
}

// refuseOldCopies checks the preexisting versions that have arrived, the deepest first. A deleted folder
// goes with its last child, which may come later than the folder.
func (re *resolver) refuseOldCopies(now time.Time, fx *Effects) {
	for _, p := range slices.Backward(slices.Sorted(maps.Keys(re.preexisting))) {
		for ok := true; ok; p, ok = p.Parent() {
			if re.isUnsettled(p) {
				re.preexisting[p] = true
				break
			}
			if delete(re.preexisting, p); !re.recorder.mayOverride(p) || !re.refuseOldCopy(now, re.get(p), fx) {
				break
			}
		}
	}
}

// refuseOldCopy replaces the preexisting versions of r whose content the history knows, and reports whether there were any.
func (re *resolver) refuseOldCopy(now time.Time, r signature.Record, fx *Effects) bool {
	contents := re.history.Get(r.Path).Contents
	old := func(v signature.Version) bool {
		began, ok := v.Dot.Actor.Began()
		key := contentHash(v.Sig)
		return v.Case == signature.Preexisting && ok && now.UnixNano()-began < int64(oldCopyWindow) &&
			(v.Sig.Type != signature.Folder || re.live[r.Path] == 0) &&
			slices.ContainsFunc(contents, func(s OldContent) bool { return s.Hash == key })
	}
	i := slices.IndexFunc(r.Versions, old)
	if i < 0 {
		return false
	}
	v := signature.Version{Sig: signature.Signature{Type: signature.Absent}, Stamp: r.Versions[i].Stamp + stampStep, Case: signature.Overriding}
	onDisk := !r.OnDisk.Exists()
	if rest := slices.DeleteFunc(slices.Clone(r.Versions), old); len(rest) > 0 {
		if rest[0].Sig.SameContent(r.Versions[i].Sig) || len(distinct(rest)) > 1 {
			return false // the copy is current, or there is a conflict anyway
		}
		v.Sig, v.Stamp = rest[0].Sig, rest[0].Stamp
		if v.Sig.Linkable() {
			v.Sig.Group = groupName(rest[0])
		}
		onDisk = r.Applied == signature.Applied{Version: rest[0], Form: signature.Plain}
	}
	keepFormerFolder(&v.Sig, r.Versions)
	re.override(r, v, nil, onDisk, fx)
	re.count.OldCopies++
	return true
}
