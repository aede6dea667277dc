package replica

import (
	"iter"
	"maps"
	"time"

	"github.com/clsync/clsync/signature"
)

// A Flush selects the changes that this node should record in a free unit before another node claims it. Afterwards
// they would lose.
type Flush struct {
	Unit string
	// Until leaves out paths with a later event, so that a program which goes on writing delays no claim.
	Until time.Time
	// NeverHeld makes the first scan count. A unit that was held is on other nodes, and its failover should not wait for a new one.
	NeverHeld bool
}

// LastEvent returns when the monitor last reported a change.
func (c *Core) LastEvent() time.Time { return c.inspector.lastHint }

// IsFlushed reports whether all these changes are recorded, or cannot be. A scan of the whole tree is no sign of one.
func (c *Core) IsFlushed(f Flush) bool {
	in, dir := c.inspector, unitFolder(f.Unit)
	l := c.units.leases[f.Unit]
	found := l.asked || l.authority == Author // the voters are asked only about a real change
	switch {
	case !c.recorder.mayAuthor() || l.held || l.authority == Foreign || in.firstScan.running && !f.NeverHeld:
		return true
	case !found && c.pending.countIn(f.Unit) > 0: // with inotify, each apply causes events
		return true
	case in.firstScan.running && !in.firstScan.scanned && in.awaited[dir] == 0, in.expressScans.leftIn(dir) > 0:
		return false
	case len(c.recorder.postponed.in(f.Unit)) > 0, anyWithin(c.renames.held, dir):
		return false
	}
	scanCounts := func(p signature.Path) bool { return (p != "" || found) && in.awaited[dir] == 0 } // an express scan replaces it
	for range in.unrecorded(func(p signature.Path) bool { return within(p, dir) }, f.Until, found, scanCounts) {
		return false
	}
	return true
}

// unrecorded yields the paths that pass keep, and wait for an inspection which may find a change or for a scan that counts.
// It leaves out those with an event after until, and may repeat some.
func (in *inspector) unrecorded(keep func(signature.Path) bool, until time.Time, amongChanges bool, scanCounts func(signature.Path) bool) iter.Seq[signature.Path] {
	mayFind := func(p signature.Path) bool { return in.mayFindChange(p, amongChanges) }
	return func(yield func(signature.Path) bool) {
		each := func(paths iter.Seq[signature.Path], counts func(signature.Path) bool) bool {
			for p := range paths {
				if keep(p) && in.hints[p].last <= until.UnixNano() && counts(p) && !yield(p) {
					return false
				}
			}
			return true
		}
		_ = each(maps.Keys(in.vanished), func(signature.Path) bool { return true }) &&
			each(maps.Keys(in.scans.has), scanCounts) && each(maps.Keys(in.scans.running), scanCounts) &&
			each(maps.Keys(in.running), mayFind) && each(maps.Keys(in.dirty.at), mayFind)
	}
}

// mayFindChange reports whether the inspection of p is likely to record something. A recheck is not, nor is that of a folder for
// its children's sake. What a scan has found may look like these, so among other changes all that is due counts.
func (in *inspector) mayFindChange(p signature.Path, amongChanges bool) bool {
	if s := in.pending.retry[p]; s.inspection && s.kind == Blocked {
		return false
	}
	_, hinted := in.hints[p]
	if _, changing := in.changing[p]; changing || hinted || amongChanges && !in.dirty.at[p].After(in.now) {
		return true
	}
	r := in.get(p)
	return !r.OnDisk.Exists() || r.OnDisk.Type != signature.Folder && r.Stat.Settled()
}
