package replica

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/clsync/clsync/signature"
)

// hinted notes what to look at. A deep hint also asks for a scan.
func (in *inspector) hinted(now time.Time, ev Hinted) {
	for _, p := range ev.Paths {
		if p != "" {
			in.markDirty(p, now.Add(in.cfg.Delay))
			if ev.Now {
				in.hintedAt[p] = now.UnixNano()
			}
		}
		if ev.Deep {
			in.scan(p)
		}
	}
}

// scan asks for a scan beneath p, unless one that covers it is already asked for.
func (in *inspector) scan(p signature.Path) {
	for _, q := range in.scans {
		if q == "" || q == p || p.In(q) {
			return
		}
	}
	in.scans = slices.DeleteFunc(in.scans, func(q signature.Path) bool { return p == "" || q.In(p) })
	in.scans = append(in.scans, p)
}

// soil notes that p is to be looked at, no earlier than at. A path that keeps
// changing is looked at less and less often.
func (in *inspector) markDirty(p signature.Path, at time.Time) {
	if in.isQuiesced(p) {
		at = time.Time{}
	} else {
		if h, ok := in.hot[p]; ok {
			if cool := h.last.Add(h.delay); cool.After(at) {
				at = cool
			}
			h.hits++
			in.hot[p] = h
		}
		if m, ok := in.changing[p]; ok && m.until.After(at) {
			at = m.until // whatever happens to it until then
		}
	}
	in.dirty.by(p, at)
}

// Backlog is how many paths wait for a look that is due: a scan pauses while it is long.
func (c *Core) Backlog() int { return c.inspector.dirty.ready.Len() + len(c.inspector.running) }

// scannedFolder compares a folder's names with what is remembered of them.
func (in *inspector) scannedFolder(now time.Time, ev Scanned) {
	present := make(map[signature.Path]bool, len(ev.Entries))
	for _, e := range ev.Entries {
		present[e.Path] = true
	}
	in.proveFolder(ev, present)
	for _, e := range ev.Entries {
		r, ok := in.ix.Get(e.Path)
		if !ok || r.Applied.Form == signature.Nothing || !r.Stat.Settled() || !r.Stat.Same(e.Stat) {
			in.markDirty(e.Path, now)
		}
	}
	in.ix.Children(ev.Folder, func(r signature.Record) bool {
		if !present[r.Path] && r.OnDisk.Exists() {
			in.markDirty(r.Path, now)
		}
		return true
	})
}

// planLooks hands out looks that are due: what changed, and after it the folders
// that hold it, the deepest first, so that a batch makes one version of a folder.
func (in *inspector) plan(now time.Time, fx *Effects, wake *wakeup) {
	if len(in.running) < maxInspecting {
		batch := make([]signature.Path, 0, min(in.dirty.len(), inspectBatch))
		next := in.dirty.due(now, func(p signature.Path) bool {
			switch {
			case in.running[p] > 0 || in.applier.active[p]:
			case len(batch) == inspectBatch:
				wake.by(now)
				return false
			default:
				batch = append(batch, p)
			}
			return true
		})
		if !next.IsZero() {
			wake.by(next)
		}
		parents := map[signature.Path]bool{}
		for _, p := range batch {
			in.dirty.drop(p)
			for q, ok := p.Parent(); ok; q, ok = q.Parent() {
				parents[q] = true
				if in.isRecordedFolder(q) {
					break // else it is minted with what is in it
				}
			}
		}
		for _, p := range batch {
			delete(parents, p)
		}
		for p := range parents {
			h := in.hot[p]
			if cool := h.last.Add(h.delay); cool.After(now) && in.isRecordedFolder(p) && !in.isQuiesced(p) {
				in.markDirty(p, now) // things come and go in it all the time
				wake.by(cool)
				delete(parents, p)
			}
		}
		batch = append(batch, slices.Collect(maps.Keys(parents))...)
		in.ask(now, batch, false, fx)
	}
	in.planVanished(now, fx, wake)
}

