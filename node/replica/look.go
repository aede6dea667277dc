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
func (c *Core) hinted(now time.Time, ev Hinted) {
	for _, p := range ev.Paths {
		if p != "" {
			c.soil(p, now.Add(c.cfg.Delay))
			if ev.Now {
				c.told[p] = now.UnixNano()
			}
		}
		if ev.Deep {
			c.scan(p)
		}
	}
}

// scan asks for a scan beneath p, unless one that covers it is already asked for.
func (c *Core) scan(p signature.Path) {
	for _, q := range c.scans {
		if q == "" || q == p || p.In(q) {
			return
		}
	}
	c.scans = slices.DeleteFunc(c.scans, func(q signature.Path) bool { return p == "" || q.In(p) })
	c.scans = append(c.scans, p)
}

// soil notes that p is to be looked at, no earlier than at. A path that keeps
// changing is looked at less and less often.
func (c *Core) soil(p signature.Path, at time.Time) {
	if c.quiet(p) {
		at = time.Time{}
	} else {
		if h, ok := c.hot[p]; ok {
			if cool := h.last.Add(h.delay); cool.After(at) {
				at = cool
			}
			h.hits++
			c.hot[p] = h
		}
		if m, ok := c.moving[p]; ok && m.until.After(at) {
			at = m.until // whatever happens to it until then
		}
	}
	c.dirty.by(p, at)
}

// Backlog is how many paths wait for a look that is due: a scan pauses while it is long.
func (c *Core) Backlog() int { return c.dirty.ripe.Len() + len(c.looking) }

// scannedFolder compares a folder's names with what is remembered of them.
func (c *Core) scannedFolder(now time.Time, ev Scanned) {
	seen := make(map[signature.Path]bool, len(ev.Entries))
	for _, e := range ev.Entries {
		seen[e.Path] = true
	}
	c.passed(ev, seen)
	for _, e := range ev.Entries {
		r, ok := c.ix.Get(e.Path)
		if !ok || r.Applied.Form == signature.Nothing || !r.Stat.Settled() || !r.Stat.Same(e.Stat) {
			c.soil(e.Path, now)
		}
	}
	c.ix.Children(ev.Folder, func(r signature.Record) bool {
		if !seen[r.Path] && r.OnDisk.Exists() {
			c.soil(r.Path, now)
		}
		return true
	})
}

