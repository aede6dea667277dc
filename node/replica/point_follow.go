package replica

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/clsync/clsync/signature"
)

// A node follows a unit that runs elsewhere with points. While its copy is consistent, changes wait
// in staging for the next point. An inconsistent copy has nothing to protect, so changes are
// applied one by one until it has caught up with a point.

// PointsOverdue is how long a copy waits for a point while the unit's node is connected. After
// that a current copy is worth more than a consistent one.
const PointsOverdue = 10 * time.Minute

const waitsForPoint = "runs elsewhere, and this waits for its next point"

// PausePoints: while On, a unit is being claimed here and no further point is applied.
type PausePoints struct {
	Unit string
	On   bool
}

func (PausePoints) event() {}

func (pt *pointSet) pause(ev PausePoints) {
	pt.units.noteClaim(ev.Unit)
	if u := pt.all[ev.Unit]; u != nil {
		u.paused = ev.On
	}
}

// A SalvageTask asks to keep the staged contents beyond the point from which a unit is started.
type SalvageTask struct {
	Unit  string
	From  signature.NodeID
	Files []StoreTask
}

// guarded reports whether changes are applied only as whole points.
func (u *pointUnit) guarded() bool { return u != nil && u.Follows && !u.OnDisk.At.IsZero() }

// swapsByPoint reports whether a winning variant may be swapped in only as a point.
func (u *pointUnit) swapsByPoint() bool { return u.guarded() && u.Run.Running }

// mergeRuns merges the runs of a changeset. It runs before the paths are merged.
func (pt *pointSet) mergeRuns(now time.Time, runs []signature.Run, fx *Effects) {
	for _, r := range runs {
		u := pt.ensure(r.Unit, r.Running)
		if u != nil && r.Round == 1 && u.Run.Replaces(r) {
			pt.tellRun(u) // its node has forgotten the earlier rounds
		}
		if u == nil || !r.Replaces(u.Run) {
			continue
		}
		own, unknown := u.Run.Node == pt.cfg.Self.Node, u.Run.Round == 0
		if pt.hasForgotten(r.Unit) {
			delete(pt.forgotten, r.Unit)
			pt.pending.requeueUnblocked(r.Unit)
			own, unknown = false, true
		}
		u.Run, u.At, u.passed = r, now.Add(-r.Age), false
		pt.tellRun(u)
		// A content that changed before it could be fetched may be among the point's copies: ask again.
		pt.fetcher.forgetRefusalsIn(r.Unit)
		pt.save(fx)
		switch {
		case r.Node == pt.cfg.Self.Node && r.Running && pt.forgetsRun(u, unknown):
			pt.forgotten[r.Unit] = forgottenRun{}
		case r.Node == pt.cfg.Self.Node, u.runsHere && !r.Running: // it is out of date
			pt.announce(u, time.Time{}, r.Interval, fx)
		case r.Running && !u.Follows:
			u.Follows, u.OnDisk, u.waiting = true, pt.initialPoint(u, own), time.Time{}
		}
	}
}

// initialPoint returns the moment that the disk has when following begins, or zero. own says that
// the unit last ran here.
func (pt *pointSet) initialPoint(u *pointUnit, own bool) PointID {
	name := u.Run.Unit
	split, _ := pt.SplitWaits(name)
	whole := own && (u.runsHere || split != "") || (own || len(u.Run.Point) > 0) && !pt.pending.anyIn(name)
	if !whole || pt.inspector.firstScan.running {
		return PointID{}
	}
	// If we knew everything but the announcement, the disk has the first point.
	known := pt.known.Clone()
	for a := range known {
		if a.Node == u.Run.Node {
			known[a]++
		}
	}
	if len(u.Run.Point) > 0 && known.CoversAll(u.Run.Point) && split == "" {
		return u.latest()
	}
	var m PointID
	for r := range pt.recordsOf(name) {
		if at := time.Unix(0, r.Stat.CTime); r.OnDisk.Exists() && at.After(m.At) {
			m.At = at
		}
	}
	return m
}