// planGone looks once more at what was absent, once it has rested and nothing is
// left that could tell where it went: fsnotify tells of the two names of a rename
// one after the other.
func (in *inspector) planVanished(now time.Time, fx *Effects, wake *wakeup) {
	var batch []signature.Path
	for p, since := range in.vanished {
		due := since.Add(in.vanishedDelay())
		switch {
		case in.running[p] > 0 || in.applier.active[p]:
		case !due.After(now):
			batch = append(batch, p)
		default:
			wake.by(due)
		}
	}
	if len(batch) == 0 {
		return
	}
	for _, p := range batch {
		delete(in.vanished, p)
		in.dirty.drop(p)
	}
	with := map[signature.Path]bool{}
	for _, p := range batch {
		with[p] = true
		if q, ok := p.Parent(); ok && in.running[q] == 0 {
			with[q] = true
		}
	}
	in.ask(now, slices.Collect(maps.Keys(with)), true, fx)
}

// goneFor says how long what vanished rests: for a moment, if no look or scan is
// under way that could show it under its new name; a little longer under a steady
// load, which always has some; and until it is over while a folder is gone through.
func (in *inspector) vanishedDelay() time.Duration {
	switch {
	case in.scanning > 0 || len(in.scans) > 0 || in.Backlog() > longBacklog:
		return vanishedMax
	case len(in.running) > 0:
		return 10 * vanishedMin
	}
	return vanishedMin
}

func (in *inspector) ask(now time.Time, batch []signature.Path, final bool, fx *Effects) {
	// Deepest first puts every folder behind what is in it.
	slices.SortFunc(batch, func(a, b signature.Path) int {
		return cmp.Or(cmp.Compare(strings.Count(string(b), "/"), strings.Count(string(a), "/")), cmp.Compare(a, b))
	})
	fx.Inspect = slices.Grow(fx.Inspect, len(batch))
	for _, p := range batch {
		if in.applier.active[p] {
			in.dirty.by(p, time.Time{})
			continue
		}
		r := in.get(p)
		if in.skipsInspection(r) {
			in.pending.forgetFailures(p)
			delete(in.changing, p)
			delete(in.recorder.postponed, p)
			delete(in.hintedAt, p)
			delete(in.mismatch.late, p)
			in.firstScan.done(now, p)
			continue
		}
		in.echo.gen++
		in.running[p]++ // a folder may be asked for again with what is in it
		task := InspectTask{Path: p, OnDisk: r.OnDisk, Stat: r.Stat, Final: final, Quiet: in.isQuiesced(p), gen: in.echo.gen}
		if m, ok := in.changing[p]; ok {
			task.Changing = now.Sub(m.since)
			if !m.truncated.IsZero() {
				task.Truncated = max(1, now.Sub(m.truncated))
			}
		}
		fx.Inspect = append(fx.Inspect, task)
	}
	in.count.Inspections += uint64(len(batch))
}

func folderOnDisk(r signature.Record) bool {
	return r.Applied.Form != signature.Nothing && r.OnDisk.Type == signature.Folder
}

// listsFolder tells whether p is held as a folder, of whose facts something listed tells.
func (c *Core) isRecordedFolder(p signature.Path) bool {
	r := c.get(p)
	return folderOnDisk(r) && hasFolderMetadata(r.Versions)
}

