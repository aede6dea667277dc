package replica

import (
	"maps"
	"slices"

	"github.com/clsync/clsync/signature"
)

// The linkTracker knows which paths are, and which must be, links of one file.
type linkTracker struct {
	*Core
	// groups has the paths whose greatest version names a group. Most files have one name and
	// are not in it.
	groups map[signature.Dot]map[signature.Path]bool
}

func newLinkTracker(c *Core) *linkTracker {
	return &linkTracker{Core: c, groups: map[signature.Dot]map[signature.Path]bool{}}
}

// An inode on one of the disks of a tree.
type inode struct{ dev, ino uint64 }

// Hard links. A version without a group forms one of its own, named by its own
// dot: so a further link of a file is one version, which names the dot of the
// file's. Two paths are linked if what is shown first at both is of one group and
// has equal facts.

// groupName is the group that a version belongs to.
func groupName(v signature.Version) signature.Dot {
	if !v.Sig.Group.IsZero() {
		return v.Sig.Group
	}
	return v.Dot
}

func namedGroup(r signature.Record) signature.Dot {
	if len(r.Versions) == 0 {
		return signature.Dot{}
	}
	return r.Versions[0].Sig.Group
}

// regroup notes which paths name a group. It is kept for those alone: most files
// have one name.
func (li *linkTracker) regroup(was, is signature.Record) {
	if g := namedGroup(was); !g.IsZero() {
		if delete(li.groups[g], was.Path); len(li.groups[g]) == 0 {
			delete(li.groups, g)
		}
	}
	if g := namedGroup(is); !g.IsZero() {
		if li.groups[g] == nil {
			li.groups[g] = map[signature.Path]bool{}
			li.ix.ByDot(g, func(p signature.Path) bool {
				li.pending.requeue(p) // it may have waited for a content that its new link has
				return true
			})
		}
		li.groups[g][is.Path] = true
	}
}

// sameInode yields the other paths that showed the inode of m at their last look.
func (li *linkTracker) sameInode(p signature.Path, stat signature.Stat, yield func(signature.Record) bool) {
	li.ix.ByInode(stat.Dev, stat.Ino, func(q signature.Path) bool {
		if q == p {
			return true
		}
		r, ok := li.ix.Get(q)
		if !ok || !r.OnDisk.Linkable() {
			return true
		}
		return yield(r)
	})
}

// inGroup yields the paths whose first version is of a group, but p: those that
// name it, in order, and the one whose dot it is.
func (li *linkTracker) inGroup(p signature.Path, group signature.Dot, yield func(signature.Record) bool) {
	members := li.groups[group]
	if len(members) == 0 {
		return // whose dot it is stands alone
	}
	for _, q := range slices.Sorted(maps.Keys(members)) {
		if q != p && !yield(li.get(q)) {
			return
		}
	}
	li.ix.ByDot(group, func(q signature.Path) bool {
		r := li.get(q)
		if q != p && !members[q] && groupName(r.Versions[0]) == group {
			return yield(r)
		}
		return true
	})
}

// mates yields the other paths that shall be linked with what is shown first at p.
func (li *linkTracker) mates(p signature.Path, t target, yield func(signature.Record) bool) {
	li.inGroup(p, groupName(t.Version), func(r signature.Record) bool {
		qt, ok := li.targetOf(r)
		if !ok || qt.Form != signature.Plain || qt.Sig != t.Sig {
			return true
		}
		return yield(r)
	})
}

// hasMates tells whether another path lists that group first.
func (li *linkTracker) hasMates(p signature.Path, group signature.Dot) bool {
	found := false
	li.inGroup(p, group, func(signature.Record) bool {
		found = true
		return false
	})
	return found
}

// groupOf says which group a name of a file with several links belongs to. A name
// still on the inode of its last look stays where it is, unless another name was
// found there in this very state: two groups on one inode would be links on this
// disk alone. A new name, or one moved to another inode, takes the group of the name
// that was seen there last: one seen before it may have left unseen. None is of a group
// of which another name shows the very same on an inode of its own: records would link
// the two, and this disk does not.
func (li *linkTracker) groupOf(r signature.Record, found signature.Inspection) signature.Dot {
	var group signature.Dot
	stays := r.Applied.Form == signature.Plain && r.OnDisk.Type == found.Sig.Type && r.Stat.Ino == found.Stat.Ino && r.Stat.Dev == found.Stat.Dev
	if stays && !r.Applied.Version.Dot.IsZero() {
		group = groupName(r.Applied.Version)
	}
	var last signature.Record
	li.sameInode(r.Path, found.Stat, func(q signature.Record) bool {
		switch {
		case q.Applied.Form != signature.Plain || q.Applied.Version.Dot.IsZero():
		case stays && (q.Stat.CTime != found.Stat.CTime || li.pending.all[q.Path] != nil): // or it is about to leave
		case withoutJoining:
		case last.Path == "" || q.Stat.CTime > last.Stat.CTime || q.Stat.CTime == last.Stat.CTime && q.Path < last.Path:
			last, group = q, groupName(q.Applied.Version)
		}
		return true
	})
	if li.matesElsewhere(r.Path, group, found) {
		return signature.Dot{}
	}
	return group
}

