package exchange

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/node/root"
	"github.com/clsync/clsync/node/shell"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/fail"
	"github.com/clsync/clsync/signature/inspect"
	"github.com/clsync/clsync/transfer/disk"
	"github.com/clsync/clsync/transfer/message"
	"github.com/clsync/clsync/transfer/rsync"
)

// Fetch brings a batch of contents into staging in the background, and posts replica.Fetched.
func (x *Exchange) Fetch(ctx context.Context, task replica.FetchTask) {
	r := &receiving{from: task.From, runs: map[uint8]int{}, done: make(chan message.Done, 1), disconnected: make(chan struct{})}
	x.Batches.add(task.Batch, r)
	offered := x.offeredOf(task)
	r.candidates = x.candidatesOf(task)
	x.tree.Go(func() error {
		defer x.Batches.remove(task.Batch)
		fit, rest, done := x.root.Allot(ctx, task.Items)
		defer done()
		var here []replica.FetchItem
		task.Items = fit[:0]
		for _, it := range fit {
			if offered[it.Hash] != nil {
				here = append(here, it)
			} else {
				task.Items = append(task.Items, it)
			}
		}
		if len(task.Items) > 0 {
			rest = append(x.syncLarge(ctx, task.Batch, x.stage(ctx, task, r)), rest...)
		}
		if len(here) > 0 {
			rest = append(rest, x.stageOffered(ctx, task.Batch, here, offered)...)
		}
		x.tree.Post(ctx, replica.Fetched{Batch: task.Batch, Items: rest})
		return nil
	})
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
	got, rest := x.copyStaged(ctx, task.Batch, task.Items, func(it replica.FetchItem) disk.Content { return disk.Content{CopyFrom: it.Local} })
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
	received := x.requestAll(ctx, task, r)
	copied, rest := x.copyStaged(ctx, task.Batch, twice, func(it replica.FetchItem) (c disk.Content) {
		if f := received[first[it.Hash]]; f.Outcome == replica.Got {
			c.Batch, c.Staged = root.BatchName(task.Batch), string(f.Path)
		}
		return c
	})
	return slices.Concat(received, got, undelivered(rest), copied)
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

// requestAll returns the outcome for each item. One that is made from a similar file has a want of its own.
func (x *Exchange) requestAll(ctx context.Context, task replica.FetchTask, r *receiving) []replica.FetchedItem {
	if len(r.candidates) == 0 {
		return x.request(ctx, task, r, false)
	}
	all := task.Items
	results, rest := undelivered(all), make([]int, 0, len(all))
	for i, it := range all {
		if !x.seedSimilar(ctx, task, it, r.candidates[it.Path]) {
			rest = append(rest, i)
			continue
		}
		task.Items = all[i : i+1]
		if results[i] = x.request(ctx, task, r, true)[0]; !r.answered {
			return results // a late answer would be taken for that of the next want
		}
		r.reopen()
	}
	if task.Items = nil; len(rest) == 0 {
		return results
	}
	for _, i := range rest {
		task.Items = append(task.Items, all[i])
	}
	for j, got := range x.request(ctx, task, r, false) {
		results[rest[j]] = got
	}
	return results
}

// request sends a want, waits for the peer's push and Done, and verifies the staged contents. With seeded,
// staging has a file for rsync to patch.
func (x *Exchange) request(ctx context.Context, task replica.FetchTask, r *receiving, seeded bool) []replica.FetchedItem {
	items := undelivered(task.Items)
	run := ctx
	ctx, cancel := context.WithCancel(run) // until the session ends
	defer cancel()
	lane := rsync.LargeReflink
	var from int64
	var err error
	ok := seeded || x.root.With(ctx, func(top *inspect.Root) {
		lane, err = x.prepare(ctx, top, task)
		from = x.appendFrom(top, task)
	})
	if !ok {
		return items
	}
	if err != nil {
		x.tree.Log.Warn("cannot receive; tried again", "peer", x.node.PeerName(task.From), "err", err)
		return failed(items, err)
	}
	fail.Point(fail.Staging)
	w := message.Want{Tree: x.tree.Name, Batch: task.Batch, Lane: uint8(lane), Items: make([]message.Item, 0, len(items))}
	if limit := x.inlineLimit(task); limit > 0 && (task.Lane == replica.Small || from > 0) {
		w.Inline, w.From = limit, from
	}
	for _, it := range task.Items {
		w.Items = append(w.Items, message.Item{Path: it.Path, Dot: it.Dot, Hash: it.Hash, Size: it.Size})
	}
	r.mu.Lock()
	r.ctx, r.want, r.items, r.inline, r.written = ctx, w, task.Items, newInlineReader(w), make([]written, len(items))
	r.mu.Unlock()
	if err := x.tree.Send(ctx, task.From, message.TypeWant, w.Encode()); err != nil {
		return items
	}
	fail.Point(fail.Wanted)
	d := r.wait(ctx, cancel)
	r.streams.Wait()
	if !r.answered {
		return items // an error of our rsync may just be a consequence
	}
	if r.err != nil {
		failed(items, r.err)
	}
	x.node.NotePushing(task.From, r.begun() || slices.ContainsFunc(d.Answers, func(a message.Answer) bool { return a != message.Failed }))
	if len(d.Answers) != len(items) {
		x.node.Expel(task.From, fmt.Errorf("tree %s: %w: %d answers to %d wants", x.tree.Name, shell.ErrProtocol, len(d.Answers), len(items)))
		return items
	}
	for i, a := range d.Answers {
		if a == message.Sealed && r.broken && w.Inlines(i) {
			d.Answers[i] = message.Failed
		}
	}
	// Verify the staged contents even if the session has ended.
	fail.Point(fail.Received)
	if w.From > 0 && r.inline.got[0] && d.Answers[0] == message.Sealed {
		return x.endAppend(run, task, r)
	}
	x.root.With(run, func(top *inspect.Root) { x.verifyStaged(run, top, task, d.Answers, r.written, items) })
	fail.Point(fail.Verified)
	return items
}

// undelivered returns the items as failed.
func undelivered(items []replica.FetchItem) []replica.FetchedItem {
	all := make([]replica.FetchedItem, len(items))
	for i, it := range items {
		all[i] = replica.FetchedItem{FetchItem: it, Outcome: replica.Failed}
	}
	return all
}

// failed sets err on all items.
func failed(items []replica.FetchedItem, err error) []replica.FetchedItem {
	for i := range items {
		items[i].Err = err
	}
	return items
}

// prepare makes the batch's staging folder and chooses the lane. A clone of the live
// file can be patched in place: only what changed is written.
func (x *Exchange) prepare(ctx context.Context, top *inspect.Root, task replica.FetchTask) (rsync.Lane, error) {
	d, err := x.root.Open(top)
	if err != nil {
		return 0, err
	}
	defer d.Close()
	if _, err := d.Batch(root.BatchName(task.Batch)); err != nil {
		return 0, err
	}
	if task.Lane != replica.Large || !task.Items[0].Basis {
		return rsync.Small, nil
	}
	switch err := d.Seed(ctx, root.BatchName(task.Batch), task.Items[0].Path); {
	case err == nil:
		return rsync.LargeReflink, nil
	case errors.Is(err, disk.ErrNoReflink):
		return rsync.LargeCompare, nil
	case inspect.IsAbsent(err):
		return rsync.Small, nil
	default:
		return 0, err
	}
}

// verifyStaged compares what has come with the hashes that were asked for. What came inline was hashed on its way.
func (x *Exchange) verifyStaged(ctx context.Context, top *inspect.Root, task replica.FetchTask, answers []message.Answer, inline []written, items []replica.FetchedItem) {
	d, err := x.root.Open(top)
	if err != nil {
		x.tree.Log.Warn("cannot verify; fetched again", "err", err)
		return
	}
	defer d.Close()
	staged := d.Staging()
	defer staged.Close()
	for i := range items {
		it := &items[i]
		switch answers[i] {
		case message.NotHere:
			it.Outcome = replica.NotHere
			continue
		case message.Failed:
			continue
		}
		h, size := inline[i].hash, it.Size
		var err error
		if h == (signature.Hash{}) {
			h, size, err = staged.Collect(ctx, root.BatchName(task.Batch), it.Path)
		}
		switch {
		case err == nil && h == it.Hash && size == it.Size:
			it.Outcome, it.Stat = replica.Got, inline[i].stat
		case err == nil:
			// The file changed while rsync read it, the peer's disk is corrupt, or the peer lies.
			x.node.Distrust(task.From, fmt.Errorf("tree %s: content of %s is not what version %v names: a program writes it there through a mapping, its disk rots, or it lies", x.tree.Name, it.Path.Quote(), it.Dot))
			it.Outcome = replica.NotHere
		case inspect.IsAbsent(err):
			it.Outcome = replica.NotHere
		case errors.Is(err, inspect.ErrKind), errors.Is(err, unix.ELOOP):
			x.node.Distrust(task.From, fmt.Errorf("tree %s: what came for %s is no file", x.tree.Name, it.Path.Quote()))
			it.Outcome = replica.NotHere
		default:
			x.tree.Log.Warn("content cannot be staged; fetched again", "path", it.Path.Quote(), "err", err)
			it.Err = err
		}
	}
}
