package replica

import (
	"github.com/clsync/clsync/signature"
)

// An Index is what is remembered of the paths of a tree. Only Core writes to it.
// Its methods have no errors: a store that fails says so to its owner, who stops.
type Index interface {
	Get(p signature.Path) (signature.Record, bool)
	// Put replaces a record; an empty one is removed.
	Put(r signature.Record)
	// Ascend yields the records beneath dir, all of them for "", in byte order of the path.
	Ascend(dir signature.Path, yield func(signature.Record) bool)
	// Children yields the records directly beneath dir.
	Children(dir signature.Path, yield func(signature.Record) bool)
	// Since yields every record that lists a version not covered by k.
	Since(k signature.VersionVector, yield func(signature.Record) bool)
	// ByHash yields the paths whose disk shows a file with that content.
	ByHash(h signature.Hash, yield func(signature.Path) bool)
	// ByDot yields the path that lists the version with that dot, if any does.
	ByDot(d signature.Dot, yield func(signature.Path) bool)
	// ByInode yields the paths whose disk shows that inode; folders are left out.
	ByInode(dev, ino uint64, yield func(signature.Path) bool)
	// ByLeaf yields the paths of a leaf of the tree's digest that list anything.
	ByLeaf(l signature.Leaf, yield func(signature.Path) bool)
	// Tombstones yields the paths behind after that list tombstones alone, in byte order.
	Tombstones(after signature.Path, yield func(signature.Path) bool)
}

// loadIndex derives from all records what put keeps up to date afterwards.
func (c *Core) loadIndex() {
	var paths []signature.Path
	c.ix.Ascend("", func(r signature.Record) bool {
		c.countFirstMerge(signature.Record{}, r)
		if isLive(r) {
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
	for _, p := range paths {
		c.markIgnored(p)
		if !withoutReview {
			c.pending.review(p)
		}
	}
}

// get reads a record; one that is not there is empty.
func (c *Core) get(p signature.Path) signature.Record {
	r, _ := c.ix.Get(p)
	r.Path = p
	return r
}

// put writes a record and keeps what is derived from it.
func (c *Core) put(r signature.Record) {
	old := c.get(r.Path)
	was, is := isLive(old), isLive(r)
	if len(r.Versions) == 0 && r.Applied.Form != signature.Local && !r.OnDisk.Exists() {
		r.Applied, r.OnDisk, r.Stat = signature.Applied{}, signature.Signature{}, signature.Stat{} // all of it is over
	}
	c.ix.Put(r)
	c.countFirstMerge(old, r)
	c.conflicts.rememberReplaced(old, r)
	c.links.regroup(old, r)
	c.comparer.updateDigest(old, r)
	c.brake.changed(old, r)
	if old.OnDisk.Hash != r.OnDisk.Hash || old.Applied.Form != r.Applied.Form {
		c.pending.sourceChanged(old.OnDisk.Hash)
		c.pending.sourceChanged(r.OnDisk.Hash)
	}
	switch {
	case c.live[r.Path] > 0: // what is beneath makes it count in any case
	case !was && is:
		c.liveUp(r.Path)
	case was && !is:
		c.liveDown(r.Path)
	}
	c.pending.review(r.Path)
}

func isLive(r signature.Record) bool {
	for _, v := range r.Versions {
		if v.Sig.Exists() {
			return true
		}
	}
	return false
}

// liveUp counts a name that came alive. A folder that comes alive by it makes its
// own name count, up to the root.
func (c *Core) liveUp(p signature.Path) {
	for {
		parent, ok := p.Parent()
		c.live[parent]++
		if !ok || c.live[parent] > 1 {
			return
		}
		// The folder is implied from here on.
		if r := c.get(parent); isLive(r) {
			c.pending.review(parent)
			return
		}
		c.pending.review(parent)
		p = parent
	}
}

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
		if r := c.get(parent); isLive(r) {
			return
		}
		p = parent
	}
}

// listsBeneath tells whether anything is listed beneath p, alive or not.
func (c *Core) hasVersionsBeneath(p signature.Path) bool {
	found := false
	c.ix.Ascend(p, func(r signature.Record) bool {
		found = len(r.Versions) > 0 && !withoutOutliving
		return !found
	})
	return found
}

// recordsOf returns what the index has of a unit, its folder first.
func (c *Core) recordsOf(name string) []signature.Record {
	var all []signature.Record
	folder := unitFolder(name)
	if r, ok := c.ix.Get(folder); ok && folder != "" {
		r.Path = folder
		all = append(all, r)
	}
	c.ix.Ascend(folder, func(r signature.Record) bool {
		if r.Path != folder {
			all = append(all, r)
		}
		return true
	})
	return all
}
