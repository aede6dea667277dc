package replica

import (
	"slices"
	"time"

	"github.com/clsync/clsync/signature"
)

// A point is applied in three steps:
//
//  1. Its staged contents are synced. From here on changesets are deferred, so that the index stays
//     at the point.
//  2. The list of these contents is made durable. From here on a crash loses nothing: after the
//     restart the node finishes from its own disk.
//  3. The paths are applied like any others. Then the deferred changesets are merged.

// pointApplyTimeout is how long a point may make no progress before it is given up. It delays the
// changesets of the whole tree.
const pointApplyTimeout = 10 * time.Second

// pointRetry bounds the pause between tries at a path of a point. A longer one could outlast the
// timeout, and the copy would stop being consistent over a file that was busy for a few seconds.
const pointRetry = pointApplyTimeout / 10

// Synced answers Effects.Sync.
type Synced struct {
	Unit string
	OK   bool
}

func (Synced) event() {}

// progress is how much of a point is applied.
type progress struct {
	all, left int  // pending paths
	touched   bool // the disk may have changed; a path stays pending until that is confirmed
	advanced  time.Time
}

func (pt *pointSet) beginApply(now time.Time, u *pointUnit, fx *Effects) {
	n := pt.pending.countIn(u.Run.Unit)
	u.progress = &progress{all: n, left: n, advanced: now}
	fx.Sync, fx.Save = append(fx.Sync, u.Run.Unit), true
}

// StagedIn returns the staged contents of a unit.
func (c *Core) StagedIn(name string) (all []Staged) {
	for _, p := range c.fetcher.stagedWithin(unitFolder(name)) {
		all = append(all, c.fetcher.staged[p].Staged)
	}
	return all
}

// stagedWithin returns the paths in a folder that have a staged content, in order.
func (fe *fetcher) stagedWithin(dir signature.Path) (paths []signature.Path) {
	for p := range fe.staged {
		if within(p, dir) {
			paths = append(paths, p)
		}
	}
	slices.Sort(paths)
	return paths
}

func (pt *pointSet) synced(now time.Time, ev Synced, fx *Effects) {
	u := pt.all[ev.Unit]
	if u == nil || u.progress == nil || u.Applying {
		return
	}
	for _, p := range pt.fetcher.stagedWithin(unitFolder(ev.Unit)) {
		if s := pt.fetcher.staged[p]; ev.OK {
			u.Staged = append(u.Staged, PointContent{s.Staged, s.hash})
		} else { // the sync failed and a retry could falsely succeed, so fetch it again
			pt.fetcher.dropStaged(p)
		}
	}
	if !ev.OK {
		// The unit may stand frozen for this point, so it gets a second try. More would fetch in vain while the disk fails.
		u.progress, u.passed, u.unsynced = nil, u.unsynced == u.Run.RunOrder, u.Run.RunOrder
		return
	}
	u.Applying, u.progress.advanced = true, now
	pt.pending.requeueUnblocked(ev.Unit)
	pt.save(fx)
}

// resumeApply continues with a point that a crash interrupted.
func (pt *pointSet) resumeApply(u *pointUnit) {
	u.progress = &progress{touched: true}
	pt.pending.allIn(u.Run.Unit) // the staged content of a shelved path would be dropped
	for _, s := range u.Staged {
		pt.fetcher.stage(stagedContent{Staged: s.Staged, hash: s.Hash})
	}
}

// noteTouched is called when an apply has changed p, even if it has failed afterwards.
func (pt *pointSet) noteTouched(p signature.Path) {
	if u := pt.at(p); u != nil && u.progress != nil {
		u.progress.touched = true
	}
}

// applying reports whether a point is being applied, so that changesets must wait.
func (pt *pointSet) applying() bool {
	for _, u := range pt.all {
		if u.progress != nil {
			return true
		}
	}
	return false
}

// defers reports whether a changeset must wait for a point, and if so keeps it.
func (pt *pointSet) defers(ev ChangesetIn) bool {
	if !pt.applying() {
		return false
	}
	pt.deferred[ev.From] = ev.Changeset
	return true
}

func (pt *pointSet) dropDeferred(id signature.NodeID) { delete(pt.deferred, id) }

// endApplies ends the points that are applied or stuck, and merges the changesets that waited for them.
func (pt *pointSet) endApplies(now time.Time, fx *Effects, wake *wakeup) {
	for _, u := range pt.followed() {
		if u.Applying && len(pt.applier.active) == 0 {
			pt.endApply(now, u, fx, wake)
		}
	}
	if len(pt.deferred) == 0 || pt.applying() {
		return
	}
	for _, id := range sortedPeers(pt.deferred) {
		pt.mergeChangeset(now, ChangesetIn{From: id, Changeset: pt.deferred[id]}, fx)
	}
	clear(pt.deferred)
}

func (pt *pointSet) endApply(now time.Time, u *pointUnit, fx *Effects, wake *wakeup) {
	at, inspecting := u.progress, false
	if left := pt.pending.countIn(u.Run.Unit); left != at.left || at.advanced.IsZero() {
		at.left, at.advanced = left, now
	}
	for p := range pt.echo.journal { // after a crash, inspecting a large file takes long
		inspecting = inspecting || pt.inspector.running[p] > 0 && !pt.pending.retry[p].inspection
	}
	if inspecting {
		at.advanced = now
	}
	if due := at.advanced.Add(pointApplyTimeout); at.left > 0 && due.After(now) {
		wake.by(due)
		return
	}
	u.Applying, u.Staged, u.progress = false, nil, nil
	pt.save(fx)
	switch {
	case at.left == 0:
		pt.reached(u, u.latest(), fx)
	case at.left == at.all && !at.touched: // the disk still has the previous point
		u.passed = true
	default:
		pt.stopWaitingForPoints(u, "a point was applied only in part", fx)
	}
}
