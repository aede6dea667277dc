package replica

import (
	"slices"
	"time"

	"github.com/clsync/clsync/signature"
)

// planApply makes the next batch out of what is pending and can land now. Folders
// come before what is in them, removals last and from the bottom up; what an
// earlier entry of the batch makes possible may follow in the same batch.
func (ap *applier) plan(now time.Time, fx *Effects, wake *wakeup) {
	if len(ap.active) > 0 || len(ap.pending.ready) == 0 || ap.inspector.inFirstScan(now, wake) {
		return
	}
	ready := make([]signature.Path, 0, len(ap.pending.ready))
	for p := range ap.pending.ready {
		if ap.echo.unresolved(p) {
			continue
		}
		d := ap.pending.all[p]
		if ap.brake.stops(d) {
			delete(ap.pending.ready, p)
			ap.brake.braked[p] = true
			continue
		}
		if d.needsVersion || ap.recorder.blocksApply(p, d) {
			delete(ap.pending.ready, p)
			continue
		}
		if _, blocked := ap.units.blocked(p); blocked && !d.same {
			delete(ap.pending.ready, p)
			ap.pending.blocked[p] = true
			continue
		}
		if s, waits := ap.pending.retry[p]; waits && s.at.After(now) {
			wake.by(s.at)
			continue
		}
		if ap.inspector.neverInspected(p) {
			continue // the look that is due comes first
		}
		if d.content && !d.same {
			// The content must be somewhere, or that of a name to be linked with.
			if !ap.fetcher.isStaged(p, d) && len(ap.links.groups[d.group]) == 0 && !ap.pending.hasLocalSource(p, d) {
				delete(ap.pending.ready, p)
				continue
			}
		}
		ready = append(ready, p)
	}
	slices.Sort(ready)
	ready = slices.DeleteFunc(ready, func(p signature.Path) bool {
		if ap.adopt(now, p, fx, wake) { // touches no disk: also where a gate is shut
			return true
		}
		if d := ap.pending.all[p]; d != nil && d.same && ap.echo.linkUnresolved(p) {
			return true
		}
		_, blocked := ap.units.blocked(p)
		if blocked {
			delete(ap.pending.ready, p)
			ap.pending.blocked[p] = true
		}
		return blocked
	})
	b := batch{c: ap.Core, ready: ready, tasks: make([]ApplyTask, 0, min(len(ready), applyBatch)), made: map[signature.Path]signature.Type{}, moved: map[signature.Path]bool{}, groups: map[signature.Dot]int{}}
	var removals []signature.Path
	for _, p := range ready {
		if len(b.tasks) >= applyBatch {
			if b.moved[p] { // its delete goes with the move
				removals = append(removals, p)
			}
			continue
		}
		r := ap.get(p)
		t, ok := ap.targetOf(r)
		switch {
		case !ok:
		case t.Sig.Type == signature.Absent:
			removals = append(removals, p)
		default:
			b.add(r, t)
		}
	}
	for _, p := range slices.Backward(removals) {
		if len(b.tasks) >= 2*applyBatch && !b.moved[p] {
			continue
		}
		r := ap.get(p)
		if t, ok := ap.targetOf(r); ok {
			b.remove(r, t)
		}
	}
	for _, task := range b.tasks {
		ap.active[task.Path] = true
		if parent, ok := task.Path.Parent(); ok {
			ap.active[parent] = !withoutStirring // its mtime moves by our hand
		}
	}
	ap.echo.writeJournal(b.tasks, fx)
	if len(b.tasks) > 0 {
		fx.Apply, fx.Save = b.tasks, true
		ap.count.Applies += uint64(len(b.tasks))
	}
}

// adopts holds a version that the disk shows already, without touching the disk: a
// verdict, or a tree that was here before it was joined. All of these come before
// the first task: a name that is to be linked must find what it is linked with.
func (ap *applier) adopt(now time.Time, p signature.Path, fx *Effects, wake *wakeup) bool {
	if d := ap.pending.all[p]; d == nil || !d.same {
		return false
	}
	r := ap.get(p)
	t, ok := ap.targetOf(r)
	if !ok || r.Applied.Form == signature.Nothing || r.Applied.Form == signature.Local || r.OnDisk != t.Sig {
		return false
	}
	stat := r.Stat
	stat.Links = max(stat.Links, 2) // our hand may have made a link since it was taken
	if t.Sig.Linkable() && !ap.links.linkedRight(r, t, stat) && !withoutLinkedAdoption {
		return false
	}
	r.Applied = signature.Applied{Version: t.Version, Form: t.Form}
	ap.put(r)
	ap.headsDue, fx.Save = true, true
	if ap.conflicts.open[p] != nil || ap.points.at(p) != nil {
		wake.by(now) // it waited for this
	}
	return true
}

