package replica

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/clsync/clsync/signature"
)

// A node may win a split with a variant that has gone with its disk. Its empty branch would take the unit from all nodes,
// so it passes the verdict on.

// lacksUnit reports whether other nodes have a unit of which this disk has nothing, although it was neither deleted nor claimed
// here. Where a restart has left no trace of that, the answer is the one that keeps the data.
func (us *unitSet) lacksUnit(name string, records []signature.Record) bool {
	if us.leases[name].claimed {
		return false
	}
	if folder := unitFolder(name); folder != "" {
		r := us.get(folder)
		return isLive(r) && r.Applied.Version.Dot.IsZero() && us.absent(name)
	}
	deletedHere := func(r signature.Record) bool { return r.Applied.Version.Dot.Actor == us.cfg.Self }
	return slices.ContainsFunc(records, isLive) && us.absent(name) && !slices.ContainsFunc(records, deletedHere)
}

// cedeVerdict makes a verdict for another node, or waits until it can. It returns false if no node is left.
func (us *unitSet) cedeVerdict(now time.Time, u *splitUnit, fx *Effects) bool {
	heirs := us.heirs(u)
	if len(heirs) == 0 {
		return false
	}
	if !us.inspector.scannedTree || anyWithin(us.inspector.running, unitFolder(u.name)) {
		u.why = beingScanned // the unit may have been made just before a crash
		return true
	}
	ready := slices.DeleteFunc(heirs, func(id signature.NodeID) bool { return !u.party(id) && us.peers.connected[id] == nil }) // it may be receive-only
	if len(ready) == 0 {
		u.why = "its disk has nothing of the unit, and no other server is connected"
		return true
	}
	winner := slices.MaxFunc(ready, func(a, b signature.NodeID) int { return cmp.Compare(u.lastTermOf(a), u.lastTermOf(b)) })
	us.decided(now, Decided{Unit: u.name, Case: caseOfUnit(u), Winner: winner, Why: "the variant that had won is gone with its disk"}, fx)
	return true
}

// heirs lists the nodes that may win instead of this one, parties first. Each node wins a case once, so that empty disks
// do not pass it back and forth.
func (us *unitSet) heirs(u *splitUnit) (ids []signature.NodeID) {
	for _, p := range u.split.Parties {
		ids = append(ids, p.Actor.Node)
	}
	ids = append(ids, slices.SortedFunc(maps.Keys(us.peers.members), signature.NodeID.Compare)...)
	return slices.DeleteFunc(ids, func(id signature.NodeID) bool {
		p := us.peers.connected[id]
		hasWon := slices.ContainsFunc(u.history, func(d signature.Decision) bool { return d.Case == u.verdict.Case && d.Winner == id })
		return id == us.cfg.Self.Node || hasWon || us.peers.removed[id] || p != nil && p.receiveOnly
	})
}

// lastTermOf returns the greatest epoch of a node's divergences.
func (u *splitUnit) lastTermOf(id signature.NodeID) (epoch uint64) {
	for k, m := range u.divergences {
		if k.actor.Node == id {
			epoch = max(epoch, m.epoch)
		}
	}
	return epoch
}
