package replica

import (
	"slices"
	"time"

	"github.com/clsync/clsync/signature"
)

// A unit whose listing has passed to another line is not applied path by path: what it is
// to show is made ready beside it, complete, and the two folders change places. What this
// disk showed until then is kept whole, with all that nobody had looked at.

// swapAgain is how long a swap rests that could not be done: twice as long each time, as
// each may begin by ending what runs there and builds a whole unit; swapAgainMost at most.
const (
	swapAgain     = 2 * time.Second
	swapAgainMost = 2 * time.Minute
)

// lookRest is how long it rests where a look has to tell first what is there.
const lookRest = 50 * time.Millisecond

// A SwapTask asks for a unit's folder to be replaced by one that is made ready beside it.
type SwapTask struct {
	Unit string
	// Tasks are all the paths that the unit shall have, its folder first, each behind
	// its own folder. None: the unit shall be gone. Name is a path of the live tree, of
	// FromLink one of an earlier task. Expect, Mark and Keep say nothing.
	Tasks   []ApplyTask
	Branch  signature.Dot
	Verdict signature.Verdict
	gone    []ApplyTask // what it shows now and shall not
	point   PointID     // that Tasks are, if they are one
}

// Swapped answers an Effects.Swap.
type Swapped struct {
	Task SwapTask
	// Done: the folders have changed places. Looks has a look at each of the tasks since.
	Done  bool
	Found []signature.Inspection
	// NoContent: whose contents were not where they should be. Spent: whose were taken out
	// of staging, though nothing was exchanged.
	NoContent, Spent []signature.Path
	Err              error
}

func (Swapped) event() {}

// planSwap makes a swap of what a unit's listing says, once all of its contents are here.
func (c *Core) planSwap(now time.Time, u *splitUnit, fx *Effects, wake *wakeup) {
	switch {
	case u.swapping || len(c.applying) > 0:
		return
	case u.retry.After(now):
		wake.by(u.retry)
		return
	}
	if c.bare(u.name) {
		c.endSwap(u, fx)
		return
	}
	differs, facts := false, true
	for p, d := range c.pending.all {
		if name, ok := c.cfg.Unit(p); !ok || name != u.name {
			continue
		}
		if c.untold(p) {
			return
		}
		differs = true
		facts = facts && d.typ == signature.Folder && c.get(p).OnDisk.Type == signature.Folder
		if d.content && !d.same && !c.isStaged(p, d) && !c.here(p, d) && len(c.linked[d.group]) == 0 && !c.serves(p, c.staged[p].of) {
			return // it is being fetched
		}
	}
	if !differs || facts { // folders' facts alone mix nothing: a crash may have left their times
		c.endSwap(u, fx)
		return
	}
	follows := c.points.units[u.name]
	if follows.swapsByPoint() && (follows.stays || !c.listsPoint(follows)) {
		return // the variant that stands here is of one moment, and so shall the next one be
	}
	task := SwapTask{Unit: u.name, Branch: u.line, Verdict: u.verdict}
	groups := map[signature.Dot]int{}
	for _, r := range c.recordsOf(u.name) {
		t, ok := c.targetOf(r)
		if !ok || c.ignored(r) {
			continue
		}
		a := ApplyTask{Path: r.Path, Version: t.Version, Form: t.Form, Target: t.Sig, Expect: r.OnDisk, Stat: r.Stat}
		if !t.Sig.Exists() {
			task.gone = append(task.gone, a)
			continue
		}
		if !c.swapContent(&a, r, t, task.Tasks, groups) {
			s := c.staged[r.Path]
			if !c.serves(r.Path, s.of) || t.Form != signature.Plain || t.Sig.Type != signature.File {
				return
			}
			a.Version, a.Target, a.Source, a.Staged = s.of.Version, s.of.Sig, FromStaging, s.Staged
		}
		task.Tasks = append(task.Tasks, a)
	}
	for _, a := range slices.Concat(task.Tasks, task.gone) {
		a.Keep = keeps(c.get(a.Path), target{a.Version, a.Form, a.Target})
		fx.Journal = append(fx.Journal, a.entry())
		c.applying[a.Path] = true
		fx.Cleared = slices.DeleteFunc(fx.Cleared, func(p signature.Path) bool { return p == a.Path })
	}
	if parent, ok := unitFolder(u.name).Parent(); ok {
		c.applying[parent] = true // its mtime moves by our hand
	}
	if follows.guarded() {
		task.point = follows.moment()
	}
	u.swapping, fx.Save = true, true
	fx.Swap = append(fx.Swap, task)
}

// SwapsAgain tells whether a swap that has failed is about to be tried again. It needs a point for that.
func (c *Core) SwapsAgain(now time.Time, name string) bool {
	u := c.units[name]
	return u != nil && u.swap && !u.hold && u.retry.Sub(now) <= swapAgain
}

// bare tells whether nothing of a unit stands on this disk: then no variant can be mixed
// with another, and what is listed lands path by path.
func (c *Core) bare(name string) bool {
	return !c.unseen.is && !slices.ContainsFunc(c.recordsOf(name), func(r signature.Record) bool { return r.OnDisk.Exists() })
}

// An instant is what the winner showed at a path when its content was asked for. What runs
// there may write without pause, and never would all of its latest be here at once: so the
// unit is made of such instants, and goes on from them as any other does.
type instant struct {
	target
	line signature.Dot // that the unit was listed in
}

