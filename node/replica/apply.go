package replica

import (
	"slices"
	"time"

	"github.com/clsync/clsync/signature"
)

// planApply makes the next batch out of what is pending and can land now. Folders
// come before what is in them, removals last and from the bottom up; what an
// earlier entry of the batch makes possible may follow in the same batch.
func (c *Core) planApply(now time.Time, fx *Effects, wake *wakeup) {
	if len(c.applying) > 0 || len(c.pending.ready) == 0 || c.looksThrough(now, wake) {
		return
	}
	ready := make([]signature.Path, 0, len(c.pending.ready))
	for p := range c.pending.ready {
		if c.untold(p) {
			continue
		}
		d := c.pending.all[p]
		if c.brake.holds(d) {
			delete(c.pending.ready, p)
			c.brake.aside[p] = true
			continue
		}
		if d.orphan || c.standsOther(p, d) {
			delete(c.pending.ready, p)
			continue
		}
		if _, shut := c.shut(p); shut && !d.same {
			delete(c.pending.ready, p)
			c.barred[p] = true
			continue
		}
		if s, waits := c.retry[p]; waits && s.at.After(now) {
			wake.by(s.at)
			continue
		}
		if c.unfound(p) {
			continue // the look that is due comes first
		}
		if d.content && !d.same {
			// The content must be somewhere, or that of a name to be linked with.
			if !c.isStaged(p, d) && len(c.linked[d.group]) == 0 && !c.here(p, d) {
				delete(c.pending.ready, p)
				continue
			}
		}
		ready = append(ready, p)
	}
	slices.Sort(ready)
	ready = slices.DeleteFunc(ready, func(p signature.Path) bool {
		if c.adopts(now, p, fx, wake) { // touches no disk: also where a gate is shut
			return true
		}
		if d := c.pending.all[p]; d != nil && d.same && c.untoldBeside(p) {
			return true
		}
		_, shut := c.shut(p)
		if shut {
			delete(c.pending.ready, p)
			c.barred[p] = true
		}
		return shut
	})
	b := batch{c: c, ready: ready, tasks: make([]ApplyTask, 0, min(len(ready), applyBatch)), made: map[signature.Path]signature.Type{}, moved: map[signature.Path]bool{}, groups: map[signature.Dot]int{}}
	var removals []signature.Path
	for _, p := range ready {
		if len(b.tasks) >= applyBatch {
			if b.moved[p] { // its delete goes with the move
				removals = append(removals, p)
			}
			continue
		}
		r := c.get(p)
		t, ok := c.targetOf(r)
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
		r := c.get(p)
		if t, ok := c.targetOf(r); ok {
			b.remove(r, t)
		}
	}
	for _, task := range b.tasks {
		c.applying[task.Path] = true
		if parent, ok := task.Path.Parent(); ok {
			c.applying[parent] = !withoutStirring // its mtime moves by our hand
		}
	}
	c.enter(b.tasks, fx)
	if len(b.tasks) > 0 {
		fx.Apply, fx.Save = b.tasks, true
		c.count.Applies += uint64(len(b.tasks))
	}
}

// adopts holds a version that the disk shows already, without touching the disk: a
// verdict, or a tree that was here before it was joined. All of these come before
// the first task: a name that is to be linked must find what it is linked with.
func (c *Core) adopts(now time.Time, p signature.Path, fx *Effects, wake *wakeup) bool {
	if d := c.pending.all[p]; d == nil || !d.same {
		return false
	}
	r := c.get(p)
	t, ok := c.targetOf(r)
	if !ok || r.Applied.Form == signature.Nothing || r.Applied.Form == signature.Local || r.OnDisk != t.Sig {
		return false
	}
	mark := r.Stat
	mark.Links = max(mark.Links, 2) // our hand may have made a link since it was taken
	if t.Sig.Linkable() && !c.linkedRight(r, t, mark) && !withoutLinkedAdoption {
		return false
	}
	r.Applied = signature.Applied{Version: t.Version, Form: t.Form}
	c.put(r)
	c.headsDue, fx.Save = true, true
	if c.conflicts[p] != nil || c.pointUnitOf(p) != nil {
		wake.by(now) // it waited for this
	}
	return true
}

