package inspect

import (
	"context"
	"fmt"
	"math"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/signature"
)

// A settled stat is taken as proof of a hash. But two kinds of write change the content after they have set
// the times: a write(2) that is still under way, and a store to a mapped page that is dirty already. A hash that
// missed one would never be corrected, and no peer could get the file.

// hashLive is hashFile for a file that programs may be writing. The caller has taken its stat before.
func (r *Root) hashLive(ctx context.Context, fd int, size int64) (signature.Hash, error) {
	if err := awaitWrites(fd); err != nil {
		return signature.Hash{}, err
	}
	return r.hashFile(ctx, fd, size)
}

// awaitWrites makes sure that each write is either in the content now, or will change the stat.
//
// WINDOW: tmpfs never protects a mapped page again, and nothing here waits for a direct write.
func awaitWrites(fd int) error {
	// The search waits for the inode's lock, which a write holds. It finds nothing, so its error says nothing.
	_, _ = unix.Seek(fd, math.MaxInt64, unix.SEEK_DATA)

	// Writing a page out protects it, so that the next store sets the times again. The disk is not waited for.
	switch err := unix.SyncFileRange(fd, 0, 0, unix.SYNC_FILE_RANGE_WAIT_BEFORE|unix.SYNC_FILE_RANGE_WRITE); err {
	case nil, unix.ENOSYS:
		return nil
	default: // the kernel tells of a failed write only once, so a later sync would succeed
		return fmt.Errorf("%w: %w", signature.ErrWriteback, err)
	}
}
