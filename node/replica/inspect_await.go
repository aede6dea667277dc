package replica

import (
	"maps"
	"slices"
	"time"

	"github.com/clsync/clsync/signature"
)

// A point or handover waits until all changes of its unit are recorded, and the workload may be frozen meanwhile. A neighbour's
// backlog may take minutes. So the unit's scans, inspections and deletions pass it (I12).

// Await with On is a deep hint for a unit's folder. Until each is off again, scans in that folder are express: they
// have a queue of their own, which runs beside the tree's.
type Await struct {
	Folder signature.Path
	On     bool
}

func (Await) event() {}

func (in *inspector) await(now time.Time, ev Await) {
	if !ev.On {
		in.points.noteSettled(ev.Folder)
		if in.awaited[ev.Folder]--; in.awaited[ev.Folder] <= 0 {
			delete(in.awaited, ev.Folder)
		}
		return
	}
	if ev.Folder != "" { // the root has no neighbours
		in.awaited[ev.Folder]++
	}
	in.retryUnread(ev.Folder)
	in.hinted(now, Hinted{Paths: []signature.Path{ev.Folder}, Deep: true})
}

// Outstanding returns the paths of a unit for which IsOutstanding holds.
func (c *Core) Outstanding(name string) []signature.Path {
	in, dir := c.inspector, unitFolder(name)
	paths := slices.Collect(in.dirty.dueWithin(dir))
	paths = slices.AppendSeq(slices.AppendSeq(paths, maps.Keys(in.running)), maps.Keys(in.vanished))
	paths = slices.DeleteFunc(paths, func(p signature.Path) bool { return !within(p, dir) || !c.IsOutstanding(p) })
	slices.Sort(paths)
	return slices.Compact(paths)
}

// IsOutstanding reports whether p is due or being inspected, or has vanished. One that is put off, as by a delay or a failure, is not.
func (c *Core) IsOutstanding(p signature.Path) bool {
	in := c.inspector
	_, vanished := in.vanished[p]
	return vanished || !in.pending.retry[p].inspection && (in.running[p] > 0 || in.dirty.ready.Has(p))
}

// queueFor returns the queue that a scan of p goes into.
func (in *inspector) queueFor(p signature.Path) *scanQueue {
	if dir, ok := folderAbove(in.awaited, p); ok {
		return in.expressScans.ensure(dir)
	}
	return &in.scans
}

// scanAwaitedBeneath does for the awaited folders what a scan of p would do for them later.
func (in *inspector) scanAwaitedBeneath(p signature.Path) {
	for dir := range in.awaited {
		if dir != p && within(dir, p) {
			in.expressScans.ensure(dir).add(dir)
		}
	}
}

// scansLeftFor counts the scans that may find something in a folder. While the index does not know the disk, what is
// found elsewhere may decide what is recorded there.
func (in *inspector) scansLeftFor(dir signature.Path) int {
	if in.awaited[dir] == 0 || in.firstScan.running {
		return in.scansLeft()
	}
	return in.expressScans.leftIn(dir)
}

// urgentFolders returns those that are awaited or quiesced, and have neighbours.
func (in *inspector) urgentFolders() map[signature.Path]bool {
	folders := maps.Clone(in.quiesced)
	for dir := range in.awaited {
		folders[dir] = true
	}
	delete(folders, "")
	return folders
}

// An urgent folder waits several times for the batches under way, and then for a changeset. So those of
// its neighbours are small meanwhile, and until its next step is likely to have begun.
const (
	hurriedBatch = inspectBatch / 8
	hurriedFor   = 3 * time.Second
)

// batchSize returns the size of a batch, and whether that keeps pace with the peers. A workload that stands still waits for none.
func (in *inspector) batchSize(now time.Time) (size int, paced bool) {
	if in.dirty.ready.Len() <= inspectBatch || in.quiesced[""] {
		return inspectBatch, false
	}
	paced = true
	for dir := range in.urgentFolders() {
		due, frozen := 0, in.quiesced[dir]
		for p := range in.dirty.dueWithin(dir) {
			paced = paced && (!frozen || in.running[p] > 0)
			if due++; due == inspectBatch {
				break
			}
		}
		if due < inspectBatch {
			in.hurriedAt = now
		}
	}
	if leftOf(hurriedFor, now.Sub(in.hurriedAt)) > 0 {
		return hurriedBatch, paced
	}
	return inspectBatch, paced
}