// review notes which points a changeset has made unattainable, and requeues the paths of the others.
func (pt *pointSet) review() {
	for _, u := range pt.followed() {
		if u.passed {
			continue
		}
		if u.passed = pt.beyondPoint(u); !u.passed {
			for p := range pt.pending.byUnit.in(u.Run.Unit) {
				pt.pending.requeue(p) // it may have relied on a mate that is none any more
			}
		}
	}
}

// beyondPoint reports whether a unit has versions that are newer than its latest point.
func (pt *pointSet) beyondPoint(u *pointUnit) (beyond bool) {
	if len(u.Run.Point) == 0 || !u.Run.Point.Covers(pt.Branch(u.Run.Unit)) {
		return true
	}
	if u.bound != nil && u.Run.Point.CoversAll(u.bound) {
		return false
	}
	if u.changed != "" && !coversVersions(u.Run.Point, pt.get(u.changed).Versions) {
		return true
	}
	pt.ix.Since(u.Run.Point, func(r signature.Record) bool {
		beyond = pt.inUnit(r.Path, u.Run.Unit)
		return !beyond
	})
	if !beyond {
		u.bound = u.Run.Point.Clone()
	}
	return beyond
}

// raiseBound is called for each record that is written.
func (pt *pointSet) raiseBound(r signature.Record) {
	u := pt.at(r.Path)
	if u == nil || u.bound == nil {
		return
	}
	for _, v := range r.Versions {
		if !u.bound.Covers(v.Dot) {
			u.bound[v.Dot.Actor], u.changed = v.Dot.Seq, r.Path
		}
	}
}

// indexAtPoint reports whether the versions of a unit are exactly its latest point. Each step asks that
// of each unit. The known vector only grows, so it is compared until it covers the point.
func (pt *pointSet) indexAtPoint(u *pointUnit) bool {
	if !u.passed && u.covered != u.Revision && pt.known.CoversAll(u.Run.Point) {
		u.covered = u.Revision
	}
	return !u.passed && u.covered == u.Revision
}

// plan lets each copy go on to the next point, or stop waiting for one.
func (pt *pointSet) plan(now time.Time, fx *Effects, wake *wakeup) {
	for _, u := range pt.followed() {
		name := u.Run.Unit
		if u.progress != nil {
			continue
		}
		_, held := pt.units.heldTerm(name)
		open := !held && !u.runsHere && pt.units.blockedByOwner[name] == "" && pt.SplitBlocks(name) == ""
		scanning := pt.units.maySplitByAbsence(name)
		switch {
		case pt.runIsOver(u):
			pt.unfollow(u, fx)
		case !pt.indexAtPoint(u) || pt.SplitBlocks(name) != "":
		case !pt.pending.anyIn(name):
			pt.reached(u, u.latest(), fx)
		case open && !scanning && u.guarded() && !u.paused && pt.complete(u):
			pt.beginApply(now, u, fx)
		}
		if !u.guarded() || scanning || u.progress != nil || pt.peers.connected[u.Run.Node] == nil || !open && !pt.units.fetchesAhead(unitFolder(name)) {
			u.waiting = time.Time{}
			continue
		}
		if u.waiting.IsZero() {
			u.waiting = now
		}
		if due := u.waiting.Add(max(PointsOverdue, 2*u.Run.Interval)); due.After(now) {
			wake.by(due)
		} else {
			pt.stopWaitingForPoints(u, "no point has been complete here for too long", fx)
		}
	}
}

