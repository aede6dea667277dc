package exchange

import (
	"bytes"
	"context"
	"os"

	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/node/root"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/blocks"
	"github.com/clsync/clsync/signature/fail"
	"github.com/clsync/clsync/transfer/disk"
)

// Logs, databases and images change in few places. So a want names the content that the receiver has at each path,
// and a sender that remembers its block sums sends only the changed blocks. The receiver lays them over a copy
// of its file and hashes that on the way. Otherwise a small file would travel whole, and a large one would be
// read three times more.

// basesOf returns the live contents that the items of a task will replace. It runs in the loop.
func (x *Exchange) basesOf(task replica.FetchTask) map[signature.Path]blocks.ID {
	bases := map[signature.Path]blocks.ID{}
	for _, it := range task.Items {
		if !it.Basis || it.Size < blocks.LeastSize {
			continue
		}
		if r, _ := x.tree.Index().Get(it.Path); r.OnDisk.Size >= blocks.LeastSize {
			bases[it.Path] = blocks.IDOf(r.OnDisk.Hash, r.OnDisk.Size)
		}
	}
	return bases
}

// stagedBasis returns the staged basis of an item, if it has one that can be patched.
func stagedBasis(it replica.FetchItem) (id blocks.ID, ok bool) {
	if b := it.StagedBasis; b != nil && min(b.Size, it.Size) >= blocks.LeastSize {
		return blocks.IDOf(b.Hash, b.Size), true
	}
	return id, false
}

// basisFile says where the basis of an item is.
func basisFile(it replica.FetchItem) disk.Content {
	if _, ok := stagedBasis(it); ok {
		return contentOf(it.StagedBasis.Staged)
	}
	return disk.Content{CopyFrom: it.Path}
}

func openBasis(d *disk.Tree, it replica.FetchItem) (*os.File, error) {
	staged := d.Staging()
	defer staged.Close()
	return staged.Open(basisFile(it))
}

func contentOf(s replica.Staged) disk.Content {
	return disk.Content{Batch: root.BatchName(s.Batch), Staged: string(s.Path)}
}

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
