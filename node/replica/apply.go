package replica

import (
	"slices"
	"time"

	"github.com/clsync/clsync/signature"
)

// applyBatch bounds the paths in one apply. Removals may add as many again, and so may paths that
// were passed over: batches go by name, and a late one would otherwise wait for the end of a join.
// So may paths that take over a replaced content. Express paths have some more room.
const (
	applyBatch    = 2048
	maxPassedOver = 3
)

// The applier turns pending paths into batches of changes to the disk, and handles their results.
type applier struct {
	*Core
	pipeline
	active   map[signature.Path]bool // what the batches under way may change, with the folders
	inSwap   map[signature.Path]bool // likewise for the swap, which runs beside them; nil: there is none
	uses     map[signature.Path]use
	overflow overflow
}

func newApplier(c *Core) *applier {
	return &applier{Core: c, active: map[signature.Path]bool{}, uses: map[signature.Path]use{}}
}

// reserved reports whether a batch or the swap may change p. It is neither inspected nor served meanwhile.
func (ap *applier) reserved(p signature.Path) bool { return ap.active[p] || ap.inSwap[p] }

// batchSize is applyBatch, or less in tests with a small window.
func (ap *applier) batchSize() int { return min(applyBatch, 2*ap.cfg.Window) }

// plan makes the next batch from the pending paths that can be applied now.
func (ap *applier) plan(now time.Time, fx *Effects, wake *wakeup) {
	if ap.renames.waiting != nil || len(ap.active) > 0 && !ap.mayFollow() || len(ap.pending.ready)+ap.overflow.len() == 0 || ap.inspector.inFirstScan(now, wake) {
		return
	}
	b := newBatch(ap.Core, ap.lead)
	b.ready = ap.readyPaths(now, b, fx, wake)
	if ap.awaitsContent(now, b.ready, wake) {
		return
	}
	b.admit = func(p signature.Path) bool {
		return (ap.pending.overflows(p) || ap.pending.unshelve(p) && ap.pending.all[p] != nil) && !ap.mustWait(now, p, wake)
	}
	tasks := ap.makeBatch(b)
	ap.fetcher.copyBeside(b.copies, fx)
	if ap.displace(b.leftovers, fx); len(b.leftovers) > 0 {
		wake.by(now)
	}
	if len(tasks) == 0 && len(ap.active) == 0 && ap.overflow.len() > 0 {
		ap.requeueOverflow(ap.overflow.len()) // the ready paths may wait for any of it
		wake.by(now)
	}
	if len(tasks) == 0 || !ap.enqueue(tasks) {
		return
	}
	ap.prepareNext(b)
	for i := range tasks {
		ap.reserve(tasks[i].Path)
		ap.inspector.countRelinking(&tasks[i], 1)
		if parent, ok := tasks[i].Path.Parent(); ok {
			ap.reserve(parent) // our apply changes its mtime
		}
	}
	ap.echo.writeJournal(tasks, fx)
	fx.Apply, fx.Save = tasks, true
	ap.count.Applies += uint64(len(tasks))
}

// contentWait is enough to stage a content that came with its changeset.
const contentWait = 5 * time.Millisecond

// awaitsContent reports whether a batch would only have folders, while small contents are about to arrive.
// A new file changes its folder too, and would otherwise wait for that batch and cost a second one.
func (ap *applier) awaitsContent(now time.Time, ready []signature.Path, wake *wakeup) bool {
	if ap.cfg.Eager || len(ready) == 0 || ap.pending.lacking[Small].Len()+len(ap.fetcher.running) == 0 {
		return false
	}
	var due wakeup
	for _, p := range ready {
		d := ap.pending.all[p]
		if d == nil || d.typ != signature.Folder || d.since.After(now) || now.Sub(d.since) >= contentWait {
			return false
		}
		due.by(d.since.Add(contentWait))
	}
	wake.by(due.at)
	return true
}

// readyPaths returns the pending paths that need a task and may have one now, sorted.
func (ap *applier) readyPaths(now time.Time, b *batch, fx *Effects, wake *wakeup) []signature.Path {
	ready := make([]signature.Path, 0, len(ap.pending.ready))
	for p := range ap.pending.ready {
		if b.made[p] == signature.Unknown && !ap.mustWait(now, p, wake) {
			ready = append(ready, p)
		}
	}
	slices.Sort(ready)
	return slices.DeleteFunc(ready, func(p signature.Path) bool {
		if ap.adopt(now, p, fx, wake) { // touches no disk, so a blocked unit allows it
			return true
		}
		if d := ap.pending.all[p]; d != nil && d.same && ap.echo.linkUnresolved(p) {
			return true
		}
		return ap.pending.parkIfBlocked(p)
	})
}