// looked takes in what looks found: what exists before what is gone, and a folder
// only together with its own folder.
func (in *inspector) inspected(now time.Time, ev Inspected, fx *Effects) {
	usable := make(map[signature.Path]signature.Inspection, len(ev.Results))
	for i, s := range ev.Results {
		s.Found = in.hideIgnored(s.Task.Path, s.Found)
		s.bare = s.Found.Sig.Type == signature.Folder && in.live[s.Task.Path] == 0 && !in.hasVersionsBeneath(s.Task.Path)
		ev.Results[i] = s
		in.answered(s.Task.Path)
		if in.echo.inPlace[inode{s.Found.Stat.Dev, s.Found.Stat.Ino}] && !withoutAmendedNames || in.echo.linksToActiveApply(s) {
			// A user has linked it there since the apply was planned, which sets its facts as
			// well: were it taken in before, they would pass for the user's after it.
			in.applier.active[s.Task.Path] = true
		}
		in.pruner.pass.due = in.pruner.pass.due || in.pruner.pass.later[s.Task.Path]
		if s.Later == 0 && s.Found.Err == nil && !in.echo.overtaken(s) {
			usable[s.Task.Path] = s.Found
			if s.Found.Unchanged {
				in.mismatch.prove(s.Task.Path)
			} else {
				in.disprove(s.Task.Path, s.Found.Sig.Type)
			}
		}
	}
	var gone []InspectResult
	for _, s := range ev.Results {
		p, found := s.Task.Path, s.Found
		if _, taken := usable[p]; taken && found.Sig.Type != signature.Absent {
			in.recorder.forgetPostponed(p)
		}
		switch {
		case in.echo.overtaken(s):
			in.dirty.by(p, time.Time{})
		case s.Later > 0:
			in.stillChanging(now, s)
		case found.Err != nil:
			in.failed(now, p, Blocked, "cannot be read", found.Err, 0)
		case found.Unchanged:
			in.succeeded(p)
			delete(in.echo.interrupted, p)
			delete(in.hintedAt, p)
			if r := in.get(p); in.lostMetadata(r) {
				in.recorder.record(now, now.UnixNano(), r, signature.Inspection{Path: p, Sig: r.OnDisk, Stat: r.Stat}, r.OnDisk, fx)
			}
			if _, ok := in.echo.journal[p]; ok {
				in.echo.clearEntry(p, fx) // not done
			}
		case found.Sig.Type == signature.Absent:
			gone = append(gone, s)
		default:
			in.foundPresent(now, s, usable, fx)
		}
		if failed := in.pending.retry[p]; !in.echo.overtaken(s) && !(failed.inspection && failed.kind == NoParent) { // else nothing was taken in
			in.firstScan.done(now, p)
		}
	}
	for _, s := range gone {
		in.foundAbsent(now, s, fx)
	}
	if len(in.running) == 0 {
		clear(in.echo.touched)
		clear(in.echo.touchedInodes)
	}
}

// answeredLook takes a look out of those that are under way.
func (in *inspector) answered(p signature.Path) {
	delete(in.points.rereads, p)
	if in.running[p]--; in.running[p] <= 0 || withoutCountedLooks {
		delete(in.running, p)
	}
}

// overtaken tells whether our own hand was at a path since it was to be looked at, or
// at its inode under another name, or its unit has gone on in another line.
func (ec *echoFilter) overtaken(s InspectResult) bool {
	since := max(ec.touched[s.Task.Path], ec.touchedInodes[inode{s.Found.Stat.Dev, s.Found.Stat.Ino}])
	return !withoutOvertaking && (ec.applier.active[s.Task.Path] || since > s.Task.gen) || ec.units.switchedAt(s.Task.Path) > s.Task.gen
}

// MaxChanging is how long a path may move before a moment of it is as good as any.
const MaxChanging = 5 * time.Second

// A motion is that of a path which no look finds at rest.
type changingFile struct {
	since     time.Time
	until     time.Time // no look before could find it at rest
	truncated time.Time // since when its writer has it truncated and open; zero: he has not
}

// stillMoves notes that a look did not find a path at rest.
func (in *inspector) stillChanging(now time.Time, s InspectResult) {
	p, wait := s.Task.Path, s.Later
	m, ok := in.changing[p]
	if !ok {
		m.since = now
	}
	if s.Truncated && m.truncated.IsZero() {
		m.truncated = now
	}
	due := m.since.Add(MaxChanging)
	m.until = now.Add(wait)
	if due.After(now) && due.Before(m.until) {
		m.until = due
	}
	in.changing[p] = m
	in.failed(now, p, Busy, "still being written", nil, wait)
	if s.Truncated {
		in.markDirty(p, m.until) // its peers have the old content until then
	}
	if due.After(now) {
		in.markDirty(p, due)
	}
}

