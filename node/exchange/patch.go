package exchange

import (
	"bytes"
	"context"
	"errors"
	"os"
	"syscall"

	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/signature/fail"
	"github.com/clsync/clsync/transfer/disk"
)

// Logs, databases and images change in few places. So a want names the content that the receiver has at each path,
// and a sender that remembers its block sums sends only the changed blocks. The receiver lays them over a copy
// of its file and hashes that on the way. Otherwise a small file would travel whole, and a large one would be
// read three times more.

// stagePatched stages the basis of an item with a patch, unless that is not the wanted content. former is the item's, or nil.
func stagePatched(ctx context.Context, staged *disk.Staging, batch string, it replica.FetchItem, c inlined, file *patchFile, former *os.File) (w written, err error) {
	if c.Data = bytes.NewReader(c.data); c.filed {
		var ok bool
		if c.Data, ok = file.next(c.Extents.Bytes()); !ok {
			return written{misfit: true}, nil
		}
	}
	if c.ofFormer {
		w.hash, err = staged.PatchOpen(ctx, batch, it.Path, former, c.Patch)
	} else {
		w.hash, err = staged.Patch(ctx, batch, it.Path, basisFile(it), c.Patch)
	}
	fail.Point(fail.PatchStaged)
	if err != nil && !errors.Is(err, syscall.EIO) || err == nil && w.hash == it.Hash { // a basis may have an unreadable block
		return w, err
	}
	return written{misfit: true}, staged.Remove(disk.StagedFile{Batch: batch, Path: it.Path})
}
