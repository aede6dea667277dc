package exchange

import (
	"context"
	"errors"
	"maps"
	"math"
	"slices"

	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/node/root"
	"github.com/clsync/clsync/node/shell"
	"github.com/clsync/clsync/signature/blocks"
	"github.com/clsync/clsync/signature/clock"
	"github.com/clsync/clsync/signature/inspect"
	"github.com/clsync/clsync/transfer/disk"
	"github.com/clsync/clsync/transfer/message"
	"github.com/clsync/clsync/transfer/rsync"
)

// A transfer fails when the link breaks, or when the sender's file changes meanwhile. If all began anew, a link that
// breaks more often than a batch takes would deliver nothing (I1). So the contents that have the right hash are
// taken, whatever the sender answers. What has come of a large one is the basis of the next attempt, after a restart too.
// If the file is renamed meanwhile, it is the basis for the new name.

const (
	partialFrom = 16 << 20 // the least size of a content for which a partial file is kept
	maxPartials = 16
)

// salvage goes through the items that the sender has not sealed, or that are only a basis. answers is nil if the sender has not answered.
func (x *Exchange) salvage(ctx context.Context, r *receiving, from basis, items []replica.FetchedItem, answers []message.Answer) {
	var which []int
	for i := range items {
		if answers == nil || answers[i] != message.Sealed {
			which = append(which, i)
		} else if it := &items[i]; it.Outcome == replica.Got && r.written[i].hash != it.Hash && x.isOnlyBasis(ctx, r, it.FetchItem) {
			which, it.Outcome = append(which, i), replica.NotHere
		}
	}
	if len(which) == 0 || !r.begun() && !from.isSeed() {
		return
	}
	err := x.root.UseOnce(ctx, func(_ *inspect.Root, d *disk.Tree) (err error) {
		staged := d.Staging()
		defer staged.Close()
		for _, i := range which {
			if it := &items[i]; r.written[i].hash == it.Hash {
				it.Outcome, it.Err, it.Stat = replica.Got, nil, r.written[i].stat
			} else if r.rsyncBytes > 0 || from.isSeed() {
				err = errors.Join(err, x.salvageFromRsync(ctx, staged, r, from, it))
			}
		}
		return err
	})
	if err != nil && ctx.Err() == nil {
		x.tree.Log.Warn("what a failed transfer has brought cannot be kept; fetched again", "err", err)
	}
	x.dropOldPartials(ctx)
}

func (x *Exchange) dropOldPartials(ctx context.Context) {
	all := x.partials.list()
	x.dropPartials(ctx, all[:max(0, len(all)-maxPartials)])
}

func (x *Exchange) salvageFromRsync(ctx context.Context, staged *disk.Staging, r *receiving, from basis, it *replica.FetchedItem) error {
	batch, lane := root.BatchName(r.want.Batch), r.lane
	// A seed has its name before it is complete, so it is hashed only if rsync has run to its end.
	complete := lane != rsync.LargeReflink && lane != rsync.LargeAppend || it.Outcome == replica.NotHere && r.rsyncBytes > 0
	if complete && !x.isOnlyBasis(ctx, r, it.FetchItem) { // hashing takes long, so that is asked again
		if h, size, err := staged.Collect(ctx, batch, it.Path); err == nil && h == it.Hash && size == it.Size && !x.isOnlyBasis(ctx, r, it.FetchItem) {
			it.Outcome, it.Err = replica.Got, nil
			return nil
		}
	}
	if limit := partialLimit(it.Size, r.rsyncBytes, lane, from); limit > 0 && it.Err == nil {
		if kept, err := staged.KeepPartial(batch, it.Path, limit); err != nil {
			return err
		} else if kept {
			x.partials.add(partialOf(it.FetchItem))
		}
	}
	return staged.Remove(disk.StagedFile{Batch: batch, Path: it.Path})
}

// isOnlyBasis reports whether a large content has been superseded, and is no interim version. Even if it is complete
// it becomes a partial file, since the core would drop it.
func (x *Exchange) isOnlyBasis(ctx context.Context, r *receiving, it replica.FetchItem) bool {
	if it.Size < partialFrom || r.rsyncBytes == 0 {
		return false
	}
	awaited, batch := make(chan bool, 1), r.want.Batch
	return x.tree.Call(ctx, func() { awaited <- x.tree.Core().Awaits(clock.Now(), batch, it) }) == nil && !<-awaited
}

// partialLimit returns up to which size a partial file is worth keeping, after rsync has received so many bytes; 0: not at all.
func partialLimit(size, received int64, lane rsync.Lane, from basis) int64 {
	switch {
	case from.isSeed(): // it may have the bytes of earlier attempts
	case !worthResuming(size, received):
		return 0
	case lane == rsync.LargeCompare:
		return 2 * received // otherwise the live file has given most of it, and is the better basis if blocks have moved
	}
	return math.MaxInt64
}

// worthResuming reports whether so much of a content has come that it outweighs the search of a basis.
func worthResuming(size, received int64) bool {
	return size >= partialFrom && received >= resumeFrom(size)
}

func resumeFrom(size int64) int64 { return min(size/16, 256<<20) }

