package replica

import (
	"maps"
	"slices"
	"time"

	"github.com/clsync/clsync/signature"
)

// A node may return without its index, and hear that a unit still runs on it. The peers' versions of that unit are then
// beyond its last point, and mix moments. If the node simply announced the end of the run, they would give up that point.
// So it first lets one whole copy win a split: its own if it has the disk on which the unit ran, or the newest point if it has none.

const waitsForCopy = "ran here before the index was lost, and waits for the scan and the other nodes"

// PointFound answers Effects.FindPoint. Node has the newest point of the unit; zero: no node has one.
type PointFound struct {
	Unit string
	Node signature.NodeID
}

func (PointFound) event() {}

// A forgottenRun is a run of this node that only its peers knew of. It is not stored, since they tell it again.
type forgottenRun struct{ asked bool }

// FindsPoint reports whether Effects.FindPoint still needs its answer.
func (c *Core) FindsPoint(name string) bool { return c.points.forgotten[name].asked }

// AwaitedCopies lists the units for which FindsPoint is true, by name.
func (c *Core) AwaitedCopies() []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(c.points.forgotten)), func(name string) bool { return !c.FindsPoint(name) })
}

func (pt *pointSet) hasForgotten(name string) bool {
	_, is := pt.forgotten[name]
	return is
}

// forgetsRun reports whether a run of this node, of which a peer tells, was lost with the index. unknown says that the
// index had no run of the unit. The first scan may have noticed a start by then. With leases, that is left to reclaim.
func (pt *pointSet) forgetsRun(u *pointUnit, unknown bool) bool {
	if u.runsHere {
		return !pt.cfg.Leased && pt.units.newIndex
	}
	return unknown
}

// planForgotten ends the forgotten runs, or asks where the last point of one is.
func (pt *pointSet) planForgotten(now time.Time, fx *Effects) {
	if len(pt.forgotten) == 0 || pt.inspector.firstScan.running {
		return
	}
	for _, name := range slices.Sorted(maps.Keys(pt.forgotten)) {
		switch u, absent := pt.all[name], pt.units.absent(name); {
		case pt.cfg.ReceiveOnly || !absent && (pt.units.leases[name].live || !pt.ranOnThisDisk(u)):
			pt.endForgotten(now, u, signature.NodeID{}, "", fx)
		case !pt.recorder.mayAuthor() || pt.forgotten[name].asked:
		case absent:
			pt.forgotten[name] = forgottenRun{asked: true}
			fx.FindPoint = append(fx.FindPoint, name)
		case !pt.units.diskIsIndexed(name):
		case pt.units.differsFromPeers(name):
			pt.endForgotten(now, u, pt.cfg.Self.Node, "the unit ran on its disk, whose index was lost", fx)
		default:
			pt.endForgotten(now, u, signature.NodeID{}, "", fx)
		}
	}
}

// markSlack covers the pause between two watermarks, and the time that a point takes.
const markSlack = 30 * time.Second

// ranOnThisDisk reports whether the disk was last marked about when the run ended. That of a backup was marked
// earlier, or later if it was restored without its times.
func (pt *pointSet) ranOnThisDisk(u *pointUnit) bool {
	return pt.marked.After(u.At.Add(-markSlack)) && pt.marked.Before(u.At.Add(u.Run.Interval+markSlack))
}

func (pt *pointSet) found(now time.Time, ev PointFound, fx *Effects) {
	if pt.hasForgotten(ev.Unit) { // otherwise it runs again, here or elsewhere
		pt.endForgotten(now, pt.all[ev.Unit], ev.Node, "it has the last point, and the disk on which the unit ran is gone", fx)
	}
}

// endForgotten announces the end of a run, or that it goes on. The verdict, unless winner is zero, travels in the same changeset.
func (pt *pointSet) endForgotten(now time.Time, u *pointUnit, winner signature.NodeID, why string, fx *Effects) {
	if name := u.Run.Unit; !winner.IsZero() && !pt.units.noRoomFor(name) {
		pt.units.declareWinner(now, pt.units.ensure(name), winner, why, fx)
	}
	delete(pt.forgotten, u.Run.Unit)
	pt.announce(u, time.Time{}, u.Run.Interval, fx)
}