// A batch collects tasks and what the disk will show once they are done.
type batch struct {
	c         *Core
	ready     []signature.Path // what may land now, in order
	tasks     []ApplyTask
	made      map[signature.Path]signature.Type
	moved     map[signature.Path]bool // sources of FromMove
	groups    map[signature.Dot]int   // the task that makes the inode of a group
	journaled map[contentKey]bool     // contents that the ledger names; made when asked for
}

// folder tells whether p will be a folder when the batch comes to it.
func (b *batch) folder(p signature.Path) bool {
	if t, ok := b.made[p]; ok {
		return t == signature.Folder
	}
	r := b.c.get(p)
	return folderOnDisk(r)
}

// full tells whether anything the index knows of still stands beneath p.
func (b *batch) full(p signature.Path) bool {
	full := false
	b.c.ix.Children(p, func(r signature.Record) bool {
		t, made := b.made[r.Path]
		full = !withoutEmptying && r.OnDisk.Exists() && !b.moved[r.Path] && (!made || t != signature.Absent)
		return !full
	})
	return full
}

func (b *batch) add(r signature.Record, t target) {
	if parent, ok := r.Path.Parent(); ok && !withoutParentFirst && !b.folder(parent) && !b.revive(parent) {
		return
	}
	if r.OnDisk.Type == signature.Folder && t.Sig.Type != signature.Folder && b.full(r.Path) {
		return // its removals come first, in a batch of their own
	}
	task := ApplyTask{Path: r.Path, Version: t.Version, Form: t.Form, Target: t.Sig, Expect: r.OnDisk, Stat: r.Stat}
	if t.Sig.Linkable() && !b.link(&task, r, t) && !b.content(&task, r, t) {
		return
	}
	if task.Keep = toKeep(r, t); task.Keep == nil && emptied(r.OnDisk, t.Sig) && !withoutOldContent {
		switch b.rotated(r) {
		case unknown:
			return
		case no:
			task.Keep, task.Emptied = &r.Applied.Version, true
		}
	}
	b.tasks = append(b.tasks, task)
	b.made[r.Path] = t.Sig.Type
	if t.Sig.Linkable() && t.Form == signature.Plain {
		b.groups[groupName(t.Version)] = len(b.tasks) - 1
	}
}

// revive makes a folder again that was removed or replaced on a receive-only node:
// what others change beneath it must land.
func (b *batch) revive(p signature.Path) bool {
	r := b.c.get(p)
	t, ok := b.c.targetOf(r)
	if b.c.echo.unresolved(p) || !ok || r.Applied.Form != signature.Local || t.Sig.Type != signature.Folder || b.made[p] != signature.Unknown {
		return false
	}
	b.add(r, t)
	return b.folder(p)
}

// link finds a mate that is held already, or will be by then: it gives the inode.
func (b *batch) link(task *ApplyTask, r signature.Record, t target) bool {
	c := b.c
	if len(c.links.groups[groupName(t.Version)]) == 0 {
		return false // it has no mates
	}
	linked := false
	c.links.mates(r.Path, t, func(q signature.Record) bool {
		if winnerApplied(c, q) && b.made[q.Path] == signature.Unknown {
			linked = true
			if r.OnDisk.Linkable() && r.Stat.Ino == q.Stat.Ino && r.Stat.Dev == q.Stat.Dev {
				task.Source = NoContent // linked with it already; facts follow
			} else {
				task.Source, task.Name, task.From, task.FromSig = FromLink, q.Path, q.Stat, q.OnDisk
			}
			return false
		}
		return true
	})
	if linked {
		return true
	}
	if i, ok := b.groups[groupName(t.Version)]; ok && b.tasks[i].Target == t.Sig {
		if q := b.tasks[i]; q.Source == NoContent && q.Expect == r.OnDisk && q.Stat.Ino == r.Stat.Ino && q.Stat.Dev == r.Stat.Dev {
			return true // of one inode, and changed with it
		}
		task.Source, task.Name, task.FromSig = FromLink, b.tasks[i].Path, t.Sig
		return true
	}
	return false
}

