package exchange

import (
	"context"
	"slices"

	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/node/root"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/inspect"
	"github.com/clsync/clsync/transfer/disk"
	"github.com/clsync/clsync/transfer/message"
)

// Fetch brings a batch of contents into staging in the background, and posts replica.Fetched.
func (x *Exchange) Fetch(ctx context.Context, task replica.FetchTask) {
	r := &receiving{from: task.From, runs: map[uint8]int{}, done: make(chan message.Done, 1), disconnected: make(chan struct{})}
	x.Batches.add(task.Batch, r)
	offered := x.offeredOf(task)
	r.candidates, r.bases, r.formers = x.candidatesOf(task), x.basesOf(task), x.formersOf(task)
	x.tree.Go(func() error {
		defer x.Batches.remove(task.Batch)
		x.root.AwaitCleared(ctx)
		var here []replica.FetchItem
		elsewhere := make([]replica.FetchItem, 0, max(0, len(task.Items)-len(offered)))
		for _, it := range task.Items {
			if offered[it.Hash] != nil {
				here = append(here, it)
			} else {
				elsewhere = append(elsewhere, it)
			}
		}
		var results []replica.FetchedItem
		if task.Items = elsewhere; len(elsewhere) > 0 {
			results = x.fetchFitting(ctx, task, r)
		}
		if len(here) > 0 {
			results = append(results, x.stageOffered(ctx, task.Batch, here, offered)...)
		}
		x.tree.Post(ctx, replica.Fetched{Batch: task.Batch, Items: results})
		return nil
	})
}

// fetchFitting stages the items of a task for which there is room, and fails the others.
func (x *Exchange) fetchFitting(ctx context.Context, task replica.FetchTask, r *receiving) []replica.FetchedItem {
	r.data = x.dataSizes(ctx, task)
	x.claimPartials(ctx, task.Items)
	r.allotted = x.lessPartials(ctx, task.Items, r)
	fit, rest, done := x.root.Allot(ctx, task.Items, r.allotted)
	defer done()
	x.makeRoomFor(ctx, rest)
	if task.Items = fit; len(fit) == 0 {
		return rest
	}
	return append(x.syncLarge(ctx, task.Batch, x.stage(ctx, task, r)), rest...)
}

// makeRoomFor drops the partial files if any item has found no room. It may fit the next time.
func (x *Exchange) makeRoomFor(ctx context.Context, refused []replica.FetchedItem) {
	if len(refused) > 0 {
		x.dropPartials(ctx, x.partials.list())
	}
}

// syncFrom is the size from which a staged file is synced at once. Its apply would do it, but all other changes
// would wait for that.
const syncFrom = 16 << 20

// syncLarge syncs the large staged files, and fails those for which that does not work.
func (x *Exchange) syncLarge(ctx context.Context, batch uint64, items []replica.FetchedItem) []replica.FetchedItem {
	for i := range items {
		it := &items[i]
		if it.Outcome != replica.Got || it.Size < syncFrom {
			continue
		}
		if err := x.root.Use(ctx, func(_ *inspect.Root, d *disk.Tree) error {
			staged := d.Staging()
			defer staged.Close()
			return staged.Sync(ctx, root.BatchName(batch), it.Path, it.Size)
		}); err != nil {
			it.Outcome, it.Err = replica.Failed, err
		}
	}
	return items
}

// stage stages one file for each item, as a point needs. Contents that this disk has, or that occur
// twice in the batch, are copied locally. The others are requested from the peer.
func (x *Exchange) stage(ctx context.Context, task replica.FetchTask, r *receiving) []replica.FetchedItem {
	got, rest := x.copyStaged(ctx, task.Batch, task.Items, localSource)
	if task.From.IsZero() {
		return append(got, undelivered(rest)...)
	}
	var twice []replica.FetchItem
	first := make(map[signature.Hash]int, len(rest))
	task.Items = rest[:0]
	for _, it := range rest {
		if _, asked := first[it.Hash]; asked {
			twice = append(twice, it)
		} else {
			first[it.Hash], task.Items = len(task.Items), append(task.Items, it)
		}
	}
	if len(task.Items) == 0 {
		return got
	}
	x.openFormers(ctx, r.formers)
	received := x.requestAll(ctx, task, r)
	x.closeFormers(r.formers, received)
	copied, rest := x.copyStaged(ctx, task.Batch, twice, func(it replica.FetchItem) (c disk.Content) {
		if f := received[first[it.Hash]]; f.Outcome == replica.Got {
			c.Batch, c.Staged = root.BatchName(task.Batch), string(f.Path)
		}
		return c
	})
	return slices.Concat(received, got, undelivered(rest), copied)
}

// localSource says where this disk has the content of an item; zero: nowhere.
func localSource(it replica.FetchItem) disk.Content {
	if b := it.StagedBasis; it.Local == "" && b != nil && b.Hash == it.Hash {
		return contentOf(b.Staged)
	}
	return disk.Content{CopyFrom: it.Local}
}

// copyStaged stages the items for which from names a source on this disk, and returns the others.
func (x *Exchange) copyStaged(ctx context.Context, batch uint64, items []replica.FetchItem, from func(replica.FetchItem) disk.Content) (got []replica.FetchedItem, rest []replica.FetchItem) {
	rest = make([]replica.FetchItem, 0, len(items))
	for _, it := range items {
		if c := from(it); c != (disk.Content{}) && x.root.Use(ctx, func(_ *inspect.Root, d *disk.Tree) error {
			staged := d.Staging()
			defer staged.Close()
			return staged.Copy(ctx, c, disk.StagedFile{Batch: root.BatchName(batch), Path: it.Path, Hash: it.Hash}, it.Size)
		}) == nil {
			got = append(got, replica.FetchedItem{FetchItem: it, Outcome: replica.Got})
		} else {
			rest = append(rest, it)
		}
	}
	return got, rest
}

// undelivered returns the items as failed.
func undelivered(items []replica.FetchItem) []replica.FetchedItem {
	all := make([]replica.FetchedItem, len(items))
	for i, it := range items {
		all[i] = replica.FetchedItem{FetchItem: it, Outcome: replica.Failed}
	}
	return all
}
