package exchange

import (
	"context"
	"errors"
	"math"
	"slices"
	"sync"

	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/node/root"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/inspect"
	"github.com/clsync/clsync/transfer/disk"
	"github.com/clsync/clsync/transfer/message"
	"github.com/clsync/clsync/transfer/rsync"
)

// A transfer fails when the link breaks, or when the sender's file changes meanwhile. If all began anew, a link that
// breaks more often than a batch takes would deliver nothing (I1). So the contents that have the right hash are
// taken, whatever the sender answers. What has come of a large one is the basis of the next attempt.

const (
	partialFrom = 16 << 20 // the least size of a content for which a partial file is kept
	maxPartials = 16
)

// partials has the paths that have a partial file, the latest last.
type partials struct {
	mu    sync.Mutex
	paths []signature.Path
}

func (ps *partials) add(p signature.Path) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	ps.paths = append(ps.paths, p)
}

func (ps *partials) list() []signature.Path {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	return slices.Clone(ps.paths)
}

// take reports whether p has a partial file. If so, the caller owns it.
func (ps *partials) take(p signature.Path) bool {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	before := len(ps.paths)
	ps.paths = slices.DeleteFunc(ps.paths, func(q signature.Path) bool { return q == p })
	return len(ps.paths) < before
}

// salvage goes through the items that the sender has not sealed. answers is nil if it has not answered.
func (x *Exchange) salvage(ctx context.Context, r *receiving, from basis, items []replica.FetchedItem, answers []message.Answer) {
	var which []int
	for i := range items {
		if answers == nil || answers[i] != message.Sealed {
			which = append(which, i)
		}
	}
	if len(which) == 0 || !r.begun() && from != seededBasis {
		return
	}
	err := x.root.UseOnce(ctx, func(_ *inspect.Root, d *disk.Tree) (err error) {
		staged := d.Staging()
		defer staged.Close()
		for _, i := range which {
			if it := &items[i]; r.written[i].hash == it.Hash {
				it.Outcome, it.Err, it.Stat = replica.Got, nil, r.written[i].stat
			} else if r.rsyncBytes > 0 || from == seededBasis {
				err = errors.Join(err, x.salvageFromRsync(ctx, staged, r, from, it))
			}
		}
		return err
	})
	if err != nil && ctx.Err() == nil {
		x.tree.Log.Warn("what a failed transfer has brought cannot be kept; fetched again", "err", err)
	}
	all := x.partials.list()
	x.dropPartials(ctx, all[:max(0, len(all)-maxPartials)])
}

func (x *Exchange) salvageFromRsync(ctx context.Context, staged *disk.Staging, r *receiving, from basis, it *replica.FetchedItem) error {
	batch, lane := root.BatchName(r.want.Batch), rsync.Lane(r.want.Lane)
	// Two kinds are not worth hashing. A seed has its name before it is complete. And a large file that has changed at
	// the sender would mostly be superseded before its apply, and be lost as a basis.
	if lane != rsync.LargeReflink && (it.Outcome != replica.NotHere || it.Size < partialFrom) {
		if h, size, err := staged.Collect(ctx, batch, it.Path); err == nil && h == it.Hash && size == it.Size {
			it.Outcome, it.Err = replica.Got, nil
			return nil
		}
	}
	if limit := partialLimit(it.Size, r.rsyncBytes, lane, from); limit > 0 && it.Err == nil {
		if kept, err := staged.KeepPartial(batch, it.Path, limit); err != nil {
			return err
		} else if kept {
			x.partials.add(it.Path)
		}
	}
	return staged.Remove(disk.StagedFile{Batch: batch, Path: it.Path})
}

// partialLimit returns up to which size a partial file is worth keeping, after rsync has received so many bytes; 0: not at all.
func partialLimit(size, received int64, lane rsync.Lane, from basis) int64 {
	switch {
	case from == seededBasis: // it may have the bytes of earlier attempts
	case size < partialFrom || received < min(size/16, 256<<20): // the search of a basis costs more
		return 0
	case lane == rsync.LargeCompare:
		return 2 * received // otherwise the live file has given most of it, and is the better basis if blocks have moved
	}
	return math.MaxInt64
}

// seedPartial puts the partial file of an item where rsync will complete it. It returns false if there is none.
func (x *Exchange) seedPartial(ctx context.Context, batch uint64, it replica.FetchItem) bool {
	if it.Size < partialFrom || !x.partials.take(it.Path) {
		return false
	}
	err := x.root.UseOnce(ctx, func(_ *inspect.Root, d *disk.Tree) error {
		return d.SeedPartial(ctx, root.BatchName(batch), it.Path, it.Size)
	})
	if err != nil && ctx.Err() == nil {
		x.tree.Log.Warn("a transfer cannot be resumed; all is fetched", "path", it.Path.Quote(), "err", err)
	}
	return err == nil
}

// HasPartials reports whether SweepPartials may have work.
func (x *Exchange) HasPartials() bool { return len(x.partials.list()) > 0 }

// SweepPartials removes the partial files of paths that no longer lack a content.
func (x *Exchange) SweepPartials(ctx context.Context) {
	paths := x.partials.list()
	if len(paths) > 0 && x.tree.Call(ctx, func() { paths = slices.DeleteFunc(paths, x.tree.Core().LacksContent) }) == nil {
		x.dropPartials(ctx, paths)
	}
}

func (x *Exchange) dropPartials(ctx context.Context, paths []signature.Path) {
	for _, p := range paths {
		if !x.partials.take(p) {
			continue
		}
		if err := x.root.Use(ctx, func(_ *inspect.Root, d *disk.Tree) error { return d.RemovePartial(p) }); err != nil && ctx.Err() == nil {
			x.tree.Log.Warn("staging cannot be cleared; done at the next start", "err", err)
		}
	}
}
