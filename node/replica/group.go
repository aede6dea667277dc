package replica

import (
	"maps"
	"slices"
	"time"

	"github.com/clsync/clsync/signature"
)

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

// sameInode yields the other paths that showed the inode of m at their last look.
func (c *Core) sameInode(p signature.Path, m signature.Stat, yield func(signature.Record) bool) {
	c.ix.ByInode(m.Dev, m.Ino, func(q signature.Path) bool {
		if q == p {
			return true
		}
		r, ok := c.ix.Get(q)
		if !ok || !r.OnDisk.Linkable() {
			return true
		}
		return yield(r)
	})
}

// groupOf says which group a name of a file with several links belongs to. A name
// still on the inode of its last look stays where it is, unless another name was
// found there in this very state: two groups on one inode would be links on this
// disk alone. A new name, or one moved to another inode, takes the group of the name
// that was seen there last: one seen before it may have left unseen. None is of a group
// of which another name shows the very same on an inode of its own: records would link
// the two, and this disk does not.
func (c *Core) groupOf(r signature.Record, l signature.Inspection) signature.Dot {
	var group signature.Dot
	stays := r.Applied.Form == signature.Plain && r.OnDisk.Type == l.Sig.Type && r.Stat.Ino == l.Stat.Ino && r.Stat.Dev == l.Stat.Dev
	if stays && !r.Applied.Version.Dot.IsZero() {
		group = groupName(r.Applied.Version)
	}
	var last signature.Record
	c.sameInode(r.Path, l.Stat, func(q signature.Record) bool {
		switch {
		case q.Applied.Form != signature.Plain || q.Applied.Version.Dot.IsZero():
		case stays && (q.Stat.CTime != l.Stat.CTime || c.pending.all[q.Path] != nil): // or it is about to leave
		case withoutJoining:
		case last.Path == "" || q.Stat.CTime > last.Stat.CTime || q.Stat.CTime == last.Stat.CTime && q.Path < last.Path:
			last, group = q, groupName(q.Applied.Version)
		}
		return true
	})
	if c.matesElsewhere(r.Path, group, l) {
		return signature.Dot{}
	}
	return group
}

// matesElsewhere tells whether a path that would be linked with what was found at p, were
// that of the group, stands on another inode.
func (c *Core) matesElsewhere(p signature.Path, group signature.Dot, l signature.Inspection) bool {
	if group.IsZero() || withoutApart {
		return false
	}
	found := false
	apart := func(q signature.Path) bool {
		r := c.get(q)
		t, ok := c.targetOf(r)
		// What a disk with coarse times shows alike is minted alike (asShown).
		found = q != p && ok && t.Form == signature.Plain && (t.Sig == l.Sig || r.OnDisk == l.Sig) && groupName(t.Version) == group && holds(r, t) &&
			(r.Stat.Ino != l.Stat.Ino || r.Stat.Dev != l.Stat.Dev)
		return !found
	}
	for q := range c.linked[group] {
		if !apart(q) {
			return true
		}
	}
	c.ix.ByDot(group, apart)
	return found
}

// regrouped tells whether a name whose facts are as shown has joined or left a
// group: it stands on another inode than at its last look, and one of the two has
// or had other names; or a name of another group has come to its inode.
func (c *Core) regrouped(r signature.Record, l signature.Inspection, group signature.Dot) bool {
	if withoutRegrouping || !l.Sig.Linkable() {
		return false
	}
	held := groupName(r.Applied.Version)
	if r.Stat.Ino == l.Stat.Ino && r.Stat.Dev == l.Stat.Dev {
		return !group.IsZero() && group != held && !r.Applied.Version.Dot.IsZero() && c.pending.all[r.Path] == nil
	}
	if group.IsZero() {
		return r.Stat.Links > 1 && c.hasMates(r.Path, held)
	}
	return group != held
}

// lookAtLinks asks for looks at the other names of an inode that changed: a write
// through one name gives no event for the others.
func (c *Core) lookAtLinks(p signature.Path, m signature.Stat) {
	c.sameInode(p, m, func(q signature.Record) bool {
		if q.Stat.CTime != m.CTime {
			c.lookSoon(q.Path)
		}
		return true
	})
}

// leftInode asks for looks at the other names of an inode that p no longer names:
// its ctime has moved, and a mark that does not match serves nobody.
func (c *Core) leftInode(p signature.Path, was, is signature.Stat) {
	if was.Ino == 0 || was.Ino == is.Ino && was.Dev == is.Dev {
		return
	}
	c.sameInode(p, was, func(q signature.Record) bool {
		c.lookSoon(q.Path)
		return true
	})
}

func (c *Core) lookSoon(p signature.Path) {
	if !c.dirty.has(p) && c.looking[p] == 0 {
		c.dirty.by(p, time.Time{})
	}
}

