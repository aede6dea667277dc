package classic

import (
	"time"

	"github.com/clsync/clsync/node/classic/handler"
	"github.com/clsync/clsync/node/classic/sent"
)

// maxPending is how many paths may wait for a batch. Beyond it they are forgotten
// for a full pass, which finds them all.
const maxPending = 256 << 10

// A found is one path that was looked at.
type found struct {
	handler.Change
	big  bool
	stat *sent.Stat // what it was like; nil if that does not matter
}

// A collector gathers changes until their batch is due. It is pure: what decides
// when something is handed over is here, and nothing is done.
type collector struct {
	normal, big gathering
	failed      gathering // what a handler did not take
	overflowed  bool      // too much waited: a full pass is due instead
}

// A gathering is what waits, since when.
type gathering struct {
	since   time.Time
	changes map[string]handler.Change
}

func (g *gathering) add(now time.Time, c handler.Change) {
	if len(g.changes) == 0 {
		g.since, g.changes = now, map[string]handler.Change{}
	}
	if before, ok := g.changes[c.Path]; ok {
		c.Mask |= before.Mask
		c.Deep = c.Deep || before.Deep && !c.Gone
		c.Linked = c.Linked || before.Linked
	}
	g.changes[c.Path] = c
}

// add takes in what was noticed at now.
func (c *collector) add(now time.Time, fs []found) {
	for _, f := range fs {
		// What it is now counts: while it was being written it may have been small.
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
			f.Deep = f.Deep || before.Deep && !f.Gone
		}
		to.add(now, f.Change)
	}
	if c.len() > maxPending {
		c.clear()
		c.overflowed = true
	}
}

// putBack takes in what could not be handed over; it is due at once.
func (c *collector) putBack(cs []handler.Change) {
	for _, ch := range cs {
		if !c.normal.joins(ch) {
			c.normal.add(time.Time{}, ch)
		}
	}
	if len(cs) > 0 {
		c.normal.since = time.Time{}
	}
}

// putAside takes in what a handler did not take. What was noticed since goes first, and
// takes its path along.
func (c *collector) putAside(cs []handler.Change) {
	for _, ch := range cs {
		switch {
		case c.normal.joins(ch), c.big.joins(ch):
		default:
			c.failed.add(time.Time{}, ch)
		}
	}
}

// joins adds ch to what waits of its path, if anything does.
func (g *gathering) joins(ch handler.Change) bool {
	now, ok := g.changes[ch.Path]
	if ok {
		// What was noticed since says what is there; the mask adds up.
		now.Mask |= ch.Mask
		now.Deep = now.Deep || ch.Deep && !now.Gone
		g.changes[ch.Path] = now
	}
	return ok
}

func (c *collector) len() int {
	return len(c.normal.changes) + len(c.big.changes) + len(c.failed.changes)
}

func (c *collector) clear() { c.normal, c.big, c.failed = gathering{}, gathering{}, gathering{} }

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

// take returns what is due at now, sorted. What is busy waits on: another handler
// has it in hand.
func (c *collector) take(now time.Time, collect, collectBig time.Duration, busy func(handler.Change) bool) []handler.Change {
	var out []handler.Change
	for _, g := range []struct {
		*gathering
		delay time.Duration
	}{{&c.normal, collect}, {&c.big, collectBig}} {
		if now.Before(g.since.Add(g.delay)) {
			continue
		}
		out = append(out, g.take(busy)...)
	}
	return handler.Sort(out)
}

// takeFailed returns what failed, sorted, but for what is busy.
func (c *collector) takeFailed(busy func(handler.Change) bool) []handler.Change {
	return handler.Sort(c.failed.take(busy))
}

func (g *gathering) take(busy func(handler.Change) bool) (out []handler.Change) {
	if busy == nil {
		busy = func(handler.Change) bool { return false }
	}
	apart := false // a file would be handed over without one of its names: two at the destination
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
