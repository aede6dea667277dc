package exchange

import (
	"context"
	"errors"
	"slices"

	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/node/root"
	"github.com/clsync/clsync/signature/inspect"
	"github.com/clsync/clsync/transfer/disk"
)

// A transfer ends at the first content that the disk refuses: at a quota, say, or where no reserve is kept. The core
// would ask for the same contents together again, so one that does not fit would stop the others for ever (I12).

// clearRefused frees the space that a refused transfer has taken. It returns the positions of the items to ask for at once.
func (x *Exchange) clearRefused(ctx context.Context, batch uint64, items []replica.FetchedItem) []int {
	x.dropPartials(ctx, x.partials.list())
	err := x.root.Use(ctx, func(_ *inspect.Root, d *disk.Tree) error {
		staged, name := d.Staging(), root.BatchName(batch)
		defer staged.Close()
		err := d.RemoveUncollected(name)
		for _, it := range items {
			if it.Outcome != replica.Got {
				err = errors.Join(err, staged.Remove(disk.StagedFile{Batch: name, Path: it.Path}))
			}
		}
		return err
	})
	if err != nil {
		if ctx.Err() == nil {
			x.tree.Log.Warn("staging cannot be cleared; the whole batch is tried again", "err", err)
		}
		return nil
	}
	return smallerFailed(items)
}

// smallerFailed returns the positions of the failed items that take at most half the space of the largest one. So
// even a disk that takes nothing causes few further wants.
func smallerFailed(items []replica.FetchedItem) (which []int) {
	var largest int64
	for i, it := range items {
		if it.Outcome == replica.Failed {
			which, largest = append(which, i), max(largest, root.Space(it.Size))
		}
	}
	return slices.DeleteFunc(which, func(i int) bool { return root.Space(max(1, items[i].Size)) > largest/2 })
}
