package replica

import (
	"slices"
	"time"

	"github.com/clsync/clsync/signature"
)

// A unit that has adopted another branch is not applied path by path. The winning variant is built
// beside it, and the two folders are exchanged. The losing variant is kept whole, including changes
// that were never inspected. Building a large unit takes minutes, so batches for other paths go on
// meanwhile (I12). There is one swap at a time.

// A failed swap is retried after swapAgain, doubling up to swapAgainMost, because each try may stop
// the unit's programs and builds a whole unit.
const (
	swapAgain     = 2 * time.Second
	swapAgainMost = 2 * time.Minute
)

// swapInspectWait is the wait if the swap only needs an inspection first.
const swapInspectWait = 50 * time.Millisecond

// A SwapTask asks for a unit's folder to be replaced by one that is made ready beside it.
type SwapTask struct {
	Unit string
	// Tasks are all paths that the unit shall have, each after its folder. If there are none, the
	// unit is removed. Name is a path of the live tree or, for FromLink, of an earlier task.
	// Expect, Stat and Keep are unused.
	Tasks    []ApplyTask
	Branch   signature.Dot
	Verdict  signature.Verdict
	removals []ApplyTask // paths that only the losing variant has
	point    PointID     // the point that Tasks make up, if any
}

// Swapped answers an Effects.Swap.
type Swapped struct {
	Task SwapTask
	// Done: the folders were exchanged. Found then has an inspection for each task.
	Done  bool
	Found []signature.Inspection
	// NoContent are the paths whose source was not found. Spent are those whose staged content was
	// used up although nothing was exchanged.
	NoContent, Spent []signature.Path
	Err              error
}

func (Swapped) event() {}

// awaitsSwap reports whether p lies in a unit that must be swapped. No change is recorded there,
// with or without a hold.
func (us *unitSet) awaitsSwap(p signature.Path) bool {
	u := us.at(p)
	return u != nil && u.swap
}

// AwaitsSwap is awaitsSwap for a unit.
func (c *Core) AwaitsSwap(name string) bool { return c.units.awaitsSwap(unitFolder(name)) }

// isBeingSwapped reports whether the swap under way replaces p, or changes it as the folder above its unit.
func (us *unitSet) isBeingSwapped(p signature.Path) bool {
	if us.applier.inSwap == nil {
		return false
	}
	u := us.at(p)
	return us.applier.inSwap[p] || u != nil && u.swapping
}

// planSwap asks for the swap once all contents are here, or ends it if none is needed.
func (us *unitSet) planSwap(now time.Time, u *splitUnit, fx *Effects, wake *wakeup) {
	switch {
	case us.applier.inSwap != nil || len(us.applier.active) > 0:
		return
	case u.retry.After(now):
		wake.by(u.retry)
		return
	}
	if us.absent(u.name) {
		us.endSwap(u, fx)
		return
	}
	onlyMetadata := true
	for p, d := range us.pending.allIn(u.name) {
		if us.echo.unresolved(p) {
			return
		}
		onlyMetadata = onlyMetadata && d.typ == signature.Folder && us.get(p).OnDisk.Type == signature.Folder
		if d.content && !d.same && !us.fetcher.isStaged(p, d) && !us.pending.hasLocalSource(p, d) && us.links.groups[d.group].len() == 0 && !us.usableInSwap(p, us.fetcher.staged[p].target) {
			return // it is being fetched
		}
	}
	// Folder metadata alone mixes no variants; a crash may have left wrong times. But a former holder's
	// programs may have written more than its index says.
	if onlyMetadata && !u.lostTerm {
		us.endSwap(u, fx)
		return
	}
	us.recorder.giveUpLocal(u.name, fx)
	follows := us.points.all[u.name]
	if follows.swapsByPoint() && (follows.paused || !us.points.indexAtPoint(follows)) {
		return // a consistent copy is replaced only by a consistent one
	}
	if task, ok := us.swapTask(u); ok {
		if follows.guarded() {
			task.point = follows.latest()
		}
		us.beginSwap(u, task, fx)
	}
}

// swapTask lists the paths of the winning variant. It returns false if a content is not here yet.
func (us *unitSet) swapTask(u *splitUnit) (SwapTask, bool) {
	task := SwapTask{Unit: u.name, Branch: u.branch, Verdict: u.verdict}
	groups := map[signature.Dot]int{}
	for r := range us.recordsOf(u.name) {
		t, ok := us.targetOf(r)
		if !ok || us.ignored(r) {
			continue
		}
		a := ApplyTask{Path: r.Path, Version: t.Version, Form: t.Form, Target: t.Sig, Expect: r.OnDisk, Stat: r.Stat}
		if !t.Sig.Exists() {
			task.removals = append(task.removals, a)
			continue
		}
		if !us.swapContent(&a, r, t, task.Tasks, groups) {
			s := us.fetcher.staged[r.Path]
			if !us.usableInSwap(r.Path, s.target) || t.Form != signature.Plain || t.Sig.Type != signature.File {
				return task, false
			}
			a.Version, a.Target, a.Source, a.Staged = s.target.Version, s.target.Sig, FromStaging, s.Staged
		}
		task.Tasks = append(task.Tasks, a)
	}
	return task, true
}