// content finds where a content comes from, and says false while it must still be
// fetched. An empty file, and what is no file, is made.
func (b *batch) content(task *ApplyTask, r signature.Record, t target) bool {
	c := b.c
	if r.OnDisk.SameContent(t.Sig) {
		if !withoutStrangers && (c.links.strangers(r, t) || b.maybeLinked(r) || c.links.reachesOutside(r, t)) {
			task.Source, task.Name, task.From, task.FromSig = FromCopy, r.Path, r.Stat, r.OnDisk
		}
		return true
	}
	if t.Sig.Type != signature.File || t.Sig.Size == 0 {
		return true
	}
	if s, ok := c.fetcher.staged[r.Path]; ok && s.hash == t.Sig.Hash {
		task.Source, task.Staged = FromStaging, s.Staged
		return true
	}
	if c.pending.noLocalSource[r.Path] {
		return false
	}
	found := false
	c.ix.ByHash(t.Sig.Hash, func(q signature.Path) bool {
		if q == r.Path || b.made[q] != signature.Unknown || b.moved[q] || c.applier.active[q] {
			return true
		}
		qr := c.get(q)
		if qr.OnDisk.Type != signature.File || qr.Applied.Form != signature.Plain {
			return true
		}
		task.Source, task.Name, task.From, task.FromSig, found = FromCopy, q, qr.Stat, qr.OnDisk, true
		if qt, ok := c.targetOf(qr); ok && qt.Sig.Type == signature.Absent && qr.Stat.Links <= 1 && c.pending.retry[q].at.IsZero() && toKeep(qr, qt) == nil {
			// Without its own delete in the batch, a look would take our move for a user's.
			if _, goes := slices.BinarySearch(b.ready, q); goes {
				task.Source = FromMove
				b.moved[q] = true
			}
		}
		return false
	})
	return found
}

// strangers tells whether a name shares its inode with one that is not to be
// linked with it: then a change in place would change the other. That the other
// is to follow is not enough: until its own version is here, a look would take
// our change for a user's.
func (li *linkTracker) strangers(r signature.Record, t target) bool {
	strange := false
	li.sameInode(r.Path, r.Stat, func(q signature.Record) bool {
		qt, ok := li.targetOf(q)
		strange = !ok || qt.Sig != t.Sig || groupName(qt.Version) != groupName(t.Version)
		return !strange
	})
	return strange
}

// perhapsLinked tells whether an apply of whose end no look has told yet may have given
// the inode of r another name.
func (b *batch) maybeLinked(r signature.Record) bool {
	if b.journaled == nil {
		b.journaled = make(map[contentKey]bool, len(b.c.echo.journal))
		for _, e := range b.c.echo.journal {
			b.journaled[contentOf(e.Target)] = !withoutPerhapsLinked
		}
	}
	return b.journaled[contentOf(r.OnDisk)]
}

func (b *batch) remove(r signature.Record, t target) {
	c := b.c
	if b.full(r.Path) {
		return
	}
	// The content may be wanted under another name: that one first, or the
	// content would have to come over the network again.
	if h := r.OnDisk.Hash; r.OnDisk.Type == signature.File && len(c.pending.wanted[h]) > 0 && !b.moved[r.Path] && b.neededAsSource(h, r.Path) {
		return
	}
	b.tasks = append(b.tasks, ApplyTask{Path: r.Path, Version: t.Version, Form: t.Form, Target: t.Sig,
		Expect: r.OnDisk, Stat: r.Stat, Keep: toKeep(r, t)})
	b.made[r.Path] = signature.Absent
}

// waits tells whether a path that wants the content can still land by itself, and
// is not served by this very batch: not one that waits for from itself to go.
func (b *batch) neededAsSource(h signature.Hash, from signature.Path) bool {
	for p := range b.c.pending.wanted[h] {
		if b.made[p] == signature.Unknown && !from.In(p) && b.c.pending.retry[p].at.IsZero() && !b.c.pending.noLocalSource[p] {
			if parent, ok := p.Parent(); !ok || b.folder(parent) {
				return true
			}
		}
	}
	return false
}

// keeps says whose content goes into the conflict store when the target takes its
// place: a node that ceases to show the content of a listed version keeps it,
// under whatever dot it shows it. What was changed here and is no version, as on a
// receive-only node, is kept as well.
func toKeep(r signature.Record, t target) *signature.Version {
	switch r.OnDisk.Type {
	case signature.Absent, signature.Unknown, signature.Folder:
		return nil
	}
	if r.OnDisk.SameContent(t.Sig) {
		return nil
	}
	for _, v := range r.Versions { // also where v is the target, and children imply a folder
		if v.Sig.SameContent(r.OnDisk) && !withoutKeeping {
			return &v
		}
	}
	was := signature.Version{Sig: r.OnDisk, Stamp: r.OnDisk.MTime}
	switch {
	case r.Applied.Form == signature.Local, r.Applied == signature.Applied{Form: signature.Plain}:
	case anyOverriding(r.Versions), len(r.Versions) == 0 && r.Applied.Version.Case == signature.Overriding:
		was.Case = signature.Overriding // tells why it is kept
	default:
		return nil
	}
	return &was
}

