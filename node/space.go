package node

import (
	"context"
	"errors"
	"fmt"
	"math"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/signature/inspect"
	"github.com/clsync/clsync/transfer/disk"
)

// ErrReserve is why a content made elsewhere waits: it would take of the space that is
// kept free. It is tried again, and lands once there is room.
var ErrReserve = errors.New("not enough space")

// room is what contents of others may still take of the tree's file system, and whether
// a copy on it takes none. Without a reserve there is no limit, unless always.
func (t *tree) room(r *inspect.Root, always bool) (room int64, reflinks bool, err error) {
	var st unix.Statfs_t
	if err := unix.Fstatfs(int(r.Handle().Fd()), &st); err != nil {
		return 0, false, fmt.Errorf("ask for free space: %w", err)
	}
	block := int64(st.Bsize)
	reserve := t.cfg.Load().Reserve.Of(int64(st.Blocks) * block)
	if room = int64(st.Bavail)*block - reserve; st.Blocks == 0 || reserve == 0 && !always {
		room = math.MaxInt64
	}
	return room, st.Type == unix.BTRFS_SUPER_MAGIC || st.Type == unix.XFS_SUPER_MAGIC, nil
}

func (t *tree) noRoom(size, room int64) error {
	kept := ""
	if k := t.largest.Load(); k != nil && k.bytes >= 1<<20 {
		kept = fmt.Sprintf(". Kept states take %d MiB (clsync conflicts list); the largest goes by: clsync conflicts drop %s", k.bytes>>20, k.id)
	}
	return fmt.Errorf("%w: it has %d MiB, and %d MiB may be used of the file system before its reserve; free some, or lower reserve%s",
		ErrReserve, size>>20, max(0, room)>>20, kept)
}

// roomForCopy returns ErrReserve unless files of that size can be cloned or copied.
func (t *tree) roomForCopy(r *inspect.Root, size int64) error {
	room, reflinks, err := t.room(r, true)
	if room -= t.arriving.Load(); err == nil && !reflinks && size > max(0, room) {
		return t.noRoom(size, room)
	}
	return err
}

// fit divides wanted contents into those for which there is room and those that have to
// wait. done is called when the former have arrived, or not.
func (t *tree) fit(ctx context.Context, items []replica.FetchItem) (fit []replica.FetchItem, rest []replica.FetchedItem, done func()) {
	var room int64
	var err error
	if !t.root.with(ctx, func(r *inspect.Root) { room, _, err = t.room(r, false) }) {
		err = ctx.Err()
	}
	var taken int64
	for _, it := range items {
		why := err
		// What others are receiving at this moment is not on the disk yet.
		if on := t.arriving.Load() + taken; why == nil && it.Size > room-on {
			why = t.noRoom(it.Size, room-on)
		}
		if why != nil {
			rest = append(rest, replica.FetchedItem{FetchItem: it, Outcome: replica.Failed, Err: why})
			continue
		}
		taken += it.Size
		fit = append(fit, it)
	}
	t.arriving.Add(taken)
	return fit, rest, func() { t.arriving.Add(-taken) }
}

// copyable leaves out what is to be copied and has no room, and says of the rest which
// task each is.
func (t *tree) copyable(r *inspect.Root, tasks []replica.ApplyTask, batch []disk.Apply, results []replica.ApplyResult) (left []disk.Apply, at []int) {
	room, reflinks, err := t.room(r, false)
	left, at = make([]disk.Apply, 0, len(batch)), make([]int, 0, len(batch))
	for i := range tasks {
		a := &tasks[i]
		if a.Source == replica.FromCopy && (err != nil || !reflinks && a.Target.Size > room) {
			why := err
			if why == nil {
				why = t.noRoom(a.Target.Size, room)
			}
			results[i] = replica.ApplyResult{Task: *a, Outcome: replica.Blocked, Err: why}
			continue
		}
		if a.Source == replica.FromCopy && !reflinks {
			room -= a.Target.Size
		}
		left, at = append(left, batch[i]), append(at, i)
	}
	return left, at
}
