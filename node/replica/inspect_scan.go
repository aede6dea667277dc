package replica

import (
	"maps"
	"slices"
	"time"

	"github.com/clsync/clsync/signature"
)

// scanBatch bounds the folders in one Effects.Scans.
const scanBatch = 1024

// A scanQueue has the folders that are to be scanned, the oldest first.
type scanQueue struct {
	order    []signature.Path // may also have some that were taken out of turn
	has      map[signature.Path]bool
	behind   map[signature.Path]signature.Path // a folder that must be taken before this one
	running  map[signature.Path]bool           // taken last, until their scan is done
	unlisted map[signature.Path]bool           // new folders that are recorded, and that the running scan has not read yet
}

func newScanQueue() scanQueue {
	return scanQueue{has: map[signature.Path]bool{}, behind: map[signature.Path]signature.Path{}, unlisted: map[signature.Path]bool{}}
}

func (q *scanQueue) len() int { return len(q.has) }

func (q *scanQueue) isBusy() bool { return len(q.running) > 0 }

// left counts the scans that are queued or running.
func (q *scanQueue) left() int { return q.len() + min(len(q.running), 1) }

// names reports whether a scan that begins at p is queued or running.
func (q *scanQueue) names(p signature.Path) bool { return q.has[p] || q.running[p] }

// hasAbove reports whether the scan of a folder above p covers it.
func (q *scanQueue) hasAbove(p signature.Path) bool {
	for p != "" {
		if p, _ = p.Parent(); q.has[p] {
			return true
		}
	}
	return false
}

func (q *scanQueue) add(p signature.Path) {
	if !q.has[p] && !q.hasAbove(p) {
		q.has[p], q.order = true, append(q.order, p)
	}
}

func (q *scanQueue) remove(p signature.Path) {
	delete(q.has, p)
	delete(q.behind, p)
}

// putBehind does nothing unless both are queued.
func (q *scanQueue) putBehind(p, first signature.Path) {
	if q.has[p] && q.has[first] {
		q.behind[p] = first
	}
}

// take returns the oldest folders, unless a scan is running. It drops those for which a folder above was added later.
func (q *scanQueue) take() (batch []signature.Path) {
	if q.isBusy() || q.len() == 0 {
		return nil
	}
	for ; len(q.order) > 0 && len(batch) < scanBatch; q.order = q.order[1:] {
		from := len(batch)
		for p, more := q.order[0], true; more && q.has[p]; {
			first, isBehind := q.behind[p]
			if q.remove(p); !q.hasAbove(p) {
				batch = append(batch, p)
			}
			p, more = first, isBehind
		}
		slices.Reverse(batch[from:])
	}
	q.running = setOf(batch)
	return batch
}

// scan asks for a scan beneath p, unless one that covers it is already asked for.
func (in *inspector) scan(p signature.Path) {
	in.queueFor(p).add(p)
	in.scanAwaitedBeneath(p)
}

// scansLeft counts the scans that run, are queued, or wait for the inspection of their folder.
func (in *inspector) scansLeft() int {
	return in.scans.left() + in.expressScans.left() + len(in.renames.held)
}

// scanNew makes sure that a folder is read which is recorded as new: all beneath came with it. Mostly a scan
// has found the folder, and reads it anyway. Another would have all its names inspected twice.
func (in *inspector) scanNew(p signature.Path) {
	switch q := in.queueFor(p); {
	case in.listed[p]:
	case q.isBusy():
		q.unlisted[p] = true
		in.scanAwaitedBeneath(p)
	default:
		in.scan(p)
	}
}

// planScan asks for the next scans. One of each queue runs at a time, but it may begin at many folders: an archive that is
// unpacked makes thousands, and each scan takes its own turn through the loop.
func (in *inspector) planScan(now time.Time, fx *Effects, wake *wakeup) {
	in.reviewTooLong()
	in.retryScans(now, wake)
	fx.Scans, fx.ExpressScans = in.scans.take(), in.expressScans.take(now, wake)
}

func (in *inspector) scanDone(now time.Time, ev ScanDone) {
	q := &in.scans
	if ev.Express {
		q = in.expressScans.at(ev.Path)
	}
	in.noteScanErrors(now, q.running, ev.Errors)
	q.running = nil
	for _, p := range slices.Sorted(maps.Keys(q.unlisted)) {
		in.scan(p)
	}
	clear(q.unlisted)
	in.releaseRenamed(now, q)
	if ev.Path == "" && !ev.MissedRoot() {
		in.scannedAll(now)
	}
}

