package replica

import (
	"maps"
	"slices"
	"time"

	"github.com/google/btree"

	"github.com/clsync/clsync/signature"
)

// The pendingSet has the paths whose winning version is not on the disk yet. There may be very
// many, so a path that waits for something leaves ready and lacking until requeue puts it back.
// Core.StatusOf lists the reasons to wait.
type pendingSet struct {
	*Core
	all     map[signature.Path]*pendingPath
	byUnit  *unitMap[*pendingPath]           // those of all that lie in a unit; see allIn
	ready   map[signature.Path]bool          // for the applier to consider
	lacking [2]*btree.BTreeG[signature.Path] // for the fetcher to consider, per lane
	blocked *unitMap[bool]                   // waiting for their unit
	resting *schedule                        // waiting for a time
	unmade  map[signature.Path]bool          // pending folders whose children are parked until the folder is reviewed
	wanted  map[signature.Hash]pathSet       // by the content that they need
	dots    map[signature.Actor]*awaited
	shelf   shelf // further pending paths, which are not in all
	// requeued has the contents whose paths were all requeued, with nothing asked of them since.
	requeued map[signature.Hash]bool

	retry         map[signature.Path]retryState     // failed applies and inspections
	noLocalSource map[signature.Path]bool           // a copy from elsewhere on this disk has failed
	noOwnSource   map[signature.Path]signature.Stat // a copy of the file at the path itself has, with this stat
	local         *unitMap[bool]                    // changed here without a version, as on a receive-only node
	xattrsDropped map[signature.Path]bool           // applied, but the disk dropped some attributes
}

func newPendingSet(c *Core) *pendingSet {
	return &pendingSet{
		Core:          c,
		all:           map[signature.Path]*pendingPath{},
		byUnit:        newUnitMap[*pendingPath](c),
		ready:         map[signature.Path]bool{},
		lacking:       [2]*btree.BTreeG[signature.Path]{Small: newPaths(), Large: newPaths()},
		blocked:       newUnitMap[bool](c),
		resting:       newSchedule(),
		unmade:        map[signature.Path]bool{},
		wanted:        map[signature.Hash]pathSet{},
		dots:          map[signature.Actor]*awaited{},
		shelf:         newShelf(),
		requeued:      map[signature.Hash]bool{},
		retry:         map[signature.Path]retryState{},
		noLocalSource: map[signature.Path]bool{},
		noOwnSource:   map[signature.Path]signature.Stat{},
		local:         newUnitMap[bool](c),
		xattrsDropped: map[signature.Path]bool{},
	}
}

// A pendingPath caches, as of the last review, what every step needs to know of a path, so that the
// index is not read.
type pendingPath struct {
	dot, group   signature.Dot
	typ          signature.Type
	hash         signature.Hash
	size         int64
	likely       signature.Metadata // see FetchItem
	interim      *signature.Version // superseded while its content was on its way
	content      bool               // it needs a content that the path does not have
	basis        bool               // the path has a file that can be the basis of a delta
	same         bool               // the disk already has the target's signature
	source       tristate           // whether the content exists elsewhere on this disk; unknown: ask the index
	stake                           // what the brake counts
	needsVersion bool               // it waits for a verdict, or for its folder metadata to be recorded
	since        time.Time          // when it became pending
	overflows    bool               // it is ready, but parked behind very many others
	express      bool               // it may pass a backlog; see noteExpress
	passedOver   int                // by full batches
}

func (d *pendingPath) lane() Lane { return laneOf(d.size) }

func laneOf(size int64) Lane {
	if size >= largeFile {
		return Large
	}
	return Small
}