// regroup notes which paths name a group. It is kept for those alone: most files
// have one name.
func (c *Core) regroup(was, is signature.Record) {
	if g := namedGroup(was); !g.IsZero() {
		if delete(c.linked[g], was.Path); len(c.linked[g]) == 0 {
			delete(c.linked, g)
		}
	}
	if g := namedGroup(is); !g.IsZero() {
		if c.linked[g] == nil {
			c.linked[g] = map[signature.Path]bool{}
			c.ix.ByDot(g, func(p signature.Path) bool {
				c.pending.stir(p) // it may have waited for a content that its new link has
				return true
			})
		}
		c.linked[g][is.Path] = true
	}
}

func namedGroup(r signature.Record) signature.Dot {
	if len(r.Versions) == 0 {
		return signature.Dot{}
	}
	return r.Versions[0].Sig.Group
}

// inGroup yields the paths whose first version is of a group, but p: those that
// name it, in order, and the one whose dot it is.
func (c *Core) inGroup(p signature.Path, group signature.Dot, yield func(signature.Record) bool) {
	members := c.linked[group]
	if len(members) == 0 {
		return // whose dot it is stands alone
	}
	for _, q := range slices.Sorted(maps.Keys(members)) {
		if q != p && !yield(c.get(q)) {
			return
		}
	}
	c.ix.ByDot(group, func(q signature.Path) bool {
		r := c.get(q)
		if q != p && !members[q] && groupName(r.Versions[0]) == group {
			return yield(r)
		}
		return true
	})
}

// mates yields the other paths that shall be linked with what is shown first at p.
func (c *Core) mates(p signature.Path, t target, yield func(signature.Record) bool) {
	c.inGroup(p, groupName(t.Version), func(r signature.Record) bool {
		qt, ok := c.targetOf(r)
		if !ok || qt.Form != signature.Plain || qt.Sig != t.Sig {
			return true
		}
		return yield(r)
	})
}

// butForLinks is what a name holds whose content and facts are those of v, and whose links,
// or parts of whose time, may not be: v is still to be applied, and a user who changes the
// name has replaced it.
func butForLinks(v signature.Version) signature.Version {
	v.Dot = signature.Dot{}
	return v
}

// hasMates tells whether another path lists that group first.
func (c *Core) hasMates(p signature.Path, group signature.Dot) bool {
	found := false
	c.inGroup(p, group, func(signature.Record) bool {
		found = true
		return false
	})
	return found
}

// linkedRight tells whether what stands at p with mark m has the links that
// the target asks for: those held on one inode with it, and no stranger on it.
func (c *Core) linkedRight(r signature.Record, t target, m signature.Stat) bool {
	right := true
	if withoutLinkedRight || m.Links <= 1 && len(c.linked[groupName(t.Version)]) == 0 {
		return right
	}
	mates := map[signature.Path]bool{}
	c.mates(r.Path, t, func(q signature.Record) bool {
		mates[q.Path] = true
		if holdsFirst(c, q) && (q.Stat.Ino != m.Ino || q.Stat.Dev != m.Dev) {
			right = false
		}
		return right
	})
	if !right || m.Links <= 1 {
		return right
	}
	c.sameInode(r.Path, m, func(q signature.Record) bool {
		if !mates[q.Path] {
			if qt, ok := c.targetOf(q); ok && groupName(qt.Version) != groupName(t.Version) {
				right = false
			}
		}
		return right
	})
	return right
}

func holdsFirst(c *Core, r signature.Record) bool {
	t, ok := c.targetOf(r)
	return ok && holds(r, t)
}

// reachesOutside tells whether a change in place would give other rights to a file that has names
// which the index does not know. A user may have linked somebody else's file into the tree.
func (c *Core) reachesOutside(r signature.Record, t target) bool {
	rights := t.Sig.Metadata
	if rights.MTime = r.OnDisk.MTime; r.Stat.Links <= 1 || rights == r.OnDisk.Metadata {
		return false
	}
	known := uint32(1)
	c.sameInode(r.Path, r.Stat, func(q signature.Record) bool {
		if q.Stat.CTime == r.Stat.CTime { // else the two were not seen at one time, and may be one name
			known++
		}
		return true
	})
	return known < r.Stat.Links
}

// linksLanding tells whether a look may have found a user's link to a file that an apply has just
// made. Until that has answered, the link would get the times as this disk rounds them, and the two
// names would be linked nowhere else (seed 90119).
func (c *Core) linksLanding(s InspectResult) bool {
	if s.Found.Stat.Links <= 1 || len(c.applying) == 0 || s.Found.Stat.Ino == s.Task.Stat.Ino {
		return false
	}
	for p := range c.pending.wanted[s.Found.Sig.Hash] {
		if !c.applying[p] {
			continue
		}
		if t, ok := c.targetOf(c.get(p)); ok && t.Sig != s.Found.Sig && coarser(s.Found.Sig, t.Sig) {
			return true
		}
	}
	return false
}
