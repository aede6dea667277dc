package replica

import (
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/clsync/clsync/signature"
)

// Points. A database survives a power cut because its disk shows one moment of its life. A copy
// whose files land one by one does not. So the node where a unit runs now and then makes its
// listing of the unit that of one moment, a point, and the others go from point to point:
//
//  1. Before it lists the first change, that node announces that the unit runs there.
//     Announcements (signature.Run) travel inside cuts, so no change can overtake one.
//  2. The others fetch changes at once and keep them in staging (follow.go).
//  3. The node announces a point by its knowledge, and lists nothing newer for a while.
//  4. A node that has all contents of the point lands it (landing.go).
//
// This file is the side of the node where the unit runs.

type (
	// Started: a unit with points runs here. Fresh: it has listed no change since it was started,
	// so that what is listed is its first point.
	Started struct {
		Unit     string
		Fresh    bool
		Interval time.Duration
	}
	// PointMade: what is listed of a unit that runs here is how it was Age ago.
	PointMade struct {
		Unit          string
		Age, Interval time.Duration
	}
	// Stopped: the unit has no points here any more. What is listed of it is its last one.
	Stopped struct{ Unit string }
	// Reread: the files of a unit whose ctime is not before Since are to be read again, whatever
	// their stat marks say. A store through a shared map need not have moved those.
	Reread struct {
		Unit    string
		Since   int64
		Trusted func(signature.Stat) bool // but not these; nil: none
	}
)

func (Started) event()   {}
func (PointMade) event() {}
func (Stopped) event()   {}
func (Reread) event()    {}

// A PointID names a point. The zero one is none.
type PointID struct {
	signature.RunOrder
	At time.Time // by the clock of this node
}

// A PointRecord is what must be durable of a unit with points.
type PointRecord struct {
	Run     signature.Run
	At      time.Time // of Run.Point
	Follows bool      // the unit runs elsewhere, or its last point has not landed
	Shown   PointID   // of Follows: what this disk shows; zero: no one moment
	Landing bool      // Run.Point is complete here, and may have landed in part
	Staged  []PointContent
}

// A PointContent is a staged content of a point that is landing.
type PointContent struct {
	Staged
	Hash signature.Hash
}

// The pointSet has all units with points.
type pointSet struct {
	*Core
	all      map[string]*pointUnit
	told     uint64                                   // counts the changes that peers must hear of
	saved    uint64                                   // counts the changes that must be durable
	deferred map[signature.NodeID]signature.Changeset // arrived while a point was being applied
	rereads  map[signature.Path]bool                  // named by Reread, not inspected since
}

func newPointSet(c *Core) *pointSet {
	return &pointSet{
		Core:     c,
		all:      map[string]*pointUnit{},
		deferred: map[signature.NodeID]signature.Changeset{},
		rereads:  map[signature.Path]bool{},
	}
}

type pointUnit struct {
	PointRecord
	told     uint64 // points.told, as of the last change of Run
	runsHere bool
	paused   bool      // no landing begins: the unit is being claimed
	passed   bool      // something newer than the point is listed, so it cannot land any more
	waiting  time.Time // since when a point could have come, and none did
	progress *progress // of the landing, also while its contents are being synced
}

func (u *pointUnit) latest() PointID { return PointID{u.Run.RunOrder, u.At} }

// loadPoints goes on from the records of an earlier life. They are written before the index is,
// and may be one commit ahead of it.
func (pt *pointSet) load(all []PointRecord) {
	for _, r := range all {
		u := pt.ensure(r.Run.Unit, r.Run.Running)
		if u == nil {
			continue
		}
		u.PointRecord = r
		if r.Run.Node == pt.cfg.Self.Node {
			if !pt.known.CoversAll(r.Run.Point) { // its seqs will name other changes
				u.Run.Point, u.Run.Running = nil, true
			}
			u.runsHere = u.Run.Running
		}
		u.passed = pt.beyondPoint(u)
		if r.Landing {
			pt.resumeApply(u)
		}
		pt.tellRun(u)
	}
}

// pointUnit finds or makes the state of a unit. It is nil for a name that is no unit here, and
// where too many are remembered. One that has stopped gives way to one that is running.
func (pt *pointSet) ensure(name string, running bool) *pointUnit {
	u := pt.all[name]
	if u != nil || !pt.inUnit(unitFolder(name), name) {
		return u
	}
	if len(pt.all) >= maxUnits {
		all := pt.sorted()
		i := slices.IndexFunc(all, func(o *pointUnit) bool { return !o.Run.Running && !o.Follows && !o.runsHere })
		if i < 0 || !running {
			return nil
		}
		delete(pt.all, all[i].Run.Unit)
	}
	u = &pointUnit{PointRecord: PointRecord{Run: signature.Run{Unit: name}}}
	pt.all[name] = u
	return u
}

// pointUnitOf returns the state of the unit that p lies in, if there is one.
func (pt *pointSet) at(p signature.Path) *pointUnit {
	if len(pt.all) == 0 {
		return nil
	}
	if name, ok := pt.cfg.Unit(p); ok {
		return pt.all[name]
	}
	return nil
}

// pointUnits returns all by name.
func (pt *pointSet) sorted() (all []*pointUnit) {
	for _, name := range slices.Sorted(maps.Keys(pt.all)) {
		all = append(all, pt.all[name])
	}
	return all
}

