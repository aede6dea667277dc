package replica

import (
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/clsync/clsync/signature"
)

// Points. A database survives a power cut because its disk has the state of one moment. A copy
// whose files are applied one by one does not. So the node that runs a unit regularly makes the
// unit's versions those of one moment, a point, and the others go from point to point:
//
//  1. Before it records the first change, the node announces that it runs the unit. Announcements
//     (signature.Run) travel inside changesets, so no change can overtake one.
//  2. The others fetch changes at once and keep them in staging (point_follow.go).
//  3. The node announces a point as a version vector, and records nothing newer for a while.
//  4. A node that has all contents of the point applies it (point_apply.go).
//
// This file is the side of the node that runs the unit.

type (
	// Started: a unit with points runs here. Fresh: no change was recorded since it started, so its
	// versions may be its first point (point_unfrozen.go).
	Started struct {
		Unit     string
		Fresh    bool
		Interval time.Duration
	}
	// PointMade: the versions of a unit that runs here are its state of Age ago.
	PointMade struct {
		Unit          string
		Age, Interval time.Duration
	}
	// Stopped: the unit makes no more points here. Its versions are its last one.
	Stopped struct{ Unit string }
	// Reread: read those files again whose ctime is not before Since, even if their stat is
	// unchanged. A write through a shared mapping need not change the stat.
	Reread struct {
		Since int64
		Among func() []signature.Path
	}
	// ReadDeferred: a unit is about to be frozen. Inspect its deferred files now, and let Rereading wait for
	// those and for the inspections under way.
	ReadDeferred struct{ Unit string }
)

func (Started) event()      {}
func (PointMade) event()    {}
func (Stopped) event()      {}
func (Reread) event()       {}
func (ReadDeferred) event() {}

// A PointID names a point. The zero one is none.
type PointID struct {
	signature.RunOrder
	At time.Time // by the clock of this node
}

// A PointRecord is the durable state of a unit with points.
type PointRecord struct {
	Run      signature.Run
	At       time.Time // of Run.Point
	Follows  bool      // the unit runs elsewhere, or its last point is not applied
	OnDisk   PointID   // if Follows: the point on this disk; zero: the copy is inconsistent
	Applying bool      // Run.Point is fully staged and being applied
	Staged   []PointContent
	// Revision is not stored. Within one Core it names the Run, so that the owner need not encode that again.
	Revision uint64
}

// A PointContent is a staged content of a point that is being applied.
type PointContent struct {
	Staged
	Hash signature.Hash
}

// The pointSet announces the points of units that run here, and follows those of the others.
type pointSet struct {
	*Core
	all      map[string]*pointUnit
	told     uint64                                   // counts the changes that peers must hear of
	saved    uint64                                   // counts the changes that must be durable
	deferred map[signature.NodeID]signature.Changeset // arrived while a point was being applied
	rereads  map[signature.Path]bool                  // a freeze awaits their next inspection; true if that is for Reread

	marked      time.Time               // as in Start
	forgotten   map[string]forgottenRun // by unit
	lastChanges map[string]lastChange   // by unit
	idleSteps   uint64                  // see noteIdle
}

func newPointSet(c *Core, marked time.Time) *pointSet {
	return &pointSet{
		Core:     c,
		all:      map[string]*pointUnit{},
		deferred: map[signature.NodeID]signature.Changeset{},
		rereads:  map[signature.Path]bool{},

		marked:      marked,
		forgotten:   map[string]forgottenRun{},
		lastChanges: map[string]lastChange{},
	}
}

type pointUnit struct {
	PointRecord
	covered  uint64 // the Revision whose point the known vector was found to cover
	runsHere bool
	paused   bool               // see PausePoints
	passed   bool               // the index is beyond the point, which cannot be applied any more
	unsynced signature.RunOrder // the last point whose contents could not be made durable
	waiting  time.Time          // since when a point could have come, and none did
	progress *progress          // while a point is being synced or applied
	lacking  signature.Path     // the hard link that last kept a point from being complete; it spares a search through all

	// These spare beyondPoint a search through the changes of all other units.
	bound   signature.VersionVector // covers all versions in the unit; nil: not known
	changed signature.Path          // the last path that raised it
}

func (u *pointUnit) latest() PointID { return PointID{u.Run.RunOrder, u.At} }

// load continues from saved records. They are written before the index, and may be one commit ahead of it.
func (pt *pointSet) load(all []PointRecord) {
	for _, r := range all {
		u := pt.ensure(r.Run.Unit, r.Run.Running)
		if u == nil {
			continue
		}
		u.PointRecord = r
		pt.tellRun(u)
		if r.Run.Node == pt.cfg.Self.Node {
			if !pt.known.CoversAll(r.Run.Point) { // its seqs will name other changes
				u.Run.Point, u.Run.Running = nil, true
			}
			u.runsHere = u.Run.Running
		}
		u.passed = pt.beyondPoint(u)
		if r.Applying {
			pt.resumeApply(u)
		}
	}
}

