package replica

import (
	"time"

	"github.com/clsync/clsync/signature"
)

// A tombstone is pruned once every member has applied it and nothing beneath it has a version. Its
// dot then goes into the pruned vector. A peer that does not cover that vector must be compared
// before it gets our version vector. Otherwise it would keep deleted versions for ever, since no
// record would tell it of the deletion.
//
// Membership decides only when a tombstone is pruned, not whether that is safe: a node that is no
// member, or has forgotten what it applied, does not cover the pruned vector. Nothing is pruned
// while a node that we have met, or whose changes we know, has not said whether it has the tree.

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
	pruneBatch    = 2000                   // tombstones visited in one step
	pruneGap      = 20 * time.Millisecond  // between two batches, or each event in the queue would wait for one of its own
	pruneRest     = 100 * time.Millisecond // the least pause between two passes
	prunePause    = 20 * time.Microsecond  // the pause per record visited
	unitPause     = 200 * time.Microsecond // the pause per unit with split state, which each pass visits
	pruneYield    = 5 * time.Second        // how long a pass waits for a large batch of changes
	pruneAllEvery = 10 * time.Minute       // between two whole passes, while anything changes
)

// A prunePass visits the tombstones that all members have applied since the last pass. It visits
// all tombstones at the start, after a member was removed, and now and then to catch the rest.
type prunePass struct {
	due     bool // something has changed since the last pass began
	all     bool // the next pass is a whole one
	running bool
	whole   bool                    // this pass visits all tombstones
	at      signature.Path          // how far a whole pass has got
	from    signature.VersionVector // progress of an incremental pass; starts at the last pass's front
	front   signature.VersionVector // what all members had applied when it began
	later   map[signature.Path]bool
	visited int
	pausing bool      // the last step had a batch; only the next one can tell when that ended
	next    time.Time // when the next pass or batch may begin
	yields  time.Time // until when it waits for other work
	passed  time.Time // when the last whole pass began
}

// Pruned covers the dots of pruned tombstones. The caller must not change it.
func (c *Core) Pruned() signature.VersionVector { return c.pruner.pruned }

// request makes a pass due, over all tombstones if whole.
func (pr *pruner) request(whole bool) { pr.pass.due, pr.pass.all = true, pr.pass.all || whole }

// inspected makes a pass due if p was put off, perhaps for this inspection.
func (pr *pruner) inspected(p signature.Path) { pr.pass.due = pr.pass.due || pr.pass.later[p] }