// noteResumable notes each item of a want as soon as it is worth resuming, since a daemon that stops salvages nothing.
// It returns when ctx ends, or sooner.
func (x *Exchange) noteResumable(ctx context.Context, w message.Want, conn *serverConn) {
	var left []message.Item
	for _, it := range w.Items {
		if it.Size >= partialFrom {
			left = append(left, it)
		}
	}
	for len(left) > 0 && shell.Sleep(ctx, quotaEvery) {
		left = slices.DeleteFunc(left, func(it message.Item) bool {
			if !worthResuming(it.Size, conn.received.Load()) {
				return false
			}
			if err := x.root.Use(ctx, func(_ *inspect.Root, d *disk.Tree) error {
				staged := d.Staging()
				defer staged.Close()
				return staged.NoteResumable(root.BatchName(w.Batch), it.Path)
			}); err != nil && ctx.Err() == nil {
				x.tree.Log.Debug("a restart would not resume this transfer", "path", it.Path.Quote(), "err", err)
			}
			return true
		})
	}
}

// mayResume reports whether an item may be made from a partial file. A changed sparse file that only just fits
// may not: the partial file would be filled up from the live one, which takes more room.
func (r *receiving) mayResume(it replica.FetchItem) bool {
	return it.Size >= partialFrom && !(it.Basis && r.isTight(it.Path))
}

// claimPartials gives each item that has no partial file one of its content under another path, if there is one.
func (x *Exchange) claimPartials(ctx context.Context, items []replica.FetchItem) {
	for _, old := range x.partials.list() {
		i := slices.IndexFunc(items, func(it replica.FetchItem) bool { return it.Hash == old.hash && it.Local == "" })
		if i < 0 || x.partials.has(items[i].Path) || !x.partials.take(old.path) {
			continue
		}
		if err := x.root.UseOnce(ctx, func(_ *inspect.Root, d *disk.Tree) error { return d.MovePartial(old.path, items[i].Path) }); err == nil {
			x.partials.add(partialOf(items[i]))
		} else if ctx.Err() == nil {
			x.tree.Log.Warn("a transfer cannot be resumed; all is fetched", "path", items[i].Path.Quote(), "err", err)
		}
	}
}

// lessPartials returns r.data, less the space that partial files have taken already. Otherwise a file
// that needs most of the free space would lose its partial file at each attempt.
func (x *Exchange) lessPartials(ctx context.Context, items []replica.FetchItem, r *receiving) root.DataSizes {
	if !x.HasPartials() {
		return r.data
	}
	sizes := root.DataSizes{}
	maps.Copy(sizes, r.data)
	_ = x.root.UseOnce(ctx, func(_ *inspect.Root, d *disk.Tree) error { // if the root is unusable, Allot says so
		staged := d.Staging()
		defer staged.Close()
		for _, it := range items {
			if it.Local == "" && r.mayResume(it) && x.partials.has(it.Path) {
				sizes[it.Path] = max(0, r.data.Of(it.Path, it.Size)-staged.PartialSpace(it.Path))
			}
		}
		return nil
	})
	return sizes
}

// seedPartial puts the partial file of an item where rsync will complete it. It returns anyBasis if there is none.
//
// rsync's search for blocks is slower than a fast link. So the rest is appended, unless the live file may have much of it.
func (x *Exchange) seedPartial(ctx context.Context, task replica.FetchTask, it replica.FetchItem, live blocks.ID) basis {
	if p, ok := x.partials.get(it.Path); ok && p.hash != it.Hash && x.isUnrelated(ctx, task.From, it, blocks.IDOf(p.hash, p.size)) {
		x.dropPartials(ctx, []partial{p})
	}
	if !x.partials.take(it.Path) {
		return anyBasis
	}
	short, mayAppend := false, !x.node.IsFirstRelease(task.From) && (!it.Basis || x.isUnrelated(ctx, task.From, it, live))
	err := x.root.UseOnce(ctx, func(_ *inspect.Root, d *disk.Tree) (err error) {
		short, err = d.SeedPartial(ctx, root.BatchName(task.Batch), it.Path, it.Size, mayAppend)
		return err
	})
	switch {
	case err == nil && short:
		return prefixBasis
	case err == nil:
		return seededBasis
	case ctx.Err() == nil:
		x.tree.Log.Warn("a transfer cannot be resumed; all is fetched", "path", it.Path.Quote(), "err", err)
	}
	return anyBasis
}

// HasPartials reports whether SweepPartials may have work.
func (x *Exchange) HasPartials() bool { return len(x.partials.list()) > 0 }

// SweepPartials removes the partial files that are of no more use.
func (x *Exchange) SweepPartials(ctx context.Context) {
	all := x.partials.list()
	useful := func(p partial) bool { return x.tree.Core().MayUse(p.path, p.hash, p.size) }
	if len(all) > 0 && x.tree.Call(ctx, func() { all = slices.DeleteFunc(all, useful) }) == nil {
		x.dropPartials(ctx, all)
	}
	x.dropOldPartials(ctx)
}

func (x *Exchange) dropPartials(ctx context.Context, all []partial) {
	for _, p := range all {
		if !x.partials.take(p.path) {
			continue
		}
		if err := x.root.Use(ctx, func(_ *inspect.Root, d *disk.Tree) error { return d.RemovePartial(p.path) }); err != nil && ctx.Err() == nil {
			x.tree.Log.Warn("staging cannot be cleared; done at the next start", "err", err)
		}
	}
}