// instantOf says of which instant a content is to be, for a unit whose disk has to follow.
func (c *Core) instantOf(it FetchItem) (m instant, ok bool) {
	if !c.swaps(it.Path) {
		return m, false
	}
	t, ok := c.targetOf(c.get(it.Path))
	alone := t.Version.Sig.Group.IsZero() && len(c.linked[t.Version.Dot]) == 0
	return instant{t, c.unitOf(it.Path).line}, ok && t.Version.Dot == it.Dot && t.Form == signature.Plain && t.Sig.Hash == it.Hash && alone
}

// serves tells whether an instant may stand at p for want of a later one.
func (c *Core) serves(p signature.Path, m instant) bool {
	return !m.Version.Dot.IsZero() && c.swaps(p) && c.unitOf(p).line == m.line && !c.pointUnitOf(p).swapsByPoint()
}

// swapContent finds where a path's content comes from, and says false while it must
// still be fetched.
func (c *Core) swapContent(a *ApplyTask, r signature.Record, t target, before []ApplyTask, groups map[signature.Dot]int) bool {
	if !t.Sig.Linkable() {
		return true
	}
	if group := groupName(t.Version); t.Form == signature.Plain {
		if i, ok := groups[group]; ok && before[i].Target == t.Sig {
			a.Source, a.Name = FromLink, before[i].Path
			return true
		}
		groups[group] = len(before)
	}
	if t.Sig.Type != signature.File || t.Sig.Size == 0 {
		return true
	}
	if s, ok := c.staged[r.Path]; ok && s.hash == t.Sig.Hash {
		a.Source, a.Staged = FromStaging, s.Staged
		return true
	}
	if !c.noLocal[r.Path] && r.OnDisk.SameContent(t.Sig) {
		a.Source, a.Name = FromCopy, r.Path
		return true
	}
	found := false
	if !c.noLocal[r.Path] {
		c.ix.ByHash(t.Sig.Hash, func(q signature.Path) bool {
			if qr := c.get(q); q != r.Path && qr.OnDisk.Type == signature.File && qr.Applied.Form == signature.Plain {
				a.Source, a.Name, found = FromCopy, q, true
			}
			return !found
		})
	}
	return found
}

// swapped takes in what became of a swap.
func (c *Core) swapped(now time.Time, ev Swapped, fx *Effects) {
	clear(c.applying)
	c.gen++
	u := c.unit(ev.Task.Unit)
	before := u.held()
	u.swapping = false
	c.headsDue, fx.Save = true, true
	for _, t := range slices.Concat(ev.Task.Tasks, ev.Task.gone) {
		fx.Cleared = append(fx.Cleared, t.Path)
		c.touched[t.Path] = c.gen
		if t.Source == FromStaging && ev.Done {
			c.dropStaged(t.Path)
		}
	}
	for _, p := range slices.Concat(ev.Spent, ev.NoContent) {
		c.dropStaged(p)
	}
	if parent, ok := unitFolder(u.name).Parent(); ok {
		c.touched[parent] = c.gen
	}
	if !ev.Done {
		u.rest = min(max(2*u.rest, swapAgain), swapAgainMost)
		if ev.Task.Branch != u.line { // another has won meanwhile
			u.rest = swapAgain
		}
		u.retry, u.why = now.Add(u.rest), "not done"
		if ev.Err != nil {
			u.why = ev.Err.Error()
		}
		for _, p := range ev.NoContent {
			u.retry, u.why = now.Add(lookRest), ""
			if r := c.get(p); r.OnDisk.Type == signature.File {
				c.dirty.by(p, time.Time{}) // it may show something else by now
				if t, ok := c.targetOf(r); ok && r.OnDisk.SameContent(t.Sig) {
					continue
				}
			}
			c.noLocal[p] = true
		}
		for _, t := range ev.Task.Tasks {
			c.pending.stir(t.Path)
		}
		c.noticeHold(u, before, fx)
		return
	}
	for i, t := range ev.Task.Tasks {
		c.applied(now, ApplyResult{Task: t, Found: ev.Found[i], XattrsDropped: ev.Found[i].Sig.Xattrs != t.Target.Xattrs})
	}
	for _, t := range ev.Task.gone {
		c.applied(now, ApplyResult{Task: t, Found: signature.Inspection{Path: t.Path, Sig: signature.Signature{Type: signature.Absent}}})
	}
	c.count.Swaps++
	if follows := c.points.units[u.name]; follows != nil && follows.Follows {
		c.reached(follows, ev.Task.point, fx)
	}
	if ev.Task.Branch == u.line { // else another has won meanwhile
		c.endSwap(u, fx)
	}
}

// unversioned takes in what a user has made of a path whose unit is about to be replaced.
func (c *Core) unversioned(r signature.Record, l signature.Inspection) {
	c.leftInode(r.Path, r.Stat, l.Stat)
	r.Applied, r.OnDisk, r.Stat = signature.Applied{Form: signature.Plain}, l.Sig, l.Stat
	if !l.Sig.Exists() {
		r.Applied, r.Stat = signature.Applied{}, signature.Stat{}
	}
	c.put(r)
}

// endSwap lets a unit go on whose disk has followed.
func (c *Core) endSwap(u *splitUnit, fx *Effects) {
	before := u.held()
	u.swap, u.why, u.retry, u.rest = false, "", time.Time{}, 0
	c.turn(u)
	fx.Save = true
	c.noticeHold(u, before, fx)
	c.scan(unitFolder(u.name)) // what came meanwhile could not be told
	for p := range c.pending.all {
		if name, ok := c.cfg.Unit(p); ok && name == u.name {
			c.review(p)
		}
	}
}