// beginSwap writes the journal for a swap and asks for it.
func (us *unitSet) beginSwap(u *splitUnit, task SwapTask, fx *Effects) {
	reserved := make(map[signature.Path]bool, len(task.Tasks)+len(task.removals)+1)
	for _, a := range slices.Concat(task.Tasks, task.removals) {
		a.Keep = toKeep(us.get(a.Path), target{a.Version, a.Form, a.Target})
		fx.Journal = append(fx.Journal, a.entry())
		reserved[a.Path] = true
		if a.Source == FromStaging {
			us.fetcher.batchUse[a.Staged.Batch]++ // a fetch that is under way may replace the content
		}
	}
	fx.Cleared = slices.DeleteFunc(fx.Cleared, func(p signature.Path) bool { return reserved[p] })
	if parent, ok := unitFolder(u.name).Parent(); ok {
		reserved[parent] = true // the swap changes its mtime
	}
	us.applier.inSwap = reserved
	u.swapping, fx.Save = true, true
	fx.Swap = append(fx.Swap, task)
}

// swapAdvances reports whether a unit is being swapped, or has not failed to be and waits for the swap of another.
func (us *unitSet) swapAdvances(name string) bool {
	if u := us.splits[name]; u != nil && u.swap {
		for _, o := range us.byName {
			if o.swapping && (o == u || u.why == "") {
				return true
			}
		}
	}
	return false
}

// absent reports whether nothing of a unit is on this disk. No variants can mix then, so it is
// applied path by path.
func (us *unitSet) absent(name string) bool {
	folder := unitFolder(name)
	found := folder != "" && us.get(folder).OnDisk.Exists() || len(us.recorder.postponed.in(name)) > 0 // as all is during a join
	if !found {
		us.ix.Ascend(folder, func(r signature.Record) bool {
			found = r.OnDisk.Exists()
			return !found
		})
	}
	return !us.inspector.firstScan.running && !found
}

// A fetchedTarget is the target that a path had when its content was asked for. The winner may
// write without pause, so that its latest contents are never all here at once. The swap then uses
// these older targets, and ordinary applies catch up.
type fetchedTarget struct {
	target
	branch signature.Dot // of the unit at that time
}

// targetToFetch returns the target of a wanted content, or nil unless a swap could use it later.
func (us *unitSet) targetToFetch(it FetchItem) *fetchedTarget {
	if !us.awaitsSwap(it.Path) {
		return nil
	}
	t, ok := us.targetOf(us.get(it.Path))
	alone := t.Version.Sig.Group.IsZero() && us.links.groups[t.Version.Dot].len() == 0
	if ok && t.Version.Dot == it.Dot && t.Form == signature.Plain && t.Sig.Hash == it.Hash && alone {
		return &fetchedTarget{t, us.at(it.Path).branch}
	}
	return nil
}

// usableInSwap reports whether a swap may use an older target of p for want of the latest.
func (us *unitSet) usableInSwap(p signature.Path, m *fetchedTarget) bool {
	follows := us.points.at(p)
	exact := follows.swapsByPoint() || follows.guarded() && !follows.passed // a run that has stopped ends in a point too
	return m != nil && !m.Version.Dot.IsZero() && us.awaitsSwap(p) && us.at(p).branch == m.branch && !exact
}

// swapContent finds where a path's content comes from, and says false while it must still be fetched.
func (us *unitSet) swapContent(a *ApplyTask, r signature.Record, t target, before []ApplyTask, groups map[signature.Dot]int) bool {
	if !t.Sig.Linkable() {
		return true
	}
	if group := groupName(t.Version); t.Form == signature.Plain {
		if i, ok := groups[group]; ok && before[i].Target == t.Sig {
			a.Source, a.Name = FromLink, before[i].Path
			return true
		}
		groups[group] = len(before)
	}
	if t.Sig.Type != signature.File || t.Sig.Size == 0 {
		return true
	}
	if s, ok := us.fetcher.staged[r.Path]; ok && s.hash == t.Sig.Hash {
		a.Source, a.Staged = FromStaging, s.Staged
		return true
	}
	if us.pending.hasOwnContent(r, t) { // such a content is not fetched, whatever other source has failed before
		a.Source, a.Name = FromCopy, r.Path
		return true
	}
	found := false
	if !us.pending.noLocalSource[r.Path] {
		us.ix.ByHash(t.Sig.Hash, func(q signature.Path) bool {
			if qr := us.get(q); q != r.Path && qr.OnDisk.Type == signature.File && qr.Applied.Form == signature.Plain {
				a.Source, a.Name, found = FromCopy, q, true
			}
			return !found
		})
	}
	return found
}