// review works out again whether a path is pending, in conflict, or changed only here.
func (pe *pendingSet) review(p signature.Path) {
	r := pe.get(p)
	defer pe.links.classify(r)
	pe.removeShelved(r)
	pe.requeueChildren(p)
	pe.local.drop(p)
	if lacksXattrs(r) {
		pe.xattrsDropped[p] = true
	} else {
		delete(pe.xattrsDropped, p)
	}
	if pe.ignored(r) {
		pe.conflicts.close(p)
		pe.comparer.setNeedsMetadata(p, false)
		pe.forgetFailures(p)
		pe.remove(p)
		return
	}
	t, ok := pe.targetOf(r)
	pe.conflicts.review(r, t)
	pe.comparer.setNeedsMetadata(p, ok && t.Form == signature.Implied && t.Version.Dot.IsZero() && !pe.lostMetadata(r))
	local := r.Applied.Form == signature.Local
	if local && (!ok || !isCorrupt(r, t)) {
		pe.local.put(p, true)
	}
	if !ok || isApplied(r, t) || local && r.Applied.Version.Dot == t.Version.Dot {
		if local && pe.all[p] != nil {
			pe.recorder.reviewDue = true // reviewLocal has passed it over, as about to be replaced
		}
		pe.forgetFailures(p)
		pe.remove(p)
		return
	}
	if pe.shelve(r, t) {
		return
	}
	pe.add(p, r, t)
	if pe.lostMetadata(r) {
		pe.inspector.request(p)
		pe.all[p].needsVersion = true
	}
	if k := pe.conflicts.open[p]; k != nil && k.waitsForMerge && !k.overdue {
		pe.all[p].needsVersion = true
	}
}

// lacksXattrs reports whether the disk dropped some extended attributes of the applied version.
func lacksXattrs(r signature.Record) bool {
	return r.Applied.Form == signature.Plain && r.OnDisk.Exists() && !r.Applied.Version.Dot.IsZero() && r.OnDisk.Xattrs != r.Applied.Version.Sig.Xattrs
}

// isWorthBasis reports whether a file of one size may spare much of a content of another. A search for its blocks goes through
// all of that content, and is slower than a fast link. Between two large files, their marks tell.
func isWorthBasis(size, wanted int64) bool {
	return size > 0 && (wanted < largeFile || size >= min(largeFile, wanted/8))
}

// add makes p pending for the target, or updates it.
func (pe *pendingSet) add(p signature.Path, r signature.Record, t target) {
	file := r.OnDisk.Type == signature.File
	d := &pendingPath{dot: t.Version.Dot, group: groupName(t.Version), typ: t.Sig.Type, hash: t.Sig.Hash, size: t.Sig.Size,
		likely:  signature.Metadata{Mode: t.Sig.Mode, UID: t.Sig.UID, GID: t.Sig.GID, MTime: t.Sig.MTime},
		content: t.Sig.Type == signature.File && t.Sig.Size > 0 && !pe.hasOwnContent(r, t),
		basis:   file && isWorthBasis(r.OnDisk.Size, t.Sig.Size),
		same:    r.Applied.Form != signature.Nothing && r.Applied.Form != signature.Local && r.OnDisk == t.Sig && pe.hasOwnContent(r, t)}
	d.stake = pe.stakeOf(r, t)
	old := pe.all[p]
	if d.since = pe.now; old != nil {
		d.since, d.express, d.interim = old.since, old.express, old.interim
		pe.unwant(p, old)
		pe.brake.countPending(p, old.stake, -1)
	}
	pe.brake.countPending(p, d.stake, 1)
	pe.all[p] = d
	if _, ok := pe.cfg.Unit(p); ok {
		pe.byUnit.put(p, d)
	}
	if d.content {
		pe.wanted[d.hash] = pe.wanted[d.hash].with(p)
	}
	if old != nil && old.dot != d.dot {
		pe.fetcher.forgetRefusals(p) // the author of the new version has its content
	}
	pe.fetcher.forgetNotReceived(p)
	if old == nil || old.dot != d.dot {
		pe.await(p, d.dot)
	}
	pe.requeue(p)
}

func (pe *pendingSet) remove(p signature.Path) {
	if d := pe.all[p]; d != nil {
		pe.unwant(p, d)
		pe.brake.countPending(p, d.stake, -1)
		delete(pe.all, p)
		pe.park(p)
		pe.resting.drop(p)
		pe.byUnit.drop(p)
	}
}

func (pe *pendingSet) unwant(p signature.Path, d *pendingPath) {
	if !d.content {
		return
	}
	pe.lacking[d.lane()].Delete(p)
	if left := pe.wanted[d.hash].without(p); left.len() > 0 {
		pe.wanted[d.hash] = left
	} else {
		delete(pe.wanted, d.hash)
	}
}

// park hides p from the applier until it is requeued.
func (pe *pendingSet) park(p signature.Path) {
	was := len(pe.ready)
	if delete(pe.ready, p); was > 0 && len(pe.ready) == 0 {
		pe.ready = map[signature.Path]bool{} // a map never shrinks, and each step goes through this one
	}
}

