package replica

import (
	"slices"
	"time"

	"github.com/clsync/clsync/signature"
)

// inspected handles a batch of results. Paths that exist come before those that vanished, so that a
// rename records its new name first.
func (in *inspector) inspected(now time.Time, ev Inspected, fx *Effects) {
	if in.firstScan.running && len(in.pending.all) >= in.cfg.Window {
		defer in.pending.inBulk()() // nothing is applied yet, and each file of a copy may lack its metadata
	}
	usable := in.screen(ev.Results, fx)
	in.renames.inspected(now, ev.Results, usable)
	var absent []InspectResult
	for _, s := range ev.Results {
		p, found := s.Task.Path, s.Found
		if _, taken := usable[p]; taken && found.Sig.Type != signature.Absent {
			in.recorder.forgetPostponed(p)
		}
		switch {
		case in.echo.overtaken(s) || in.missedTruncation(s) || in.tooYoung(now, s):
			in.markDirtyNow(p)
		case s.ignored:
			in.markIgnored(p)
			in.passOver(now, p, fx)
		case s.Later > 0:
			in.stillChanging(now, s)
		case in.precedesItsCopy(s):
			s.Later, s.Truncated = s.Task.RewriteRest(), true
			in.stillChanging(now, s)
		case signature.IsMount(found.Err) && !in.isIndexed(p): // nothing waits for it, and a scan finds what the mount hides
			in.succeeded(p)
			in.forgetHint(p)
		case found.Err != nil:
			in.failed(now, p, Blocked, "cannot be read", found.Err, 0)
		case found.Unchanged:
			in.succeeded(p)
			in.forgetHint(p)
			if r := in.get(p); in.lostMetadata(r) {
				in.recorder.record(now, now.UnixNano(), r, signature.Inspection{Path: p, Sig: r.OnDisk, Stat: r.Stat}, r.OnDisk, fx)
			}
			in.echo.unchanged(p, fx)
		case found.Sig.Type == signature.Absent:
			absent = append(absent, s)
		case in.renames.holds(p) && found.Sig.Type == signature.Folder:
			in.succeeded(p)
			in.forgetHint(p)
		default:
			in.foundPresent(now, s, usable, fx)
		}
		delete(in.listed, p)
		failed := in.pending.retry[p]
		waitsForFolder := failed.inspection && failed.kind == NoParent && found.Sig.Type != signature.Absent // foundAbsent has yet to clear that
		if !in.echo.overtaken(s) && !waitsForFolder {
			in.firstScan.done(now, p)
		}
	}
	for _, s := range absent {
		in.foundAbsent(now, s, fx)
	}
	in.orderScans(ev.Results)
	in.echo.forgetTouches()
	in.forgetUnlinked(usable)
}

func (in *inspector) isIndexed(p signature.Path) bool {
	_, ok := in.ix.Get(p)
	return ok
}

// screen prepares the results before any is recorded, and returns those that describe the disk.
func (in *inspector) screen(results []InspectResult, fx *Effects) map[signature.Path]signature.Inspection {
	usable := make(map[signature.Path]signature.Inspection, len(results))
	for i, s := range results {
		in.hideIgnored(&s)
		in.hideRot(&s, fx)
		s.bare = s.Found.Sig.Type == signature.Folder && in.live[s.Task.Path] == 0 && !in.hasVersionsBeneath(s.Task.Path)
		s.postponed = in.recorder.isPostponed(s.Task.Path)
		results[i] = s
		in.answered(s.Task.Path)
		in.echo.catchNewLink(s)
		if s.Later == 0 && s.Found.Err == nil && !s.ignored && !in.echo.overtaken(s) {
			usable[s.Task.Path] = s.Found
			if s.Found.Unchanged {
				in.mismatch.prove(s.Task.Path)
			} else {
				in.disprove(s.Task.Path, s.Found.Sig.Type)
			}
		}
	}
	return usable
}

// answered counts one inspection of p as no longer running.
func (in *inspector) answered(p signature.Path) {
	in.points.inspected(p)
	in.pruner.inspected(p)
	in.renames.releaseScan(p)
	if in.running[p]--; in.running[p] <= 0 {
		delete(in.running, p)
	}
}

