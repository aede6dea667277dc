package replica

import (
	"maps"
	"slices"
	"time"

	"github.com/clsync/clsync/signature"
)

// A node that has lost its index joins: it must learn what every member knows before it may make
// versions. Until then it merges and applies as usual, and adopts what its disk already has.
// Everything else on the disk is postponed. A node that never knew another has nobody to wait for.

// JoinAlone: an operator lets a joining node author, though some members were not heard.
type JoinAlone struct{}

func (JoinAlone) event() {}

// Anyone in Start.Join stands for unknown members, when the registry was lost too. The join then
// ends once we have learned from every node that connected meanwhile.
var Anyone signature.NodeID

// Joining lists the nodes from which this one has still to learn, in order.
func (c *Core) Joining() []signature.NodeID {
	return slices.SortedFunc(maps.Keys(c.recorder.join), signature.NodeID.Compare)
}

// learned notes that we now know everything that a node knew.
func (rc *recorder) learned(now time.Time, id signature.NodeID, wake *wakeup) {
	if _, waits := rc.join[id]; !waits {
		return
	}
	delete(rc.join, id)
	if delete(rc.join, Anyone); len(rc.join) == 0 {
		rc.joined(now)
		wake.by(now) // the inspector has had its turn in this step
	}
}

// met makes the join wait for a node that connects while the members are unknown.
func (rc *recorder) met(id signature.NodeID) {
	if rc.join[Anyone] {
		rc.join[id] = true
	}
}

// stopWaitingFor is called for a node that does not have the tree or was removed.
func (rc *recorder) stopWaitingFor(now time.Time, id signature.NodeID) {
	if _, waits := rc.join[id]; !waits {
		return
	}
	if delete(rc.join, id); len(rc.join) == 0 {
		rc.joined(now)
	}
}

// joined ends the join and inspects the postponed paths again.
func (rc *recorder) joined(now time.Time) {
	clear(rc.join)
	for p := range rc.postponed.paths {
		rc.inspector.markDirty(p, now)
	}
}

// disown forgets the versions of our earlier actors beyond upTo. The index was rolled back, so
// their dots may name other changes elsewhere. The paths are inspected and recorded under new dots.
func (rc *recorder) disown(upTo signature.VersionVector) {
	for a, seq := range upTo {
		since := rc.known.Clone()
		since[a] = seq
		twice := func(v signature.Version) bool { return v.Dot.Actor == a && v.Dot.Seq > seq }
		var rs []signature.Record
		rc.ix.Since(since, func(r signature.Record) bool {
			rs = append(rs, r)
			return true
		})
		for _, r := range rs {
			rc.links.leaveCrowds(r)
			if r.Versions = slices.DeleteFunc(slices.Clone(r.Versions), twice); twice(r.Applied.Version) {
				r.Applied, r.OnDisk, r.Stat = signature.Applied{}, signature.Signature{}, signature.Stat{}
			}
			rc.write(r)
			rc.links.classify(r)
			rc.inspector.markDirtyNow(r.Path)
		}
		rc.known[a] = min(seq, rc.known[a])
		if rc.pruner.pruned[a] > seq {
			rc.pruner.pruned[a] = seq
		}
		for _, u := range rc.units.byName {
			rc.units.disown(u, a, seq)
		}
	}
}
