package replica

import (
	"maps"
	"slices"
	"time"

	"github.com/clsync/clsync/signature"
)

// A node follows a unit that runs elsewhere with points. While its copy shows one moment,
// changes wait in staging for the next point. A copy that shows none has nothing to protect:
// changes land one by one until it has caught up with a point.

// PointsOverdue is how long a copy waits for a point while the unit's node is connected. After
// that a current copy is worth more than a consistent one.
const PointsOverdue = 10 * time.Minute

const waitsForPoint = "runs elsewhere, and this waits for its next point"

// PausePoints: a unit is being claimed here, and no further point begins to land. Off ends that.
type PausePoints struct {
	Unit string
	On   bool
}

func (PausePoints) event() {}

// A SalvageTask asks to keep what had arrived beyond the point from which a unit goes on.
type SalvageTask struct {
	Unit  string
	From  signature.NodeID
	Files []StoreTask
}

// guarded tells whether changes land by points alone.
func (u *pointUnit) guarded() bool { return u != nil && u.Follows && !u.Shown.At.IsZero() }

// swapsByPoint tells whether a variant that has won takes the place of this one only as a point.
func (u *pointUnit) swapsByPoint() bool { return u.guarded() && u.Run.Running }

// takeRuns takes in what a cut says of points, before its listings.
func (c *Core) takeRuns(now time.Time, runs []signature.Run, fx *Effects) {
	for _, r := range runs {
		u := c.pointUnit(r.Unit, r.Running)
		if u != nil && r.Round == 1 && u.Run.Replaces(r) {
			c.tellRun(u) // its node has forgotten the earlier rounds
		}
		if u == nil || !r.Replaces(u.Run) {
			continue
		}
		own := u.Run.Node == c.cfg.Self.Node
		u.Run, u.At, u.passed = r, now.Add(-r.Age), false
		// What had changed again before it could be fetched may be among the copies of the point.
		maps.DeleteFunc(c.notHere, func(p signature.Path, _ map[signature.NodeID]refusedContent) bool { return c.inUnit(p, r.Unit) })
		c.tellRun(u)
		c.savePoints(fx)
		switch {
		case r.Node == c.cfg.Self.Node, u.runsHere && !r.Running: // it is out of date
			c.announce(u, time.Time{}, r.Interval, fx)
		case r.Running && !u.Follows:
			u.Follows, u.Shown, u.waiting = true, c.shownAtFirst(u, own), time.Time{}
		}
	}
}

// shownAtFirst says which moment a copy shows that begins to follow. own: the unit ran here last.
func (c *Core) shownAtFirst(u *pointUnit, own bool) PointID {
	name := u.Run.Unit
	split, _ := c.SplitWaits(name)
	whole := own && (u.runsHere || split != "") || (own || len(u.Run.Point) > 0) && !c.pendingIn(name)
	if !whole || c.unseen.is {
		return PointID{}
	}
	// Had it heard of everything but the announcement, it shows the first point.
	known := c.knowledge.Clone()
	for a := range known {
		if a.Node == u.Run.Node {
			known[a]++
		}
	}
	if len(u.Run.Point) > 0 && known.CoversAll(u.Run.Point) && split == "" {
		return u.moment()
	}
	var m PointID
	for _, r := range c.recordsOf(name) {
		if at := time.Unix(0, r.Stat.CTime); r.OnDisk.Exists() && at.After(m.At) {
			m.At = at
		}
	}
	return m
}

// reviewPoints notes which points a cut has made impossible, and has the contents of the others
// asked for.
func (c *Core) reviewPoints() {
	for _, u := range c.followed() {
		if u.passed {
			continue
		}
		if u.passed = c.beyondPoint(u); !u.passed {
			c.eachPending(u.Run.Unit, func(p signature.Path, _ *pend) bool {
				c.pending.stir(p) // it may have counted on a link that is none any more
				return true
			})
		}
	}
}

// beyondPoint tells whether the listing of a unit has gone on beyond its latest point.
func (c *Core) beyondPoint(u *pointUnit) (beyond bool) {
	if len(u.Run.Point) == 0 || !u.Run.Point.Covers(c.Branch(u.Run.Unit)) {
		return true
	}
	c.ix.Since(u.Run.Point, func(r signature.Record) bool {
		beyond = c.inUnit(r.Path, u.Run.Unit)
		return !beyond
	})
	return beyond
}