// followed returns those that follow, by name. It is asked at every step, and most do not.
func (pt *pointSet) followed() (all []*pointUnit) {
	for _, u := range pt.all {
		if u.Follows {
			all = append(all, u)
		}
	}
	slices.SortFunc(all, func(a, b *pointUnit) int { return strings.Compare(a.Run.Unit, b.Run.Unit) })
	return all
}

// Points is what must be durable of points before the index is.
func (c *Core) Points() (all []PointRecord) {
	for _, u := range c.points.sorted() {
		all = append(all, u.PointRecord)
	}
	return all
}

// PointsChanged grows whenever Points has changed.
func (c *Core) PointsChanged() uint64 { return c.points.saved }

func (pt *pointSet) save(fx *Effects) {
	pt.saved++
	fx.Save = true
}

func (pt *pointSet) started(now time.Time, ev Started, fx *Effects) {
	u := pt.ensure(ev.Unit, true)
	if u == nil || u.runsHere {
		return
	}
	if !pt.cfg.Leased { // else the beginning of the term has done that
		pt.startFromPoint(now, u, fx)
	}
	u.runsHere = true
	if !ev.Fresh {
		now = time.Time{}
	}
	pt.announce(u, now, ev.Interval, fx)
}

func (pt *pointSet) made(now time.Time, ev PointMade, fx *Effects) {
	if u := pt.ensure(ev.Unit, true); u != nil {
		u.runsHere = true
		pt.announce(u, now.Add(-ev.Age), ev.Interval, fx)
	}
}

func (pt *pointSet) stopped(now time.Time, ev Stopped, fx *Effects) {
	u := pt.all[ev.Unit]
	if u == nil || !u.runsHere {
		return
	}
	if u.runsHere = false; u.Run.Node == pt.cfg.Self.Node {
		pt.announce(u, now, u.Run.Interval, fx)
	}
}

// takeRun ends another node's run of a unit whose term begins here: a point counts only in the
// term in which it was made.
func (pt *pointSet) takeRun(now time.Time, name string, fx *Effects) {
	u := pt.all[name]
	if u == nil || u.Run.Node == pt.cfg.Self.Node || !u.paused { // a term that goes on after a restart may be over
		return
	}
	pt.startFromPoint(now, u, fx)
	if u.runsHere {
		now = time.Time{}
	}
	pt.announce(u, now, u.Run.Interval, fx)
}

// announce tells the others whether a unit runs here. Unless at is zero, what is listed of it
// now is a point of that time.
func (pt *pointSet) announce(u *pointUnit, at time.Time, interval time.Duration, fx *Effects) {
	name := u.Run.Unit
	if u.Run.Node != pt.cfg.Self.Node && !pt.mayTakeRun(u) {
		return
	}
	// A node that knows this seq has heard the announcement.
	pt.announceSeq(fx)
	order := signature.RunOrder{Epoch: max(u.Run.Epoch, pt.units.terms[name].since), Round: min(u.Run.Round+1, signature.MaxSeq)}
	run := signature.Run{Unit: name, Node: pt.cfg.Self.Node, RunOrder: order, Running: u.runsHere, Interval: interval}
	if split, _ := pt.SplitWaits(name); !at.IsZero() && split == "" {
		run.Point = pt.known.Clone()
	}
	u.PointRecord, u.progress = PointRecord{Run: run, At: at}, nil
	pt.pending.requeueUnblocked()
	pt.tellRun(u)
	pt.save(fx)
}

// mayTakeRun tells whether this node may replace the run of another one. In a tree with leases
// that takes a term which is not known to be over.
func (pt *pointSet) mayTakeRun(u *pointUnit) bool {
	t, held := pt.units.terms[u.Run.Unit]
	s := pt.units.splits[u.Run.Unit]
	won := s != nil && s.verdict.Winner == pt.cfg.Self.Node && s.verdict.Epoch >= u.Run.Epoch
	return !pt.cfg.Leased || held && (t.alone || t.since >= u.Run.Epoch || won)
}

// tellRun has the next cut to each peer carry the run of a unit.
func (pt *pointSet) tellRun(u *pointUnit) {
	pt.told++
	u.told = pt.told
}

// runs is what a cut says of points to a peer that was told of so many changes.
func (pt *pointSet) runs(now time.Time, told uint64) (all []signature.Run) {
	for _, u := range pt.sorted() {
		if r := u.Run; r.Round > 0 && u.told > told {
			if r.Age = 0; len(r.Point) > 0 {
				r.Age = now.Sub(u.At)
			}
			all = append(all, r)
		}
	}
	return all
}

func (pt *pointSet) reread(ev Reread) {
	var files []signature.Record
	pt.ix.Ascend(unitFolder(ev.Unit), func(r signature.Record) bool {
		if r.OnDisk.Type == signature.File && r.Stat.CTime >= ev.Since && !pt.skipsInspection(r) && (ev.Trusted == nil || !ev.Trusted(r.Stat)) {
			files = append(files, r)
		}
		return true
	})
	for _, r := range files {
		r.Stat.Inspected = 0
		pt.ix.Put(r)
		pt.inspector.dirty.by(r.Path, time.Time{})
		pt.rereads[r.Path] = true
	}
}

// Rereading tells whether a file of a unit has not been looked at since a Reread named it.
func (c *Core) Rereading(name string) bool {
	for p := range c.points.rereads {
		if c.inUnit(p, name) && (c.inspector.dirty.has(p) || c.inspector.running[p] > 0) {
			return true
		}
	}
	return false
}