// foundPresent handles a path at which something exists, and records a change unless it is an echo.
// usable has the valid results of the same batch.
func (in *inspector) foundPresent(now time.Time, s InspectResult, usable map[signature.Path]signature.Inspection, fx *Effects) {
	p, found := s.Task.Path, s.Found
	r, at := in.get(p), in.changedAt(now, s)
	if in.mustAwaitReplaced(r, found) {
		in.succeeded(p)
		in.noteVanished(now, at, r, fx)
		return
	}
	delete(in.vanished, p)
	in.forgetHint(p)
	if found.Sig.Type == signature.Folder && r.OnDisk.Type == signature.Folder && (in.isVanishedFolder(p) || inodeOf(r.Stat) != inodeOf(found.Stat)) {
		in.scan(p) // the folder was replaced, and its children with it
	}
	delete(in.vanishedFolders, p)
	wasApplied, folder := folderOnDisk(r) && !r.Applied.Version.Dot.IsZero(), r.OnDisk.Type == signature.Folder
	if in.echo.recognise(&r, found, fx) || in.rejectRolledBack(r, found, fx) || in.rejectCutShort(r, found, fx) {
		in.succeeded(p)
		if folder && found.Sig.Type != signature.Folder {
			in.recordAbsentBeneath(now, at, p, s.Task.gen, fx)
		}
		if r = in.get(p); s.bare && !wasApplied && r.Applied.Form == signature.Implied && !r.Applied.Version.Sig.Exists() {
			// Only the children recorded just now imply this folder. The peers may have pruned the
			// tombstone that keeps its metadata, so record it. They cannot have while the folder
			// that the tombstone replaced is still applied here.
			in.recorder.record(now, at, r, found, found.Sig, fx)
		}
		return
	}
	_, may := in.units.authority(p)
	if q, ok := p.Parent(); ok && in.recorder.mayAuthor() && may == Author && !in.folderIsReady(q, usable) {
		// A new folder is recorded with its first child. If it vanished meanwhile, the next
		// inspection of both will find that.
		delete(in.changing, p)
		in.failed(now, p, NoParent, "its folder could not be inspected", nil, signature.Tick)
		in.markDirty(q, in.pending.retry[p].at)
		return
	}
	in.succeeded(p)
	if !r.OnDisk.Exists() {
		in.noteNewName(now, p, found.Stat)
	}
	in.recordIfChanged(now, at, r, s, fx)
}

// recordIfChanged records what was found, unless only its stat differs from the record.
func (in *inspector) recordIfChanged(now time.Time, at int64, r signature.Record, s InspectResult, fx *Effects) {
	p, found := s.Task.Path, s.Found
	sig := found.Sig
	if found.Sig.Linkable() && found.Stat.Links > 1 {
		sig.Group = in.links.groupOf(r, found)
		in.links.hastenRechecks(now, p, found)
		if in.links.inspectOthers(p, found.Stat) && found.Stat.CTime != r.Stat.CTime { // once, since the clock may have been set back
			in.markDirtyNow(p)
		}
	}
	if in.echo.sameAsOnDisk(r, found) && !in.links.regrouped(r, found, sig.Group) && !in.lostMetadata(r) {
		in.links.leftInode(p, r.Stat, found.Stat)
		if seen := r; wasIgnored(r) { // its mates may have been applied without it
			if seen.Stat = found.Stat; in.links.relinkName(seen) {
				return
			}
		}
		in.links.leaveCrowds(r)
		r.Stat = found.Stat
		in.write(r)
		in.links.classify(r)
		in.count.EchoesSuppressed++
		in.recheckUnsettled(now, p, found.Stat)
		return
	}
	if found.Sig.Type != signature.Folder && (r.OnDisk.Type == signature.Folder || in.live[p] > 0) {
		in.recordAbsentBeneath(now, at, p, s.Task.gen, fx)
	}
	in.recorder.record(now, at, r, found, sig, fx)
	// A postponed folder stays new, and is inspected with each child. Another scan would find all of them again, for ever.
	if found.Sig.Type == signature.Folder && r.OnDisk.Type != signature.Folder && !(s.postponed && in.recorder.isPostponed(p)) {
		in.scanNew(p)
	}
	in.recheckUnsettled(now, p, found.Stat)
}