// listsPoint tells whether the listing of a unit is that of its latest point.
func (c *Core) listsPoint(u *pointUnit) bool {
	return !u.passed && c.knowledge.CoversAll(u.Run.Point)
}

func (c *Core) eachPending(name string, yield func(signature.Path, *pend) bool) {
	for p, d := range c.pending.all {
		if c.inUnit(p, name) && !yield(p, d) {
			return
		}
	}
}

// planFollowing lets each copy go on to the next point, or stop waiting for one.
func (c *Core) planFollowing(now time.Time, fx *Effects, wake *wakeup) {
	for _, u := range c.followed() {
		name := u.Run.Unit
		if u.progress != nil {
			continue
		}
		_, held := c.terms[name]
		open := !held && !u.runsHere && c.gates[name] == "" && c.SplitBlocks(name) == ""
		switch {
		case c.runIsOver(u):
			c.unfollow(u, fx)
		case !c.listsPoint(u) || c.SplitBlocks(name) != "":
		case !c.pendingIn(name):
			c.reached(u, u.moment(), fx)
		case open && u.guarded() && !u.stays && c.complete(name):
			c.beginLanding(now, u, fx)
		}
		if !u.guarded() || u.progress != nil || c.peers[u.Run.Node] == nil || !open && !c.comes(unitFolder(name)) {
			u.waiting = time.Time{}
			continue
		}
		if u.waiting.IsZero() {
			u.waiting = now
		}
		if due := u.waiting.Add(max(PointsOverdue, 2*u.Run.Interval)); due.After(now) {
			wake.by(due)
		} else {
			c.unguard(u, "no point has been complete here for too long", fx)
		}
	}
}

// runIsOver tells whether no point is to come of a run: the unit was changed after it had
// stopped, or it has gone to a node of a release without points.
func (c *Core) runIsOver(u *pointUnit) bool {
	split, _ := c.SplitWaits(u.Run.Unit)
	if p := c.peers[u.Run.Node]; !u.Run.Running && u.passed && split == "" || p != nil && p.noPoints {
		return true
	}
	s := c.units[u.Run.Unit]
	if s == nil || s.latestTerm() <= u.Run.Epoch {
		return false
	}
	for k, m := range s.marks {
		if k.actor.Node == u.Run.Node && m.epoch == s.latestTerm() {
			return false
		}
	}
	return true
}

// reached notes that the disk shows a point.
func (c *Core) reached(u *pointUnit, m PointID, fx *Effects) {
	if u.Shown.RunOrder != m.RunOrder || u.Shown.At.IsZero() != m.At.IsZero() {
		u.Shown, u.waiting = m, time.Time{}
		c.savePoints(fx)
	}
	if !u.Run.Running && m.RunOrder == u.Run.RunOrder {
		c.unfollow(u, fx)
	}
}

func (c *Core) unfollow(u *pointUnit, fx *Effects) {
	u.Follows, u.Shown = false, PointID{}
	c.unbar()
	c.savePoints(fx)
}

// unguard has changes land one by one until the copy has caught up with a point.
func (c *Core) unguard(u *pointUnit, why string, fx *Effects) {
	u.Shown = PointID{}
	c.unbar()
	c.savePoints(fx)
	fx.Notices = append(fx.Notices, Notice{Kind: NoticePoint, Path: unitFolder(u.Run.Unit), Text: why})
}

// stages tells whether the content of p is fetched to wait for a point.
func (c *Core) stages(p signature.Path) bool {
	u := c.pointUnitOf(p)
	return u.guarded() && c.gates[u.Run.Unit] == "" && !c.heldUnit(p)
}

// provided tells whether a pending path of a point can land with no peer's help. A content that
// stands elsewhere in the tree does not count: the same point may replace it there.
func (c *Core) provided(p signature.Path, d *pend) bool {
	if !d.content || c.isStaged(p, d) {
		return true
	}
	linked := false
	if len(c.linked[d.group]) > 0 {
		t, _ := c.targetOf(c.get(p))
		c.mates(p, t, func(q signature.Record) bool {
			linked = holdsFirst(c, q) || q.Path < p && c.pending.all[q.Path] != nil && c.pointUnitOf(q.Path) == c.pointUnitOf(p)
			return !linked
		})
	}
	return linked
}

