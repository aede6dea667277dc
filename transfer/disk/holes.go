package disk

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"os"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/blocks"
	"github.com/clsync/clsync/signature/inspect"
)

// hasHole reports whether the file system knows of a hole in the first size bytes of f.
func hasHole(f *os.File, size int64) bool {
	hole, err := unix.Seek(int(f.Fd()), 0, unix.SEEK_HOLE)
	return err == nil && hole < size
}

// IsDense reports whether the file at p beneath dir is known to have no holes. Not every file system
// can seek them, so it must also take as much space as it is long.
func IsDense(dir *os.File, p signature.Path) bool {
	f, err := inspect.OpenFileAt(dir, string(p))
	if err != nil {
		return false
	}
	defer f.Close()
	_, st, err := inspect.FstatRaw(f)
	return err == nil && st.Blocks*512 >= st.Size && !hasHole(f, st.Size)
}

// SparseFrom is the size from which room is counted without a file's holes.
const SparseFrom = 16 << 20

// CopySize returns the room that a copy needs of the file at p, which has that size.
func CopySize(ctx context.Context, root *inspect.Root, p signature.Path, size int64) int64 {
	if size >= SparseFrom {
		if data, err := DataSize(ctx, root, p); err == nil { // otherwise the copy will find out what is wrong
			return min(size, data)
		}
	}
	return size
}

// holesOf returns how much of the size of dir/name takes no disk space.
func holesOf(dir *os.File, name string, size int64) int64 {
	if size >= SparseFrom {
		if _, st, err := inspect.StatAtRaw(dir, name); err == nil {
			return holesIn(&st, size)
		}
	}
	return 0
}

func holesIn(st *unix.Stat_t, size int64) int64 { return max(0, size-st.Blocks*512) }

// DataSize returns how many bytes of the file at p are no holes. Its blocks would not tell on a disk that compresses.
func DataSize(ctx context.Context, root *inspect.Root, p signature.Path) (size int64, err error) {
	f, err := inspect.OpenFileAt(root.Handle(), string(p))
	if err != nil {
		return 0, err
	}
	defer f.Close()
	err = eachData(ctx, f, 0, math.MaxInt64, func(start, end int64) error {
		size += end - start
		return nil
	})
	return size, err
}

// DataExtents returns the parts of a file of that size that are no holes. It returns false if they have more than limit
// bytes, or cannot be found out.
func DataExtents(ctx context.Context, f *os.File, size, limit int64) (extents blocks.Extents, ok bool) {
	err := eachData(ctx, f, 0, size, func(start, end int64) error {
		if limit -= end - start; limit < 0 || len(extents) == blocks.MaxExtents {
			return unix.EFBIG
		}
		extents = append(extents, blocks.Extent{At: start, End: end})
		return nil
	})
	return extents, err == nil
}

// eachData visits the parts of f between two offsets that are no holes.
func eachData(ctx context.Context, f *os.File, from, to int64, visit func(start, end int64) error) error {
	for from < to {
		if err := ctx.Err(); err != nil {
			return err
		}
		start, err := unix.Seek(int(f.Fd()), from, unix.SEEK_DATA)
		if err == unix.ENXIO { // nothing but a hole is left
			return nil
		}
		if err != nil {
			return fmt.Errorf("seek data: %w", err)
		}
		end, err := unix.Seek(int(f.Fd()), start, unix.SEEK_HOLE)
		if err != nil {
			return fmt.Errorf("seek hole: %w", err)
		}
		if end = min(end, to); end <= start {
			return nil // truncated meanwhile; a hash will show that
		}
		for from = start; from < end; from += min(end-from, dataPiece) {
			if err := cmp.Or(ctx.Err(), visit(from, from+min(end-from, dataPiece))); err != nil {
				return err
			}
		}
	}
	return nil
}

// dataPiece is how much is visited between two checks of the context.
const dataPiece = 64 << 20
