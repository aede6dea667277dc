package replica

import (
	"maps"
	"slices"
	"time"

	"github.com/clsync/clsync/signature"
)

// A node whose daemon does not run is apart from all others, and cannot note that. So after such an absence, the changes
// that it has not sent and those that its first scan finds diverge from all members (I9). Terms do that where there are leases.
//
// WINDOW: it is forgotten if the daemon is restarted quickly before that scan has ended.

const afterAbsence = "may have been changed while the daemon did not run, and is being scanned"

// An absence lasts for each unit until the changes that the first scan has found there are recorded.
type absence struct {
	unscanned bool
	left      map[string][]signature.Path // by unit: what that scan has left to inspect
}

// newAbsence leaves out an index that does not know its disk. It cannot tell what was changed.
func newAbsence(cfg Config, s Start) absence {
	known := !s.Unscanned && s.Mismatch == signature.Mismatch{}
	return absence{unscanned: s.Absent && known && !cfg.Leased && !cfg.ReceiveOnly}
}

func (a *absence) lasts(unit string) bool { return a.unscanned || a.left[unit] != nil }

// divergeUnsent runs before the first event. A reboot begins a new actor, so the changes of earlier ones count too.
func (us *unitSet) divergeUnsent(fx *Effects) {
	if !us.absence.unscanned {
		return
	}
	for _, id := range sortedPeers(us.peers.members) {
		us.divergeSince(id, us.peers.members[id], func(a signature.Actor) bool { return a.Node == us.cfg.Self.Node }, fx)
	}
}

// noteAbsentChange is called for a local change that has just got the latest seq. The vectors show no split if the
// other side's changes arrived before it was found.
func (us *unitSet) noteAbsentChange(now time.Time, p signature.Path, seq uint64, fx *Effects) {
	if !us.absence.unscanned && len(us.absence.left) == 0 {
		return
	}
	name, ok := us.cfg.Unit(p)
	if !ok || !us.absence.lasts(name) || us.noRoomFor(name) {
		return
	}
	u := us.ensure(name)
	us.divergeFromAll(name, divergence{seq: seq, announced: seq, epoch: us.epochWithoutTerm(u)})
	us.splitFromUnapplied(now, u, func(divergence) bool { return true }, fx)
}

// maySplitByAbsence reports whether a unit has diverged from this node, and may have changes here that are not found yet.
func (us *unitSet) maySplitByAbsence(name string) bool {
	if u := us.splits[name]; u != nil && us.absence.lasts(name) {
		for k := range u.divergences {
			if k.unreachable == us.cfg.Self.Node {
				return true
			}
		}
	}
	return false
}

// endAbsence lets each unit go on by itself, since a neighbour's files may take long to read.
func (us *unitSet) endAbsence() {
	a, in := &us.absence, us.inspector
	if a.unscanned && in.scannedTree {
		a.unscanned, a.left = false, in.uninspectedByUnit()
		for _, u := range us.byName {
			us.pending.requeueUnblocked(u.name)
		}
	}
	for name, paths := range a.left {
		if i := slices.IndexFunc(paths, in.isUninspected); i >= 0 {
			a.left[name] = paths[i:]
			continue
		}
		delete(a.left, name)
		us.pending.requeueUnblocked(name)
	}
}

func (in *inspector) uninspectedByUnit() map[string][]signature.Path {
	all := slices.Collect(maps.Keys(in.dirty.at))
	all = slices.AppendSeq(slices.AppendSeq(all, maps.Keys(in.running)), maps.Keys(in.vanished))
	slices.Sort(all)
	units := map[string][]signature.Path{}
	for _, p := range all {
		if name, ok := in.cfg.Unit(p); ok {
			units[name] = append(units[name], p)
		}
	}
	return units
}

// isUninspected reports whether p may have a change, and none was recorded lately. A path that cannot be read
// does not count, since it may wait for ever.
func (in *inspector) isUninspected(p signature.Path) bool {
	_, recorded := in.hot[p]
	return !recorded && (in.IsOutstanding(p) || in.dirty.has(p) && !in.isUnreadable(p))
}