// matesElsewhere tells whether a path that would be linked with what was found at p, were
// that of the group, stands on another inode.
func (li *linkTracker) matesElsewhere(p signature.Path, group signature.Dot, l signature.Inspection) bool {
	if group.IsZero() || withoutApart {
		return false
	}
	found := false
	apart := func(q signature.Path) bool {
		r := li.get(q)
		t, ok := li.targetOf(r)
		// What a disk with coarse times shows alike is minted alike (asShown).
		found = q != p && ok && t.Form == signature.Plain && (t.Sig == l.Sig || r.OnDisk == l.Sig) && groupName(t.Version) == group && isApplied(r, t) &&
			(r.Stat.Ino != l.Stat.Ino || r.Stat.Dev != l.Stat.Dev)
		return !found
	}
	for q := range li.groups[group] {
		if !apart(q) {
			return true
		}
	}
	li.ix.ByDot(group, apart)
	return found
}

// regrouped tells whether a name whose facts are as shown has joined or left a
// group: it stands on another inode than at its last look, and one of the two has
// or had other names; or a name of another group has come to its inode.
func (li *linkTracker) regrouped(r signature.Record, found signature.Inspection, group signature.Dot) bool {
	if withoutRegrouping || !found.Sig.Linkable() {
		return false
	}
	was := groupName(r.Applied.Version)
	if r.Stat.Ino == found.Stat.Ino && r.Stat.Dev == found.Stat.Dev {
		return !group.IsZero() && group != was && !r.Applied.Version.Dot.IsZero() && li.pending.all[r.Path] == nil
	}
	if group.IsZero() {
		return r.Stat.Links > 1 && li.hasMates(r.Path, was)
	}
	return group != was
}

// linkedRight tells whether what stands at p with mark m has the links that
// the target asks for: those held on one inode with it, and no stranger on it.
func (li *linkTracker) linkedRight(r signature.Record, t target, stat signature.Stat) bool {
	right := true
	if withoutLinkedRight || stat.Links <= 1 && len(li.groups[groupName(t.Version)]) == 0 {
		return right
	}
	mates := map[signature.Path]bool{}
	li.mates(r.Path, t, func(q signature.Record) bool {
		mates[q.Path] = true
		if winnerApplied(li.Core, q) && (q.Stat.Ino != stat.Ino || q.Stat.Dev != stat.Dev) {
			right = false
		}
		return right
	})
	if !right || stat.Links <= 1 {
		return right
	}
	li.sameInode(r.Path, stat, func(q signature.Record) bool {
		if !mates[q.Path] {
			if qt, ok := li.targetOf(q); ok && groupName(qt.Version) != groupName(t.Version) {
				right = false
			}
		}
		return right
	})
	return right
}

// strangers tells whether a name shares its inode with one that is not to be
// linked with it: then a change in place would change the other. That the other
// is to follow is not enough: until its own version is here, a look would take
// our change for a user's.
func (li *linkTracker) strangers(r signature.Record, t target) bool {
	strange := false
	li.sameInode(r.Path, r.Stat, func(q signature.Record) bool {
		qt, ok := li.targetOf(q)
		strange = !ok || qt.Sig != t.Sig || groupName(qt.Version) != groupName(t.Version)
		return !strange
	})
	return strange
}

// reachesOutside tells whether a change in place would give other rights to a file that has names
// which the index does not know. A user may have linked somebody else's file into the tree.
func (li *linkTracker) reachesOutside(r signature.Record, t target) bool {
	rights := t.Sig.Metadata
	if rights.MTime = r.OnDisk.MTime; r.Stat.Links <= 1 || rights == r.OnDisk.Metadata {
		return false
	}
	known := uint32(1)
	li.sameInode(r.Path, r.Stat, func(q signature.Record) bool {
		if q.Stat.CTime == r.Stat.CTime { // else the two were not seen at one time, and may be one name
			known++
		}
		return true
	})
	return known < r.Stat.Links
}

// lookAtLinks asks for looks at the other names of an inode that changed: a write
// through one name gives no event for the others.
func (li *linkTracker) inspectOthers(p signature.Path, stat signature.Stat) {
	li.sameInode(p, stat, func(q signature.Record) bool {
		if q.Stat.CTime != stat.CTime {
			li.inspector.request(q.Path)
		}
		return true
	})
}

// leftInode asks for looks at the other names of an inode that p no longer names:
// its ctime has moved, and a mark that does not match serves nobody.
func (li *linkTracker) leftInode(p signature.Path, was, is signature.Stat) {
	if was.Ino == 0 || was.Ino == is.Ino && was.Dev == is.Dev {
		return
	}
	li.sameInode(p, was, func(q signature.Record) bool {
		li.inspector.request(q.Path)
		return true
	})
}

// relink has names linked anew that hold what is listed for them, and were parted from
// their links while something else was.
func (li *linkTracker) relink(name string) {
	if withoutRelink {
		return
	}
	for _, r := range li.recordsOf(name) {
		if t, ok := li.targetOf(r); ok && r.OnDisk.Linkable() && isApplied(r, t) && !li.linkedRight(r, t, r.Stat) {
			r.Applied.Version = partlyApplied(t.Version)
			li.put(r)
		}
	}
}