// plan prunes the next batch of tombstones.
func (pr *pruner) plan(now time.Time, fx *Effects, wake *wakeup) {
	r := &pr.pass
	r.due = r.due || pr.headsDue // we may have applied more
	if !r.running && !r.due {
		return
	}
	if r.due && pr.units.anyAlone && pr.peers.allDeclared() && !pr.peers.hasUndeclaredAuthor() {
		pr.units.endAlone(pr.appliedByAll(pr.pending.applied()), fx) // without a pause: the holder may die at any moment
	}
	if r.pausing {
		r.pausing, r.next = false, now.Add(pruneGap)
	}
	if r.next.After(now) {
		wake.by(r.next)
		return
	}
	if !r.running {
		if pr.yields(now, wake) {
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
		if r.running = len(batch) == pruneBatch; r.running {
			r.at = batch[len(batch)-1]
		}
	} else {
		batch, r.running = pr.nextBatch()
	}
	pr.pruneAll(batch)
	if r.pausing = r.running; r.running {
		wake.by(now)
		return
	}
	r.next = now.Add(max(pruneRest, time.Duration(r.visited)*prunePause))
	if r.due {
		wake.by(r.next)
	}
}

// yields reports whether a pass waits because many changes are being inspected or applied.
func (pr *pruner) yields(now time.Time, wake *wakeup) bool {
	r := &pr.pass
	if r.yields.IsZero() {
		r.yields = now.Add(pruneYield)
	}
	if left := r.yields.Sub(now); pr.Backlog()+len(pr.applier.active) > longBacklog && left > 0 && left <= pruneYield {
		wake.by(r.yields)
		return true
	}
	r.yields = time.Time{}
	return false
}

// beginPass begins a pass if it could prune anything.
func (pr *pruner) beginPass(now time.Time) bool {
	r := &pr.pass
	if pr.peers.hasUndeclaredAuthor() {
		return false
	}
	front := pr.pending.applied()
	if !pr.peers.allDeclared() {
		clear(front)
	}
	r.all = r.all || now.Sub(r.passed) > pruneAllEvery
	due := r.all || len(r.later) > 0 || pr.advances(front)
	if !due && len(pr.units.splits) == 0 {
		return false
	}
	front = pr.appliedByAll(front)
	if pr.units.pruneDivergences(front); !due {
		r.next = now.Add(min(pruneRest, time.Duration(len(pr.units.splits))*unitPause))
		return false
	}
	r.from, r.front, r.visited = r.front, front, 0
	r.whole, r.all, r.running = r.all, false, true
	if r.whole {
		r.at, r.passed, r.later = "", now, nil
	}
	return true
}

// appliedByAll lowers what is applied here to what every member has applied.
func (pr *pruner) appliedByAll(front signature.VersionVector) signature.VersionVector {
	for _, k := range pr.peers.members {
		for a, seq := range front {
			front[a] = min(seq, k[a])
		}
	}
	return front
}

// advances reports whether all members have applied a change of k that lies beyond the front.
func (pr *pruner) advances(k signature.VersionVector) bool {
	for a, seq := range k {
		if next := pr.pass.front[a] + 1; seq >= next && pr.peers.allApplied(signature.Dot{Actor: a, Seq: next}) {
			return true
		}
	}
	return false
}

// nextBatch returns the tombstones that were put off, and the next of those that the front has
// passed since the last pass.
func (pr *pruner) nextBatch() (batch []signature.Path, more bool) {
	r := &pr.pass
	for p := range r.later {
		batch = append(batch, p)
	}
	r.later = nil
	if !pr.hasTombstones() { // as in a join, where a million records would be read for nothing
		return batch, false
	}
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

func (pr *pruner) hasTombstones() (has bool) {
	pr.ix.Tombstones("", func(signature.Path) bool {
		has = true
		return false
	})
	return has
}

// leastOf returns the least seq beyond from among an actor's versions in r.
func leastOf(r signature.Record, a signature.Actor, from uint64) uint64 {
	least := uint64(signature.MaxSeq)
	for _, v := range r.Versions {
		if v.Dot.Actor == a && v.Dot.Seq > from {
			least = min(least, v.Dot.Seq)
		}
	}
	return least
}

// pruneAll tries a batch of paths, and the folders above those that have no version afterwards. A folder
// is tried once, after all beneath it: its search for a version passes over all that has just gone.
func (pr *pruner) pruneAll(batch []signature.Path) {
	if len(batch) == 0 {
		return
	}
	// Whole vectors are compared once for a batch. It adds to the pruned vector only what all reports cover.
	current, before := pr.reportsAreCurrent(), pr.count.TombstonesDropped
	left := newPaths()
	for _, p := range batch {
		left.ReplaceOrInsert(p)
	}
	for p, more := left.DeleteMax(); more; p, more = left.DeleteMax() {
		if folder, ok := p.Parent(); pr.prune(p, current) && ok {
			left.ReplaceOrInsert(folder)
		}
	}
	if pr.count.TombstonesDropped > before {
		pr.comparer.expire(pr.pruned)
	}
}

// prune drops the versions of p if they are all tombstones that every member has applied. It reports
// whether p has none left.
func (pr *pruner) prune(p signature.Path, reportsAreCurrent bool) bool {
	r := pr.get(p)
	if len(r.Versions) == 0 {
		return true // a folder above may have waited for the same tombstone
	}
	if isLive(r) || !coversVersions(pr.pass.front, r.Versions) || pr.hasVersionsBeneath(p) {
		return false // visited again when the path or the front changes, or a child is pruned
	}
	if r.OnDisk.Exists() || pr.busyWith(p) || !reportsAreCurrent || !pr.stillApplied(r.Versions) {
		pr.putOff(p)
		return false
	}
	for _, v := range r.Versions {
		pr.pruned[v.Dot.Actor] = max(pr.pruned[v.Dot.Actor], v.Dot.Seq)
	}
	r.Versions = nil
	pr.put(r)
	pr.count.TombstonesDropped++
	return true
}

// putOff leaves a tombstone for the next pass.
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
	return pr.pending.all[p] != nil || pr.applier.reserved(p) || pr.inspector.running[p] > 0 || pr.conflicts.open[p] != nil
}

// reportsAreCurrent tells whether all members have reported, and each report covers what was pruned. If one is
// older, its member may still have a folder that a pruned child implied.
func (pr *pruner) reportsAreCurrent() bool {
	for _, k := range pr.peers.members {
		if !k.CoversAll(pr.pruned) {
			return false
		}
	}
	return pr.peers.allDeclared()
}

// stillApplied reports whether the latest reports of all members cover these versions.
func (pr *pruner) stillApplied(vs []signature.Version) bool {
	for _, k := range pr.peers.members {
		if !coversVersions(k, vs) {
			return false
		}
	}
	return true
}

// mergePruned merges the pruned vector of a changeset.
func (pr *pruner) mergePruned(pruned signature.VersionVector) {
	if pr.pruned.Join(pruned) {
		pr.comparer.expire(pr.pruned)
	}
}