// found takes in something that stands at a path.
func (in *inspector) foundPresent(now time.Time, s InspectResult, usable map[signature.Path]signature.Inspection, fx *Effects) {
	p, found := s.Task.Path, s.Found
	r, at := in.get(p), in.changedAt(now, s)
	delete(in.vanished, p)
	delete(in.hintedAt, p)
	if found.Sig.Type == signature.Folder && r.OnDisk.Type == signature.Folder && (in.vanishedFolders[p] || r.Stat.Ino != found.Stat.Ino || r.Stat.Dev != found.Stat.Dev) {
		in.scan(p) // it has come anew: what was in the one before it went with that
	}
	delete(in.vanishedFolders, p)
	stood, folder := folderOnDisk(r) && !r.Applied.Version.Dot.IsZero(), r.OnDisk.Type == signature.Folder
	if in.echo.recognise(&r, found, fx) || in.rejectRolledBack(r, found, fx) {
		in.succeeded(p)
		if folder && found.Sig.Type != signature.Folder {
			in.recordAbsentBeneath(now, at, p, s.Task.gen, fx)
		}
		if r = in.get(p); s.bare && !stood && r.Applied.Form == signature.Implied && !r.Applied.Version.Sig.Exists() {
			// What was minted in it just now alone implies it. No peer need know its facts: the
			// tombstone that keeps them here may be gone there. It is not while the folder it
			// has replaced is held here.
			in.recorder.record(now, at, r, found, found.Sig, fx)
		}
		return
	}
	_, may := in.units.authority(p)
	if q, ok := p.Parent(); ok && in.recorder.mayAuthor() && may == Author && !in.folderIsReady(q, usable) {
		// A new folder is minted with its first child. If ours vanished meanwhile,
		// the next look at both will say so.
		delete(in.changing, p)
		in.failed(now, p, NoParent, "its folder could not be looked at", nil, signature.Tick)
		in.markDirty(q, in.pending.retry[p].at)
		return
	}
	in.succeeded(p)
	sig := found.Sig
	if found.Sig.Linkable() && found.Stat.Links > 1 {
		sig.Group = in.links.groupOf(r, found)
		in.links.inspectOthers(p, found.Stat)
	}
	if in.echo.sameAsOnDisk(r, found) && !in.links.regrouped(r, found, sig.Group) && !in.lostMetadata(r) {
		in.links.leftInode(p, r.Stat, found.Stat)
		r.Stat = found.Stat
		in.ix.Put(r)
		in.count.EchoesSuppressed++
		in.recheckUnsettled(now, p, found.Stat)
		return
	}
	if found.Sig.Type == signature.Folder && r.OnDisk.Type != signature.Folder {
		in.scan(p) // all beneath came with it
	}
	if found.Sig.Type != signature.Folder && (r.OnDisk.Type == signature.Folder || in.live[p] > 0) {
		in.recordAbsentBeneath(now, at, p, s.Task.gen, fx)
	}
	in.recorder.record(now, at, r, found, sig, fx)
	in.recheckUnsettled(now, p, found.Stat)
}

// standing tells whether p is held and listed as a folder, or will be once the looks at hand
// are taken in. Held alone is not enough: its removal may be under way, since others list
// nothing there any more, and what is minted in it would be listed without it.
func (in *inspector) folderIsReady(p signature.Path, usable map[signature.Path]signature.Inspection) bool {
	for ok := !withoutParents; ok && !in.isRecordedFolder(p); p, ok = p.Parent() {
		found, inspected := usable[p]
		if !inspected || found.Sig.Type != signature.Folder && !(found.Unchanged && folderOnDisk(in.get(p))) {
			return false
		}
	}
	return true
}

// ahead is how far a ctime lies in the future that a clock gave before it was put
// back, and not a change while the look began.
const clockSetBack = 2 * time.Second

// lookAgain asks for another look at what was seen within a tick of its change: a
// second change within the same tick would not show in ctime. Where ctime lies ahead,
// any change shows, and no number of looks would settle it: scans do what is left.
func (in *inspector) recheckUnsettled(now time.Time, p signature.Path, stat signature.Stat) {
	if !withoutSecondLook && !stat.Settled() && stat.CTime < stat.Inspected+int64(clockSetBack) {
		rest := 2 * stat.Tick()
		if in.Backlog() > longBacklog {
			rest = max(rest, time.Second) // what others wait for goes first
		}
		in.markDirty(p, now.Add(rest))
	}
}

// orphaned tells whether a folder is held of whose facts nothing that is listed tells any
// more, though something beneath it is: it is minted anew, or they would be nobody's. One
// that is implied has had them from what replaced it.
func (c *Core) lostMetadata(r signature.Record) bool {
	told := r.Applied.Form == signature.Plain || r.Applied.Form == signature.Implied && r.Applied.Version.Sig.FormerFolder.Set && !withoutImpliedAnew
	if hasFolderMetadata(r.Versions) || c.live[r.Path] == 0 || !folderOnDisk(r) || !told || c.cfg.ReceiveOnly {
		return false
	}
	u := c.units.at(r.Path) // a listing that a verdict has closed may have holes; the new line has none
	return u == nil || u.branch == u.verdict.Branch
}