// runIsOver reports whether no point is to come of a run: the unit was changed after it had
// stopped, or it has gone to a node of a release without points.
func (pt *pointSet) runIsOver(u *pointUnit) bool {
	split, _ := pt.SplitWaits(u.Run.Unit)
	if p := pt.peers.connected[u.Run.Node]; !u.Run.Running && u.passed && split == "" || p != nil && p.firstRelease {
		return true
	}
	s := pt.units.splits[u.Run.Unit]
	if s == nil || s.latestTerm() <= u.Run.Epoch {
		return false
	}
	for k, m := range s.divergences {
		if k.actor.Node == u.Run.Node && m.epoch == s.latestTerm() {
			return false
		}
	}
	return true
}

// reached notes that a point is on the disk.
func (pt *pointSet) reached(u *pointUnit, m PointID, fx *Effects) {
	if u.OnDisk.RunOrder != m.RunOrder || u.OnDisk.At.IsZero() != m.At.IsZero() {
		u.OnDisk, u.waiting = m, time.Time{}
		pt.save(fx)
	}
	if !u.Run.Running && m.RunOrder == u.Run.RunOrder {
		pt.unfollow(u, fx)
	}
}

func (pt *pointSet) unfollow(u *pointUnit, fx *Effects) {
	u.Follows, u.OnDisk = false, PointID{}
	pt.pending.requeueUnblocked(u.Run.Unit)
	pt.save(fx)
}

// stopWaitingForPoints lets changes be applied one by one until the copy has caught up with a point.
func (pt *pointSet) stopWaitingForPoints(u *pointUnit, why string, fx *Effects) {
	u.OnDisk = PointID{}
	pt.pending.requeueUnblocked(u.Run.Unit)
	pt.save(fx)
	fx.Notices = append(fx.Notices, Notice{Kind: NoticePoint, Path: unitFolder(u.Run.Unit), Text: why})
}

// stages reports whether the content of p is fetched to wait for a point.
func (pt *pointSet) stages(p signature.Path) bool {
	u := pt.at(p)
	return u.guarded() && pt.units.blockedByOwner[u.Run.Unit] == "" && !pt.units.splitBlocked(p)
}

// provided reports whether a pending path of a point can be applied without a peer. A content
// elsewhere in the tree does not count, since the same point may replace it.
func (pt *pointSet) provided(p signature.Path, d *pendingPath) bool {
	if !d.content || pt.fetcher.isStaged(p, d) {
		return true
	}
	linked := false
	if pt.links.groups[d.group].len() > 0 {
		t, _ := pt.targetOf(pt.get(p))
		pt.links.mates(p, t, func(q signature.Record) bool {
			linked = pt.winnerApplied(q) || q.Path < p && pt.pending.all[q.Path] != nil && pt.at(q.Path) == pt.at(p)
			return !linked
		})
	}
	return linked
}

// complete reports whether every pending path of a unit can be applied now. What an interrupted
// apply has left must be inspected first, since it decides whether a content is needed.
func (pt *pointSet) complete(u *pointUnit) bool {
	pending := pt.pending.allIn(u.Run.Unit)
	lacks := func(p signature.Path) bool { return pending[p] != nil && !pt.provided(p, pending[p]) }
	if lacks(u.lacking) {
		return false
	}
	var linked []signature.Path
	for p, d := range pending {
		switch {
		case pt.echo.unresolved(p) || pt.brake.stops(d.stake):
			return false
		case pt.links.groups[d.group].len() > 0:
			linked = append(linked, p)
		case !pt.provided(p, d):
			return false
		}
	}
	slices.Sort(linked) // asking for a path's mates leaves a trace, which must not depend on the order of a map
	i := slices.IndexFunc(linked, lacks)
	if i >= 0 {
		u.lacking = linked[i]
	}
	return i < 0
}

