package replica

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/clsync/clsync/signature"
)

// A path that is found absent may have been renamed. Its new name must be recorded first, so that the
// peers still have the content when they learn of it. So the deletion waits, unless the new name is
// known or the monitor has said that there is none.

const (
	vanishedMax = 30 * time.Second      // the longest that a vanished path waits
	renamingMax = time.Hour             // the same while new names of those that wait keep turning up
	unlinkedMax = time.Second           // the same for one that was not renamed, but may have been copied
	vanishedMin = 10 * time.Millisecond // the shortest

	hintGap = 300 * time.Millisecond // longer than the monitor gathers hints
)

// defaultVanished is how many deletions are recorded in one step. Each takes 4 KB of memory meanwhile. With fewer, more of a
// mass deletion would be applied before the peers' brakes see its size.
const defaultVanished = 1 << 14

// mustAwaitRename reports whether the deletion of a path that was just found absent has to wait. A
// large file that was unlinked waits too: if it is being replaced, the peers need it for a delta.
func (in *inspector) mustAwaitRename(r signature.Record, t InspectTask) bool {
	idle := in.Backlog() == 0 && in.scansLeft() == 0 && !in.floodHolds(in.now)
	if in.hints[r.Path].unlinked && idle && r.OnDisk.Linkable() && r.OnDisk.Size < largeFile {
		return false
	}
	to := in.newNameOf(r)
	return to == "" || isBackup(r, to) && !t.stayedAway
}

// newNameOf returns the name under which a vanished file is recorded already, or "". After a rename it may have
// grown. The peers then tell its former name by the deletion that comes with it.
func (in *inspector) newNameOf(r signature.Record) (to signature.Path) {
	if q := in.RenamedFrom(r.Path, r.Stat); q.Path != "" && q.OnDisk.SameContent(r.OnDisk) {
		return q.Path
	}
	if r.Stat.Links == 1 && r.OnDisk.Type == signature.File && in.hints[r.Path].moved {
		in.links.sameInode(r.Path, r.Stat, func(q signature.Record) bool {
			if q.OnDisk.Type == signature.File && q.Stat.Size > r.Stat.Size && q.Stat.CTime >= r.Stat.CTime {
				to = q.Path
			}
			return to == ""
		})
	}
	return to
}

// mustAwaitReplaced is mustAwaitRename for a folder whose name was taken again, as by "mv a b; ln -s b a". Recording what is
// there now would delete all that was beneath it. It waits once, since a busy file may fail its last inspection.
func (in *inspector) mustAwaitReplaced(r signature.Record, found signature.Inspection) bool {
	if r.OnDisk.Type != signature.Folder || found.Sig.Type == signature.Folder || in.live[r.Path] == 0 || in.firstScan.running {
		return false
	}
	_, maybeOurs := in.echo.journal[r.Path]
	_, waits := in.vanished[r.Path]
	return !maybeOurs && (waits || !in.isVanishedFolder(r.Path))
}

// noteVanished lets a path wait that was found absent, and was removed at the given time. While events keep coming the monitor
// gathers them, and an inspection may find out first.
// If the path was renamed, the hint of its new name is still to come, so its wait begins later.
func (in *inspector) noteVanished(now time.Time, at int64, r signature.Record, fx *Effects) {
	from := now
	if gathers := leftOf(2*hintGap, now.Sub(in.lastEvent)) > 0; gathers && !in.isAnnounced(r.Path) {
		from = now.Add(hintGap)
	}
	if since, ok := in.vanished[r.Path]; !ok || from.Before(since) {
		in.vanished[r.Path] = from
	}
	if r.OnDisk.Type == signature.Folder {
		in.vanishedFolders[r.Path] = at
		in.units.askAhead(r.Path, fx)
	}
}

func (in *inspector) isVanishedFolder(p signature.Path) bool {
	_, ok := in.vanishedFolders[p]
	return ok
}

// isAnnounced reports whether the monitor has told that p or a folder above it is gone, or has nothing more to tell.
func (in *inspector) isAnnounced(p signature.Path) bool {
	if h := in.hints[p]; h.unlinked || h.moved || in.cfg.Eager || in.isQuiesced(p) {
		return true
	}
	for ; p != ""; p, _ = p.Parent() {
		if in.hints[p].deep {
			return true
		}
	}
	return false
}