func (ec *echoFilter) sameAsOnDisk(r signature.Record, found signature.Inspection) bool {
	return !withoutShown && r.Applied.Form != signature.Nothing && r.OnDisk == found.Sig
}

// recognised tells whether what stands there is our own hand's work, or what is
// listed first in any case, and takes it in as such.
func (ec *echoFilter) recognise(r *signature.Record, found signature.Inspection, fx *Effects) bool {
	if e, ok := ec.journal[r.Path]; ok && !withoutLedger && ec.matchJournal(r, e, found, fx) {
		return true
	}
	if ec.interrupted[r.Path] && !withoutShaken {
		// An apply beneath moved the folder's mtime and was cut short before it
		// was set back, or before the folder's own turn came. What a user did to the
		// folder at the same time shows in what is in it.
		delete(ec.interrupted, r.Path)
		only := found.Sig
		only.MTime = r.OnDisk.MTime
		if only == r.OnDisk && found.Sig != r.OnDisk && found.Sig.Type == signature.Folder {
			r.OnDisk, r.Stat = found.Sig, found.Stat
			r.Applied = signature.Applied{Form: signature.Plain} // of no version: to be applied again
			ec.put(*r)
			return true
		}
	}
	if found.Sig.Type == signature.Absent && wasIgnored(*r) {
		ec.restoreIgnored(*r, fx)
		return true
	}
	t, ok := ec.targetOf(*r)
	if !ok || isApplied(*r, t) || !matches(*r, found, t.Sig) || withoutAdoption {
		return false
	}
	for _, w := range r.Versions {
		if !withoutUserFirst && replaces(r.Applied, w) && !w.Sig.SameContent(t.Sig) {
			return false // a user has replaced it, by what others did to it as well
		}
	}
	r.Applied = signature.Applied{Version: t.Version, Form: t.Form}
	if found.Sig != t.Sig || found.Sig.Linkable() && !ec.links.linkedRight(*r, t, found.Stat) {
		r.Applied.Version = partlyApplied(t.Version)
	}
	r.OnDisk, r.Stat = found.Sig, found.Stat
	ec.put(*r)
	ec.headsDue, fx.Save = true, true
	return true
}

// betweenFacts tells whether s has the content of old and each fact of old or new.
func betweenMetadata(s, old, new signature.Signature) bool {
	if !s.SameContent(old) || !old.SameContent(new) {
		return false
	}
	return (s.Mode == old.Mode || s.Mode == new.Mode) && (s.UID == old.UID || s.UID == new.UID) &&
		(s.GID == old.GID || s.GID == new.GID) && (s.MTime == old.MTime || s.MTime == new.MTime) &&
		(s.Xattrs == old.Xattrs || s.Xattrs == new.Xattrs)
}

// vanished takes in that nothing stands at a path.
func (in *inspector) foundAbsent(now time.Time, s InspectResult, fx *Effects) {
	p, at := s.Task.Path, in.changedAt(now, s)
	in.succeeded(p)
	r := in.get(p)
	folder := r.OnDisk.Type == signature.Folder
	if in.echo.recognise(&r, s.Found, fx) || !r.OnDisk.Exists() && in.live[p] == 0 {
		delete(in.vanished, p)
		delete(in.vanishedFolders, p)
		delete(in.hintedAt, p)
		in.recorder.forgetPostponed(p)
		if folder {
			in.recordAbsentBeneath(now, at, p, s.Task.gen, fx) // no scan comes there any more, and perhaps no apply
		}
		return
	}
	if !s.Task.Final && !in.movedAway(r) {
		// Perhaps renamed: its new name first, so that its content is known
		// to be there before its old name goes.
		if _, ok := in.vanished[p]; !ok {
			in.vanished[p] = now
		}
		if r.OnDisk.Type == signature.Folder {
			in.vanishedFolders[p] = true
		}
		return
	}
	delete(in.vanished, p)
	delete(in.vanishedFolders, p)
	delete(in.hintedAt, p)
	in.recorder.forgetPostponed(p) // not before: nothing may land where a user's removal is not taken in
	in.recordAbsentBeneath(now, at, p, s.Task.gen, fx)
	if r.OnDisk.Exists() {
		in.recorder.record(now, at, r, s.Found, s.Found.Sig, fx)
	}
}

