package replica

import (
	"maps"
	"slices"
	"time"

	"github.com/google/btree"

	"github.com/clsync/clsync/signature"
)

// The pendingSet has the paths whose winning version is not on the disk yet.
type pendingSet struct {
	*Core
	all     map[signature.Path]*pendingPath
	ready   map[signature.Path]bool                    // for the applier to consider
	lacking [2]*btree.BTreeG[signature.Path]           // for the fetcher to consider, per lane
	blocked map[signature.Path]bool                    // waiting for their unit
	wanted  map[signature.Hash]map[signature.Path]bool // by the content that they need
	dots    map[signature.Actor]*awaited

	retry         map[signature.Path]retryState // failed applies and inspections
	noLocalSource map[signature.Path]bool       // a copy from elsewhere on this disk has failed
	local         map[signature.Path]bool       // changed here without a version, as on a receive-only node
	xattrsDropped map[signature.Path]bool       // applied, but the disk dropped some attributes
}

func newPendingSet(c *Core) *pendingSet {
	return &pendingSet{
		Core:          c,
		all:           map[signature.Path]*pendingPath{},
		ready:         map[signature.Path]bool{},
		lacking:       [2]*btree.BTreeG[signature.Path]{Small: newPaths(), Large: newPaths()},
		blocked:       map[signature.Path]bool{},
		wanted:        map[signature.Hash]map[signature.Path]bool{},
		dots:          map[signature.Actor]*awaited{},
		retry:         map[signature.Path]retryState{},
		noLocalSource: map[signature.Path]bool{},
		local:         map[signature.Path]bool{},
		xattrsDropped: map[signature.Path]bool{},
	}
}

// A pend is what is asked of a pending path at every step, so that the index need
// not be: it is as of the last review.
type pendingPath struct {
	dot, group   signature.Dot
	typ          signature.Type
	hash         signature.Hash
	size         int64
	content      bool // a content is needed that the path does not show
	basis        bool // it shows a file, of which a delta can be made
	same         bool // the disk shows the target already
	source       tristate
	key          contentKey // of what goes or comes
	doomed       bool       // the name goes, and nobody has let that go yet
	comes        bool       // the name comes, or another content to it
	needsVersion bool       // a version is to be made of it first: nothing is made up for it, or lands half
	since        time.Time  // when the path was last as it should be
}

func (d *pendingPath) lane() Lane { return laneOf(d.size) }

func laneOf(size int64) Lane {
	if size >= largeFile {
		return Large
	}
	return Small
}

// review works out again whether a path is pending, in conflict, or changed here
// on a receive-only node.
func (pe *pendingSet) review(p signature.Path) {
	r := pe.get(p)
	pends := false
	defer func() {
		if !pends {
			pe.remove(p)
		}
	}()
	delete(pe.local, p)
	if lacksXattrs(r) {
		pe.xattrsDropped[p] = true
	} else {
		delete(pe.xattrsDropped, p)
	}
	if pe.ignored(r) {
		delete(pe.conflicts.open, p)
		pe.comparer.setNeedsMetadata(p, false)
		pe.forgetFailures(p)
		return
	}
	t, ok := pe.targetOf(r)
	if contested(r.Versions) {
		if pe.conflicts.open[p] == nil {
			pe.conflicts.open[p] = &conflict{}
		}
		u, k := pe.conflicts.rule(r, t), pe.conflicts.open[p]
		k.merges, k.waitsForMerge = u.merged, u.merged && u.sig.Bare() != t.Sig
	} else {
		delete(pe.conflicts.open, p)
	}
	pe.comparer.setNeedsMetadata(p, ok && t.Form == signature.Implied && t.Version.Dot.IsZero() && !pe.lostMetadata(r))
	if r.Applied.Form == signature.Local {
		if !ok || !isCorrupt(r, t) {
			pe.local[p] = true
		}
		if !ok || r.Applied.Version.Dot == t.Version.Dot {
			return
		}
	}
	if !ok || isApplied(r, t) {
		pe.forgetFailures(p)
		return
	}
	pends = true
	pe.add(p, r, t)
	if pe.lostMetadata(r) {
		pe.inspector.request(p)
		pe.all[p].needsVersion = true
	}
	if k := pe.conflicts.open[p]; k != nil && k.waitsForMerge && !k.overdue {
		pe.all[p].needsVersion = true
	}
}

// lacks tells whether the disk shows a held version without some of its attributes.
func lacksXattrs(r signature.Record) bool {
	return r.Applied.Form == signature.Plain && r.OnDisk.Exists() && !r.Applied.Version.Dot.IsZero() && r.OnDisk.Xattrs != r.Applied.Version.Sig.Xattrs
}

