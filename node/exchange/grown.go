package exchange

import (
	"context"
	"io"
	"os"

	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/inspect"
)

// A busy log has often grown by the time a peer asks for it. It still begins with the wanted content, so that is sent
// inline or as a patch. Otherwise the peer would miss one version after the other, until a snapshot is taken.

// stillHas reports whether a file in dir has item i, given its stat after the data was read. stats is nil for
// contents that cannot change.
func (w plan) stillHas(ctx context.Context, dir *os.File, i int, now signature.Stat, stats []signature.Stat) bool {
	if stats == nil || now.Same(stats[i]) {
		return true
	}
	if !w.mayHaveGrown(i, now) {
		return false
	}
	it := w.Items[i]
	f, err := inspect.OpenFileAt(dir, string(it.Path))
	if err != nil {
		return false
	}
	defer f.Close()
	h, _, err := w.top.HashContent(ctx, io.NewSectionReader(f, 0, it.Size), it.Size)
	w.grown[i] = err == nil && h == it.Hash
	return w.grown[i]
}

// reportGrown has the core make fewer versions of the files that were sent although they had grown.
func (x *Exchange) reportGrown(ctx context.Context, w plan) {
	var ev replica.Outgrown
	for i, is := range w.grown {
		if is {
			ev.Paths = append(ev.Paths, w.Items[i].Path)
		}
	}
	if len(ev.Paths) > 0 {
		x.tree.Post(ctx, ev)
	}
}

// mayHaveGrown reports whether a changed file is worth hashing again for item i. A large one is not: its
// next version would supersede this one before the peer has applied it.
func (w plan) mayHaveGrown(i int, now signature.Stat) bool {
	return w.Inline > 0 && now.Size > w.Items[i].Size && !w.takesLong(i)
}