// unitShares returns one more batch of due paths, in equal shares for the units that are urgent or run here. They may
// have more changes than a bystander. full is the first path for which the usual batch had no room.
// Without bulk, a unit with a backlog of its own gets none.
func (in *inspector) unitShares(full signature.Path, bulk bool) (paths []signature.Path) {
	folders := in.urgentFolders()
	for name, u := range in.points.all {
		if u.runsHere {
			folders[unitFolder(name)] = true
		}
	}
	maps.DeleteFunc(folders, func(dir signature.Path, _ bool) bool {
		if dir == "" || len(in.dueWithin(dir, 1)) == 0 {
			return true
		}
		if bulk {
			return dir+"/" < full // it has had its turn
		}
		return len(in.dueWithin(dir, inspectBatch)) == inspectBatch
	})
	for dir := range folders {
		paths = append(paths, in.dueWithin(dir, max(1, inspectBatch/len(folders)))...)
	}
	return paths
}

// dueWithin returns the first n due paths of a folder.
func (in *inspector) dueWithin(dir signature.Path, n int) (paths []signature.Path) {
	for p := range in.dirty.dueWithin(dir) {
		if paths = append(paths, p); len(paths) == n {
			break
		}
	}
	return paths
}

// awaitedDeletions returns the vanished paths of urgent folders that wait only for the neighbours' backlog.
// They may have been moved there, so they pass only if one fetch would bring them back.
func (in *inspector) awaitedDeletions(now time.Time, wake *wakeup) (all []deadline) {
	if len(in.vanished) == 0 || len(in.awaited)+len(in.quiesced) == 0 || !mayPassBacklog(&in.deletionsPassed, now, wake) {
		return nil
	}
	folders := in.urgentFolders()
	gone := map[signature.Path][]signature.Path{}
	for p := range in.vanished {
		if dir, ok := folderAbove(folders, p); ok && len(gone[dir]) <= fetchFiles {
			gone[dir] = append(gone[dir], p)
		}
	}
	for _, dir := range slices.Sorted(maps.Keys(gone)) {
		if in.mayFindNewNames(dir) || !in.fitOneFetch(gone[dir]) {
			continue
		}
		for _, p := range slices.Sorted(slices.Values(gone[dir])) {
			if since := in.vanished[p]; now.Sub(since) >= vanishedMin {
				all = append(all, deadline{since, p})
			}
		}
	}
	return all
}

// mayFindNewNames reports whether an express scan or an inspection is due or running in a folder.
func (in *inspector) mayFindNewNames(dir signature.Path) bool {
	return len(in.dueWithin(dir, 1))+in.expressScans.leftIn(dir)+countWithin(in.running, dir) > 0
}

// fitOneFetch reports whether that holds for some vanished paths and all beneath them. An unlinked file needs none.
func (in *inspector) fitOneFetch(paths []signature.Path) bool {
	files, bytes := 0, int64(0)
	add := func(r signature.Record) bool {
		if files++; !in.hints[r.Path].unlinked {
			bytes += r.OnDisk.Size
		}
		return files <= fetchFiles && bytes <= fetchBytes
	}
	fits, listed := len(paths) <= fetchFiles, setOf(paths)
	for i := 0; fits && i < len(paths); i++ {
		p := paths[i]
		if parent, _ := p.Parent(); listed[parent] {
			continue
		}
		if fits = add(in.get(p)); fits && in.isVanishedFolder(p) {
			in.ix.Ascend(p, func(r signature.Record) bool {
				fits = add(r)
				return fits
			})
		}
	}
	return fits
}

// folderAbove returns the one of the folders that p is, or lies in.
func folderAbove[T any](folders map[signature.Path]T, p signature.Path) (signature.Path, bool) {
	for ; len(folders) > 0; p, _ = p.Parent() {
		if _, ok := folders[p]; ok || p == "" {
			return p, ok
		}
	}
	return "", false
}