// parkIfBlocked reports whether the unit of p is blocked, and if so parks p until that ends.
func (pe *pendingSet) parkIfBlocked(p signature.Path) bool {
	_, blocked := pe.units.blocked(p)
	if blocked {
		pe.park(p)
		pe.blocked.put(p, true)
	}
	return blocked
}

// parkIfFolderPending parks a path whose folder is not on the disk, if that is because the folder is pending.
func (pe *pendingSet) parkIfFolderPending(p, folder signature.Path) {
	if pe.all[p] != nil && pe.all[folder] != nil && pe.get(folder).Applied.Form != signature.Local {
		pe.park(p)
		pe.unmade[folder] = true
	}
}

// requeueChildren undoes parkIfFolderPending.
func (pe *pendingSet) requeueChildren(folder signature.Path) {
	if !pe.unmade[folder] {
		return
	}
	delete(pe.unmade, folder)
	pe.ix.Children(folder, func(r signature.Record) bool {
		pe.requeue(r.Path)
		return true
	})
}

// requeue is called when something has happened that p may have waited for.
func (pe *pendingSet) requeue(p signature.Path) {
	if d := pe.all[p]; d != nil {
		pe.ready[p], d.overflows = true, false
		if d.content {
			pe.lacking[d.lane()].ReplaceOrInsert(p)
		}
	}
}

// requeueUnblocked requeues the paths that wait for a unit, if that now allows applying or fetching.
func (pe *pendingSet) requeueUnblocked(name string) {
	dir := unitFolder(name)
	if _, blocked := pe.units.blocked(dir); blocked && !pe.units.fetchesAhead(dir) {
		return
	}
	for p := range pe.blocked.in(name) {
		pe.blocked.drop(p)
		pe.requeue(p)
	}
}

// sourceChanged notes that a content has appeared at a path or left one.
func (pe *pendingSet) sourceChanged(h signature.Hash) {
	if pe.requeued[h] {
		return // or a thousand equal files would requeue each other a million times
	}
	if pe.wanted[h].len() > 1 {
		pe.requeued[h] = true
	}
	for p := range pe.wanted[h].all {
		pe.all[p].source = unknown
		pe.requeue(p)
	}
}

// reviewAll reviews every pending path.
func (pe *pendingSet) reviewAll() {
	for _, p := range slices.Collect(maps.Keys(pe.all)) {
		pe.review(p)
	}
}

// hasLocalSource reports whether the content of a pending path exists elsewhere on this disk.
func (pe *pendingSet) hasLocalSource(p signature.Path, d *pendingPath) bool {
	if d.source == unknown {
		delete(pe.requeued, d.hash)
		d.source = no
		pe.ix.ByHash(d.hash, func(q signature.Path) bool {
			r := pe.get(q)
			if q != p && r.OnDisk.Type == signature.File && r.Applied.Form == signature.Plain {
				d.source = yes
			}
			return d.source == no
		})
	}
	return d.source == yes && !pe.noLocalSource[p]
}

// isQueued reports whether a pending path waits for its turn: for the first scan, a batch or a fetch.
// One that has failed has had its turn, and its retries would count for ever.
func (pe *pendingSet) isQueued(p signature.Path, d *pendingPath) bool {
	if pe.retry[p].tries > 0 {
		return false
	}
	if (pe.ready[p] || d.overflows) && (len(pe.applier.active) > 0 || pe.inspector.firstScan.running) {
		return true
	}
	return d.content && len(pe.fetcher.batches) > 0 && pe.lacking[d.lane()].Has(p)
}

// has reports whether the path of r is pending, on the shelf or not.
func (pe *pendingSet) has(r signature.Record) bool { return pe.all[r.Path] != nil || pe.shelf.has(r) }

// countIn counts the pending paths of a unit.
func (pe *pendingSet) countIn(name string) int {
	return len(pe.byUnit.in(name)) + pe.shelf.byUnit[name].count
}

func (pe *pendingSet) anyIn(name string) bool { return pe.countIn(name) > 0 }

// allSince sets the time since which all paths are pending.
func (pe *pendingSet) allSince(now time.Time) {
	for _, d := range pe.all {
		d.since = now
	}
	for name, u := range pe.shelf.byUnit {
		u.since = now
		pe.shelf.byUnit[name] = u
	}
}
