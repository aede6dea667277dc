package replica

import (
	"maps"
	"slices"
	"time"

	"github.com/clsync/clsync/signature"
)

// A node whose memory is gone joins: it learns from every member before it may author.
// Until then it takes in and lands what the others list, and holds what its disk shows
// already of it; what else stands there is no version yet. A node that never knew of
// another has nobody to learn from.

// JoinAlone: an operator lets a joining node author, though some members were not heard.
type JoinAlone struct{}

func (JoinAlone) event() {}

// Anyone, in Start.Join, stands for the others where none is known: the registry was lost
// as well. It is over once something was learned from each node that was there by then.
var Anyone signature.NodeID

// Joining lists the nodes from which this one has still to learn, in order.
func (c *Core) Joining() []signature.NodeID {
	return slices.SortedFunc(maps.Keys(c.recorder.join), signature.NodeID.Compare)
}

// learned takes in that all that a node knew is known here now, or need not be.
func (rc *recorder) learned(now time.Time, id signature.NodeID) {
	if _, waits := rc.join[id]; !waits {
		return
	}
	delete(rc.join, id)
	if delete(rc.join, Anyone); len(rc.join) == 0 {
		rc.joined(now)
	}
}

// met has a node waited for that comes while it is not known who the others are.
func (rc *recorder) met(id signature.NodeID) {
	if rc.join[Anyone] {
		rc.join[id] = true
	}
}

// teachesNothing takes in that a node does not have the tree, or is no member any more.
func (rc *recorder) stopWaitingFor(now time.Time, id signature.NodeID) {
	if _, waits := rc.join[id]; !waits {
		return
	}
	if delete(rc.join, id); len(rc.join) == 0 {
		rc.joined(now)
	}
}

// joined looks again at all that no version could be made of.
func (rc *recorder) joined(now time.Time) {
	clear(rc.join)
	for p := range rc.postponed {
		rc.inspector.markDirty(p, now)
	}
}

// disown forgets what this node has made beyond what others are known to have had of it:
// its index was put back, and other changes may bear these names. What the disk shows of
// that is looked at, and made anew under other names.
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
			if r.Versions = slices.DeleteFunc(slices.Clone(r.Versions), twice); twice(r.Applied.Version) {
				r.Applied, r.OnDisk, r.Stat = signature.Applied{}, signature.Signature{}, signature.Stat{}
			}
			rc.ix.Put(r)
			rc.inspector.dirty.by(r.Path, time.Time{})
		}
		rc.known[a] = min(seq, rc.known[a])
		if rc.pruner.pruned[a] > seq {
			rc.pruner.pruned[a] = seq
		}
		for _, name := range slices.Sorted(maps.Keys(rc.units.splits)) {
			rc.units.disown(rc.units.splits[name], a, seq)
		}
	}
}
