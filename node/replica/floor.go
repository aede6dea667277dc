package replica

import (
	"time"

	"github.com/clsync/clsync/signature"
)

// A tombstone is kept until every member has landed it, and everything listed beneath
// it is gone. Its dot then goes into the floor. Knowledge above a floor is only given
// to who knows the floor too, or has been compared with: its stale listing would
// otherwise stay for ever, covered by a knowledge that no record explains any more.
//
// Members are the nodes that have ever told of this tree. Who they are decides when a
// tombstone goes, and nothing else: a node that is not among them, or has forgotten
// what it had landed, does not cover the floor. While a node was met that has not said
// whether it has the tree, or is known by its changes alone, as others have told of them,
// none goes here.

// NodeRemoved: a node is no member of this tree any more, by an operator's word.
type NodeRemoved struct{ ID signature.NodeID }

func (NodeRemoved) event() {}

const (
	reapBatch = 2000                   // tombstones looked at in one step
	reapRest  = 100 * time.Millisecond // between two passes at least,
	reapPause = 20 * time.Microsecond  // and for each that was looked at
	reapAll   = 10 * time.Minute       // between two over all of them, while anything moves
)

// A claim is what a head says its node has landed, knowing what. It counts once we
// know as much: what else it lists beneath a tombstone, we list then too.
type claim struct{ known, landed signature.VersionVector }

// A reaping is one pass over tombstones: over those that have come within the front since
// the last one, and over all of them at the start, when a member has left, and now and
// then for what none of that brings up.
type reaping struct {
	due    bool // something has moved since the last pass began
	all    bool // the next pass is over all
	going  bool
	whole  bool                    // this one is
	at     signature.Path          // of a whole one: the last that was looked at
	from   signature.VersionVector // of another: what the front was, and how far the pass has got
	front  signature.VersionVector // what all have landed
	later  map[signature.Path]bool
	seen   int
	next   time.Time // when the next pass may begin
	passed time.Time // when the last one over all began
}

// Pruned is what is dropped: the dots of tombstones. The caller must not change it.
func (c *Core) Pruned() signature.VersionVector { return c.floor }

// Members returns what each member is known to have landed. The caller must not
// change it.
func (c *Core) Members() map[signature.NodeID]signature.VersionVector { return c.members }

// claims takes in a head's claim of what is landed.
func (c *Core) claims(p *peer, known, landed signature.VersionVector) {
	p.claimed[1] = &claim{known.Clone(), landed.Clone()}
	if p.claimed[0] == nil {
		p.claimed[0], p.claimed[1] = p.claimed[1], nil
	}
}

// believe takes over the claims that count by now.
func (c *Core) believe(now time.Time) {
	for _, id := range sortedPeers(c.peers) {
		p := c.peers[id]
		for p.claimed[0] != nil && (c.knowledge.CoversAll(p.claimed[0].known) || withoutClaimOrder) {
			c.learned(now, id)
			// The latest counts alone: what an earlier one says may be undone, by another
			// life, or since what is beneath an implied folder has gone. Joined to nothing,
			// since names of actors without a change do not count: what is kept of a
			// member never names more actors than we know.
			k := signature.VersionVector{}
			k.Join(p.claimed[0].landed)
			if was, known := c.members[id]; !known || !was.Equal(k) || withoutLatestClaim {
				if withoutLatestClaim {
					k.Join(was)
				}
				c.members[id], c.reap.due = k, true
			}
			p.claimed[0], p.claimed[1] = p.claimed[1], nil
		}
	}
}

// planReap drops the tombstones that all have landed.
func (c *Core) planReap(now time.Time, wake *wakeup) {
	joins := len(c.join) > 0
	c.believe(now)
	if joins && len(c.join) == 0 {
		wake.by(now) // what no version could be made of is looked at again
	}
	r := &c.reap
	r.due = r.due || c.headsDue // what we have landed has moved
	if !r.going {
		if !r.due {
			return
		}
		if r.next.After(now) {
			wake.by(r.next)
			return
		}
		if r.due = false; !c.beginReap(now) {
			return
		}
	}
	var batch []signature.Path
	if r.whole {
		c.ix.Tombstones(r.at, func(p signature.Path) bool {
			batch = append(batch, p)
			return len(batch) < reapBatch
		})
		r.going = len(batch) == reapBatch
	} else {
		batch, r.going = c.within()
	}
	for _, p := range batch {
		r.at = p
		c.bury(p)
	}
	if r.going {
		wake.by(now)
		return
	}
	r.next = now.Add(max(reapRest, time.Duration(r.seen)*reapPause))
	if r.due {
		wake.by(r.next)
	}
}

// beginReap begins a pass, if any tombstone may go by it.
func (c *Core) beginReap(now time.Time) bool {
	r := &c.reap
	if c.hearsay() {
		return false
	}
	front := c.landed()
	if !c.allTold() {
		clear(front)
	}
	for _, k := range c.members {
		for a, seq := range front {
			if !withoutMembers {
				front[a] = min(seq, k[a])
			}
		}
	}
	c.reapMarks(front)
	r.all = r.all || now.Sub(r.passed) > reapAll
	if !r.all && len(r.later) == 0 && r.front.CoversAll(front) {
		return false
	}
	r.from, r.front, r.seen = r.front, front, 0
	r.whole, r.all, r.going = r.all, false, true
	if r.whole {
		r.at, r.passed, r.later = "", now, nil
	}
	return true
}

// hearsay tells whether a change is known of a node that has never told us of the tree
// itself, nor left it: nobody can say what that has landed.
func (c *Core) hearsay() bool {
	for a := range c.knowledge {
		if a.Node != c.cfg.Self.Node && c.silent(a.Node) && !withoutHearsay {
			return true
		}
	}
	return false
}

