package replica

import (
	"time"

	"github.com/clsync/clsync/signature"
)

// Without leases, a run does what a term does with them: each change in it diverges from all other members. So the last
// changes of a node that dies do not mix with those of the node that takes over, however soon either happens (I9).

const endsRun = "ran here when the daemon ended, and is being scanned"

// runsUnleased reports whether a unit runs here with points and without leases. After a restart that holds until its
// last changes are recorded.
func (pt *pointSet) runsUnleased(name string) bool {
	u := pt.all[name]
	return u != nil && u.runsHere && !pt.cfg.Leased
}

// mayHaveUnrecordedRun reports whether the disk may have changes of a run that no scan has found yet.
func (pt *pointSet) mayHaveUnrecordedRun(name string) bool {
	return pt.idleSteps == 0 && pt.runsUnleased(name)
}

// splitFromOtherRun records a split if a change was just recorded in a run, on a disk that lacks changes which diverge
// from this node. The vectors do not show that if those arrived before the change was found.
func (pt *pointSet) splitFromOtherRun(now time.Time, p signature.Path, fx *Effects) {
	if pt.cfg.Leased || len(pt.all) == 0 {
		return
	}
	name, _ := pt.cfg.Unit(p)
	if s := pt.units.splits[name]; s != nil && pt.runsUnleased(name) {
		pt.units.splitFromUnapplied(now, s, func(divergence) bool { return true }, fx)
	}
}