// folderIsReady reports whether p is a recorded folder, or will be after this batch. Being on the
// disk is not enough: the folder may have no version left and be about to be removed, and a child
// would then be recorded without it.
func (in *inspector) folderIsReady(p signature.Path, usable map[signature.Path]signature.Inspection) bool {
	for ok := true; ok && !in.isRecordedFolder(p); p, ok = p.Parent() {
		found, inspected := usable[p]
		if !inspected || found.Sig.Type != signature.Folder && !(found.Unchanged && folderOnDisk(in.get(p))) {
			return false
		}
	}
	return true
}

// foundAbsent handles a path at which nothing exists, and records a deletion unless it is an echo
// or may be a rename.
func (in *inspector) foundAbsent(now time.Time, s InspectResult, fx *Effects) {
	p, at := s.Task.Path, in.changedAt(now, s)
	in.succeeded(p)
	r := in.get(p)
	folder := r.OnDisk.Type == signature.Folder
	if in.echo.recognise(&r, s.Found, fx) || !r.OnDisk.Exists() && in.live[p] == 0 {
		in.confirmAbsent(p)
		if folder {
			in.recordAbsentBeneath(now, at, p, s.Task.gen, fx) // no scan will reach them, and perhaps no apply
		}
		return
	}
	hintedSince := (in.hints[p].deep || in.hints[p].moved) && in.dirty.has(p)
	if (!s.Task.Final || hintedSince) && in.mustAwaitRename(r, s.Task) {
		in.noteVanished(now, at, r, fx)
		return
	}
	in.confirmAbsent(p)
	in.recordAbsentBeneath(now, at, p, s.Task.gen, fx)
	if r.OnDisk.Exists() {
		in.recorder.record(now, at, r, s.Found, s.Found.Sig, fx)
	}
}

// confirmAbsent stops waiting for a rename of p. A postponed change is forgotten only now, because
// nothing may be applied where a user's deletion is still open.
func (in *inspector) confirmAbsent(p signature.Path) {
	delete(in.vanished, p)
	delete(in.vanishedFolders, p)
	in.forgetHint(p)
	in.recorder.forgetPostponed(p)
}

// recordAbsentBeneath records the deletion of everything beneath p, which stopped being a folder at
// the given time.
func (in *inspector) recordAbsentBeneath(now time.Time, at int64, p signature.Path, gen uint64, fx *Effects) {
	beneath := in.pathsBeneath(p, func(r signature.Record) bool { return r.OnDisk.Exists() })
	for _, q := range slices.Backward(beneath) {
		b := in.get(q)
		if in.echo.overtakenSince(b.Path, gen) {
			in.markDirtyNow(b.Path)
			continue
		}
		found := signature.Inspection{Path: b.Path, Sig: signature.Signature{Type: signature.Absent}}
		if !in.echo.recognise(&b, found, fx) {
			in.recorder.record(now, at, b, found, found.Sig, fx)
		}
		if len(beneath) > maxInspecting {
			delete(in.hot, q) // no time passes in a step, so none of them would be dropped as cold
		}
	}
}

// failed notes why p cannot be inspected, and schedules another try.
func (in *inspector) failed(now time.Time, p signature.Path, kind Outcome, why string, err error, wait time.Duration) {
	in.pending.setInspectRetry(now, p, kind, why, err, wait)
	in.retryInspection(now, p)
	if in.firstScan.running && in.mismatch.Old != 0 {
		in.mismatch.late[p] = true
	}
}

// succeeded forgets a failed inspection of p. A failed apply is still remembered.
func (in *inspector) succeeded(p signature.Path) {
	delete(in.changing, p)
	delete(in.mismatch.late, p)
	if in.pending.retry[p].inspection {
		in.pending.clearRetry(p)
	}
	in.pending.retrySoon(in.now, p, Busy) // the event may have been its close
}
