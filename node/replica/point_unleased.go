package replica

import (
	"time"

	"github.com/clsync/clsync/signature"
)

// Without leases, a run does what a term does with them: each change in it diverges from all other members. A node that
// dies has lost nobody, yet its last changes must not mix with those of the node that takes over (I9).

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
	s := pt.units.splits[name]
	if s == nil || s.unsettled() || !pt.runsUnleased(name) || !pt.pending.anyIn(name) {
		return
	}
	diverged := signature.VersionVector{}
	for k, m := range s.divergences {
		if k.unreachable == pt.cfg.Self.Node {
			diverged[k.actor] = m.seq
		}
	}
	if len(diverged) == 0 {
		return
	}
	base := map[signature.Actor]uint64{}
	for q, d := range pt.pending.allIn(name) {
		r := pt.get(q)
		for _, v := range r.Versions {
			// An applied version is pending too while only a part of a local change is recorded, such as its folder's deletion.
			lacks := diverged.Covers(v.Dot) && !replaces(r.Applied, v) && pt.units.changesDisk(q, d)
			if was, ok := base[v.Dot.Actor]; lacks && (!ok || v.Dot.Seq <= was) {
				base[v.Dot.Actor] = v.Dot.Seq - 1
			}
		}
	}
	pt.units.splitFromBases(now, s, base, fx)
}