func (pe *pendingSet) add(p signature.Path, r signature.Record, t target) {
	file := r.OnDisk.Type == signature.File
	d := &pendingPath{dot: t.Version.Dot, group: groupName(t.Version), typ: t.Sig.Type, hash: t.Sig.Hash, size: t.Sig.Size,
		content: t.Sig.Type == signature.File && t.Sig.Size > 0 && !(file && r.OnDisk.SameContent(t.Sig)),
		basis:   file && r.OnDisk.Size > 0,
		same:    r.Applied.Form != signature.Nothing && r.Applied.Form != signature.Local && r.OnDisk == t.Sig}
	switch {
	case t.Sig.Exists():
		d.key, d.comes = contentOf(t.Sig), contentOf(t.Sig) != contentOf(r.OnDisk)
	case r.OnDisk.Exists():
		d.key, d.doomed = contentOf(r.OnDisk), !pe.brake.released(r, d.dot) && !pe.units.awaitsSwap(p)
	}
	old := pe.all[p]
	if d.since = pe.now; old != nil {
		d.since = old.since
		pe.unwant(p, old)
		pe.brake.countPending(p, old, -1)
	}
	pe.brake.countPending(p, d, 1)
	pe.all[p] = d
	if d.content {
		if pe.wanted[d.hash] == nil {
			pe.wanted[d.hash] = map[signature.Path]bool{}
		}
		pe.wanted[d.hash][p] = true
	}
	if old != nil && old.dot != d.dot {
		delete(pe.fetcher.refusals, p) // whoever made it has it
	}
	if !d.content && pe.retry[p].why == NotReceived && pe.points.stages(p) {
		delete(pe.retry, p) // else it would look stuck until the next point, and so prevent that
	}
	if old == nil || old.dot != d.dot {
		pe.await(p, d.dot)
	}
	pe.requeue(p)
}

func (pe *pendingSet) remove(p signature.Path) {
	if d := pe.all[p]; d != nil {
		pe.unwant(p, d)
		pe.brake.countPending(p, d, -1)
		delete(pe.all, p)
		delete(pe.ready, p)
	}
}

func (pe *pendingSet) unwant(p signature.Path, d *pendingPath) {
	if !d.content {
		return
	}
	pe.lacking[d.lane()].Delete(p)
	if delete(pe.wanted[d.hash], p); len(pe.wanted[d.hash]) == 0 {
		delete(pe.wanted, d.hash)
	}
}

// stir is called when something has happened that a path may have waited for.
func (pe *pendingSet) requeue(p signature.Path) {
	if d := pe.all[p]; d != nil {
		pe.ready[p] = true
		if d.content {
			pe.lacking[d.lane()].ReplaceOrInsert(p)
		}
	}
}

// unbar lets go on what waited for a gate or a hold that is over.
func (pe *pendingSet) requeueUnblocked() {
	for p := range pe.blocked {
		if _, blocked := pe.units.blocked(p); !blocked || pe.units.fetchesAhead(p) {
			delete(pe.blocked, p)
			pe.requeue(p)
		}
	}
}

// sourceMoved notes that a content has come to a path or gone from one.
func (pe *pendingSet) sourceChanged(h signature.Hash) {
	for p := range pe.wanted[h] {
		pe.all[p].source = unknown
		pe.requeue(p)
	}
}

// recount looks at all that is pending anew, after the brake has come to see some of
// it otherwise.
func (pe *pendingSet) reviewAll() {
	for _, p := range slices.Collect(maps.Keys(pe.all)) {
		pe.review(p)
	}
}

// here tells whether a pending path's content stands elsewhere on this disk.
func (pe *pendingSet) hasLocalSource(p signature.Path, d *pendingPath) bool {
	if d.source == unknown {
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

func (pe *pendingSet) eachIn(name string, yield func(signature.Path, *pendingPath) bool) {
	for p, d := range pe.all {
		if pe.inUnit(p, name) && !yield(p, d) {
			return
		}
	}
}

// pendingIn tells whether anything is listed in a unit that has not landed.
func (pe *pendingSet) anyIn(name string) bool {
	for p := range pe.all {
		if pe.inUnit(p, name) {
			return true
		}
	}
	return false
}

func (pe *pendingSet) countIn(name string) (n int) {
	pe.eachIn(name, func(signature.Path, *pendingPath) bool { n++; return true })
	return n
}