// appliedAll takes in what became of a batch.
func (ap *applier) batchDone(now time.Time, ev Applied, fx *Effects) {
	clear(ap.active)
	clear(ap.echo.inPlace)
	ap.echo.gen++
	applied := map[signature.Path]bool{}
	for _, res := range ev.Results {
		p := res.Task.Path
		ap.echo.touched[p] = ap.echo.gen
		if parent, ok := p.Parent(); ok {
			ap.echo.touched[parent] = ap.echo.gen
		}
		if res.Task.Source == FromStaging && res.Outcome == Done {
			ap.fetcher.dropStaged(p)
		}
		if res.Kept && res.Task.Keep != nil {
			ap.conflicts.kept(p, *res.Task.Keep)
		}
		applied[p] = ap.taskDone(now, res)
		if _, ok := ap.echo.sideEffects[p]; applied[p] || !ok {
			fx.Cleared = append(fx.Cleared, p)
		}
	}
	ap.echo.inspectOtherNames(applied)
	ap.headsDue, fx.Save = true, true
}

// applied takes in what became of one path, and tells whether it has landed.
func (ap *applier) taskDone(now time.Time, res ApplyResult) bool {
	p, t := res.Task.Path, res.Task
	r := ap.get(p)
	if res.Outcome == Done && t.Keep != nil && !res.Kept && !withoutUserDelete {
		// A user was first: what was to be kept had gone by the user's hand, and
		// that is a change which replaces the version.
		res.Outcome = Moved
	} else if res.Outcome == Moved && t.Keep == nil && t.Target.Exists() && res.Found.Sig == t.Target {
		res.Outcome = Done // by way of another name, or by a user's hand
	}
	if res.Outcome == Done && res.Found.Err == nil {
		ap.brake.countApplied(t, ap.brake.released(r, t.Version.Dot) || ap.units.awaitsSwap(p))
		delete(ap.pending.retry, p)
		delete(ap.pending.noLocalSource, p)
		ap.inspector.mismatch.prove(p)
		delete(ap.echo.maybeOurs, p)
		r.Applied = signature.Applied{Version: t.Version, Form: t.Form}
		r.OnDisk, r.Stat = res.Found.Sig, res.Found.Stat
		want := t.Target
		if res.XattrsDropped {
			want.Metadata = want.Keeping(r.OnDisk.Xattrs)
		}
		if r.OnDisk != want && !coarser(r.OnDisk, want) && !withoutLookAfter {
			// Somebody has changed it since our hand was off it. That is a local
			// change, and the next look shall find it as one, but for what this disk
			// makes of the time that we gave it.
			kept := want
			if kept.MTime = r.OnDisk.MTime; matches(r, signature.Inspection{Sig: kept, Stat: r.Stat}, want) {
				want = kept
			}
			if r.OnDisk, r.Stat.Inspected = want, 0; !want.Exists() {
				r.Stat = signature.Stat{} // what stands there is another inode
			}
			ap.inspector.dirty.by(p, time.Time{})
		}
		if r.OnDisk.Linkable() && !ap.links.linkedRight(r, target{t.Version, t.Form, t.Target}, r.Stat) {
			// What it is to be linked with has come to be held meanwhile, or a user has put
			// another file here, or nothing: no other name is to be judged by that inode.
			r.Applied.Version = partlyApplied(t.Version)
		}
		ap.put(r)
		// Our hand has moved what other names show, too.
		for _, stat := range []signature.Stat{t.Stat, r.Stat} {
			if stat.Ino != 0 {
				ap.echo.touchedInodes[inode{stat.Dev, stat.Ino}] = ap.echo.gen
			}
		}
		ap.links.leftInode(p, t.Stat, r.Stat)
		anew := t.Stat.Ino != r.Stat.Ino || t.Stat.Dev != r.Stat.Dev
		if anew && t.Expect.Type == signature.Folder && r.OnDisk.Type == signature.Folder && !withoutAnewScanned {
			ap.inspector.scan(p) // it had come anew, as in found
		}
		if r.Stat.Links > 1 {
			ap.links.inspectOthers(p, r.Stat)
		}
		return true
	}
	switch res.Outcome {
	case InUse:
		delete(ap.pending.retry, p)
		ap.used(now, p)
	case UnitBlocked: // the gate says when it goes on
		delete(ap.pending.retry, p)
	case Moved:
		ap.inspector.dirty.by(p, time.Time{})
		ap.pending.setRetry(now, p, Moved, "changed here meanwhile", res.Err, 50*time.Millisecond)
	case NoSource:
		ap.pending.noLocalSource[p] = true
		if t.Name != "" {
			ap.inspector.request(t.Name)
		}
		if t.Source == FromStaging {
			ap.fetcher.dropStaged(p)
		}
		ap.pending.setRetry(now, p, NoSource, "content was not where it was", res.Err, 10*time.Millisecond)
	case Busy:
		ap.pending.setRetry(now, p, Busy, "open for writing here", res.Err, 0)
	case NoParent, NotEmpty:
		ap.inspector.dirty.by(p, time.Time{})
		ap.inspector.scan(p)
		ap.pending.setRetry(now, p, res.Outcome, res.Outcome.String(), res.Err, 0)
	default:
		ap.inspector.dirty.by(p, time.Time{})
		ap.pending.setRetry(now, p, Blocked, "cannot be applied", res.Err, 0)
	}
	ap.pending.review(p) // perhaps it is not wanted any more
	return false
}

