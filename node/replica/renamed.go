package replica

import "github.com/clsync/clsync/signature"

// RenamedFrom returns the record of another name that had the file with mark m, of the same size
// and mtime. It is the zero record if there is none.
func (c *Core) RenamedFrom(p signature.Path, stat signature.Stat) (was signature.Record) {
	c.links.sameInode(p, stat, func(q signature.Record) bool {
		if q.OnDisk.Type == signature.File && stat.Links == 1 && q.Stat.Size == stat.Size && q.Stat.MTime == stat.MTime {
			was = q
		}
		return was.Path == ""
	})
	return was
}

// movedAway tells whether a large file that has vanished was found under its new name already. Its
// deletion need not wait then: in one cut with the new name, it lets the peers move their file
// and not copy it. A small file waits in any case, since editors rename one and write it anew.
func (in *inspector) movedAway(r signature.Record) bool {
	return r.OnDisk.Size >= largeFile && in.RenamedFrom(r.Path, r.Stat).OnDisk.SameContent(r.OnDisk)
}
