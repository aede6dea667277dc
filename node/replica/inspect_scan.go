package replica

import (
	"slices"
	"time"

	"github.com/clsync/clsync/signature"
)

// scan asks for a scan beneath p, unless one that covers it is already asked for.
func (in *inspector) scan(p signature.Path) {
	for _, q := range in.scans {
		if q == "" || q == p || p.In(q) {
			return
		}
	}
	in.scans = slices.DeleteFunc(in.scans, func(q signature.Path) bool { return p == "" || q.In(p) })
	in.scans = append(in.scans, p)
}

// scannedFolder compares a folder's names with what is remembered of them.
func (in *inspector) scannedFolder(now time.Time, ev Scanned) {
	present := make(map[signature.Path]bool, len(ev.Entries))
	for _, e := range ev.Entries {
		present[e.Path] = true
	}
	in.proveFolder(ev, present)
	for _, e := range ev.Entries {
		r, ok := in.ix.Get(e.Path)
		if !ok || r.Applied.Form == signature.Nothing || !r.Stat.Settled() || !r.Stat.Same(e.Stat) {
			in.markDirty(e.Path, now)
		}
	}
	in.ix.Children(ev.Folder, func(r signature.Record) bool {
		if !present[r.Path] && r.OnDisk.Exists() {
			in.markDirty(r.Path, now)
		}
		return true
	})
}

// A node whose index knows nothing of its disk fetches nothing before the disk was
// looked through: what is wanted may stand here already, under its own name. Nor does it
// apply anything: were it killed meanwhile, what stood there all along would pass for
// what a user made of that. What can never be looked at must not hold that up for ever: a
// log that is always being written or a file that cannot be read has been looked at once
// all the same, and holds up its own path alone.

// unseenWait is how long nothing may come of the looks that are waited for: one that
// hangs costs no more than contents that would not have had to travel.
const firstScanTimeout = 5 * time.Minute

// An unseen disk is one that was not looked through yet.
type firstScan struct {
	running  bool
	scanned  bool                    // all of it, once
	left     map[signature.Path]bool // what was to be looked at then, and was not since
	advanced time.Time               // when the last of those was looked at
}

// Unscanned tells whether something may stand on the disk of which the index does not tell: a
// later life must go on with that.
func (c *Core) Unscanned() bool {
	return c.inspector.firstScan.running || len(c.recorder.postponed) > 0
}

// scannedAll takes in that a scan of the whole tree has ended.
func (in *inspector) scannedAll(now time.Time) {
	u := &in.firstScan
	if !u.running || u.scanned {
		return
	}
	u.scanned, u.advanced, u.left = true, now, map[signature.Path]bool{}
	for p := range in.running {
		u.left[p] = true
	}
	for p := range in.dirty.at {
		_, moves := in.changing[p]
		_, hot := in.hot[p]
		if !moves && !hot && !in.pending.retry[p].inspection { // those have been looked at
			u.left[p] = true
		}
	}
}

// saw notes that a path was looked at, whatever came of it, or never will be.
func (u *firstScan) done(now time.Time, p signature.Path) {
	if u.left[p] {
		delete(u.left, p)
		u.advanced = now
	}
}

// looksThrough tells whether the disk is still being looked through for the first time.
func (in *inspector) inFirstScan(now time.Time, wake *wakeup) bool {
	u := &in.firstScan
	switch due := u.advanced.Add(firstScanTimeout); {
	case !u.running || withoutLookFirst:
		return false
	case !u.scanned:
		return true
	case len(u.left) > 0 && due.After(now):
		wake.by(due)
		return true
	}
	*u = firstScan{}
	return false
}

// unfound tells whether something may stand at a path of which the index knows nothing, as
// the last look at it has failed.
func (in *inspector) neverInspected(p signature.Path) bool {
	return !withoutFindFirst && in.pending.retry[p].inspection && in.get(p).Applied.Form == signature.Nothing
}
