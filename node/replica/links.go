package replica

import (
	"math"
	"slices"
	"time"

	"github.com/clsync/clsync/signature"
)

// Hard links. A version without a group forms its own, named by its dot. So a new link to a file is
// a single version, which names the dot of the file's version. Two paths are mates, and must be
// linked, if their winning versions have the same group and equal signatures.

// The linkTracker knows which paths are, and which must be, links of one file.
type linkTracker struct {
	*Core
	// groups has the paths whose greatest version names a group. Most files have one name and are not in it.
	groups map[signature.Dot]pathSet
	crowds map[crowdKey]*crowd
}

func newLinkTracker(c *Core) *linkTracker {
	return &linkTracker{Core: c, groups: map[signature.Dot]pathSet{}, crowds: map[crowdKey]*crowd{}}
}

// An inode on one of the disks of a tree.
type inode struct{ dev, ino uint64 }

func inodeOf(s signature.Stat) inode { return inode{dev: s.Dev, ino: s.Ino} }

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

// regroup updates the groups when a record changes.
func (li *linkTracker) regroup(was, is signature.Record) {
	if len(was.Versions) > 0 && li.groups[groupName(was.Versions[0])].len() > 0 && (len(is.Versions) == 0 || is.Versions[0].Dot != was.Versions[0].Dot) {
		li.pending.sourceChanged(was.Versions[0].Sig.Hash) // a mate that waits for a point may have counted on this name
	}
	if g := namedGroup(was); !g.IsZero() {
		if li.groups[g] = li.groups[g].without(was.Path); li.groups[g].len() == 0 {
			delete(li.groups, g)
		}
	}
	if g := namedGroup(is); !g.IsZero() {
		if li.groups[g].len() == 0 {
			li.ix.ByDot(g, func(p signature.Path) bool {
				li.pending.requeue(p) // it may have waited for a content that its new link has
				return true
			})
		}
		li.groups[g] = li.groups[g].with(is.Path)
	}
}

// sameInode yields the paths other than p that had this inode at their last inspection.
func (li *linkTracker) sameInode(p signature.Path, stat signature.Stat, yield func(signature.Record) bool) {
	li.ix.ByInode(stat.Dev, stat.Ino, func(q signature.Path) bool {
		if q == p {
			return true
		}
		r, ok := li.ix.Get(q)
		return !ok || !r.OnDisk.Linkable() || yield(r)
	})
}

// FileByStat returns the first record of a file that has that stat, settled; or else the zero record. It tries only the
// first names of the inode, which a scan inspects first.
func (c *Core) FileByStat(stat signature.Stat) (found signature.Record) {
	left := 16
	c.links.sameInode("", stat, func(r signature.Record) bool {
		if r.OnDisk.Type == signature.File && r.Stat.Settled() && r.Stat.Same(stat) {
			found = r
			return false
		}
		left--
		return left > 0
	})
	return found
}

// inGroup returns the paths whose winning version belongs to a group: those that name it, in order,
// then the one whose dot it is.
func (li *linkTracker) inGroup(group signature.Dot) []signature.Path {
	members := li.groups[group]
	paths := slices.Sorted(members.all)
	li.ix.ByDot(group, func(q signature.Path) bool {
		if !members.has(q) && groupName(li.get(q).Versions[0]) == group {
			paths = append(paths, q)
		}
		return true
	})
	return paths
}

// onInode is sameInode, but yields only one of the names that are alike in a crowd. Their targets may differ: see anyAim.
func (li *linkTracker) onInode(p signature.Path, stat signature.Stat, of facet, yield func(signature.Record) bool) {
	li.eachKind(p, crowdKey{inode: inodeOf(stat)}, of, yield)
}

// mates likewise yields the other paths that must be linked with the target of p. An ignored one is not among them:
// it is never inspected, so its record may have nothing to do with the disk. It hides no others of a crowd: ignoredCTime sorts last.
func (li *linkTracker) mates(p signature.Path, t target, yield func(signature.Record) bool) {
	group := groupName(t.Version)
	if li.groups[group].len() == 0 {
		return
	}
	li.eachKind(p, crowdKey{group: group}, facetOf(t.Sig), func(r signature.Record) bool {
		qt, ok := li.targetOf(r)
		return !ok || qt.Form != signature.Plain || qt.Sig != t.Sig || li.excluded(r) || yield(r)
	})
}