// coarser tells whether shown is what a disk gives back that keeps times with less
// than a nanosecond's resolution. Such a disk must not look changed for ever. One of every
// other second, as FAT is, cannot be told from one of seconds on which a user was busy
// (seeds 7000391, 7004665).
func coarser(onDisk, want signature.Signature) bool { return tickOf(onDisk, want) > 0 }

// shows tells whether a look found what is wanted, as far as the disk keeps times: its
// ctime tells that it does not keep them better. What stood there before is an older time,
// and not what such a disk makes of the wanted one. Nor need be what stands there now: where
// it is not the very time, that is set once, and what the disk then shows is what it keeps.
func matches(r signature.Record, found signature.Inspection, want signature.Signature) bool {
	if found.Sig == want || found.Sig == r.OnDisk {
		return found.Sig == want
	}
	tick := tickOf(found.Sig, want)
	return tick > 0 && found.Stat.CTime%tick == 0 && !withoutCoarseCTime
}

// tickOf is the resolution in nanoseconds of a disk that makes shown of want; 0: none does.
func tickOf(onDisk, want signature.Signature) int64 {
	at := onDisk
	at.MTime = want.MTime
	if at != want || withoutCoarser {
		return 0
	}
	for _, tick := range []time.Duration{100, time.Microsecond, time.Millisecond, 10 * time.Millisecond, time.Second} {
		if onDisk.MTime%int64(tick) == 0 && want.MTime-onDisk.MTime >= 0 && want.MTime-onDisk.MTime < int64(tick) {
			return int64(tick)
		}
	}
	return 0
}

// setRetry notes why a path cannot land and when it is tried again: after wait, or
// after a time that doubles with every try.
func (pe *pendingSet) setRetry(now time.Time, p signature.Path, kind Outcome, why string, err error, wait time.Duration) {
	s := pe.retry[p]
	if s.kind != kind || s.since.IsZero() {
		s = retryState{since: now}
	}
	s.tries++
	if wait == 0 {
		wait = min(200*time.Millisecond<<min(s.tries, 8), 20*time.Second)
	} else if s.tries > 3 {
		wait = min(wait<<min(s.tries-3, 8), 10*time.Second)
	}
	s.why, s.err, s.kind, s.at, s.inspection = why, err, kind, now.Add(wait), false
	pe.retry[p] = s
}

// lookFailed notes why a path cannot be looked at.
func (in *inspector) failed(now time.Time, p signature.Path, kind Outcome, why string, err error, wait time.Duration) {
	in.pending.setRetry(now, p, kind, why, err, wait)
	s := in.pending.retry[p]
	s.inspection = true
	in.pending.retry[p] = s
	in.markDirty(p, s.at)
	if in.firstScan.running && in.mismatch.Old != 0 {
		in.mismatch.late[p] = true
	}
}

// lookWorked forgets that a look failed; why an apply failed stays.
func (in *inspector) succeeded(p signature.Path) {
	delete(in.changing, p)
	delete(in.mismatch.late, p)
	if in.pending.retry[p].inspection {
		delete(in.pending.retry, p)
	}
}

// The applier turns pending paths into batches of changes to the disk, and handles their results.
type applier struct {
	*Core
	active map[signature.Path]bool // what the running batch or swap may change, with the folders
	uses   map[signature.Path]use
}

func newApplier(c *Core) *applier {
	return &applier{Core: c, active: map[signature.Path]bool{}, uses: map[signature.Path]use{}}
}