// planLooks hands out looks that are due: what changed, and after it the folders
// that hold it, the deepest first, so that a batch makes one version of a folder.
func (c *Core) planLooks(now time.Time, fx *Effects, wake *wakeup) {
	if len(c.looking) < looksOpen {
		batch := make([]signature.Path, 0, min(c.dirty.len(), lookBatch))
		next := c.dirty.due(now, func(p signature.Path) bool {
			switch {
			case c.looking[p] > 0 || c.applying[p]:
			case len(batch) == lookBatch:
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
			c.dirty.drop(p)
			for q, ok := p.Parent(); ok; q, ok = q.Parent() {
				parents[q] = true
				if c.listsFolder(q) {
					break // else it is minted with what is in it
				}
			}
		}
		for _, p := range batch {
			delete(parents, p)
		}
		for p := range parents {
			h := c.hot[p]
			if cool := h.last.Add(h.delay); cool.After(now) && c.listsFolder(p) && !c.quiet(p) {
				c.soil(p, now) // things come and go in it all the time
				wake.by(cool)
				delete(parents, p)
			}
		}
		batch = append(batch, slices.Collect(maps.Keys(parents))...)
		c.askLooks(now, batch, false, fx)
	}
	c.planGone(now, fx, wake)
}

// planGone looks once more at what was absent, once it has rested and nothing is
// left that could tell where it went: fsnotify tells of the two names of a rename
// one after the other.
func (c *Core) planGone(now time.Time, fx *Effects, wake *wakeup) {
	var batch []signature.Path
	for p, since := range c.gone {
		due := since.Add(c.goneFor())
		switch {
		case c.looking[p] > 0 || c.applying[p]:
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
		delete(c.gone, p)
		c.dirty.drop(p)
	}
	with := map[signature.Path]bool{}
	for _, p := range batch {
		with[p] = true
		if q, ok := p.Parent(); ok && c.looking[q] == 0 {
			with[q] = true
		}
	}
	c.askLooks(now, slices.Collect(maps.Keys(with)), true, fx)
}

// goneFor says how long what vanished rests: for a moment, if no look or scan is
// under way that could show it under its new name; a little longer under a steady
// load, which always has some; and until it is over while a folder is gone through.
func (c *Core) goneFor() time.Duration {
	switch {
	case c.scanned > 0 || len(c.scans) > 0 || c.Backlog() > goneCrowd:
		return goneWait
	case len(c.looking) > 0:
		return 10 * goneRest
	}
	return goneRest
}

func (c *Core) askLooks(now time.Time, batch []signature.Path, final bool, fx *Effects) {
	// Deepest first puts every folder behind what is in it.
	slices.SortFunc(batch, func(a, b signature.Path) int {
		return cmp.Or(cmp.Compare(strings.Count(string(b), "/"), strings.Count(string(a), "/")), cmp.Compare(a, b))
	})
	fx.Inspect = slices.Grow(fx.Inspect, len(batch))
	for _, p := range batch {
		if c.applying[p] {
			c.dirty.by(p, time.Time{})
			continue
		}
		r := c.get(p)
		if c.leftOut(r) {
			c.forget(p)
			delete(c.moving, p)
			delete(c.unborn, p)
			delete(c.told, p)
			delete(c.drift.late, p)
			c.unseen.saw(now, p)
			continue
		}
		c.gen++
		c.looking[p]++ // a folder may be asked for again with what is in it
		task := InspectTask{Path: p, OnDisk: r.OnDisk, Stat: r.Stat, Final: final, Quiet: c.quiet(p), gen: c.gen}
		if m, ok := c.moving[p]; ok {
			task.Changing = now.Sub(m.since)
			if !m.truncated.IsZero() {
				task.Truncated = max(1, now.Sub(m.truncated))
			}
		}
		fx.Inspect = append(fx.Inspect, task)
	}
	c.count.Inspections += uint64(len(batch))
}

func heldFolder(r signature.Record) bool {
	return r.Applied.Form != signature.Nothing && r.OnDisk.Type == signature.Folder
}

// listsFolder tells whether p is held as a folder, of whose facts something listed tells.
func (c *Core) listsFolder(p signature.Path) bool {
	r := c.get(p)
	return heldFolder(r) && tellsFacts(r.Versions)
}

// looked takes in what looks found: what exists before what is gone, and a folder
// only together with its own folder.
func (c *Core) looked(now time.Time, ev Inspected, fx *Effects) {
	seen := make(map[signature.Path]signature.Inspection, len(ev.Results))
	for i, s := range ev.Results {
		s.Found = c.wanted(s.Task.Path, s.Found)
		s.bare = s.Found.Sig.Type == signature.Folder && c.live[s.Task.Path] == 0 && !c.listsBeneath(s.Task.Path)
		ev.Results[i] = s
		c.answeredLook(s.Task.Path)
		if c.amending[inode{s.Found.Stat.Dev, s.Found.Stat.Ino}] && !withoutAmendedNames || c.linksLanding(s) {
			// A user has linked it there since the apply was planned, which sets its facts as
			// well: were it taken in before, they would pass for the user's after it.
			c.applying[s.Task.Path] = true
		}
		c.reap.due = c.reap.due || c.reap.later[s.Task.Path]
		if s.Later == 0 && s.Found.Err == nil && !c.overtaken(s) {
			seen[s.Task.Path] = s.Found
			if s.Found.Unchanged {
				c.drift.proven(s.Task.Path)
			} else {
				c.sight(s.Task.Path, s.Found.Sig.Type)
			}
		}
	}
	var gone []InspectResult
	for _, s := range ev.Results {
		p, l := s.Task.Path, s.Found
		if _, taken := seen[p]; taken && l.Sig.Type != signature.Absent {
			c.seenAgain(p)
		}
		switch {
		case c.overtaken(s):
			c.dirty.by(p, time.Time{})
		case s.Later > 0:
			c.stillMoves(now, s)
		case l.Err != nil:
			c.lookFailed(now, p, Blocked, "cannot be read", l.Err, 0)
		case l.Unchanged:
			c.lookWorked(p)
			delete(c.shaken, p)
			delete(c.told, p)
			if r := c.get(p); c.orphaned(r) {
				c.mint(now, now.UnixNano(), r, signature.Inspection{Path: p, Sig: r.OnDisk, Stat: r.Stat}, r.OnDisk, fx)
			}
			if _, ok := c.ledger[p]; ok {
				c.strike(p, fx) // not done
			}
		case l.Sig.Type == signature.Absent:
			gone = append(gone, s)
		default:
			c.found(now, s, seen, fx)
		}
		if failed := c.retry[p]; !c.overtaken(s) && !(failed.look && failed.kind == NoParent) { // else nothing was taken in
			c.unseen.saw(now, p)
		}
	}
	for _, s := range gone {
		c.vanished(now, s, fx)
	}
	if len(c.looking) == 0 {
		clear(c.touched)
		clear(c.stirred)
	}
}

// answeredLook takes a look out of those that are under way.
func (c *Core) answeredLook(p signature.Path) {
	delete(c.points.rereads, p)
	if c.looking[p]--; c.looking[p] <= 0 || withoutCountedLooks {
		delete(c.looking, p)
	}
}

// overtaken tells whether our own hand was at a path since it was to be looked at, or
// at its inode under another name, or its unit has gone on in another line.
func (c *Core) overtaken(s InspectResult) bool {
	since := max(c.touched[s.Task.Path], c.stirred[inode{s.Found.Stat.Dev, s.Found.Stat.Ino}])
	return !withoutOvertaking && (c.applying[s.Task.Path] || since > s.Task.gen) || c.turned(s.Task.Path) > s.Task.gen
}

// MaxChanging is how long a path may move before a moment of it is as good as any.
const MaxChanging = 5 * time.Second

// A motion is that of a path which no look finds at rest.
type motion struct {
	since     time.Time
	until     time.Time // no look before could find it at rest
	truncated time.Time // since when its writer has it truncated and open; zero: he has not
}

// stillMoves notes that a look did not find a path at rest.
func (c *Core) stillMoves(now time.Time, s InspectResult) {
	p, wait := s.Task.Path, s.Later
	m, ok := c.moving[p]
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
	c.moving[p] = m
	c.lookFailed(now, p, Busy, "still being written", nil, wait)
	if s.Truncated {
		c.soil(p, m.until) // its peers have the old content until then
	}
	if due.After(now) {
		c.soil(p, due)
	}
}

// found takes in something that stands at a path.
func (c *Core) found(now time.Time, s InspectResult, seen map[signature.Path]signature.Inspection, fx *Effects) {
	p, l := s.Task.Path, s.Found
	r, at := c.get(p), c.changed(now, s)
	delete(c.gone, p)
	delete(c.told, p)
	if l.Sig.Type == signature.Folder && r.OnDisk.Type == signature.Folder && (c.missed[p] || r.Stat.Ino != l.Stat.Ino || r.Stat.Dev != l.Stat.Dev) {
		c.scan(p) // it has come anew: what was in the one before it went with that
	}
	delete(c.missed, p)
	stood, folder := heldFolder(r) && !r.Applied.Version.Dot.IsZero(), r.OnDisk.Type == signature.Folder
	if c.recognised(&r, l, fx) || c.outdated(r, l, fx) {
		c.lookWorked(p)
		if folder && l.Sig.Type != signature.Folder {
			c.vanishBeneath(now, at, p, s.Task.gen, fx)
		}
		if r = c.get(p); s.bare && !stood && r.Applied.Form == signature.Implied && !r.Applied.Version.Sig.Exists() {
			// What was minted in it just now alone implies it. No peer need know its facts: the
			// tombstone that keeps them here may be gone there. It is not while the folder it
			// has replaced is held here.
			c.mint(now, at, r, l, l.Sig, fx)
		}
		return
	}
	_, may := c.authority(p)
	if q, ok := p.Parent(); ok && c.mayAuthor() && may == Author && !c.standing(q, seen) {
		// A new folder is minted with its first child. If ours vanished meanwhile,
		// the next look at both will say so.
		delete(c.moving, p)
		c.lookFailed(now, p, NoParent, "its folder could not be looked at", nil, signature.Tick)
		c.soil(q, c.retry[p].at)
		return
	}
	c.lookWorked(p)
	sig := l.Sig
	if l.Sig.Linkable() && l.Stat.Links > 1 {
		sig.Group = c.groupOf(r, l)
		c.lookAtLinks(p, l.Stat)
	}
	if c.sameAsShown(r, l) && !c.regrouped(r, l, sig.Group) && !c.orphaned(r) {
		c.leftInode(p, r.Stat, l.Stat)
		r.Stat = l.Stat
		c.ix.Put(r)
		c.count.EchoesSuppressed++
		c.lookAgain(now, p, l.Stat)
		return
	}
	if l.Sig.Type == signature.Folder && r.OnDisk.Type != signature.Folder {
		c.scan(p) // all beneath came with it
	}
	if l.Sig.Type != signature.Folder && (r.OnDisk.Type == signature.Folder || c.live[p] > 0) {
		c.vanishBeneath(now, at, p, s.Task.gen, fx)
	}
	c.mint(now, at, r, l, sig, fx)
	c.lookAgain(now, p, l.Stat)
}

// standing tells whether p is held and listed as a folder, or will be once the looks at hand
// are taken in. Held alone is not enough: its removal may be under way, since others list
// nothing there any more, and what is minted in it would be listed without it.
func (c *Core) standing(p signature.Path, seen map[signature.Path]signature.Inspection) bool {
	for ok := !withoutParents; ok && !c.listsFolder(p); p, ok = p.Parent() {
		l, looked := seen[p]
		if !looked || l.Sig.Type != signature.Folder && !(l.Unchanged && heldFolder(c.get(p))) {
			return false
		}
	}
	return true
}

// ahead is how far a ctime lies in the future that a clock gave before it was put
// back, and not a change while the look began.
const ahead = 2 * time.Second

// lookAgain asks for another look at what was seen within a tick of its change: a
// second change within the same tick would not show in ctime. Where ctime lies ahead,
// any change shows, and no number of looks would settle it: scans do what is left.
func (c *Core) lookAgain(now time.Time, p signature.Path, m signature.Stat) {
	if !withoutSecondLook && !m.Settled() && m.CTime < m.Inspected+int64(ahead) {
		rest := 2 * m.Tick()
		if c.Backlog() > goneCrowd {
			rest = max(rest, time.Second) // what others wait for goes first
		}
		c.soil(p, now.Add(rest))
	}
}

// orphaned tells whether a folder is held of whose facts nothing that is listed tells any
// more, though something beneath it is: it is minted anew, or they would be nobody's. One
// that is implied has had them from what replaced it.
func (c *Core) orphaned(r signature.Record) bool {
	told := r.Applied.Form == signature.Plain || r.Applied.Form == signature.Implied && r.Applied.Version.Sig.FormerFolder.Set && !withoutImpliedAnew
	if tellsFacts(r.Versions) || c.live[r.Path] == 0 || !heldFolder(r) || !told || c.cfg.ReceiveOnly {
		return false
	}
	u := c.unitOf(r.Path) // a listing that a verdict has closed may have holes; the new line has none
	return u == nil || u.line == u.verdict.Branch
}

func (c *Core) sameAsShown(r signature.Record, l signature.Inspection) bool {
	return !withoutShown && r.Applied.Form != signature.Nothing && r.OnDisk == l.Sig
}

// recognised tells whether what stands there is our own hand's work, or what is
// listed first in any case, and takes it in as such.
func (c *Core) recognised(r *signature.Record, l signature.Inspection, fx *Effects) bool {
	if e, ok := c.ledger[r.Path]; ok && !withoutLedger && c.inLedger(r, e, l, fx) {
		return true
	}
	if c.shaken[r.Path] && !withoutShaken {
		// An apply beneath moved the folder's mtime and was cut short before it
		// was set back, or before the folder's own turn came. What a user did to the
		// folder at the same time shows in what is in it.
		delete(c.shaken, r.Path)
		only := l.Sig
		only.MTime = r.OnDisk.MTime
		if only == r.OnDisk && l.Sig != r.OnDisk && l.Sig.Type == signature.Folder {
			r.OnDisk, r.Stat = l.Sig, l.Stat
			r.Applied = signature.Applied{Form: signature.Plain} // of no version: to be applied again
			c.put(*r)
			return true
		}
	}
	if l.Sig.Type == signature.Absent && letBe(*r) {
		c.comesAgain(*r, fx)
		return true
	}
	t, ok := c.targetOf(*r)
	if !ok || holds(*r, t) || !shows(*r, l, t.Sig) || withoutAdoption {
		return false
	}
	for _, w := range r.Versions {
		if !withoutUserFirst && replaces(r.Applied, w) && !w.Sig.SameContent(t.Sig) {
			return false // a user has replaced it, by what others did to it as well
		}
	}
	r.Applied = signature.Applied{Version: t.Version, Form: t.Form}
	if l.Sig != t.Sig || l.Sig.Linkable() && !c.linkedRight(*r, t, l.Stat) {
		r.Applied.Version = butForLinks(t.Version)
	}
	r.OnDisk, r.Stat = l.Sig, l.Stat
	c.put(*r)
	c.headsDue, fx.Save = true, true
	return true
}

// betweenFacts tells whether s has the content of old and each fact of old or new.
func betweenFacts(s, old, new signature.Signature) bool {
	if !s.SameContent(old) || !old.SameContent(new) {
		return false
	}
	return (s.Mode == old.Mode || s.Mode == new.Mode) && (s.UID == old.UID || s.UID == new.UID) &&
		(s.GID == old.GID || s.GID == new.GID) && (s.MTime == old.MTime || s.MTime == new.MTime) &&
		(s.Xattrs == old.Xattrs || s.Xattrs == new.Xattrs)
}

// vanished takes in that nothing stands at a path.
func (c *Core) vanished(now time.Time, s InspectResult, fx *Effects) {
	p, at := s.Task.Path, c.changed(now, s)
	c.lookWorked(p)
	r := c.get(p)
	folder := r.OnDisk.Type == signature.Folder
	if c.recognised(&r, s.Found, fx) || !r.OnDisk.Exists() && c.live[p] == 0 {
		delete(c.gone, p)
		delete(c.missed, p)
		delete(c.told, p)
		c.seenAgain(p)
		if folder {
			c.vanishBeneath(now, at, p, s.Task.gen, fx) // no scan comes there any more, and perhaps no apply
		}
		return
	}
	if !s.Task.Final && !c.movedAway(r) {
		// Perhaps renamed: its new name first, so that its content is known
		// to be there before its old name goes.
		if _, ok := c.gone[p]; !ok {
			c.gone[p] = now
		}
		if r.OnDisk.Type == signature.Folder {
			c.missed[p] = true
		}
		return
	}
	delete(c.gone, p)
	delete(c.missed, p)
	delete(c.told, p)
	c.seenAgain(p) // not before: nothing may land where a user's removal is not taken in
	c.vanishBeneath(now, at, p, s.Task.gen, fx)
	if r.OnDisk.Exists() {
		c.mint(now, at, r, s.Found, s.Found.Sig, fx)
	}
}

// vanishBeneath takes in that p is no folder since a time, so that nothing can be beneath it.
func (c *Core) vanishBeneath(now time.Time, at int64, p signature.Path, gen uint64, fx *Effects) {
	var beneath []signature.Record
	c.ix.Ascend(p, func(r signature.Record) bool {
		if r.OnDisk.Exists() && !withoutBeneath {
			beneath = append(beneath, r)
		}
		return true
	})
	for _, b := range slices.Backward(beneath) {
		if c.applying[b.Path] || max(c.touched[b.Path], c.turned(b.Path)) > gen {
			c.dirty.by(b.Path, time.Time{})
			continue
		}
		l := signature.Inspection{Path: b.Path, Sig: signature.Signature{Type: signature.Absent}}
		if !c.recognised(&b, l, fx) {
			c.mint(now, at, b, l, l.Sig, fx)
		}
	}
}

// warm makes a path that changes again and again wait longer for its next look.
func (c *Core) warm(now time.Time, p signature.Path) {
	h := c.hot[p]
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
	c.hot[p] = h
	if len(c.hot) > 1<<14 {
		for q, h := range c.hot {
			if now.Sub(h.last) > 2*h.delay+100*time.Millisecond {
				delete(c.hot, q)
			}
		}
	}
}

// keepLocal notes a local change on a receive-only node: kept, reported, not sent.
func (c *Core) keepLocal(r signature.Record, l signature.Inspection, fx *Effects) {
	r.OnDisk, r.Stat = l.Sig, l.Stat
	t, ok := c.targetOf(r)
	switch {
	case ok && t.Sig == l.Sig:
		r.Applied = signature.Applied{Version: t.Version, Form: t.Form}
	case !ok && !l.Sig.Exists():
		r.Applied = signature.Applied{}
	case ok:
		r.Applied = signature.Applied{Version: t.Version, Form: signature.Local}
	default:
		r.Applied = signature.Applied{Form: signature.Local}
	}
	c.put(r)
	fx.Save = true
}