// vanishBeneath takes in that p is no folder since a time, so that nothing can be beneath it.
func (in *inspector) recordAbsentBeneath(now time.Time, at int64, p signature.Path, gen uint64, fx *Effects) {
	var beneath []signature.Record
	in.ix.Ascend(p, func(r signature.Record) bool {
		if r.OnDisk.Exists() && !withoutBeneath {
			beneath = append(beneath, r)
		}
		return true
	})
	for _, b := range slices.Backward(beneath) {
		if in.applier.active[b.Path] || max(in.echo.touched[b.Path], in.units.switchedAt(b.Path)) > gen {
			in.dirty.by(b.Path, time.Time{})
			continue
		}
		found := signature.Inspection{Path: b.Path, Sig: signature.Signature{Type: signature.Absent}}
		if !in.echo.recognise(&b, found, fx) {
			in.recorder.record(now, at, b, found, found.Sig, fx)
		}
	}
}

// warm makes a path that changes again and again wait longer for its next look.
func (in *inspector) warm(now time.Time, p signature.Path) {
	h := in.hot[p]
	if !h.last.IsZero() && now.Sub(h.last) < 2*h.delay+100*time.Millisecond {
		// Beyond hotCalm only for one that changed again and again meanwhile: not
		// for somebody who waits for each change to arrive before the next.
		if h.delay < hotCalm || h.hits >= hotHits {
			h.delay = min(max(2*h.delay, 10*time.Millisecond), hotMax)
		}
	} else {
		h.delay = 0
	}
	h.last, h.hits = now, 0
	in.hot[p] = h
	if len(in.hot) > 1<<14 {
		for q, h := range in.hot {
			if now.Sub(h.last) > 2*h.delay+100*time.Millisecond {
				delete(in.hot, q)
			}
		}
	}
}

// keepLocal notes a local change on a receive-only node: kept, reported, not sent.
func (rc *recorder) keepLocal(r signature.Record, found signature.Inspection, fx *Effects) {
	r.OnDisk, r.Stat = found.Sig, found.Stat
	t, ok := rc.targetOf(r)
	switch {
	case ok && t.Sig == found.Sig:
		r.Applied = signature.Applied{Version: t.Version, Form: t.Form}
	case !ok && !found.Sig.Exists():
		r.Applied = signature.Applied{}
	case ok:
		r.Applied = signature.Applied{Version: t.Version, Form: signature.Local}
	default:
		r.Applied = signature.Applied{Form: signature.Local}
	}
	rc.put(r)
	fx.Save = true
}

// The inspector decides which paths to inspect and which folders to scan, and when. It passes what
// was found through the echoFilter to the recorder.
type inspector struct {
	*Core
	dirty           *schedule                    // to be inspected
	running         map[signature.Path]int       // inspections asked for and not answered
	hintedAt        map[signature.Path]int64     // the time of the last event since the last inspection
	vanished        map[signature.Path]time.Time // found absent; waits in case it was renamed
	vanishedFolders map[signature.Path]bool      // the folders among them, also during their last inspection

	hot      map[signature.Path]heat
	changing map[signature.Path]changingFile
	quiesced map[signature.Path]bool // folders beneath which nobody writes now

	scans     []signature.Path // to be asked for
	scanning  int              // scans running
	firstScan firstScan
	mismatch  mismatch
}

func newInspector(c *Core, s Start) *inspector {
	return &inspector{
		Core:            c,
		dirty:           newSchedule(),
		running:         map[signature.Path]int{},
		hintedAt:        map[signature.Path]int64{},
		vanished:        map[signature.Path]time.Time{},
		vanishedFolders: map[signature.Path]bool{},
		hot:             map[signature.Path]heat{},
		changing:        map[signature.Path]changingFile{},
		quiesced:        map[signature.Path]bool{},
		firstScan:       firstScan{running: s.Unscanned || s.Mismatch != (signature.Mismatch{})},
		mismatch:        newMismatch(s.Mismatch),
	}
}