// swapped handles the result of a swap.
func (us *unitSet) swapped(now time.Time, ev Swapped, fx *Effects) {
	us.applier.inSwap = nil
	us.echo.nextGen()
	u := us.ensure(ev.Task.Unit)
	u.swapping = false
	us.headsDue, fx.Save = true, true
	for _, t := range slices.Concat(ev.Task.Tasks, ev.Task.removals) {
		fx.Cleared = append(fx.Cleared, t.Path)
		us.echo.touch(t.Path)
		if t.Source == FromStaging {
			if us.fetcher.batchUse[t.Staged.Batch]--; ev.Done {
				us.fetcher.dropStaged(t.Path)
			}
		}
	}
	for _, p := range slices.Concat(ev.Spent, ev.NoContent) {
		us.fetcher.dropStaged(p)
	}
	if parent, ok := unitFolder(u.name).Parent(); ok {
		us.echo.touch(parent)
	}
	for p := range us.pending.byUnit.in(u.name) {
		us.pending.requeue(p)
	}
	if !ev.Done {
		us.swapFailed(now, u, ev, fx)
		return
	}
	for i, t := range ev.Task.Tasks {
		us.applier.taskDone(now, ApplyResult{Task: t, Found: ev.Found[i], XattrsDropped: ev.Found[i].Sig.Xattrs != t.Target.Xattrs})
	}
	for _, t := range ev.Task.removals {
		us.applier.taskDone(now, ApplyResult{Task: t, Found: signature.Inspection{Path: t.Path, Sig: signature.Signature{Type: signature.Absent}}})
	}
	us.count.Swaps++
	if follows := us.points.all[u.name]; follows != nil && follows.Follows {
		us.points.reached(follows, ev.Task.point, fx)
	}
	if ev.Task.Branch == u.branch { // else another has won meanwhile
		us.endSwap(u, fx)
	}
}

// swapFailed notes why a swap failed and when it is tried again.
func (us *unitSet) swapFailed(now time.Time, u *splitUnit, ev Swapped, fx *Effects) {
	before := u.whyBlocked()
	u.rest = min(max(2*u.rest, swapAgain), swapAgainMost)
	if ev.Task.Branch != u.branch { // another has won meanwhile
		u.rest = swapAgain
	}
	u.retry, u.why = now.Add(u.rest), "not done"
	if ev.Err != nil {
		u.why = ev.Err.Error()
	}
	for _, p := range ev.NoContent {
		u.retry, u.why = now.Add(swapInspectWait), ""
		if r := us.get(p); r.OnDisk.Type == signature.File {
			us.inspector.markDirtyNow(p) // it may have changed
			if t, ok := us.targetOf(r); ok && r.OnDisk.SameContent(t.Sig) {
				us.pending.mustFetchOwn(r)
			}
		}
		us.pending.mustFetch(p)
	}
	us.noticeBlocked(u, before, fx)
}

// endSwap unblocks a unit whose disk has followed its branch.
func (us *unitSet) endSwap(u *splitUnit, fx *Effects) {
	before := u.whyBlocked()
	u.swap, u.why, u.retry, u.rest = false, "", time.Time{}, 0
	u.lostTerm = false
	us.voidInspections(u)
	us.disownIgnored(u.name)
	fx.Save = true
	us.noticeBlocked(u, before, fx)
	us.inspector.scan(unitFolder(u.name)) // changes made meanwhile were not recorded
	for p := range us.pending.byUnit.in(u.name) {
		us.pending.review(p)
	}
}

// disownIgnored marks the ignored files of a unit whose versions are not in its branch. They have stayed in the tree and are
// not kept with the losing variant, so they must be kept when they are replicated again and replaced.
func (us *unitSet) disownIgnored(name string) {
	var left []signature.Record
	for r := range us.recordsOf(name) {
		if r.OnDisk.Linkable() && r.Applied.Form == signature.Plain && !hasDot(r.Versions, r.Applied.Version.Dot) && (us.ignored(r) || wasIgnored(r)) {
			left = append(left, r)
		}
	}
	for _, r := range left {
		r.Applied = unversioned
		us.put(r)
	}
}
