package replica

import (
	"time"

	"github.com/clsync/clsync/signature"
)

// The pruner drops tombstones that nobody needs any more.
type pruner struct {
	*Core
	pruned signature.VersionVector
	pass   prunePass
}

func newPruner(c *Core, s Start) *pruner {
	return &pruner{Core: c, pruned: s.Pruned.Clone(), pass: prunePass{due: true, all: true}}
}

const (
	pruneBatch    = 2000                   // tombstones looked at in one step
	pruneRest     = 100 * time.Millisecond // between two passes at least,
	prunePause    = 20 * time.Microsecond  // and for each that was looked at
	pruneAllEvery = 10 * time.Minute       // between two over all of them, while anything moves
)

// A reaping is one pass over tombstones: over those that have come within the front since
// the last one, and over all of them at the start, when a member has left, and now and
// then for what none of that brings up.
type prunePass struct {
	due     bool // something has moved since the last pass began
	all     bool // the next pass is over all
	running bool
	whole   bool                    // this one is
	at      signature.Path          // of a whole one: the last that was looked at
	from    signature.VersionVector // of another: what the front was, and how far the pass has got
	front   signature.VersionVector // what all have landed
	later   map[signature.Path]bool
	visited int
	next    time.Time // when the next pass may begin
	passed  time.Time // when the last one over all began
}

// Pruned is what is dropped: the dots of tombstones. The caller must not change it.
func (c *Core) Pruned() signature.VersionVector { return c.pruner.pruned }

// planReap drops the tombstones that all have landed.
func (pr *pruner) plan(now time.Time, wake *wakeup) {
	joins := len(pr.recorder.join) > 0
	pr.peers.confirmReports(now)
	if joins && len(pr.recorder.join) == 0 {
		wake.by(now) // what no version could be made of is looked at again
	}
	r := &pr.pass
	r.due = r.due || pr.headsDue // what we have landed has moved
	if !r.running {
		if !r.due {
			return
		}
		if r.next.After(now) {
			wake.by(r.next)
			return
		}
		if r.due = false; !pr.beginPass(now) {
			return
		}
	}
	var batch []signature.Path
	if r.whole {
		pr.ix.Tombstones(r.at, func(p signature.Path) bool {
			batch = append(batch, p)
			return len(batch) < pruneBatch
		})
		r.running = len(batch) == pruneBatch
	} else {
		batch, r.running = pr.nextBatch()
	}
	for _, p := range batch {
		r.at = p
		pr.prune(p)
	}
	if r.running {
		wake.by(now)
		return
	}
	r.next = now.Add(max(pruneRest, time.Duration(r.visited)*prunePause))
	if r.due {
		wake.by(r.next)
	}
}

// beginReap begins a pass, if any tombstone may go by it.
func (pr *pruner) beginPass(now time.Time) bool {
	r := &pr.pass
	if pr.peers.hasUndeclaredAuthor() {
		return false
	}
	front := pr.pending.applied()
	if !pr.peers.allDeclared() {
		clear(front)
	}
	for _, k := range pr.peers.members {
		for a, seq := range front {
			if !withoutMembers {
				front[a] = min(seq, k[a])
			}
		}
	}
	pr.units.pruneDivergences(front)
	r.all = r.all || now.Sub(r.passed) > pruneAllEvery
	if !r.all && len(r.later) == 0 && r.front.CoversAll(front) {
		return false
	}
	r.from, r.front, r.visited = r.front, front, 0
	r.whole, r.all, r.running = r.all, false, true
	if r.whole {
		r.at, r.passed, r.later = "", now, nil
	}
	return true
}

// within goes through what has come within the front since the last pass, and what could
// not go then, a batch at a time.
func (pr *pruner) nextBatch() (batch []signature.Path, more bool) {
	r := &pr.pass
	for p := range r.later {
		batch = append(batch, p)
	}
	r.later = nil
	n := 0
	for _, a := range r.front.Actors() {
		if r.from[a] >= r.front[a] {
			continue
		}
		since := pr.known.Clone()
		since[a] = r.from[a]
		next := r.front[a]
		pr.ix.Since(since, func(rec signature.Record) bool {
			seq := leastOf(rec, a, r.from[a])
			if seq > r.front[a] {
				return false
			}
			if n == pruneBatch {
				next, more = seq-1, true
				return false
			}
			n++
			if !isLive(rec) {
				batch = append(batch, rec.Path)
			}
			return true
		})
		r.from[a] = next
		if more {
			break
		}
	}
	r.visited += n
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
func (pr *pruner) prune(p signature.Path) {
	for more := true; more; p, more = p.Parent() {
		r := pr.get(p)
		if len(r.Versions) == 0 {
			continue // what is above it may have waited for the same
		}
		if isLive(r) || !pr.withinFront(r.Versions) || pr.hasVersionsBeneath(p) {
			return // a change of the path, the front, or what goes beneath it brings it up again
		}
		if r.OnDisk.Exists() || pr.busyWith(p) || !pr.stillApplied(r.Versions) {
			pr.putOff(p)
			return
		}
		for _, v := range r.Versions {
			pr.pruned[v.Dot.Actor] = max(pr.pruned[v.Dot.Actor], v.Dot.Seq)
		}
		r.Versions = nil
		pr.put(r)
		pr.count.TombstonesDropped++
		for _, q := range pr.peers.connected {
			q.cmp.compared = q.cmp.compared && q.known.CoversAll(pr.pruned)
		}
	}
}

// putOff has a tombstone looked at in the next pass.
func (pr *pruner) putOff(p signature.Path) {
	r := &pr.pass
	if len(r.later) >= pruneBatch {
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

func (pr *pruner) busyWith(p signature.Path) bool {
	return pr.pending.all[p] != nil || pr.applier.active[p] || pr.inspector.running[p] > 0 || pr.conflicts.open[p] != nil
}

// withinFront tells whether all had landed these versions when the pass began.
func (pr *pruner) withinFront(vs []signature.Version) bool {
	return coversVersions(pr.pass.front, vs)
}

// allLanded tells whether all members still have.
func (pr *pruner) stillApplied(vs []signature.Version) bool {
	if !pr.peers.allDeclared() {
		return false
	}
	for _, k := range pr.peers.members {
		// What has gone into the floor they have landed, too: one whose word is older may
		// show a folder for the sake of what has gone since.
		if !k.CoversAll(pr.pruned) && !withoutLatestClaim {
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

// covered tells whether a peer may be given our knowledge by an ordinary cut.
func (pr *pruner) covered(p *peer) bool {
	return p.cmp.compared || p.known.CoversAll(pr.pruned) || withoutFloor
}

// sink takes over a peer's floor, with its knowledge.
func (pr *pruner) mergePruned(pruned signature.VersionVector) {
	if !pr.pruned.Join(pruned) {
		return
	}
	for _, p := range pr.peers.connected {
		p.cmp.compared = p.cmp.compared && p.known.CoversAll(pr.pruned)
	}
}