// scannedFolder marks the names of a folder dirty whose stat differs from the index, or that have vanished.
// Both lists are in order, so each record is read once.
func (in *inspector) scannedFolder(now time.Time, ev Scanned) {
	if in.renames.scannedFolder(now, ev) {
		return
	}
	in.proveFolder(ev)
	delete(in.scans.unlisted, ev.Folder)
	if q := in.expressScans.at(ev.Folder); q != nil {
		delete(q.unlisted, ev.Folder)
	}
	if ev.Folder != "" && in.get(ev.Folder).OnDisk.Type != signature.Folder {
		in.listed[ev.Folder] = true
	}
	if in.stats.matches(ev) {
		return
	}
	rest := ev.Entries
	in.ix.Children(ev.Folder, func(r signature.Record) bool {
		for ; len(rest) > 0 && rest[0].Path < r.Path; rest = rest[1:] {
			in.scannedEntry(now, rest[0], &signature.Record{})
		}
		if len(rest) > 0 && rest[0].Path == r.Path {
			in.scannedEntry(now, rest[0], &r)
			rest = rest[1:]
		} else if r.OnDisk.Exists() {
			in.markDirty(r.Path, now)
		}
		return true
	})
	for _, e := range rest {
		in.scannedEntry(now, e, &signature.Record{})
	}
}

// scannedEntry compares a name with its record, which may be empty.
func (in *inspector) scannedEntry(now time.Time, e Entry, r *signature.Record) {
	due := now
	if (!r.OnDisk.Exists() || r.Stat.Ino != e.Stat.Ino) && !in.firstScan.running && in.running[e.Path] == 0 {
		due = in.foundRenamed(now, e, r)
	}
	if !provesByStat(r) || !r.Stat.Same(e.Stat) {
		in.markDirty(e.Path, due)
		if in.failedScans.isLate(e.Path) {
			in.mismatch.late[e.Path] = true
		}
	}
}

// If the index knows nothing of the disk, the node neither fetches nor applies before its first
// scan is complete. A wanted content may be here already. And after a crash during an apply, a file
// that was there all along would look like a user's change of what was applied.
//
// One attempt to inspect a path is enough: a file that is unreadable or always being written delays
// its own path only.

// firstScanTimeout ends the first scan if no inspection answers for so long. The only cost is that
// some contents travel needlessly.
const firstScanTimeout = 5 * time.Minute

// firstScan is the progress of the first scan.
type firstScan struct {
	running  bool
	scanned  bool                    // all folders were read
	left     map[signature.Path]bool // paths that were dirty then, and not inspected since
	advanced time.Time               // when left last shrank
}

// Unscanned reports whether the disk may have files that the index does not know. It must be saved
// for Start.Unscanned.
func (c *Core) Unscanned() bool { return c.inspector.unscanned() || c.conflicts.bringsUnread() }

func (in *inspector) unscanned() bool {
	return in.firstScan.running || in.recorder.postponed.len() > 0
}

// idle reports whether the tree was scanned, no inspection or scan is due or running, and no deletion waits.
func (in *inspector) idle() bool {
	return in.scannedTree && in.Backlog()+in.scansLeft()+len(in.vanished) == 0
}

// scannedAll handles the end of a scan of the whole tree. The first scan still waits for the
// inspections that it caused.
func (in *inspector) scannedAll(now time.Time) {
	in.scannedTree = true
	in.units.scannedAfterAbsence()
	u := &in.firstScan
	if !u.running || u.scanned {
		return
	}
	u.scanned, u.advanced, u.left = true, now, map[signature.Path]bool{}
	for p := range in.running {
		u.left[p] = true
	}
	for p := range in.dirty.at {
		_, changing := in.changing[p]
		_, hot := in.hot[p]
		if !changing && !hot && !in.pending.retry[p].inspection { // those were inspected once
			u.left[p] = true
		}
	}
}

// done notes that p was inspected, with whatever result, or never will be.
func (u *firstScan) done(now time.Time, p signature.Path) {
	if u.left[p] {
		delete(u.left, p)
		u.advanced = now
	}
}

// inFirstScan reports whether the first scan is still running, and ends it when it is complete.
func (in *inspector) inFirstScan(now time.Time, wake *wakeup) bool {
	u := &in.firstScan
	switch due := u.advanced.Add(firstScanTimeout); {
	case !u.running:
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

// neverInspected reports whether something unknown to the index may exist at p, because its last
// inspection failed.
func (in *inspector) neverInspected(p signature.Path) bool {
	return in.pending.retry[p].inspection && in.get(p).Applied.Form == signature.Nothing
}
