package replica

import (
	"maps"
	"slices"
	"time"

	"github.com/clsync/clsync/signature"
)

// A point lands in three steps:
//
//  1. Its staged contents are synced. From here on cuts are put off, so that the index goes on
//     listing the point.
//  2. The list of these contents is made durable. From here on a crash loses nothing: the next
//     life finishes the landing from its own disk.
//  3. The paths are applied as any others. Then the cuts are taken in.

// landingStuck is how long a landing may get no further before it is given up. It holds up the
// cuts of the whole tree.
const landingStuck = 10 * time.Second

// Synced answers Effects.Sync.
type Synced struct {
	Unit string
	OK   bool
}

func (Synced) event() {}

// progress is how far a landing has got.
type progress struct {
	all, left int // paths; all is 0 where an earlier life has begun it
	moved     time.Time
}

func (c *Core) countPending(name string) (n int) {
	c.eachPending(name, func(signature.Path, *pend) bool { n++; return true })
	return n
}

func (c *Core) beginLanding(now time.Time, u *pointUnit, fx *Effects) {
	n := c.countPending(u.Run.Unit)
	u.progress = &progress{all: n, left: n, moved: now}
	fx.Sync, fx.Save = append(fx.Sync, u.Run.Unit), true
}

func (c *Core) synced(now time.Time, ev Synced, fx *Effects) {
	u := c.points.units[ev.Unit]
	if u == nil || u.progress == nil || u.Landing {
		return
	}
	for _, p := range slices.Sorted(maps.Keys(c.staged)) {
		switch s := c.staged[p]; {
		case !c.inUnit(p, ev.Unit):
		case ev.OK:
			u.Staged = append(u.Staged, PointContent{s.Staged, s.hash})
		default: // a later sync would not tell that it is not on the disk
			c.dropStaged(p)
		}
	}
	if !ev.OK {
		u.progress, u.passed = nil, true
		return
	}
	u.Landing, u.progress.moved = true, now
	c.unbar()
	c.savePoints(fx)
}

// resumeLanding goes on with a landing that a crash has cut short.
func (c *Core) resumeLanding(u *pointUnit) {
	u.progress = &progress{}
	for _, s := range u.Staged {
		c.staged[s.Path] = stagedContent{Staged: s.Staged, hash: s.Hash}
		c.batchUse[s.Batch]++
		c.nextBatch = max(c.nextBatch, s.Batch)
	}
}

// landsPoint tells whether cuts must wait.
func (c *Core) landsPoint() bool {
	for _, u := range c.points.units {
		if u.progress != nil {
			return true
		}
	}
	return false
}

// endLandings ends those that are done or stuck, and takes in the cuts that waited for them.
func (c *Core) endLandings(now time.Time, fx *Effects, wake *wakeup) {
	for _, u := range c.followed() {
		if u.Landing && len(c.applying) == 0 {
			c.endLanding(now, u, fx, wake)
		}
	}
	if len(c.points.deferred) == 0 || c.landsPoint() {
		return
	}
	for _, id := range sortedPeers(c.points.deferred) {
		c.cutIn(now, ChangesetIn{From: id, Changeset: c.points.deferred[id]}, fx)
	}
	clear(c.points.deferred)
}

func (c *Core) endLanding(now time.Time, u *pointUnit, fx *Effects, wake *wakeup) {
	at, looking := u.progress, false
	if left := c.countPending(u.Run.Unit); left != at.left || at.moved.IsZero() {
		at.left, at.moved = left, now
	}
	for p := range c.ledger { // after a crash, a look at a large file takes long
		looking = looking || c.looking[p] > 0 && !c.retry[p].look
	}
	if looking {
		at.moved = now
	}
	if due := at.moved.Add(landingStuck); at.left > 0 && due.After(now) {
		wake.by(due)
		return
	}
	u.Landing, u.Staged, u.progress = false, nil, nil
	c.savePoints(fx)
	switch at.left {
	case 0:
		c.reached(u, u.moment(), fx)
	case at.all: // the last point still stands
		u.passed = true
	default:
		c.unguard(u, "a point has landed in part", fx)
	}
}
