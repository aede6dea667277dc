package replica

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/google/btree"

	"github.com/clsync/clsync/signature"
)

// The rules for hard links ask, for each name, about all other names of its inode or group. With
// thousands of names that would take quadratic time. But most names are alike in all that the rules
// ask about. So the names of a crowd are read once and sorted into classes, and one name answers
// for its class. Names that come from many files, or leave for many, must not have a class each. So the classes
// of a group ignore what a pending name still is, and those of an inode what a name is to become.
// Nor must the names of a file that keeps changing, each inspected at another moment. So a rule that looks for
// a signature asks only the classes of its mtime.
//
// A crowd lasts for one step, and the largest ones for as long as they are asked about.

// defaultCrowd is the number of names from which an inode or a group is a crowd.
const defaultCrowd = 16

// A crowdKey has either an inode or a group.
type crowdKey struct {
	inode inode
	group signature.Dot
}

type crowd struct {
	key        crowdKey
	classes    map[facet]map[likeness]*class
	aims       map[aim]*aimCount // only of an inode
	names      map[signature.Path]member
	asked      time.Time // when namesOf last returned it
	changed    bool      // in this step a name has changed the inode, so the stats of the others are stale
	ctime      int64     // except those with this ctime
	unresolved tristate  // see linkUnresolved
}

// A facet is a part of a crowd's classes. The zero facet has all names of an inode, whatever their signatures.
type facet struct {
	timed bool
	mtime int64
}

// facetOf returns the facet with the names that have the mtime of sig, on the disk or, in a group, as their target.
func facetOf(sig signature.Signature) facet { return facet{true, sig.MTime} }

// A likeness is all that the rules ask about a name in a facet, except its ctime.
type likeness struct {
	inode                           inode
	onDisk, applied, target         signature.Signature
	appliedForm, targetForm         signature.Form
	appliedGroup, targetGroup       signature.Dot
	noDot, partly, isApplied, waits bool
}

type class struct {
	facet facet
	like  likeness
	names *btree.BTreeG[crowdName]
}

// An aim is what a name is to become. It is zero without a target.
type aim struct {
	sig   signature.Signature
	group signature.Dot
	known bool
}

func aimOf(t target, known bool) aim { return aim{t.Sig, groupName(t.Version), known} }

type aimCount struct {
	aim   aim
	names int
}

type member struct {
	ctime   int64
	classes [2]*class // the second may be nil
	aim     *aimCount
}

type crowdName struct {
	path  signature.Path
	ctime int64
}

// before puts the name that was inspected last first, since groupOf asks for that one.
func (a crowdName) before(b crowdName) bool {
	return cmp.Or(cmp.Compare(b.ctime, a.ctime), cmp.Compare(a.path, b.path)) < 0
}

// eachKind yields the names other than p that have an inode or a group, but of a crowd only one for
// each class of a facet.
func (li *linkTracker) eachKind(p signature.Path, key crowdKey, of facet, yield func(signature.Record) bool) {
	names, cr := li.namesOf(key)
	if cr != nil {
		for _, class := range cr.classes[of] {
			class.names.Ascend(func(n crowdName) bool {
				names = append(names, n.path)
				return n.path == p
			})
		}
		slices.Sort(names)
	}
	for _, q := range names {
		if q != p && !yield(li.get(q)) {
			return
		}
	}
}

// anyAim reports whether a name of an inode other than p has an aim that differs. Of a crowd it asks once for each aim, in any order.
func (li *linkTracker) anyAim(p signature.Path, stat signature.Stat, differs func(aim) bool) bool {
	names, cr := li.namesOf(crowdKey{inode: inodeOf(stat)})
	if cr == nil {
		return slices.ContainsFunc(names, func(q signature.Path) bool { return q != p && differs(aimOf(li.targetOf(li.get(q)))) })
	}
	own := cr.names[p].aim
	for a, n := range cr.aims {
		if (n != own || n.names > 1) && differs(a) {
			return true
		}
	}
	return false
}

// namesOf returns the names of an inode or group if they are few, and their crowd otherwise.
func (li *linkTracker) namesOf(key crowdKey) (names []signature.Path, cr *crowd) {
	if cr = li.crowds[key]; cr != nil {
		cr.asked = li.now
		return nil, cr
	}
	if key.group.IsZero() {
		li.ix.ByInode(key.inode.dev, key.inode.ino, func(p signature.Path) bool {
			names = append(names, p)
			return true
		})
	} else {
		names = li.inGroup(key.group)
	}
	if len(names) < li.cfg.Crowd {
		return names, nil
	}
	cr = &crowd{key: key, classes: map[facet]map[likeness]*class{}, aims: map[aim]*aimCount{}, names: make(map[signature.Path]member, len(names)), asked: li.now}
	li.crowds[key] = cr
	for _, p := range names {
		li.enter(cr, li.get(p))
	}
	return nil, cr
}

// countNames counts the names that the index has for an inode.
func (li *linkTracker) countNames(stat signature.Stat) int {
	names, cr := li.namesOf(crowdKey{inode: inodeOf(stat)})
	if cr != nil {
		return len(cr.names)
	}
	return len(names)
}

