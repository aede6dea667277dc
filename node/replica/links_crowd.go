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
// for its class. A crowd lasts for one step, and the largest ones for as long as they are asked about.

// defaultCrowd is the number of names from which an inode or a group is a crowd.
const defaultCrowd = 16

// A crowdKey has either an inode or a group.
type crowdKey struct {
	inode inode
	group signature.Dot
}

type crowd struct {
	classes    map[likeness]*btree.BTreeG[crowdName]
	names      map[signature.Path]crowdName
	asked      time.Time // when namesOf last returned it
	changed    bool      // in this step a name has changed the inode, so the stats of the others are stale
	ctime      int64     // except those with this ctime
	unresolved tristate  // see linkUnresolved
}

// A likeness is all that the rules ask about a name, except its ctime.
type likeness struct {
	inode                           inode
	onDisk, applied, target         signature.Signature
	appliedForm, targetForm         signature.Form
	appliedGroup, targetGroup       signature.Dot
	noDot, partly, isApplied, waits bool
}

type crowdName struct {
	path  signature.Path
	ctime int64
	class *btree.BTreeG[crowdName]
}

// before puts the name that was inspected last first, since groupOf asks for that one.
func (a crowdName) before(b crowdName) bool {
	return cmp.Or(cmp.Compare(b.ctime, a.ctime), cmp.Compare(a.path, b.path)) < 0
}

// eachKind yields the names other than p that have an inode or a group, but of a crowd only one for
// each class.
func (li *linkTracker) eachKind(p signature.Path, key crowdKey, yield func(signature.Record) bool) {
	names, cr := li.namesOf(key)
	if cr != nil {
		for _, class := range cr.classes {
			class.Ascend(func(n crowdName) bool {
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
	cr = &crowd{classes: map[likeness]*btree.BTreeG[crowdName]{}, names: make(map[signature.Path]crowdName, len(names)), asked: li.now}
	li.crowds[key] = cr
	for _, p := range names {
		li.enter(cr, li.get(p))
	}
	return nil, cr
}

func (li *linkTracker) enter(cr *crowd, r signature.Record) {
	t, ok := li.targetOf(r)
	v := r.Applied.Version
	like := likeness{inodeOf(r.Stat), r.OnDisk, v.Sig, t.Sig, r.Applied.Form, t.Form, groupName(v), groupName(t.Version),
		v.Dot.IsZero(), isPartlyApplied(v), ok && isApplied(r, t), li.pending.has(r)}
	if !t.Sig.Linkable() {
		like.targetGroup = signature.Dot{} // each tombstone has its own, which no file shares
	}
	if cr.classes[like] == nil {
		cr.classes[like] = btree.NewG(16, crowdName.before)
	}
	n := crowdName{r.Path, r.Stat.CTime, cr.classes[like]}
	n.class.ReplaceOrInsert(n)
	cr.names[r.Path] = n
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
		if n, ok := cr.names[r.Path]; ok {
			n.class.Delete(n)
			delete(cr.names, r.Path)
		}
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
