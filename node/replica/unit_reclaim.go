package replica

import (
	"time"

	"github.com/clsync/clsync/signature"
)

// A holder may lose its index while the unit runs. The peers then tell it of its own term. What they have must not be
// applied over its disk, and a branch of theirs has not won over it. So it begins a new branch from that disk.

// forgottenTerm returns the epoch of the latest term in s, if that is one of this node and the index knows nothing of it.
// Otherwise it returns 0.
func (us *unitSet) forgottenTerm(u *splitUnit, s signature.UnitState) uint64 {
	self := us.cfg.Self
	if len(us.recorder.join) == 0 && !us.newIndex || !u.branch.IsZero() {
		return 0
	}
	for k := range u.divergences {
		if k.actor.Node == self.Node && k.actor != self { // an index from a backup, whose disk may be as old
			return 0
		}
	}
	var own, others uint64
	for _, m := range s.Divergences {
		if m.Actor.Node != self.Node {
			others = max(others, m.Epoch)
		} else if m.Actor != self {
			own = max(own, m.Epoch)
		}
	}
	if own <= others {
		return 0
	}
	return own
}

// stillHolds reports whether the forgotten term goes on here.
func (us *unitSet) stillHolds(u *splitUnit) bool {
	if u.forgotten == 0 {
		return false
	}
	t, held := us.heldTerm(u.name)
	return held && t.epoch >= u.forgotten
}

// reclaim records a split with the forgotten term as its only party, if the disk differs from what the peers have.
// It waits for the lease to be renewed, which shows that the unit runs. A disk on which nothing runs may be new or old.
func (us *unitSet) reclaim(now time.Time, u *splitUnit, fx *Effects) {
	if !us.leases[u.name].live || !us.recorder.mayAuthor() || !us.diskIsIndexed(u.name) {
		return
	}
	if u.forgotten = 0; us.absent(u.name) || !us.differsFromPeers(u.name) {
		return
	}
	before := u.whyBlocked()
	us.beginTerm(u.name, us.leases[u.name].term, fx)
	us.recordSplit(now, u, []signature.Party{{Actor: us.cfg.Self, Base: us.seq - 1}}, fx)
	us.noticeBlocked(u, before, fx)
}

// diskIsIndexed reports whether the index has what the scan has found in a unit. That is postponed during a join.
func (us *unitSet) diskIsIndexed(name string) bool {
	for p := range us.recorder.postponed.in(name) {
		if _, busy := us.inspector.changing[p]; !busy && !us.pending.retry[p].inspection {
			return false
		}
	}
	return !us.inspector.firstScan.running
}

// differsFromPeers reports whether anything would be applied over a unit's disk, or may be after a conflict.
func (us *unitSet) differsFromPeers(name string) bool {
	u := us.splits[name]
	return u != nil && u.swap || us.pending.anyIn(name) || anyWithin(us.conflicts.open, unitFolder(name))
}