func (li *linkTracker) enter(cr *crowd, r signature.Record) {
	t, ok := li.targetOf(r)
	m, name := member{ctime: r.Stat.CTime}, crowdName{r.Path, r.Stat.CTime}
	if cr.key.group.IsZero() {
		v, a := r.Applied.Version, aimOf(t, ok)
		m.classes[0] = cr.add(name, facet{}, likeness{appliedForm: r.Applied.Form, appliedGroup: groupName(v), noDot: v.Dot.IsZero(), waits: li.pending.has(r)})
		m.classes[1] = cr.add(name, facetOf(r.OnDisk), likeness{appliedForm: r.Applied.Form, onDisk: r.OnDisk, applied: v.Sig, partly: isPartlyApplied(v)})
		if m.aim = cr.aims[a]; m.aim == nil {
			m.aim = &aimCount{aim: a}
			cr.aims[a] = m.aim
		}
		m.aim.names++
	} else {
		like := likeness{target: t.Sig, targetForm: t.Form, targetGroup: groupName(t.Version), waits: li.pending.has(r)}
		if ok && isApplied(r, t) {
			like.isApplied, like.inode, like.onDisk = true, inodeOf(r.Stat), r.OnDisk
		}
		if m.classes[0] = cr.add(name, facetOf(t.Sig), like); like.isApplied && r.OnDisk.MTime != t.Sig.MTime {
			m.classes[1] = cr.add(name, facetOf(r.OnDisk), like)
		}
	}
	cr.names[r.Path] = m
}

// add puts a name into a class, and returns that.
func (cr *crowd) add(name crowdName, of facet, like likeness) *class {
	if cr.classes[of] == nil {
		cr.classes[of] = map[likeness]*class{}
	}
	c := cr.classes[of][like]
	if c == nil {
		c = &class{of, like, btree.NewG(16, crowdName.before)}
		cr.classes[of][like] = c
	}
	c.names.ReplaceOrInsert(name)
	return c
}

func (cr *crowd) leave(p signature.Path) {
	m, ok := cr.names[p]
	if !ok {
		return
	}
	delete(cr.names, p)
	for _, c := range m.classes {
		if c == nil {
			continue
		}
		if c.names.Delete(crowdName{p, m.ctime}); c.names.Len() == 0 {
			delete(cr.classes[c.facet], c.like)
		}
		if len(cr.classes[c.facet]) == 0 {
			delete(cr.classes, c.facet)
		}
	}
	if m.aim != nil {
		if m.aim.names--; m.aim.names == 0 {
			delete(cr.aims, m.aim.aim)
		}
	}
}

// crowdsOf returns the crowds that a record belongs to, of those that exist.
func (li *linkTracker) crowdsOf(r signature.Record) (all []*crowd) {
	if len(li.crowds) == 0 {
		return nil
	}
	if cr := li.crowds[crowdKey{inode: inodeOf(r.Stat)}]; cr != nil && r.OnDisk.Linkable() {
		all = append(all, cr)
	}
	if len(r.Versions) > 0 {
		if cr := li.crowds[crowdKey{group: groupName(r.Versions[0])}]; cr != nil {
			all = append(all, cr)
		}
	}
	return all
}

// leaveCrowds is called before a record is replaced.
func (li *linkTracker) leaveCrowds(r signature.Record) {
	for _, cr := range li.crowdsOf(r) {
		cr.leave(r.Path)
	}
}

// classify is called after a record or its target has changed.
func (li *linkTracker) classify(r signature.Record) {
	li.leaveCrowds(r)
	for _, cr := range li.crowdsOf(r) {
		li.enter(cr, r)
	}
}

// crowdRest is how long a crowd rests for each of its names before all are inspected again. A program
// that keeps adding links then takes only a part of our time.
const crowdRest = 100 * time.Microsecond

// So many crowds outlast a step, if they were asked about within crowdStays.
const (
	stayingCrowds = 8
	crowdStays    = 2 * time.Second
)

// endStep has the names of changed inodes inspected, and forgets all crowds but the largest.
func (li *linkTracker) endStep(now time.Time, wake *wakeup) {
	for key, cr := range li.crowds {
		if cr.changed {
			li.inspectStale(now, cr)
		}
		cr.changed, cr.unresolved = false, unknown
		if len(cr.names) < li.cfg.Crowd || now.Sub(cr.asked) >= crowdStays {
			delete(li.crowds, key)
		}
	}
	if len(li.crowds) == 0 {
		return
	}
	wake.by(now.Add(crowdStays))
	largest := slices.SortedFunc(maps.Keys(li.crowds), func(a, b crowdKey) int { return len(li.crowds[b].names) - len(li.crowds[a].names) })
	for _, key := range largest[min(len(largest), stayingCrowds):] {
		delete(li.crowds, key)
	}
}

func (li *linkTracker) inspectStale(now time.Time, cr *crowd) {
	for p, n := range cr.names {
		if n.ctime != cr.ctime && li.inspector.running[p] == 0 {
			li.inspector.markDirty(p, now.Add(time.Duration(len(cr.names))*crowdRest))
		}
	}
}
