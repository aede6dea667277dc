package node

import (
	"context"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/inspect"
)

// lookRenamed looks at a large file whose inode is known under another name, without reading it.
// Reading would take so long that the old name's deletion reached the peers first, and all of the
// content had to be sent again.
//
// Size and mtime do not prove that the content is unchanged. So the mark of the look is not
// settled, and the file is read afterwards.
func (t *tree) lookRenamed(ctx context.Context, r *inspect.Root, p signature.Path, m signature.Stat) (signature.Inspection, bool) {
	found := make(chan signature.Record, 1)
	if t.call(ctx, func() { found <- t.core.RenamedFrom(p, m) }) != nil {
		return signature.Inspection{}, false
	}
	was := <-found
	if was.Path == "" || !r.BornBy(p, was.Stat.CTime) { // else the inode's number was used again
		return signature.Inspection{}, false
	}
	l := r.InspectKnowing(ctx, p, func(signature.Stat) inspect.Known { return inspect.Known{Hash: was.OnDisk.Hash} })
	l.Stat.Inspected = l.Stat.CTime
	return l, l.Err == nil && l.Stat.Same(m)
}
