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
type likeness struct {
	dot signature.Dot
	typ signature.Type
}

func (JoinAlone) event() {}

// Joining lists the nodes from which this one has still to learn, in order.
func (c *Core) Joining() []signature.NodeID {
	return slices.SortedFunc(maps.Keys(c.join), signature.NodeID.Compare)
}

// learned takes in that all that a node knew is known here now, or need not be.
func (c *Core) learned(now time.Time, id signature.NodeID) {
	if _, waits := c.join[id]; !waits {
		return
	}
	delete(c.join, id)
	if delete(c.join, Anyone); len(c.join) == 0 {
		c.joined(now)
	}
}

// met has a node waited for that comes while it is not known who the others are.
func (c *Core) met(id signature.NodeID) {
	if c.join[Anyone] {
		c.join[id] = true
	}
}

// teachesNothing takes in that a node does not have the tree, or is no member any more.
func (c *Core) teachesNothing(now time.Time, id signature.NodeID) {
	if _, waits := c.join[id]; !waits {
		return
	}
	if delete(c.join, id); len(c.join) == 0 {
		c.joined(now)
	}
}

// joined looks again at all that no version could be made of.
func (c *Core) joined(now time.Time) {
	clear(c.join)
	for p := range c.unborn {
		c.soil(p, now)
	}
}

// unlike notes that what stands at a path is not what is listed first, if anything is,
// and that no version can be made of it before the join has ended.
func (c *Core) unlike(p signature.Path) {
	var l likeness
	if d := c.pending.all[p]; d != nil {
		l = likeness{d.dot, d.typ}
	}
	c.unborn[p] = l
}

// standsOther tells whether something else stands at a pending path, so that nothing can
// land there. Where it was not compared with what is wanted now, a look is asked for.
func (c *Core) standsOther(p signature.Path, d *pend) bool {
	was, other := c.unborn[p]
	if is := (likeness{d.dot, d.typ}); other && was != is {
		c.unborn[p] = is
		c.lookSoon(p)
	}
	return other
}

// seenAgain forgets what an earlier look found at a path.
func (c *Core) seenAgain(p signature.Path) {
	if _, other := c.unborn[p]; other {
		delete(c.unborn, p)
		c.pending.stir(p)
	}
}

// disown forgets what this node has made beyond what others are known to have had of it:
// its index was put back, and other changes may bear these names. What the disk shows of
// that is looked at, and made anew under other names.
func (c *Core) disown(upTo signature.VersionVector) {
	for a, seq := range upTo {
		since := c.knowledge.Clone()
		since[a] = seq
		twice := func(v signature.Version) bool { return v.Dot.Actor == a && v.Dot.Seq > seq }
		var rs []signature.Record
		c.ix.Since(since, func(r signature.Record) bool {
			rs = append(rs, r)
			return true
		})
		for _, r := range rs {
			if r.Versions = slices.DeleteFunc(slices.Clone(r.Versions), twice); twice(r.Applied.Version) {
				r.Applied, r.OnDisk, r.Stat = signature.Applied{}, signature.Signature{}, signature.Stat{}
			}
			c.ix.Put(r)
			c.dirty.by(r.Path, time.Time{})
		}
		c.knowledge[a] = min(seq, c.knowledge[a])
		if c.floor[a] > seq {
			c.floor[a] = seq
		}
		for _, name := range slices.Sorted(maps.Keys(c.units)) {
			c.disownUnit(c.units[name], a, seq)
		}
	}
}

// disownUnit has what this node has said of a unit by such dots be said by new ones: it
// was lost with nothing that the disk shows. A line is made anew from that.
func (c *Core) disownUnit(u *splitUnit, a signature.Actor, seq uint64) {
	var fx Effects // who tells the heads saves as well
	twice := func(d signature.Dot) bool { return d.Actor == a && d.Seq > seq }
	for k, m := range maps.Clone(u.marks) {
		if k.actor == a && m.told > seq {
			delete(u.marks, k)
			anew := c.spend(&fx)
			u.markAs(markKey{c.cfg.Self, k.lost}, markSeq{anew, anew, m.epoch, m.alone})
		}
	}
	if found := u.split.Found; found[a] > seq {
		delete(found, a)
		found[c.cfg.Self] = c.spend(&fx)
	}
	for i, p := range u.split.Parties {
		if p.Actor == a {
			u.split.Parties[i].Base = min(p.Base, seq)
			if len(u.split.Parties) < signature.MaxParties && !slices.ContainsFunc(u.split.Parties, func(q signature.Party) bool { return q.Actor == c.cfg.Self }) {
				u.split.Parties = append(u.split.Parties, signature.Party{Actor: c.cfg.Self})
			}
		}
	}
	slices.SortFunc(u.split.Parties, func(p, q signature.Party) int { return p.Actor.Compare(q.Actor) })
	said := u.history
	u.history = slices.DeleteFunc(slices.Clone(said), func(d signature.Decision) bool { return twice(d.Dot) })
	if was := u.verdict.Dot; twice(was) {
		u.verdict.Dot = signature.Dot{Actor: c.cfg.Self, Seq: c.spend(&fx)}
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
	if twice(u.line) {
		u.line = signature.Dot{}
	}
}

// mayAuthor tells whether versions may be made here.
func (c *Core) mayAuthor() bool { return !c.cfg.ReceiveOnly && (len(c.join) == 0 || withoutLearning) }