// mustWait goes through the reasons why a pending path cannot be applied yet. A path that is
// parked here is requeued by the machine that it waits for.
func (ap *applier) mustWait(now time.Time, p signature.Path, wake *wakeup) bool {
	switch d := ap.pending.all[p]; {
	case ap.units.isBeingSwapped(p): // even what the disk has now is about to go
		ap.pending.parkIfBlocked(p)
	case len(ap.pending.retry) > 0 && ap.isMountPoint(p, ap.pending.retry[p].err):
		ap.used(now, p)
		ap.pending.review(p)
	case ap.echo.unresolved(p): // an inspection comes first
	case ap.brake.stops(d.stake):
		ap.brake.park(p)
	case d.needsVersion || ap.recorder.blocksApply(p, d):
		ap.pending.park(p)
	case !d.same && ap.pending.parkIfBlocked(p):
	case ap.pending.backsOff(now, p, wake):
	case ap.inspector.neverInspected(p): // an inspection comes first
	case d.content && !d.same && !ap.fetcher.isStaged(p, d) && !ap.fetcher.hasInterim(p, d) && ap.links.groups[d.group].len() == 0 && !ap.pending.hasLocalSource(p, d):
		ap.pending.park(p) // the content must be fetched
	default:
		return false
	}
	return true
}

// makeBatch orders the tasks: folders before their children, removals last and from the bottom up.
// A task may depend on an earlier one of the batch.
func (ap *applier) makeBatch(b *batch) []ApplyTask {
	size := ap.batchSize()
	b.tasks = make([]ApplyTask, 0, min(len(b.ready), size))
	var removals []signature.Path
	passes := func(d *pendingPath) bool { return d != nil && d.express && len(b.tasks) < 2*size+size/4 }
	for _, p := range b.ready {
		d := ap.pending.all[p]
		if d != nil && len(b.tasks) >= size && !passes(d) {
			if d.passedOver++; d.passedOver <= maxPassedOver || len(b.tasks) >= 2*size {
				continue
			}
		}
		if d != nil && d.typ == signature.Absent {
			removals = append(removals, p)
			continue
		}
		r := ap.get(p)
		if t, ok := ap.targetOf(r); ok && t.Sig.Exists() {
			b.add(r, t)
		}
	}
	for i := 0; i < len(b.tasks) && len(b.tasks) < 3*size; i++ {
		b.handOn(b.tasks[i])
	}
	for _, t := range b.tasks { // a delete goes with its move
		if t.Source == FromMove {
			removals = append(removals, t.Name)
		}
	}
	slices.Sort(removals)
	b.cutShort = len(b.tasks) >= size || len(ap.overflow.changes) > 0
	clear(b.heirs) // it is only now known which paths have a task
	for _, p := range slices.Backward(slices.Compact(removals)) {
		if len(b.tasks) >= 2*size && !b.moved[p] && !passes(ap.pending.all[p]) {
			continue
		}
		r := ap.get(p)
		if t, ok := ap.targetOf(r); ok {
			b.remove(r, t)
		}
	}
	return b.tasks
}

// adopt marks the target as applied if the disk already has it, as after a verdict or when a node
// joins with a copy. This happens before any task is planned, so that a new link finds its mates.
func (ap *applier) adopt(now time.Time, p signature.Path, fx *Effects, wake *wakeup) bool {
	if d := ap.pending.all[p]; d == nil || !d.same {
		return false
	}
	r := ap.get(p)
	t, ok := ap.targetOf(r)
	if !ok || r.Applied.Form == signature.Nothing || r.Applied.Form == signature.Local || r.OnDisk != t.Sig {
		return false
	}
	stat := r.Stat
	stat.Links = max(stat.Links, 2) // our own apply may have made a link since the stat was taken
	if t.Sig.Linkable() && !ap.links.linkedRight(r, t, stat) {
		return false
	}
	r.Applied = signature.Applied{Version: t.Version, Form: t.Form}
	ap.put(r)
	ap.headsDue, fx.Save = true, true
	if ap.conflicts.open[p] != nil || ap.points.at(p) != nil {
		wake.by(now) // the conflict or point waited for this
	}
	return true
}

// adoptEarly is adopt in the middle of a large merge, once the window is full. Two trees that were filled alike before
// they met would otherwise have all their paths pending at once. It leaves alone what the rest of the step may
// have a say in: folders, hard links, conflicts, and units that have a state.
func (ap *applier) adoptEarly(now time.Time, p signature.Path, fx *Effects) {
	if !ap.pending.shelf.open || len(ap.pending.all) <= ap.cfg.Window || ap.inspector.firstScan.running {
		return
	}
	d := ap.pending.all[p]
	if d == nil || !d.same || d.typ == signature.Folder || d.group != d.dot || ap.get(p).Stat.Links != 1 {
		return
	}
	var wake wakeup // the applier's own turn follows in this step
	if !ap.reserved(p) && ap.conflicts.open[p] == nil && ap.units.at(p) == nil && ap.points.at(p) == nil && !ap.mustWait(now, p, &wake) {
		ap.adopt(now, p, fx, &wake)
	}
}