// silent tells whether a node has said neither that it has the tree nor that it has not.
func (c *Core) silent(id signature.NodeID) bool {
	_, member := c.members[id]
	return !member && !c.left[id]
}

// allTold tells whether no node was met that is silent. One that is has landed nothing, for
// all we know.
func (c *Core) allTold() bool {
	for id := range c.others {
		if c.silent(id) && !withoutAcquaintance {
			return false
		}
	}
	return true
}

// within goes through what has come within the front since the last pass, and what could
// not go then, a batch at a time.
func (c *Core) within() (batch []signature.Path, more bool) {
	r := &c.reap
	for p := range r.later {
		batch = append(batch, p)
	}
	r.later = nil
	n := 0
	for _, a := range r.front.Actors() {
		if r.from[a] >= r.front[a] {
			continue
		}
		since := c.knowledge.Clone()
		since[a] = r.from[a]
		next := r.front[a]
		c.ix.Since(since, func(rec signature.Record) bool {
			seq := leastOf(rec, a, r.from[a])
			if seq > r.front[a] {
				return false
			}
			if n == reapBatch {
				next, more = seq-1, true
				return false
			}
			n++
			if !listedAlive(rec) {
				batch = append(batch, rec.Path)
			}
			return true
		})
		r.from[a] = next
		if more {
			break
		}
	}
	r.seen += n
	return batch, more
}

// leastOf is the least seq beyond from under which an actor's versions are listed.
func leastOf(r signature.Record, a signature.Actor, from uint64) uint64 {
	least := uint64(signature.MaxSeq)
	for _, v := range r.Versions {
		if v.Dot.Actor == a && v.Dot.Seq > from {
			least = min(least, v.Dot.Seq)
		}
	}
	return least
}

// bury drops what a path lists if it lists nothing but tombstones that all have
// landed. Its folder may follow.
func (c *Core) bury(p signature.Path) {
	for more := true; more; p, more = p.Parent() {
		r := c.get(p)
		if len(r.Versions) == 0 {
			continue // what is above it may have waited for the same
		}
		if listedAlive(r) || !c.withinFront(r.Versions) || c.listsBeneath(p) {
			return // a change of the path, the front, or what goes beneath it brings it up again
		}
		if r.OnDisk.Exists() || c.busyWith(p) || !c.allLanded(r.Versions) {
			c.putOff(p)
			return
		}
		for _, v := range r.Versions {
			c.floor[v.Dot.Actor] = max(c.floor[v.Dot.Actor], v.Dot.Seq)
		}
		r.Versions = nil
		c.put(r)
		c.count.TombstonesDropped++
		for _, q := range c.peers {
			q.cmp.compared = q.cmp.compared && q.known.CoversAll(c.floor)
		}
	}
}

// putOff has a tombstone looked at in the next pass.
func (c *Core) putOff(p signature.Path) {
	r := &c.reap
	if len(r.later) >= reapBatch {
		r.all, r.later = true, nil
	}
	if r.all {
		return
	}
	if r.later == nil {
		r.later = map[signature.Path]bool{}
	}
	r.later[p] = true
}

func (c *Core) busyWith(p signature.Path) bool {
	return c.pending.all[p] != nil || c.applying[p] || c.looking[p] > 0 || c.conflicts[p] != nil
}

// withinFront tells whether all had landed these versions when the pass began.
func (c *Core) withinFront(vs []signature.Version) bool {
	return coversListed(c.reap.front, vs)
}

// allLanded tells whether all members still have.
func (c *Core) allLanded(vs []signature.Version) bool {
	if !c.allTold() {
		return false
	}
	for _, k := range c.members {
		// What has gone into the floor they have landed, too: one whose word is older may
		// show a folder for the sake of what has gone since.
		if !k.CoversAll(c.floor) && !withoutLatestClaim {
			return false
		}
		for _, v := range vs {
			if !k.Covers(v.Dot) && !withoutMembers {
				return false
			}
		}
	}
	return true
}

// listsBeneath tells whether anything is listed beneath p, alive or not.
func (c *Core) listsBeneath(p signature.Path) bool {
	found := false
	c.ix.Ascend(p, func(r signature.Record) bool {
		found = len(r.Versions) > 0 && !withoutOutliving
		return !found
	})
	return found
}

// leave takes a member out, and what it has claimed while it was one.
func (c *Core) leave(id signature.NodeID) {
	if p := c.peers[id]; p != nil {
		p.claimed = [2]*claim{}
	}
	c.unmark(id)
	delete(c.late, id)
	c.left[id], c.reap.due = true, true
	if _, was := c.members[id]; was {
		delete(c.members, id)
		c.reap.due, c.reap.all = true, true
	}
}

// covered tells whether a peer may be given our knowledge by an ordinary cut.
func (c *Core) covered(p *peer) bool {
	return p.cmp.compared || p.known.CoversAll(c.floor) || withoutFloor
}

// sink takes over a peer's floor, with its knowledge.
func (c *Core) sink(floor signature.VersionVector) {
	if !c.floor.Join(floor) {
		return
	}
	for _, p := range c.peers {
		p.cmp.compared = p.cmp.compared && p.known.CoversAll(c.floor)
	}
}

func cloneMembers(m map[signature.NodeID]signature.VersionVector) map[signature.NodeID]signature.VersionVector {
	out := make(map[signature.NodeID]signature.VersionVector, len(m))
	for id, k := range m {
		out[id] = k.Clone()
	}
	return out
}
