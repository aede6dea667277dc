package replica

import (
	"iter"

	"github.com/clsync/clsync/signature"
)

// An Index stores the records of a tree. Only Core writes to it. Its methods return no errors: a
// store that fails tells its owner, who stops.
type Index interface {
	Get(p signature.Path) (signature.Record, bool)
	// Put replaces a record; an empty one is removed.
	Put(r signature.Record)
	// Ascend yields the records beneath dir, all of them for "", in byte order of the path.
	Ascend(dir signature.Path, yield func(signature.Record) bool)
	// Children yields the records directly beneath dir.
	Children(dir signature.Path, yield func(signature.Record) bool)
	// Since yields every record with a version that k does not cover.
	Since(k signature.VersionVector, yield func(signature.Record) bool)
	// ByHash yields the paths that have a file with that content on the disk.
	ByHash(h signature.Hash, yield func(signature.Path) bool)
	// ByDot yields the path that has the version with that dot, if any.
	ByDot(d signature.Dot, yield func(signature.Path) bool)
	// ByInode yields the paths that have that inode on the disk, except folders.
	ByInode(dev, ino uint64, yield func(signature.Path) bool)
	// ByLeaf yields the paths that have versions and belong to a leaf of the digest.
	ByLeaf(l signature.Leaf, yield func(signature.Path) bool)
	// Tombstones yields the paths beyond after that have only tombstones, in byte order.
	Tombstones(after signature.Path, yield func(signature.Path) bool)
}

// loadIndex derives from all records what put keeps up to date afterwards.
func (c *Core) loadIndex() {
	var paths []signature.Path
	c.ix.Ascend("", func(r signature.Record) bool {
		c.stats.changed(&signature.Record{}, &r)
		c.countFirstMerge(signature.Record{}, r)
		if c.needsFolder(r) {
			c.liveUp(r.Path)
		}
		c.links.regroup(signature.Record{}, r)
		c.comparer.updateDigest(signature.Record{}, r)
		c.brake.changed(signature.Record{}, r)
		if c.ignored(r) || r.Applied.Form == signature.Local || lacksXattrs(r) || len(r.Versions) != 1 || r.Applied.Version.Dot != r.Versions[0].Dot || r.Applied.Form != signature.Plain {
			paths = append(paths, r.Path)
		}
		return true
	})
	defer c.pending.inBulk()()
	for _, p := range paths {
		c.markIgnored(p)
		c.pending.review(p)
	}
}

// get reads a record; one that is not there is empty.
func (c *Core) get(p signature.Path) signature.Record {
	r, _ := c.ix.Get(p)
	r.Path = p
	return r
}

// put writes a record and updates everything that is derived from it.
func (c *Core) put(r signature.Record) {
	old := c.get(r.Path)
	was, is := c.needsFolder(old), c.needsFolder(r)
	if len(r.Versions) == 0 && r.Applied.Form != signature.Local && !r.OnDisk.Exists() {
		r.Applied, r.OnDisk, r.Stat = signature.Applied{}, signature.Signature{}, signature.Stat{} // removes the record
	}
	c.renames.changing(old, r)
	c.brake.changing(old, r)
	c.fetcher.changing(old, r)
	c.pending.removeShelved(old)
	c.links.leaveCrowds(old)
	c.write(r)
	c.countFirstMerge(old, r)
	c.conflicts.rememberReplaced(old, r)
	c.links.regroup(old, r)
	c.comparer.updateDigest(old, r)
	c.brake.changed(old, r)
	c.points.raiseBound(r)
	c.points.forgetDeleted(r)
	if old.OnDisk.Hash != r.OnDisk.Hash || old.Applied.Form != r.Applied.Form {
		c.pending.sourceChanged(old.OnDisk.Hash)
		c.pending.sourceChanged(r.OnDisk.Hash)
	}
	switch {
	case c.live[r.Path] > 0: // its children keep it live either way
	case !was && is:
		c.liveUp(r.Path)
	case was && !is:
		c.liveDown(r.Path)
	}
	c.pending.review(r.Path)
}

// isLive reports whether a record has a version that is no tombstone.
func isLive(r signature.Record) bool {
	for _, v := range r.Versions {
		if v.Sig.Exists() {
			return true
		}
	}
	return false
}

// liveUp counts p as live in its folder. If that makes the folder live, the folder is counted in
// turn, up to the root.
func (c *Core) liveUp(p signature.Path) {
	for {
		parent, ok := p.Parent()
		c.live[parent]++
		if !ok || c.live[parent] > 1 {
			return
		}
		c.pending.review(parent) // the folder is implied from here on
		if c.needsFolder(c.get(parent)) {
			return
		}
		p = parent
	}
}

// liveDown undoes liveUp.
func (c *Core) liveDown(p signature.Path) {
	for {
		parent, ok := p.Parent()
		c.live[parent]--
		if c.live[parent] > 0 {
			return
		}
		delete(c.live, parent)
		if !ok {
			return
		}
		c.pending.review(parent)
		if c.needsFolder(c.get(parent)) {
			return
		}
		p = parent
	}
}

// hasVersionsBeneath reports whether any path beneath p has a version, tombstones included.
func (c *Core) hasVersionsBeneath(p signature.Path) bool {
	found := false
	c.ix.Ascend(p, func(r signature.Record) bool {
		found = len(r.Versions) > 0
		return !found
	})
	return found
}

// hasVersionIn reports whether any path has a version that k covers.
func (c *Core) hasVersionIn(k signature.VersionVector) (found bool) {
	since := c.known.Clone()
	for _, a := range k.Actors() {
		since[a] = 0
		c.ix.Since(since, func(r signature.Record) bool {
			found = leastOf(r, a, 0) <= k[a]
			return false // the others have later ones
		})
		if since[a] = c.known[a]; found {
			break
		}
	}
	return found
}

// pathsBeneath returns the paths beneath dir whose records match, so that the caller may change them. There
// may be millions, and a record takes ten times the memory of its path.
func (c *Core) pathsBeneath(dir signature.Path, match func(signature.Record) bool) (all []signature.Path) {
	c.ix.Ascend(dir, func(r signature.Record) bool {
		if match(r) {
			all = append(all, r.Path)
		}
		return true
	})
	return all
}

// pathsIn yields the paths that have versions in these leaves. The caller may change the record of the one that it has got.
func (c *Core) pathsIn(leaves *signature.LeafSet) iter.Seq[signature.Path] {
	return func(yield func(signature.Path) bool) {
		more := true
		for leaf := range leaves.All {
			if c.ix.ByLeaf(leaf, func(p signature.Path) bool { more = yield(p); return more }); !more {
				return
			}
		}
	}
}

// recordsOf yields the records of a unit, its folder first. The caller may change the record that it has got.
func (c *Core) recordsOf(name string) iter.Seq[signature.Record] {
	return c.recordsFrom(unitFolder(name))
}

// recordsFrom is recordsOf for any folder.
func (c *Core) recordsFrom(folder signature.Path) iter.Seq[signature.Record] {
	return func(yield func(signature.Record) bool) {
		if r, ok := c.ix.Get(folder); ok && folder != "" {
			if r.Path = folder; !yield(r) {
				return
			}
		}
		c.ix.Ascend(folder, yield)
	}
}
