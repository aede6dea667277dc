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
	rc.postponed.put(p, l)
}

func (rc *recorder) isPostponed(p signature.Path) bool { return rc.postponed.has(p) }

// blocksApply reports whether a postponed change is in the way of a pending path. If the target has
// changed since, the path is inspected again, because it may equal the new one.
func (rc *recorder) blocksApply(p signature.Path, d *pendingPath) bool {
	was, other := rc.postponed.get(p)
	if is := (targetID{d.dot, d.typ}); other && was != is {
		rc.postponed.put(p, is)
		rc.inspector.request(p)
	}
	return other
}

// forgetPostponed is called when a newer inspection of p takes over.
func (rc *recorder) forgetPostponed(p signature.Path) {
	if rc.isPostponed(p) {
		rc.postponed.drop(p)
		rc.pending.requeue(p)
	}
}

// keepLocal notes a local change that is not sent. On a receive-only node it stays until the path has
// a version that was not applied before it. In a unit that another node holds, the winning version is applied over it.
func (rc *recorder) keepLocal(r signature.Record, found signature.Inspection, fx *Effects) {
	r.OnDisk, r.Stat = found.Sig, found.Stat
	t, ok := rc.targetOf(r)
	switch {
	case ok && t.Sig == found.Sig && !rc.cfg.ReceiveOnly:
		r.Applied = rc.echo.asApplied(r, t, found) // its hard links may still have to be restored
	case ok && t.Sig == found.Sig:
		r.Applied = signature.Applied{Version: t.Version, Form: t.Form}
	case !ok && !found.Sig.Exists():
		r.Applied = signature.Applied{}
	case ok && rc.cfg.ReceiveOnly && r.Applied.Version.Dot == t.Version.Dot:
		r.Applied = signature.Applied{Version: t.Version, Form: signature.Local}
	default:
		r.Applied = signature.Applied{Form: signature.Local}
	}
	rc.headsDue = rc.headsDue || rc.pending.all[r.Path] != nil // the change may be what was pending
	rc.put(r)
	fx.Save = true
}

// giveUpLocal makes the paths of a unit pending at which a change was kept over the winning version. A swap replaces those
// too, and nobody would fetch their contents otherwise.
func (rc *recorder) giveUpLocal(unit string, fx *Effects) {
	for _, p := range slices.Sorted(maps.Keys(rc.pending.local.in(unit))) {
		if r := rc.get(p); !r.Applied.Version.Dot.IsZero() {
			r.Applied = signature.Applied{Form: signature.Local}
			rc.put(r)
			fx.Save = true
		}
	}
}

// cannotBeUndone reports whether a change has destroyed the only copy of the winning version's content. If it were kept
// local, it would never replace that version, and all nodes would wait for the content for ever.
func (rc *recorder) cannotBeUndone(r signature.Record, found signature.Inspection) bool {
	if found.Sig.Type == signature.Folder {
		return false // its children are kept local, and the index must have it above them
	}
	t, ok := rc.targetOf(r)
	had := isApplied(r, t) || isPartlyApplied(r.Applied.Version) && r.OnDisk.SameContent(t.Sig)
	return ok && had && t.Sig.Type == signature.File && t.Sig.Size > 0 && !found.Sig.SameContent(t.Sig) &&
		rc.isUnshared(signature.Applied{Version: t.Version, Form: t.Form})
}

// keptLocal returns the paths of a unit at which keepLocal has noted a change, unless this node is still receive-only.
// The unit "" stands for all outside of units.
func (rc *recorder) keptLocal(unit string) []signature.Path {
	if rc.cfg.ReceiveOnly {
		return nil
	}
	return slices.Sorted(maps.Keys(rc.pending.local.in(unit)))
}

// retryRejected inspects the changes again that were made while another node held the unit.
func (rc *recorder) retryRejected(now time.Time, unit string) {
	for _, p := range rc.keptLocal(unit) {
		rc.retryLocal(now, rc.get(p))
	}
}

// retryLocal inspects a change that was kept local again, so that it is recorded. It replaces no version, so an edit
// becomes a conflict, and what was deleted comes back.
func (rc *recorder) retryLocal(now time.Time, r signature.Record) {
	if rc.applier.reserved(r.Path) { // a folder is reserved while its children are applied, and is still local afterwards
		rc.retryLater = append(rc.retryLater, r.Path)
		return
	}
	r.Applied = signature.Applied{}
	rc.put(r)
	rc.postpone(r.Path) // or it would be overwritten first
	rc.echo.nextGen()
	rc.echo.touch(r.Path) // a running inspection would find it unchanged
	rc.inspector.markDirty(r.Path, now)
}

// reviewLocal finds out whether the changes that were kept local may be recorded by now. While the daemon was down, the
// holder may have let go, or the tree may have ceased to be receive-only or to have leases. Likewise while they were ignored.
func (rc *recorder) reviewLocal(now time.Time, fx *Effects) {
	later := rc.retryLater
	rc.retryLater = nil
	slices.Sort(later)
	for _, p := range slices.Compact(later) {
		if rc.pending.local.has(p) {
			rc.retryLocal(now, rc.get(p))
		}
	}
	if !rc.reviewDue {
		return
	}
	rc.reviewDue = false
	if rc.cfg.ReceiveOnly {
		return
	}
	for _, unit := range slices.Sorted(maps.Keys(rc.pending.local.units)) {
		switch is := rc.units.leases[unit].authority; {
		case !rc.cfg.Leased || unit == "" || is == Author:
			rc.retryUnlessReplaced(now, unit)
		case is == AuthorityUnknown:
			rc.units.askAuthority(unit, fx)
		case is == Foreign: // setAuthority retries them when that ends
		}
	}
}

// retryUnlessReplaced leaves out the files that are pending. Those may be corrupt, and are replaced anyway.
func (rc *recorder) retryUnlessReplaced(now time.Time, unit string) {
	for _, p := range rc.keptLocal(unit) {
		if r := rc.get(p); r.OnDisk.Type != signature.File || rc.pending.all[p] == nil {
			rc.retryLocal(now, r)
		}
	}
}

// noteUnversioned notes what was found without making a version of it, so that the next apply or
// swap displaces it.
func (rc *recorder) noteUnversioned(r signature.Record, found signature.Inspection) {
	rc.links.leftInode(r.Path, r.Stat, found.Stat)
	r.Applied, r.OnDisk, r.Stat = unversioned, found.Sig, found.Stat
	if !found.Sig.Exists() {
		r.Applied, r.Stat = signature.Applied{}, signature.Stat{}
	}
	rc.put(r)
}
