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

// Anyone, in Start.Join, stands for the others where none is known: the registry was lost
// as well. It is over once something was learned from each node that was there by then.
var Anyone signature.NodeID

// A likeness is what was listed first for a path when a look found that something else
// stands there.
type targetID struct {
	dot signature.Dot
	typ signature.Type
}

func (JoinAlone) event() {}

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

// unlike notes that what stands at a path is not what is listed first, if anything is,
// and that no version can be made of it before the join has ended.
func (rc *recorder) postpone(p signature.Path) {
	var l targetID
	if d := rc.pending.all[p]; d != nil {
		l = targetID{d.dot, d.typ}
	}
	rc.postponed[p] = l
}

// standsOther tells whether something else stands at a pending path, so that nothing can
// land there. Where it was not compared with what is wanted now, a look is asked for.
func (rc *recorder) blocksApply(p signature.Path, d *pendingPath) bool {
	was, other := rc.postponed[p]
	if is := (targetID{d.dot, d.typ}); other && was != is {
		rc.postponed[p] = is
		rc.inspector.request(p)
	}
	return other
}

// seenAgain forgets what an earlier look found at a path.
func (rc *recorder) forgetPostponed(p signature.Path) {
	if _, other := rc.postponed[p]; other {
		delete(rc.postponed, p)
		rc.pending.requeue(p)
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

// disownUnit has what this node has said of a unit by such dots be said by new ones: it
// was lost with nothing that the disk shows. A line is made anew from that.
func (us *unitSet) disown(u *splitUnit, a signature.Actor, seq uint64) {
	var fx Effects // who tells the heads saves as well
	twice := func(d signature.Dot) bool { return d.Actor == a && d.Seq > seq }
	for k, m := range maps.Clone(u.divergences) {
		if k.actor == a && m.announced > seq {
			delete(u.divergences, k)
			anew := us.announceSeq(&fx)
			u.diverge(divergenceKey{us.cfg.Self, k.unreachable}, divergence{anew, anew, m.epoch, m.alone})
		}
	}
	if found := u.split.Found; found[a] > seq {
		delete(found, a)
		found[us.cfg.Self] = us.announceSeq(&fx)
	}
	for i, p := range u.split.Parties {
		if p.Actor == a {
			u.split.Parties[i].Base = min(p.Base, seq)
			if len(u.split.Parties) < signature.MaxParties && !slices.ContainsFunc(u.split.Parties, func(q signature.Party) bool { return q.Actor == us.cfg.Self }) {
				u.split.Parties = append(u.split.Parties, signature.Party{Actor: us.cfg.Self})
			}
		}
	}
	slices.SortFunc(u.split.Parties, func(p, q signature.Party) int { return p.Actor.Compare(q.Actor) })
	said := u.history
	u.history = slices.DeleteFunc(slices.Clone(said), func(d signature.Decision) bool { return twice(d.Dot) })
	if was := u.verdict.Dot; twice(was) {
		u.verdict.Dot = signature.Dot{Actor: us.cfg.Self, Seq: us.announceSeq(&fx)}
		for _, d := range said {
			if d.Dot == was {
				d.Dot = u.verdict.Dot
				u.remember(d)
			}
		}
	}
	if twice(u.verdict.Branch) {
		u.verdict.Branch = signature.Dot{}
	}
	if twice(u.branch) {
		u.branch = signature.Dot{}
	}
}

// mayAuthor tells whether versions may be made here.
func (rc *recorder) mayAuthor() bool {
	return !rc.cfg.ReceiveOnly && (len(rc.join) == 0 || withoutLearning)
}
