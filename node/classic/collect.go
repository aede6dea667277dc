package classic

import (
	"iter"
	"maps"
	"time"

	"github.com/clsync/clsync/node/classic/handler"
	"github.com/clsync/clsync/node/classic/sent"
)

// maxPending is how many paths may wait for a batch. Beyond that, a full pass replaces them.
const maxPending = 256 << 10

// A found is a change that an inspection found.
type found struct {
	handler.Change
	big  bool
	stat *sent.Stat // for --modification-signature; otherwise nil
}

// A collector gathers changes until their batch is due. It is pure.
type collector struct {
	normal, big queue
	failed      queue // changes whose handler failed
	overflowed  bool  // too much waited: a full pass is due instead

	// Some full passes name what exists, and delete nothing else. They have to be told the deletions that they replace.
	owes bool
	owed map[string]handler.Change // at most maxRemembered
	lost int                       // deletions that did not fit there
}

// A queue is a set of pending changes, with the time of the first.
type queue struct {
	since   time.Time
	changes map[string]handler.Change
}

func (g *queue) add(now time.Time, c handler.Change) {
	if len(g.changes) == 0 {
		g.since, g.changes = now, map[string]handler.Change{}
	}
	if before, ok := g.changes[c.Path]; ok {
		c.Mask |= before.Mask
		c.Deep = c.Deep || before.Deep && !c.Deleted
		c.Linked = c.Linked || before.Linked
	}
	g.changes[c.Path] = c
}

// add queues the changes that were found at now.
func (c *collector) add(now time.Time, fs []found) {
	for _, f := range fs {
		// A file may cross the size threshold while it is written. Its latest size picks the queue.
		to, from := &c.normal, &c.big
		if f.big {
			to, from = from, to
		}
		if before, ok := from.changes[f.Path]; ok {
			delete(from.changes, f.Path)
			f.Mask |= before.Mask
		}
		if before, ok := c.failed.changes[f.Path]; ok {
			delete(c.failed.changes, f.Path)
			f.Mask |= before.Mask
			f.Deep = f.Deep || before.Deep && !f.Deleted
		}
		to.add(now, f.Change)
	}
	if c.len() > maxPending {
		c.clear()
		c.overflowed = true
	}
}

// requeue queues changes that were not synced. They are due at once.
func (c *collector) requeue(cs []handler.Change) {
	for _, ch := range cs {
		if !c.normal.absorb(ch) {
			c.normal.add(time.Time{}, ch)
		}
	}
	if len(cs) > 0 {
		c.normal.since = time.Time{}
	}
}

// addFailed queues changes whose handler failed. If a path has changed again meanwhile, it is retried
// with that newer change.
func (c *collector) addFailed(cs []handler.Change) {
	for _, ch := range cs {
		switch {
		case c.normal.absorb(ch), c.big.absorb(ch):
		default:
			c.failed.add(time.Time{}, ch)
		}
	}
}

// absorb merges ch into a newer pending change of the same path, and tells whether there is one.
func (g *queue) absorb(ch handler.Change) bool {
	now, ok := g.changes[ch.Path]
	if ok {
		// The newer change describes the path's state; the event masks add up.
		now.Mask |= ch.Mask
		now.Deep = now.Deep || ch.Deep && !now.Deleted
		g.changes[ch.Path] = now
	}
	return ok
}

func (c *collector) len() int {
	return len(c.normal.changes) + len(c.big.changes) + len(c.failed.changes)
}

// clear drops all pending changes, because a full pass replaces them.
func (c *collector) clear() {
	for _, g := range []*queue{&c.normal, &c.big, &c.failed} {
		c.owe(maps.Values(g.changes))
		*g = queue{}
	}
}

// owe keeps the deletions among cs for the next full pass, if it would not make them by itself.
func (c *collector) owe(cs iter.Seq[handler.Change]) {
	if !c.owes {
		return
	}
	if c.owed == nil {
		c.owed = map[string]handler.Change{}
	}
	for ch := range cs {
		switch {
		case !ch.Deleted:
		case len(c.owed) < maxRemembered:
			c.owed[ch.Path] = handler.Change{Path: ch.Path, Mask: handler.Delete | ch.Mask&handler.Folder, Folder: ch.Folder, Deleted: true}
		default:
			c.lost++
		}
	}
}

// replaceBy drops all pending changes in favour of a listing, which is newer than they are. It returns the listing
// with the owed deletions that still hold, and how many others were lost.
func (c *collector) replaceBy(listing []found) (_ []found, lost int) {
	c.clear()
	for _, f := range listing {
		delete(c.owed, f.Path)
	}
	for _, ch := range c.owed {
		listing = append(listing, found{Change: ch})
	}
	lost, c.owed, c.lost = c.lost, nil, 0
	return listing, lost
}

// addDeletions queues the deletions of a listing, due at once, and returns how many did not fit. They leave room for
// other changes, or each full pass would cause the next.
func (c *collector) addDeletions(listing []found) (lost int) {
	for _, f := range listing {
		switch {
		case !f.Deleted:
		case c.len() < maxPending/2:
			c.normal.add(time.Time{}, f.Change)
		default:
			lost++
		}
	}
	return lost
}

// due returns when the next batch is, and whether there is one.
func (c *collector) due(collect, collectBig time.Duration) (at time.Time, ok bool) {
	if len(c.normal.changes) > 0 {
		at, ok = c.normal.since.Add(collect), true
	}
	if len(c.big.changes) > 0 {
		if big := c.big.since.Add(collectBig); !ok || big.Before(at) {
			at, ok = big, true
		}
	}
	return at, ok
}

// take removes and returns the changes due at now, sorted. Paths that a running handler has (busy) stay queued.
func (c *collector) take(now time.Time, collect, collectBig time.Duration, busy func(handler.Change) bool) []handler.Change {
	var out []handler.Change
	for _, g := range []struct {
		*queue
		delay time.Duration
	}{{&c.normal, collect}, {&c.big, collectBig}} {
		if now.Before(g.since.Add(g.delay)) {
			continue
		}
		out = append(out, g.take(busy)...)
	}
	return handler.Sort(out)
}

// takeFailed removes and returns the failed changes that are not busy, sorted.
func (c *collector) takeFailed(busy func(handler.Change) bool) []handler.Change {
	return handler.Sort(c.failed.take(busy))
}

func (g *queue) take(busy func(handler.Change) bool) (out []handler.Change) {
	if busy == nil {
		busy = func(handler.Change) bool { return false }
	}
	apart := false // a hard link is busy: syncing the other links now would split the file at the destination
	for _, ch := range g.changes {
		apart = apart || ch.Linked && busy(ch)
	}
	for p, ch := range g.changes {
		if !busy(ch) && !(apart && (ch.Linked || ch.Deep)) {
			out = append(out, ch)
			delete(g.changes, p)
		}
	}
	return out
}
