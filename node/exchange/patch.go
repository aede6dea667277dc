package exchange

import (
	"context"
	"io"
	"os"

	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/blocks"
	"github.com/clsync/clsync/signature/inspect"
	"github.com/clsync/clsync/transfer/disk"
	"github.com/clsync/clsync/transfer/message"
)

// Logs, databases and images change in few places. So a want names the content that the receiver has at each path,
// and a sender that remembers its block sums sends only the changed blocks, inline. The receiver lays them over a copy
// of its file and hashes that on the way. Otherwise a small file would travel whole, and a large one would be
// read three times more.

// basesOf returns the contents on this disk that the items of a task will replace. It runs in the loop.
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

// changedExtents returns what to send of item i, or false if no patch is known that is small enough.
func changedExtents(known *blocks.Cache, w message.Want, i int, content io.ReaderAt) (blocks.Extents, bool) {
	it := w.Items[i]
	changed, ok := known.Get(blocks.IDOf(it.Hash, it.Size)).Changed(known.Get(it.Basis), content)
	if !ok && it.Size > it.Basis.Size { // as after a restart: guess that it was appended to
		changed, ok = blocks.Extents{{At: it.Basis.Size, End: it.Size}}, true
	}
	return changed, ok && changed.Bytes() <= w.PatchLimit(i) && changed.Bytes() < it.Size
}

// planPatch returns the patch for item i from beneath dir, without its data, or nil.
func planPatch(known *blocks.Cache, w message.Want, i int, dir *os.File) *blocks.Patch {
	if w.PatchLimit(i) == 0 {
		return nil
	}
	f, err := inspect.OpenFileAt(dir, string(w.Items[i].Path))
	if err != nil {
		return nil // the push will find out what is wrong
	}
	defer f.Close()
	changed, ok := changedExtents(known, w, i, f)
	if !ok {
		return nil
	}
	return &blocks.Patch{Size: w.Items[i].Size, Extents: changed, Sparse: !disk.IsDense(dir, w.Items[i].Path)}
}

// stagePatched stages the live file with a patch, unless that is not the wanted content.
func stagePatched(ctx context.Context, staged *disk.Staging, batch string, it replica.FetchItem, p blocks.Patch) (written, error) {
	h, err := staged.Patch(ctx, batch, it.Path, p)
	if err != nil || h == it.Hash {
		return written{hash: h}, err
	}
	return written{misfit: true}, staged.Remove(disk.StagedFile{Batch: batch, Path: it.Path})
}