// copyOf names a path of this disk that shows a content, if any does.
func (c *Core) copyOf(h signature.Hash) (at signature.Path) {
	c.ix.ByHash(h, func(q signature.Path) bool {
		at = q
		return false
	})
	return at
}

// complete tells whether all that is pending in a unit can land now.
func (c *Core) complete(name string) bool {
	all := true
	c.eachPending(name, func(p signature.Path, d *pend) bool {
		all = c.provided(p, d) && !c.brake.holds(d)
		return all
	})
	return all
}

// startFromPoint has a unit go on here from what the disk shows. What is known beyond that is
// the other side of a split: landing later, it would be mixed with what is made without it.
func (c *Core) startFromPoint(now time.Time, u *pointUnit, fx *Effects) {
	if !u.guarded() {
		return
	}
	name := u.Run.Unit
	task := SalvageTask{Unit: name, From: u.Run.Node}
	base := map[signature.Actor]uint64{}
	for _, p := range slices.Sorted(maps.Keys(c.pending.all)) {
		d := c.pending.all[p]
		if !c.inUnit(p, name) || d.dot.Actor.Node != u.Run.Node {
			continue
		}
		if was, ok := base[d.dot.Actor]; !ok || d.dot.Seq <= was {
			base[d.dot.Actor] = d.dot.Seq - 1
		}
		if t, _ := c.targetOf(c.get(p)); c.isStaged(p, d) && !c.applying[p] {
			task.Files = append(task.Files, StoreTask{Path: p, Version: t.Version, Staged: c.staged[p].Staged})
			c.dropStaged(p)
		}
	}
	if len(task.Files) > 0 {
		fx.Salvage = append(fx.Salvage, task)
	}
	if split, _ := c.SplitWaits(name); len(base) == 0 && split == "" {
		return
	}
	parties := []signature.Party{{Actor: c.cfg.Self, Base: c.seq}}
	for a, seq := range base {
		parties = append(parties, signature.Party{Actor: a, Base: seq})
	}
	s := c.unit(name)
	before := s.held()
	c.findSplit(now, s, parties, fx)
	c.noticeHold(s, before, fx)
}

// Following is how a unit stands with its points.
type Following struct {
	Run      signature.Run // zero: none was ever announced
	Follows  bool
	OnDisk   PointID // of Follows; zero: the copy is not consistent
	Applying bool
	Passed   bool // the latest point cannot land here any more
}

// Guarded tells whether changes land by points alone.
func (f Following) Guarded() bool { return f.Follows && !f.OnDisk.At.IsZero() }

// Following says how a unit stands with its points.
func (c *Core) Following(name string) Following {
	u := c.points.units[name]
	if u == nil {
		return Following{}
	}
	return Following{Run: u.Run, Follows: u.Follows, OnDisk: u.Shown, Applying: u.progress != nil, Passed: u.passed}
}

// Unstaged says how far the contents of a unit are here that k covers: how many are still
// coming, and how many were changed again before they could be fetched.
func (c *Core) Unstaged(name string, k signature.VersionVector) (coming, missed int) {
	c.eachPending(name, func(p signature.Path, d *pend) bool {
		if !k.Covers(d.dot) || !d.content || c.hasContent(p, d) || c.provided(p, d) {
			return true
		}
		// One refusal may answer a question from before the point.
		if no := c.notHere[p][d.dot.Actor.Node]; no.hash == d.hash && no.last.After(no.since) {
			missed++
		} else {
			coming++
		}
		return true
	})
	return coming, missed
}

// ToApply counts the paths of a unit that k covers and that a claim can still wait for. Of a unit
// that lands by points that is all of one point, or nothing.
func (c *Core) ToApply(name string, k signature.VersionVector) int {
	part, u := c.Progress(unitFolder(name), k), c.points.units[name]
	switch {
	case !u.guarded():
		return part.Behind - part.Nowhere
	case u.progress != nil:
		return max(1, part.Pending)
	case u.passed || part.Nowhere > 0:
		return 0
	}
	return part.Behind
}
