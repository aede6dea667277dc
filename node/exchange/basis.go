package exchange

import (
	"context"
	"errors"
	"os"
	"slices"

	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/node/root"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/blocks"
	"github.com/clsync/clsync/signature/inspect"
	"github.com/clsync/clsync/transfer/disk"
)

// The basis of an item is its staged basis, or else the live file. That holds for a patch and for rsync alike.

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

// hasStagedBasis is false for one that is the very content. That is only copied, since another path may wait for it.
func hasStagedBasis(it replica.FetchItem) bool {
	b := it.StagedBasis
	return b != nil && b.Hash != it.Hash && min(b.Size, it.Size) >= blocks.LeastSize
}

// basisID names the basis of an item; zero: it has none.
func basisID(it replica.FetchItem, live map[signature.Path]blocks.ID) blocks.ID {
	if hasStagedBasis(it) {
		return blocks.IDOf(it.StagedBasis.Hash, it.StagedBasis.Size)
	}
	return live[it.Path]
}

// basisFile says where the basis of an item is.
func basisFile(it replica.FetchItem) disk.Content {
	if hasStagedBasis(it) {
		return contentOf(it.StagedBasis.Staged)
	}
	return disk.Content{CopyFrom: it.Path}
}

func openContent(d *disk.Tree, c disk.Content) (*os.File, error) {
	staged := d.Staging()
	defer staged.Close()
	return staged.Open(c)
}

func contentOf(s replica.Staged) disk.Content {
	return disk.Content{Batch: root.BatchName(s.Batch), Staged: string(s.Path)}
}

// linkBases puts the staged bases of items where a run in lane LargeCompare finds them. Call unlink when that has ended.
func (x *Exchange) linkBases(ctx context.Context, batch string, items []replica.FetchItem) (unlink func()) {
	if !slices.ContainsFunc(items, hasStagedBasis) {
		return func() {}
	}
	linked := map[signature.Path]uint64{}
	_ = x.root.UseOnce(ctx, func(_ *inspect.Root, d *disk.Tree) error { // without a link, rsync reads the live file
		staged := d.Staging()
		defer staged.Close()
		for _, it := range items {
			if !hasStagedBasis(it) {
				continue
			}
			if inode, err := staged.LinkBasis(batch, it.Path, basisFile(it)); err == nil {
				linked[it.Path] = inode
			}
		}
		return nil
	})
	return func() {
		x.root.WithNow(func(top *inspect.Root) { // also if ctx has ended
			if err := x.unlinkBases(top, batch, linked); err != nil { // what stays fails the check of its hash
				x.tree.Log.Debug("a basis stays linked", "err", err)
			}
		})
	}
}

func (x *Exchange) unlinkBases(top *inspect.Root, batch string, linked map[signature.Path]uint64) error {
	d, err := x.root.Open(top)
	if err != nil {
		return err
	}
	defer d.Close()
	staged := d.Staging()
	defer staged.Close()
	for p, inode := range linked {
		err = errors.Join(err, staged.UnlinkBasis(batch, p, inode))
	}
	return err
}