// A batch collects tasks and what the disk will show once they are done.
type batch struct {
	c      *Core
	ready  []signature.Path // what may land now, in order
	tasks  []ApplyTask
	made   map[signature.Path]signature.Type
	moved  map[signature.Path]bool // sources of FromMove
	groups map[signature.Dot]int   // the task that makes the inode of a group
	untold map[contentKey]bool     // contents that the ledger names; made when asked for
}

// folder tells whether p will be a folder when the batch comes to it.
func (b *batch) folder(p signature.Path) bool {
	if t, ok := b.made[p]; ok {
		return t == signature.Folder
	}
	r := b.c.get(p)
	return heldFolder(r)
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
	if task.Keep = keeps(r, t); task.Keep == nil && emptied(r.OnDisk, t.Sig) && !withoutOldContent {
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
	if b.c.untold(p) || !ok || r.Applied.Form != signature.Local || t.Sig.Type != signature.Folder || b.made[p] != signature.Unknown {
		return false
	}
	b.add(r, t)
	return b.folder(p)
}

// link finds a mate that is held already, or will be by then: it gives the inode.
func (b *batch) link(task *ApplyTask, r signature.Record, t target) bool {
	c := b.c
	if len(c.linked[groupName(t.Version)]) == 0 {
		return false // it has no mates
	}
	linked := false
	c.mates(r.Path, t, func(q signature.Record) bool {
		if holdsFirst(c, q) && b.made[q.Path] == signature.Unknown {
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
		if !withoutStrangers && (c.strangers(r, t) || b.perhapsLinked(r) || c.reachesOutside(r, t)) {
			task.Source, task.Name, task.From, task.FromSig = FromCopy, r.Path, r.Stat, r.OnDisk
		}
		return true
	}
	if t.Sig.Type != signature.File || t.Sig.Size == 0 {
		return true
	}
	if s, ok := c.staged[r.Path]; ok && s.hash == t.Sig.Hash {
		task.Source, task.Staged = FromStaging, s.Staged
		return true
	}
	if c.noLocal[r.Path] {
		return false
	}
	found := false
	c.ix.ByHash(t.Sig.Hash, func(q signature.Path) bool {
		if q == r.Path || b.made[q] != signature.Unknown || b.moved[q] || c.applying[q] {
			return true
		}
		qr := c.get(q)
		if qr.OnDisk.Type != signature.File || qr.Applied.Form != signature.Plain {
			return true
		}
		task.Source, task.Name, task.From, task.FromSig, found = FromCopy, q, qr.Stat, qr.OnDisk, true
		if qt, ok := c.targetOf(qr); ok && qt.Sig.Type == signature.Absent && qr.Stat.Links <= 1 && c.retry[q].at.IsZero() && keeps(qr, qt) == nil {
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
func (c *Core) strangers(r signature.Record, t target) bool {
	strange := false
	c.sameInode(r.Path, r.Stat, func(q signature.Record) bool {
		qt, ok := c.targetOf(q)
		strange = !ok || qt.Sig != t.Sig || groupName(qt.Version) != groupName(t.Version)
		return !strange
	})
	return strange
}

// perhapsLinked tells whether an apply of whose end no look has told yet may have given
// the inode of r another name.
func (b *batch) perhapsLinked(r signature.Record) bool {
	if b.untold == nil {
		b.untold = make(map[contentKey]bool, len(b.c.ledger))
		for _, e := range b.c.ledger {
			b.untold[contentOf(e.Target)] = !withoutPerhapsLinked
		}
	}
	return b.untold[contentOf(r.OnDisk)]
}

func (b *batch) remove(r signature.Record, t target) {
	c := b.c
	if b.full(r.Path) {
		return
	}
	// The content may be wanted under another name: that one first, or the
	// content would have to come over the network again.
	if h := r.OnDisk.Hash; r.OnDisk.Type == signature.File && len(c.pending.wanted[h]) > 0 && !b.moved[r.Path] && b.waits(h, r.Path) {
		return
	}
	b.tasks = append(b.tasks, ApplyTask{Path: r.Path, Version: t.Version, Form: t.Form, Target: t.Sig,
		Expect: r.OnDisk, Stat: r.Stat, Keep: keeps(r, t)})
	b.made[r.Path] = signature.Absent
}

// waits tells whether a path that wants the content can still land by itself, and
// is not served by this very batch: not one that waits for from itself to go.
func (b *batch) waits(h signature.Hash, from signature.Path) bool {
	for p := range b.c.pending.wanted[h] {
		if b.made[p] == signature.Unknown && !from.In(p) && b.c.retry[p].at.IsZero() && !b.c.noLocal[p] {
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
func keeps(r signature.Record, t target) *signature.Version {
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
	case forgone(r.Versions), len(r.Versions) == 0 && r.Applied.Version.Case == signature.Overriding:
		was.Case = signature.Overriding // tells why it is kept
	default:
		return nil
	}
	return &was
}

// appliedAll takes in what became of a batch.
func (c *Core) appliedAll(now time.Time, ev Applied, fx *Effects) {
	clear(c.applying)
	clear(c.amending)
	c.gen++
	landed := map[signature.Path]bool{}
	for _, res := range ev.Results {
		p := res.Task.Path
		c.touched[p] = c.gen
		if parent, ok := p.Parent(); ok {
			c.touched[parent] = c.gen
		}
		if res.Task.Source == FromStaging && res.Outcome == Done {
			c.dropStaged(p)
		}
		if res.Kept && res.Task.Keep != nil {
			c.kept(p, *res.Task.Keep)
		}
		landed[p] = c.applied(now, res)
		if _, ok := c.beside[p]; landed[p] || !ok {
			fx.Cleared = append(fx.Cleared, p)
		}
	}
	c.cameAlong(landed)
	c.headsDue, fx.Save = true, true
}

// applied takes in what became of one path, and tells whether it has landed.
func (c *Core) applied(now time.Time, res ApplyResult) bool {
	p, t := res.Task.Path, res.Task
	r := c.get(p)
	if res.Outcome == Done && t.Keep != nil && !res.Kept && !withoutUserDelete {
		// A user was first: what was to be kept had gone by the user's hand, and
		// that is a change which replaces the version.
		res.Outcome = Moved
	} else if res.Outcome == Moved && t.Keep == nil && t.Target.Exists() && res.Found.Sig == t.Target {
		res.Outcome = Done // by way of another name, or by a user's hand
	}
	if res.Outcome == Done && res.Found.Err == nil {
		c.brake.landed(t, c.released(r, t.Version.Dot) || c.swaps(p))
		delete(c.retry, p)
		delete(c.noLocal, p)
		c.drift.proven(p)
		delete(c.perhaps, p)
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
			if kept.MTime = r.OnDisk.MTime; shows(r, signature.Inspection{Sig: kept, Stat: r.Stat}, want) {
				want = kept
			}
			if r.OnDisk, r.Stat.Inspected = want, 0; !want.Exists() {
				r.Stat = signature.Stat{} // what stands there is another inode
			}
			c.dirty.by(p, time.Time{})
		}
		if r.OnDisk.Linkable() && !c.linkedRight(r, target{t.Version, t.Form, t.Target}, r.Stat) {
			// What it is to be linked with has come to be held meanwhile, or a user has put
			// another file here, or nothing: no other name is to be judged by that inode.
			r.Applied.Version = butForLinks(t.Version)
		}
		c.put(r)
		// Our hand has moved what other names show, too.
		for _, m := range []signature.Stat{t.Stat, r.Stat} {
			if m.Ino != 0 {
				c.stirred[inode{m.Dev, m.Ino}] = c.gen
			}
		}
		c.leftInode(p, t.Stat, r.Stat)
		anew := t.Stat.Ino != r.Stat.Ino || t.Stat.Dev != r.Stat.Dev
		if anew && t.Expect.Type == signature.Folder && r.OnDisk.Type == signature.Folder && !withoutAnewScanned {
			c.scan(p) // it had come anew, as in found
		}
		if r.Stat.Links > 1 {
			c.lookAtLinks(p, r.Stat)
		}
		return true
	}
	switch res.Outcome {
	case InUse:
		delete(c.retry, p)
		c.used(now, p)
	case UnitBlocked: // the gate says when it goes on
		delete(c.retry, p)
	case Moved:
		c.dirty.by(p, time.Time{})
		c.setRetry(now, p, Moved, "changed here meanwhile", res.Err, 50*time.Millisecond)
	case NoSource:
		c.noLocal[p] = true
		if t.Name != "" {
			c.lookSoon(t.Name)
		}
		if t.Source == FromStaging {
			c.dropStaged(p)
		}
		c.setRetry(now, p, NoSource, "content was not where it was", res.Err, 10*time.Millisecond)
	case Busy:
		c.setRetry(now, p, Busy, "open for writing here", res.Err, 0)
	case NoParent, NotEmpty:
		c.dirty.by(p, time.Time{})
		c.scan(p)
		c.setRetry(now, p, res.Outcome, res.Outcome.String(), res.Err, 0)
	default:
		c.dirty.by(p, time.Time{})
		c.setRetry(now, p, Blocked, "cannot be applied", res.Err, 0)
	}
	c.review(p) // perhaps it is not wanted any more
	return false
}

// coarser tells whether shown is what a disk gives back that keeps times with less
// than a nanosecond's resolution. Such a disk must not look changed for ever. One of every
// other second, as FAT is, cannot be told from one of seconds on which a user was busy
// (seeds 7000391, 7004665).
func coarser(shown, want signature.Signature) bool { return tickOf(shown, want) > 0 }

// shows tells whether a look found what is wanted, as far as the disk keeps times: its
// ctime tells that it does not keep them better. What stood there before is an older time,
// and not what such a disk makes of the wanted one. Nor need be what stands there now: where
// it is not the very time, that is set once, and what the disk then shows is what it keeps.
func shows(r signature.Record, l signature.Inspection, want signature.Signature) bool {
	if l.Sig == want || l.Sig == r.OnDisk {
		return l.Sig == want
	}
	tick := tickOf(l.Sig, want)
	return tick > 0 && l.Stat.CTime%tick == 0 && !withoutCoarseCTime
}

// tickOf is the resolution in nanoseconds of a disk that makes shown of want; 0: none does.
func tickOf(shown, want signature.Signature) int64 {
	at := shown
	at.MTime = want.MTime
	if at != want || withoutCoarser {
		return 0
	}
	for _, tick := range []time.Duration{100, time.Microsecond, time.Millisecond, 10 * time.Millisecond, time.Second} {
		if shown.MTime%int64(tick) == 0 && want.MTime-shown.MTime >= 0 && want.MTime-shown.MTime < int64(tick) {
			return int64(tick)
		}
	}
	return 0
}

// setRetry notes why a path cannot land and when it is tried again: after wait, or
// after a time that doubles with every try.
func (c *Core) setRetry(now time.Time, p signature.Path, kind Outcome, why string, err error, wait time.Duration) {
	s := c.retry[p]
	if s.kind != kind || s.since.IsZero() {
		s = retryState{since: now}
	}
	s.tries++
	if wait == 0 {
		wait = min(200*time.Millisecond<<min(s.tries, 8), 20*time.Second)
	} else if s.tries > 3 {
		wait = min(wait<<min(s.tries-3, 8), 10*time.Second)
	}
	s.why, s.err, s.kind, s.at, s.look = why, err, kind, now.Add(wait), false
	c.retry[p] = s
}

// lookFailed notes why a path cannot be looked at.
func (c *Core) lookFailed(now time.Time, p signature.Path, kind Outcome, why string, err error, wait time.Duration) {
	c.setRetry(now, p, kind, why, err, wait)
	s := c.retry[p]
	s.look = true
	c.retry[p] = s
	c.soil(p, s.at)
	if c.unseen.is && c.drift.Old != 0 {
		c.drift.late[p] = true
	}
}

// lookWorked forgets that a look failed; why an apply failed stays.
func (c *Core) lookWorked(p signature.Path) {
	delete(c.moving, p)
	delete(c.drift.late, p)
	if c.retry[p].look {
		delete(c.retry, p)
	}
}
