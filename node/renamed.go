package node

import (
	"context"

	"github.com/clsync/clsync/signature"
)

// lookRenamed looks at a large file whose inode is known under another name, without reading it.
// Reading would take so long that the old name's deletion reached the peers first, and all of the
// content had to be sent again.
//
// Size and mtime do not prove that the content is unchanged. So the mark of the look is not
// settled, and the file is read afterwards.
func (t *tree) lookRenamed(ctx context.Context, r *signature.Root, p signature.Path, m signature.StatMark) (signature.Look, bool) {
	found := make(chan signature.Record, 1)
	if t.call(ctx, func() { found <- t.core.RenamedFrom(p, m) }) != nil {
		return signature.Look{}, false
	}
	was := <-found
	if was.Path == "" || !r.BornBy(p, was.Mark.CTime) { // else the inode's number was used again
		return signature.Look{}, false
	}
	l := r.LookKnowing(ctx, p, func(signature.StatMark) signature.Known { return signature.Known{Hash: was.Shown.Hash} })
	l.Mark.Looked = l.Mark.CTime
	return l, l.Err == nil && l.Mark.Same(m)
}
