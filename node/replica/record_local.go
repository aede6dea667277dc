package replica

import (
	"maps"
	"slices"
	"time"

	"github.com/clsync/clsync/signature"
)

// Local changes that may not become versions, for now or for good.

// A targetID identifies the target of a pending path.
type targetID struct {
	dot signature.Dot
	typ signature.Type
}

// postpone notes a local change at p that may not be recorded yet. Nothing is applied over it.
func (rc *recorder) postpone(p signature.Path) {
	var l targetID
	rc.pending.unshelve(p)
	if d := rc.pending.all[p]; d != nil {
		l = targetID{d.dot, d.typ}
	}
	rc.postponed[p] = l
}

func (rc *recorder) isPostponed(p signature.Path) bool {
	_, ok := rc.postponed[p]
	return ok
}

// blocksApply reports whether a postponed change is in the way of a pending path. If the target has
// changed since, the path is inspected again, because it may equal the new one.
func (rc *recorder) blocksApply(p signature.Path, d *pendingPath) bool {
	was, other := rc.postponed[p]
	if is := (targetID{d.dot, d.typ}); other && was != is {
		rc.postponed[p] = is
		rc.inspector.request(p)
	}
	return other
}

// forgetPostponed is called when a newer inspection of p takes over.
func (rc *recorder) forgetPostponed(p signature.Path) {
	if _, other := rc.postponed[p]; other {
		delete(rc.postponed, p)
		rc.pending.requeue(p)
	}
}

// keepLocal notes a local change that is not sent. On a receive-only node it stays until the path has
// a new version. In a unit that another node holds, the winning version is applied over it.
func (rc *recorder) keepLocal(r signature.Record, found signature.Inspection, fx *Effects) {
	r.OnDisk, r.Stat = found.Sig, found.Stat
	t, ok := rc.targetOf(r)
	switch {
	case ok && t.Sig == found.Sig:
		r.Applied = signature.Applied{Version: t.Version, Form: t.Form}
	case !ok && !found.Sig.Exists():
		r.Applied = signature.Applied{}
	case ok && rc.cfg.ReceiveOnly:
		r.Applied = signature.Applied{Version: t.Version, Form: signature.Local}
	default:
		r.Applied = signature.Applied{Form: signature.Local}
	}
	rc.put(r)
	fx.Save = true
}

// rejected returns the changes that were made while another node held their unit, with that unit.
func (rc *recorder) rejected(yield func(signature.Record, string) bool) {
	for _, p := range slices.Sorted(maps.Keys(rc.pending.local)) {
		unit, ok := rc.cfg.Unit(p)
		if r := rc.get(p); ok && r.Applied.Form == signature.Local && r.Applied.Version.Dot.IsZero() && !yield(r, unit) {
			return
		}
	}
}

// retryRejected inspects the rejected changes of a unit again.
func (rc *recorder) retryRejected(now time.Time, unit string) {
	for r, of := range rc.rejected {
		if of != unit || rc.applier.active[r.Path] {
			continue
		}
		r.Applied = signature.Applied{}
		rc.put(r)
		rc.postpone(r.Path) // or it would be overwritten first
		rc.inspector.markDirty(r.Path, now)
	}
}

// noteUnversioned notes what was found without making a version of it, so that the next apply or
// swap displaces it.
func (rc *recorder) noteUnversioned(r signature.Record, found signature.Inspection) {
	rc.links.leftInode(r.Path, r.Stat, found.Stat)
	r.Applied, r.OnDisk, r.Stat = signature.Applied{Form: signature.Plain}, found.Sig, found.Stat
	if !found.Sig.Exists() {
		r.Applied, r.Stat = signature.Applied{}, signature.Stat{}
	}
	rc.put(r)
}
