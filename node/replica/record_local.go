package replica

import (
	"maps"
	"slices"
	"time"

	"github.com/clsync/clsync/signature"
)

// A likeness is what was listed first for a path when a look found that something else
// stands there.
type targetID struct {
	dot signature.Dot
	typ signature.Type
}

// unlike notes that what stands at a path is not what is listed first, if anything is,
// and that no version can be made of it before the join has ended.
func (rc *recorder) postpone(p signature.Path) {
	var l targetID
	if d := rc.pending.all[p]; d != nil {
		l = targetID{d.dot, d.typ}
	}
	rc.postponed[p] = l
}

// unbornAt tells whether something stands at p of which no version may be made yet.
func (rc *recorder) isPostponed(p signature.Path) bool {
	_, ok := rc.postponed[p]
	return ok
}

// standsOther tells whether something else stands at a pending path, so that nothing can
// land there. Where it was not compared with what is wanted now, a look is asked for.
func (rc *recorder) blocksApply(p signature.Path, d *pendingPath) bool {
	was, other := rc.postponed[p]
	if is := (targetID{d.dot, d.typ}); other && was != is {
		rc.postponed[p] = is
		rc.inspector.request(p)
	}
	return other
}

// seenAgain forgets what an earlier look found at a path.
func (rc *recorder) forgetPostponed(p signature.Path) {
	if _, other := rc.postponed[p]; other {
		delete(rc.postponed, p)
		rc.pending.requeue(p)
	}
}

// keepLocal notes a local change on a receive-only node: kept, reported, not sent.
func (rc *recorder) keepLocal(r signature.Record, found signature.Inspection, fx *Effects) {
	r.OnDisk, r.Stat = found.Sig, found.Stat
	t, ok := rc.targetOf(r)
	switch {
	case ok && t.Sig == found.Sig:
		r.Applied = signature.Applied{Version: t.Version, Form: t.Form}
	case !ok && !found.Sig.Exists():
		r.Applied = signature.Applied{}
	case ok:
		r.Applied = signature.Applied{Version: t.Version, Form: signature.Local}
	default:
		r.Applied = signature.Applied{Form: signature.Local}
	}
	rc.put(r)
	fx.Save = true
}

// loses notes a change in a unit that another holds.
func (rc *recorder) rejectForeign(r signature.Record, found signature.Inspection, fx *Effects) {
	r.OnDisk, r.Stat = found.Sig, found.Stat
	t, ok := rc.targetOf(r)
	switch {
	case ok && t.Sig == found.Sig:
		r.Applied = signature.Applied{Version: t.Version, Form: t.Form}
	case !ok && !found.Sig.Exists():
		r.Applied = signature.Applied{}
	default:
		r.Applied = signature.Applied{Form: signature.Local} // of no version: what is listed lands on it
	}
	rc.put(r)
	fx.Save = true
}

// recast looks again at what was changed where no version could be made of it.
func (rc *recorder) retryRejected(now time.Time, in func(signature.Path) bool) {
	for _, p := range slices.Sorted(maps.Keys(rc.pending.local)) {
		r := rc.get(p)
		if r.Applied.Form != signature.Local || !r.Applied.Version.Dot.IsZero() || !in(p) || rc.applier.active[p] {
			continue
		}
		r.Applied = signature.Applied{}
		rc.put(r)
		rc.postpone(p) // or it would be overwritten first
		rc.inspector.markDirty(p, now)
	}
}

// unversioned takes in what a user has made of a path whose unit is about to be replaced.
func (rc *recorder) noteUnversioned(r signature.Record, found signature.Inspection) {
	rc.links.leftInode(r.Path, r.Stat, found.Stat)
	r.Applied, r.OnDisk, r.Stat = signature.Applied{Form: signature.Plain}, found.Sig, found.Stat
	if !found.Sig.Exists() {
		r.Applied, r.Stat = signature.Applied{}, signature.Stat{}
	}
	rc.put(r)
}
