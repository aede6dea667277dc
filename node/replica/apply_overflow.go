package replica

import (
	"slices"

	"github.com/clsync/clsync/signature"
)

// A batch is chosen from all ready paths. If a peer has deleted or renamed a million at once, that would take
// quadratic time. So when a batch leaves more than a window of them, they are parked in the order in which batches
// take them, and each batch requeues enough for the next.

// An overflow has those paths. One that was requeued meanwhile is still listed, but not marked.
type overflow struct {
	changes  []signature.Path // taken from the first, so that folders come before their children
	removals []signature.Path // taken from the last
}

func (o *overflow) len() int { return len(o.changes) + len(o.removals) }

// overflows reports whether p is parked in the overflow.
func (pe *pendingSet) overflows(p signature.Path) bool {
	d := pe.all[p]
	return d != nil && d.overflows
}

// prepareNext bounds what the batch after b must go through, and gives it enough to do.
func (ap *applier) prepareNext(b *batch) {
	if len(b.ready)-len(b.tasks) > ap.cfg.Window {
		o := &ap.overflow
		for _, p := range b.ready {
			if !ap.pending.ready[p] || b.made[p] != signature.Unknown { // one that the batch has parked waits for something else
				continue
			}
			ap.pending.park(p)
			d := ap.pending.all[p]
			if d.overflows = true; d.typ == signature.Absent {
				o.removals = append(o.removals, p)
			} else {
				o.changes = append(o.changes, p)
			}
		}
	}
	ap.requeueOverflow(ap.batchSize())
}

// requeueOverflow requeues the next n changes and the next n removals.
func (ap *applier) requeueOverflow(n int) {
	o := &ap.overflow
	changes, removals := min(n, len(o.changes)), max(0, len(o.removals)-n)
	for _, p := range slices.Concat(o.changes[:changes], o.removals[removals:]) {
		if ap.pending.overflows(p) {
			ap.pending.requeue(p)
		}
	}
	if o.changes, o.removals = o.changes[changes:], o.removals[:removals]; o.len() == 0 {
		*o = overflow{} // frees the arrays
	}
}
