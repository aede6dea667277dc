package disk

import (
	"context"
	"errors"
	"fmt"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/inspect"
)

func outcomeOf(err error) Outcome {
	switch {
	case err == nil:
		return Done
	case errors.Is(err, errBusy):
		return Busy
	case errors.Is(err, errInUse):
		return InUse
	case errors.Is(err, errNotEmpty):
		return NotEmpty
	case errors.Is(err, errNoParent):
		return NoParent
	case errors.Is(err, ErrUnexpected):
		return Changed
	}
	return Blocked
}

// refuse returns the results of a batch that could not be started.
func (t *Tree) refuse(batch []Apply, err error) []Applied {
	out := make([]Applied, len(batch))
	for i, a := range batch {
		out[i] = Applied{Path: a.Path, Outcome: Blocked, Err: err, Found: signature.Inspection{Path: a.Path, Err: err}}
	}
	return out
}

func (r *run) results() []Applied {
	out := make([]Applied, len(r.items))
	for i, it := range r.items {
		it.out.Outcome = outcomeOf(it.out.Err)
		if errors.Is(it.out.Err, errNoExchange) && (it.Expect.Type == signature.Folder) != (it.Target.Type == signature.Folder) {
			it.out.Outcome = NoExchange
		}
		if it.out.Err != nil {
			it.out.Err = fmt.Errorf("apply %s: %w", it.Path.Quote(), it.out.Err)
		}
		out[i] = it.out
	}
	return out
}

// settleFrom is the size from which reading a batch again takes longer than waiting for settled stats.
const settleFrom = 32 << 20

// awaitSettled spares the files of a large batch from being read by the next scan, or before they are moved.
//
// WINDOW: a write within the tick of our rename that also restores size and mtime is found only by the
// scrub, as in any batch that takes longer than a tick.
func (r *run) awaitSettled() {
	var size int64
	var last signature.Path
	for _, it := range r.items {
		if it.out.Err == nil && it.Target.Size > 0 {
			size, last = size+it.Target.Size, it.Path
		}
	}
	if size >= settleFrom {
		r.t.root.AwaitSettled(last)
	}
}

// inspectResult inspects a path after the apply. If the inode's stat has not changed since its content
// was verified or its attributes were read, they are not read again. If somebody sets an attribute within
// the tick of our rename, that causes an event, and the stat is too young to be trusted.
func (r *run) inspectResult(ctx context.Context, it *item) {
	if it.out.Err == nil {
		ctx = context.WithoutCancel(ctx)
	}
	var seen signature.Stat
	skipped := false
	it.out.Found = r.t.root.InspectKnowing(ctx, it.Path, func(fresh signature.Stat) inspect.Known {
		seen = fresh
		failpoint("inspect", it.Path)
		if k, ok := r.known[inode{fresh.Dev, fresh.Ino}]; ok && k.stat.Same(fresh) {
			return inspect.Known{Hash: k.sig.Hash, Xattrs: k.sig.Xattrs, Attributes: k.exact}
		}
		if skipped = !it.isWorthReading(fresh); skipped {
			return inspect.Known{Hash: signature.Unreadable, Attributes: true}
		}
		return inspect.Known{}
	})
	if skipped || errors.Is(it.out.Found.Err, inspect.ErrChanging) {
		it.out.Found = r.changing(it, seen)
	}
}

// readBelow is the size below which a result is always read.
const readBelow = 8 << 20

// isWorthReading reports whether the hash of the file at an item's path could tell anything about the apply.
// All other applies wait for that read, and the file may be a user's that takes hours.
func (it *item) isWorthReading(m signature.Stat) bool {
	switch err := it.out.Err; {
	case m.Size < readBelow || signature.TypeOf(m.Mode) != signature.File:
		return true
	case err == nil:
		return m.Size == it.Target.Size
	case errors.Is(err, ErrContent), errors.Is(err, ErrSource): // it may be the source, and have rotted
		return m.Same(it.Stat)
	}
	return m.Size == it.Target.Size && m.MTime == it.Target.MTime // it may be the target already
}

// changing is the result for a path that a user is changing already, or that is not worth reading.
// It is no error: that would have the apply repeated, which brings back what the user has just removed. Its type
// is unknown. Its metadata tells what this disk keeps of the target's.
func (r *run) changing(it *item, seen signature.Stat) signature.Inspection {
	found := signature.Inspection{Path: it.Path, Stat: seen}
	found.Sig.MTime = seen.MTime
	if it.out.XattrsDropped == nil && r.t.root.Dropped() == 0 {
		return found
	}
	if pin, err := r.t.root.OpenBeneath(it.Path, oPath); err == nil {
		defer pin.Close()
		l, err := r.t.readMetadata(pin)
		found.Sig.Metadata, found.Dropped, found.Err = l.Sig.Metadata, r.t.root.Dropped(), err
		found.Sig.MTime = seen.MTime
	}
	return found
}