// startFromPoint lets a unit run here from what the disk has. Pending changes become the other side
// of a split: applied later, they would mix with changes made without them.
func (pt *pointSet) startFromPoint(now time.Time, u *pointUnit, fx *Effects) {
	if !u.guarded() {
		return
	}
	name := u.Run.Unit
	base := map[signature.Actor]uint64{}
	for _, d := range pt.pending.allIn(name) {
		if was, ok := base[d.dot.Actor]; d.dot.Actor.Node == u.Run.Node && (!ok || d.dot.Seq <= was) {
			base[d.dot.Actor] = d.dot.Seq - 1
		}
	}
	pt.salvage(u, fx)
	if split, _ := pt.SplitWaits(name); len(base) == 0 && split == "" {
		return
	}
	s := pt.units.ensure(name)
	t, _ := pt.units.heldTerm(name)
	parties := []signature.Party{{Actor: pt.cfg.Self, Base: pt.seq}}
	for a, seq := range base {
		if t.epoch == 0 || t.alone || s.hasDiverged(a) { // a branch ends divergences, and a party without one keeps terms from deciding
			parties = append(parties, signature.Party{Actor: a, Base: seq})
		}
	}
	before := s.whyBlocked()
	pt.units.recordSplit(now, s, parties, fx)
	pt.units.noticeBlocked(s, before, fx)
}

// salvage keeps the contents that have arrived from a unit's node since the point on the disk.
func (pt *pointSet) salvage(u *pointUnit, fx *Effects) {
	task := SalvageTask{Unit: u.Run.Unit, From: u.Run.Node}
	for _, p := range slices.Sorted(maps.Keys(pt.pending.allIn(task.Unit))) {
		if d := pt.pending.all[p]; d.dot.Actor.Node == u.Run.Node && pt.fetcher.isStaged(p, d) && !pt.applier.reserved(p) {
			t, _ := pt.targetOf(pt.get(p))
			task.Files = append(task.Files, StoreTask{Path: p, Version: t.Version, Staged: pt.fetcher.staged[p].Staged})
			pt.fetcher.dropStaged(p)
		}
	}
	if len(task.Files) > 0 {
		fx.Salvage = append(fx.Salvage, task)
	}
}

// Following is the state of a unit's points.
type Following struct {
	Run      signature.Run // zero: none was ever announced
	Follows  bool
	OnDisk   PointID // of Follows; zero: the copy is not consistent
	Applying bool
	Passed   bool // the latest point cannot be applied here any more
}

// Guarded reports whether changes are applied only as whole points.
func (f Following) Guarded() bool { return f.Follows && !f.OnDisk.At.IsZero() }

// Following returns the state of a unit's points.
func (c *Core) Following(name string) Following {
	u := c.points.all[name]
	if u == nil {
		return Following{}
	}
	return Following{Run: u.Run, Follows: u.Follows, OnDisk: u.OnDisk, Applying: u.progress != nil, Passed: u.passed}
}

// Unstaged counts the contents of a unit that k covers and that are not here: those still coming,
// and those that changed again before they could be fetched.
func (c *Core) Unstaged(name string, k signature.VersionVector) (coming, missed int) {
	coming = c.pending.shelf.byUnit[name].toFetch.covered(k)
	runner := c.Following(name).Run.Node
	for p, d := range c.pending.byUnit.in(name) {
		if !k.Covers(d.dot) || !d.content || c.fetcher.hasContent(p, d) || c.points.provided(p, d) {
			continue
		}
		// The node that runs the unit must deliver, also a version of a former holder. One refusal may answer a
		// question from before the point.
		if no := c.fetcher.refusals[p][cmp.Or(runner, d.dot.Actor.Node)]; no.hash == d.hash && no.last.After(no.since) {
			missed++
		} else {
			coming++
		}
	}
	return coming, missed
}

// ToApply counts the pending paths of a unit that k covers and that a claim can usefully wait for.
// For a guarded unit that is a whole point or nothing.
func (c *Core) ToApply(name string, k signature.VersionVector) int {
	sum, u := c.Progress(name, k), c.points.all[name]
	switch {
	case !u.guarded():
		return sum.Behind - sum.Nowhere
	case u.progress != nil:
		return max(1, sum.Pending)
	case u.passed || sum.Nowhere > 0:
		return 0
	}
	return sum.Behind
}
