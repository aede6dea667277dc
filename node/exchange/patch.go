package exchange

import (
	"bytes"
	"context"

	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/signature/fail"
	"github.com/clsync/clsync/transfer/disk"
)

// Logs, databases and images change in few places. So a want names the content that the receiver has at each path,
// and a sender that remembers its block sums sends only the changed blocks. The receiver lays them over a copy
// of its file and hashes that on the way. Otherwise a small file would travel whole, and a large one would be
// read three times more.

// stagePatched stages the basis of an item with a patch, unless that is not the wanted content.
func stagePatched(ctx context.Context, staged *disk.Staging, batch string, it replica.FetchItem, c inlined, file *patchFile) (written, error) {
	if c.Data = bytes.NewReader(c.data); c.filed {
		var ok bool
		if c.Data, ok = file.next(c.Extents.Bytes()); !ok {
			return written{misfit: true}, nil
		}
	}
	h, err := staged.Patch(ctx, batch, it.Path, basisFile(it), c.Patch)
	fail.Point(fail.PatchStaged)
	if err != nil || h == it.Hash {
		return written{hash: h}, err
	}
	return written{misfit: true}, staged.Remove(disk.StagedFile{Batch: batch, Path: it.Path})
}