// ensure finds or makes the state of a unit. It is nil for a name that is no unit here, and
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
	u = &pointUnit{Run: signature.Run{Unit: name}}
	pt.all[name] = u
	return u
}

// at returns the state of the unit that p lies in, if there is one.
func (pt *pointSet) at(p signature.Path) *pointUnit {
	if len(pt.all) == 0 {
		return nil
	}
	if name, ok := pt.cfg.Unit(p); ok {
		return pt.all[name]
	}
	return nil
}

// sorted returns all units by name.
func (pt *pointSet) sorted() (all []*pointUnit) {
	for _, name := range slices.Sorted(maps.Keys(pt.all)) {
		all = append(all, pt.all[name])
	}
	return all
}

// followed returns the followed units by name. It runs at every step, so it sorts only those.
func (pt *pointSet) followed() (all []*pointUnit) {
	for _, u := range pt.all {
		if u.Follows {
			all = append(all, u)
		}
	}
	slices.SortFunc(all, func(a, b *pointUnit) int { return strings.Compare(a.Run.Unit, b.Run.Unit) })
	return all
}

// Points returns what must be saved for Start.Points, before the index is.
func (c *Core) Points() (all []PointRecord) {
	for _, u := range c.points.sorted() {
		if !c.points.hasForgotten(u.Run.Unit) {
			all = append(all, u.PointRecord)
		}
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
	if !ev.Fresh || pt.partlyRecorded(ev.Unit) {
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
	} else {
		pt.pending.requeueUnblocked(ev.Unit)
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

// announce tells the peers whether a unit runs here. Unless at is zero, its current versions are a
// point of that time.
func (pt *pointSet) announce(u *pointUnit, at time.Time, interval time.Duration, fx *Effects) {
	name := u.Run.Unit
	if u.Run.Node != pt.cfg.Self.Node && !pt.mayTakeRun(u) {
		return
	}
	if pt.hasForgotten(name) && !pt.cfg.Leased { // endForgotten announces it, once the disk has been compared
		return
	}
	delete(pt.forgotten, name)
	// A node that knows this seq has heard the announcement.
	pt.newDot(fx)
	order := signature.RunOrder{Epoch: max(u.Run.Epoch, pt.units.leases[name].term.since), Round: min(u.Run.Round+1, signature.MaxSeq)}
	run := signature.Run{Unit: name, Node: pt.cfg.Self.Node, RunOrder: order, Running: u.runsHere, Interval: interval}
	if split, _ := pt.SplitWaits(name); !at.IsZero() && split == "" {
		run.Point = pt.known.Clone()
	}
	u.PointRecord, u.progress = PointRecord{Run: run, At: at}, nil
	pt.tellRun(u)
	pt.pending.requeueUnblocked(name)
	pt.save(fx)
}

// mayTakeRun reports whether this node may replace the run of another one. In a tree with leases
// that takes a term which is not known to be over.
func (pt *pointSet) mayTakeRun(u *pointUnit) bool {
	t, held := pt.units.heldTerm(u.Run.Unit)
	s := pt.units.splits[u.Run.Unit]
	won := s != nil && s.verdict.Winner == pt.cfg.Self.Node && s.verdict.Epoch >= u.Run.Epoch
	return !pt.cfg.Leased || held && (t.alone || t.since >= u.Run.Epoch || won)
}

// tellRun makes the next changeset to each peer carry the run of a unit. It must follow each change of the run at once.
func (pt *pointSet) tellRun(u *pointUnit) {
	pt.told++
	u.Revision = pt.told
}

// runs returns the runs that changed since pointSet.told had the given value.
func (pt *pointSet) runs(now time.Time, told uint64) (all []signature.Run) {
	for _, u := range pt.sorted() {
		if r := u.Run; r.Round > 0 && u.Revision > told {
			if r.Age = 0; len(r.Point) > 0 {
				r.Age = now.Sub(u.At)
			}
			all = append(all, r)
		}
	}
	return all
}

// versionGap returns the least time between the versions of a file that keeps changing. In a unit that runs here,
// peers show only those of a point. The others just keep a point from having to carry all changes at once.
func (pt *pointSet) versionGap(p signature.Path) time.Duration {
	if u := pt.at(p); u != nil && u.runsHere && !pt.peers.anyFirstRelease() {
		return min(u.Run.Interval/4, MaxChanging)
	}
	return 0
}