// hasMates reports whether a group has a path other than p.
func (li *linkTracker) hasMates(p signature.Path, group signature.Dot) bool {
	n := li.groups[group].len()
	return n > 1 || n == 1 && slices.ContainsFunc(li.inGroup(group), func(q signature.Path) bool { return q != p })
}

// groupOf returns the group for a name of a file with several links:
//   - A name that kept its inode keeps its group, unless another name was inspected at the same
//     ctime. Two groups on one inode would be linked on this disk only.
//   - A name that is new on the inode takes the group of the name inspected last. Earlier ones may
//     have left unnoticed.
//   - If the group has an equal file on another inode, the name gets no group. The peers would link
//     what this disk does not. A changed name that loses its group in that way counts as new on the inode:
//     another may have founded a group there for the same reason, and would otherwise need a second version.
func (li *linkTracker) groupOf(r signature.Record, found signature.Inspection) signature.Dot {
	stays := r.Applied.Form == signature.Plain && r.OnDisk.Type == found.Sig.Type && inodeOf(r.Stat) == inodeOf(found.Stat)
	group := li.groupOnInode(r, found, stays)
	if group.IsZero() && stays && found.Sig != r.OnDisk {
		return li.groupOnInode(r, found, false)
	}
	return group
}

func (li *linkTracker) groupOnInode(r signature.Record, found signature.Inspection, stays bool) (group signature.Dot) {
	if stays && !r.Applied.Version.Dot.IsZero() {
		group = groupName(r.Applied.Version)
	}
	var last signature.Record
	li.onInode(r.Path, found.Stat, facet{}, func(q signature.Record) bool {
		switch {
		case q.Applied.Form != signature.Plain || q.Applied.Version.Dot.IsZero():
		case stays && (q.Stat.CTime != found.Stat.CTime || li.pending.has(q)): // inspected at another time, or about to leave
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

// matesElsewhere reports whether p, as part of the group, would have a mate on another inode.
func (li *linkTracker) matesElsewhere(p signature.Path, group signature.Dot, is signature.Inspection) bool {
	if group.IsZero() {
		return false
	}
	found := false
	li.eachKind(p, crowdKey{group: group}, facetOf(is.Sig), func(r signature.Record) bool {
		t, ok := li.targetOf(r)
		// Signatures that a coarse disk makes equal are recorded as equal (restoreMetadata).
		found = ok && t.Form == signature.Plain && (t.Sig == is.Sig || r.OnDisk == is.Sig) && groupName(t.Version) == group && isApplied(r, t) &&
			inodeOf(r.Stat) != inodeOf(is.Stat)
		return !found
	})
	return found
}

// regrouped reports whether an otherwise unchanged name has joined or left a group. Either its inode changed
// and the old or new one has other names, or a name of another group has come to its inode.
func (li *linkTracker) regrouped(r signature.Record, found signature.Inspection, group signature.Dot) bool {
	if !found.Sig.Linkable() {
		return false
	}
	was := groupName(r.Applied.Version)
	if inodeOf(r.Stat) == inodeOf(found.Stat) {
		return !group.IsZero() && group != was && !r.Applied.Version.Dot.IsZero() && !li.pending.has(r)
	}
	if group.IsZero() {
		return (r.Stat.Links > 1 || li.linkedSince(r)) && li.hasMates(r.Path, was)
	}
	return group != was
}

// linkedSince reports whether a mate has come to the inode of r after its stat was taken.
func (li *linkTracker) linkedSince(r signature.Record) (linked bool) {
	li.onInode(r.Path, r.Stat, facet{}, func(q signature.Record) bool {
		linked = !q.Applied.Version.Dot.IsZero() && groupName(q.Applied.Version) == groupName(r.Applied.Version)
		return !linked
	})
	return linked
}

// linkedRight reports whether an inode has the links that the target asks for: all applied mates,
// and no name of another group.
func (li *linkTracker) linkedRight(r signature.Record, t target, stat signature.Stat) bool {
	right := true
	if stat.Links <= 1 && li.groups[groupName(t.Version)].len() == 0 {
		return right
	}
	li.mates(r.Path, t, func(q signature.Record) bool {
		if li.winnerApplied(q) && inodeOf(q.Stat) != inodeOf(stat) {
			right = false
		}
		return right
	})
	if !right || stat.Links <= 1 {
		return right
	}
	return !li.anyAim(r.Path, stat, func(a aim) bool { return a.known && a.group != groupName(t.Version) })
}

// strangers reports whether a name shares its inode with one that is no mate, which a change in
// place would change too. That the other name will follow later is not enough: until its version
// arrives, an inspection would take our change for a user's.
func (li *linkTracker) strangers(r signature.Record, t target) bool {
	return li.anyAim(r.Path, r.Stat, func(a aim) bool { return a != aimOf(t, true) })
}

// reachesOutside reports whether a change in place would give other rights to a file that has names
// which the index does not know. A user may have linked somebody else's file into the tree. While changes are
// postponed, the time counts too: such a name may be among them, and would be recorded with it as a newer change.
func (li *linkTracker) reachesOutside(r signature.Record, t target) bool {
	rights := t.Sig.Metadata
	if li.recorder.postponed.len() == 0 {
		rights.MTime = r.OnDisk.MTime
	}
	if r.Stat.Links <= 1 || rights == r.OnDisk.Metadata {
		return false
	}
	known := uint32(1)
	li.sameInode(r.Path, r.Stat, func(q signature.Record) bool {
		if q.Stat.CTime == r.Stat.CTime { // otherwise the two may be one name, before and after a rename
			known++
		}
		return true
	})
	return known < r.Stat.Links
}

// inspectOthers has the other names of a changed inode inspected. A write through one name causes
// no event for the others. A postponed name keeps its old stat, so two of them would ask for each other for ever.
// It reports whether one has a later ctime: then the inode has changed again since p was inspected.
func (li *linkTracker) inspectOthers(p signature.Path, stat signature.Stat) (outdated bool) {
	seen := stat.CTime
	names, cr := li.namesOf(crowdKey{inode: inodeOf(stat)})
	if cr != nil {
		if cr.changed && cr.ctime != stat.CTime {
			stat.CTime = noCTime
		}
		cr.changed, cr.ctime = true, stat.CTime
	}
	for _, q := range names {
		if q == p || li.recorder.isPostponed(q) {
			continue
		}
		theirs := li.get(q).Stat.CTime
		if outdated = outdated || theirs > seen; theirs != stat.CTime {
			li.inspector.request(q)
		}
	}
	return outdated
}

// hastenRechecks has those other names of an inode inspected at once that differ from what was found at p, and wait for a
// recheck. Their ctime may be the same. A claim or a point would not wait for them.
func (li *linkTracker) hastenRechecks(now time.Time, p signature.Path, found signature.Inspection) {
	names, _ := li.namesOf(crowdKey{inode: inodeOf(found.Stat)})
	for _, q := range names {
		_, hinted := li.inspector.hints[q]
		if r := li.get(q); q != p && !hinted && !r.Stat.Settled() && r.OnDisk != found.Sig && !li.recorder.isPostponed(q) {
			li.inspector.markDirty(q, now)
		}
	}
}

// noCTime equals the ctime of no record.
const noCTime = math.MinInt64

// leftInode has the remaining names of an inode inspected after p left it. Their ctime has changed,
// and a file with a stale stat cannot be served.
func (li *linkTracker) leftInode(p signature.Path, was, is signature.Stat) {
	if was.Ino == 0 || inodeOf(was) == inodeOf(is) {
		return
	}
	if names, cr := li.namesOf(crowdKey{inode: inodeOf(was)}); cr == nil && was.Links == 1 {
		stale := func(q signature.Path) bool {
			now := li.get(q).Stat
			return q != p && (now.Links != 1 || now.CTime < was.CTime)
		}
		if !slices.ContainsFunc(names, stale) {
			return // it was renamed, and the new name was inspected afterwards
		}
	}
	was.CTime = noCTime
	li.inspectOthers(p, was)
}

// relink has those names of a unit applied again whose version is right, but whose links were
// broken while another version was winning.
func (li *linkTracker) relink(name string) {
	for r := range li.recordsOf(name) {
		li.relinkName(r)
	}
}

// relinkName has a name applied again if only its links are wrong, and reports whether they are.
func (li *linkTracker) relinkName(r signature.Record) bool {
	if !li.mislinked(r) {
		return false
	}
	t, _ := li.targetOf(r)
	r.Applied.Version = partlyApplied(t.Version)
	li.put(r)
	return true
}

// mislinked reports whether a name has its target applied, but not the links that this asks for.
func (li *linkTracker) mislinked(r signature.Record) bool {
	t, ok := li.targetOf(r)
	return ok && r.OnDisk.Linkable() && isApplied(r, t) && !li.linkedRight(r, t, r.Stat)
}
