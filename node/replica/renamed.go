package replica

import "github.com/clsync/clsync/signature"

// RenamedFrom returns the record of another name that had the file with mark m, of the same size
// and mtime. It is the zero record if there is none.
func (c *Core) RenamedFrom(p signature.Path, m signature.StatMark) (was signature.Record) {
	c.sameInode(p, m, func(q signature.Record) bool {
		if q.Shown.Type == signature.File && m.Links == 1 && q.Mark.Size == m.Size && q.Mark.MTime == m.MTime {
			was = q
		}
		return was.Path == ""
	})
	return was
}

// movedAway tells whether a large file that has vanished was found under its new name already. Its
// deletion need not wait then: in one cut with the new name, it lets the peers move their file
// and not copy it. A small file waits in any case, since editors rename one and write it anew.
func (c *Core) movedAway(r signature.Record) bool {
	return r.Shown.Size >= largeFile && c.RenamedFrom(r.Path, r.Mark).Shown.SameContent(r.Shown)
}
