package replica

import (
	"slices"
	"time"

	"github.com/clsync/clsync/signature"
)

// The applier turns pending paths into batches of changes to the disk, and handles their results.
type applier struct {
	*Core
	active map[signature.Path]bool // what the running batch or swap may change, with the folders
	uses   map[signature.Path]use
}

func newApplier(c *Core) *applier {
	return &applier{Core: c, active: map[signature.Path]bool{}, uses: map[signature.Path]use{}}
}

// plan makes the next batch from the pending paths that can be applied now. One batch runs at a
// time.
func (ap *applier) plan(now time.Time, fx *Effects, wake *wakeup) {
	if len(ap.active) > 0 || len(ap.pending.ready) == 0 || ap.inspector.inFirstScan(now, wake) {
		return
	}
	ready := make([]signature.Path, 0, len(ap.pending.ready))
	for p := range ap.pending.ready {
		if ap.echo.unresolved(p) {
			continue
		}
		d := ap.pending.all[p]
		if ap.brake.stops(d) {
			delete(ap.pending.ready, p)
			ap.brake.braked[p] = true
			continue
		}
		if d.needsVersion || ap.recorder.blocksApply(p, d) {
			delete(ap.pending.ready, p)
			continue
		}
		if _, blocked := ap.units.blocked(p); blocked && !d.same {
			delete(ap.pending.ready, p)
			ap.pending.blocked[p] = true
			continue
		}
		if s, waits := ap.pending.retry[p]; waits && s.at.After(now) {
			wake.by(s.at)
			continue
		}
		if ap.inspector.neverInspected(p) {
			continue // the inspection that is due comes first
		}
		if d.content && !d.same {
			// The content must be staged, be on this disk, or come with a mate.
			if !ap.fetcher.isStaged(p, d) && len(ap.links.groups[d.group]) == 0 && !ap.pending.hasLocalSource(p, d) {
				delete(ap.pending.ready, p)
				continue
			}
		}
		ready = append(ready, p)
	}
	slices.Sort(ready)
	ready = slices.DeleteFunc(ready, func(p signature.Path) bool {
		if ap.adopt(now, p, fx, wake) { // touches no disk, so a blocked unit allows it
			return true
		}
		if d := ap.pending.all[p]; d != nil && d.same && ap.echo.linkUnresolved(p) {
			return true
		}
		_, blocked := ap.units.blocked(p)
		if blocked {
			delete(ap.pending.ready, p)
			ap.pending.blocked[p] = true
		}
		return blocked
	})
	b := batch{c: ap.Core, ready: ready, tasks: make([]ApplyTask, 0, min(len(ready), applyBatch)), made: map[signature.Path]signature.Type{}, moved: map[signature.Path]bool{}, groups: map[signature.Dot]int{}}
	var removals []signature.Path
	for _, p := range ready {
		if len(b.tasks) >= applyBatch {
			if b.moved[p] { // its delete goes with the move
				removals = append(removals, p)
			}
			continue
		}
		r := ap.get(p)
		t, ok := ap.targetOf(r)
		switch {
		case !ok:
		case t.Sig.Type == signature.Absent:
			removals = append(removals, p)
		default:
			b.add(r, t)
		}
	}
	for _, p := range slices.Backward(removals) {
		if len(b.tasks) >= 2*applyBatch && !b.moved[p] {
			continue
		}
		r := ap.get(p)
		if t, ok := ap.targetOf(r); ok {
			b.remove(r, t)
		}
	}
	for _, task := range b.tasks {
		ap.active[task.Path] = true
		if parent, ok := task.Path.Parent(); ok {
			ap.active[parent] = !withoutStirring // our apply changes its mtime
		}
	}
	ap.echo.writeJournal(b.tasks, fx)
	if len(b.tasks) > 0 {
		fx.Apply, fx.Save = b.tasks, true
		ap.count.Applies += uint64(len(b.tasks))
	}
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
	if t.Sig.Linkable() && !ap.links.linkedRight(r, t, stat) && !withoutLinkedAdoption {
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