// noteNewName notes whether a new name belongs to a path that has long been waiting, or to a file beneath one. The
// scan of a large folder that was renamed takes longer than vanishedMax. If the old name were deleted meanwhile,
// the peers would pull their brakes, or delete the rest and fetch it again.
func (in *inspector) noteNewName(now time.Time, p signature.Path, stat signature.Stat) {
	long := now.Add(-vanishedMax / 2)
	if len(in.vanished) == 0 || in.firstVanished.After(long) || now.Sub(in.renaming).Abs() < time.Second {
		return
	}
	for q := in.RenamedFrom(p, stat).Path; q != ""; q, _ = q.Parent() {
		if since, ok := in.vanished[q]; ok && !since.After(long) {
			in.renaming = now
		}
	}
}

// planVanished inspects vanished paths a last time, once no rename is likely to explain them.
// fsnotify reports the two names of a rename one after the other.
func (in *inspector) planVanished(now time.Time, fx *Effects, wake *wakeup) {
	if len(in.running) >= 2*maxInspecting {
		return // the last batch is still running; other inspections leave room for one
	}
	resumed := len(in.overdue) > 0
	if !resumed {
		in.overdue = in.dueVanished(now, wake)
	}
	if len(in.overdue) == 0 {
		in.overdue = in.awaitedDeletions(now, wake)
	}
	final := map[signature.Path]bool{}
	for ; len(in.overdue) > 0 && len(final) < in.cfg.Vanished; in.overdue = in.overdue[1:] {
		if d := in.overdue[0]; in.mayBeFinal(d.path) && in.vanished[d.path].Equal(d.at) {
			final[d.path] = true
		}
	}
	if len(in.overdue) == 0 {
		in.overdue = nil
	}
	if resumed || len(in.overdue) > 0 {
		wake.by(now)
	}
	if len(final) == 0 {
		return
	}
	with := maps.Clone(final)
	for p := range final {
		delete(in.vanished, p)
		in.dirty.drop(p)
		if q, ok := p.Parent(); ok && in.running[q] == 0 {
			with[q] = true // if it has vanished too, its own wait only begins
		}
	}
	in.ask(now, slices.Collect(maps.Keys(with)), final, fx)
}

func (in *inspector) mayBeFinal(p signature.Path) bool {
	return in.running[p] == 0 && !in.applier.reserved(p) && !in.renames.holds(p)
}

// dueVanished returns the vanished paths that have waited long enough, each with the beginning of its wait. A folder comes
// before its entries, since its deletion is theirs too.
func (in *inspector) dueVanished(now time.Time, wake *wakeup) (all []deadline) {
	delay := in.vanishedDelay(now, wake)
	if due := in.firstVanished.Add(delay); len(in.vanished) > longBacklog && due.After(now) {
		wake.by(due)
		return nil // or each step of a large scan would go through them all
	}
	in.firstVanished = now
	for p, since := range in.vanished {
		if since.Before(in.firstVanished) {
			in.firstVanished = since
		}
		wait := delay
		if len(in.vanished) <= longBacklog && in.hints[p].unlinked { // many would pull the brake before their copies arrive
			wait = min(wait, unlinkedMax)
		}
		if in.isVanishedFolder(p) && in.units.isAsking(p) {
			wait = max(wait, authorityWait)
		}
		switch due := since.Add(wait); {
		case !in.mayBeFinal(p):
		case !due.After(now):
			all = append(all, deadline{since, p})
		default:
			wake.by(due)
		}
	}
	slices.SortFunc(all, func(a, b deadline) int { return cmp.Compare(a.path, b.path) })
	return all
}

// vanishedDelay returns how long a vanished path waits for its new name to turn up: briefly if
// nothing is running, a little longer under steady load, and to the end of a scan. In a flood the new name waits too.
func (in *inspector) vanishedDelay(now time.Time, wake *wakeup) time.Duration {
	switch {
	case in.scansLeft() > 0 || in.Backlog() > longBacklog:
		if now.Sub(in.renaming).Abs() < vanishedMax {
			wake.by(in.renaming.Add(vanishedMax))
			return renamingMax
		}
		return vanishedMax
	case in.floodHolds(now):
		return mustLast
	case len(in.running) > 0:
		return 10 * vanishedMin
	}
	return vanishedMin
}

// MayHaveDeletions reports whether paths may be gone from the disk whose deletion is not recorded yet, as far as the
// monitor has told. Files that are merely written do not count, so that a busy tree has moments without.
func (c *Core) MayHaveDeletions() bool {
	in := c.inspector
	if len(in.vanished) > 0 || in.scansLeft() > 0 || c.Backlog() > 0 {
		return true
	}
	for p, h := range in.hints {
		if (h.unlinked || h.moved || h.deep) && c.get(p).OnDisk.Exists() {
			return true
		}
	}
	return false
}
