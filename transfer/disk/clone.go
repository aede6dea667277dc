package disk

import (
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// ErrNoReflink is returned where the file system cannot clone a file, or not now.
var ErrNoReflink = errors.New("file system cannot clone files")

// ficlone is replaced by tests: ZFS is not at hand.
var ficlone = unix.IoctlFileClone

// clone makes dst, which is empty, share all of src. If that fails, dst is empty again.
func clone(dst, src *os.File) error {
	err := ficlone(int(dst.Fd()), int(src.Fd()))
	if err == unix.EINVAL && likeNoCow(dst, src) == nil {
		err = ficlone(int(dst.Fd()), int(src.Fd()))
	}
	switch err {
	case nil:
		return nil
	case unix.EOPNOTSUPP, unix.ENOTTY, unix.EXDEV:
		return ErrNoReflink
	}
	// A part may have been cloned. It would show through the holes of a copy.
	if err := dst.Truncate(0); err != nil {
		return fmt.Errorf("clone: %w", err)
	}
	// ZFS stops at the first block that was written in the last seconds. If that is the file's first, it says EAGAIN.
	if err == unix.EINVAL || err == unix.EAGAIN {
		return ErrNoReflink
	}
	return fmt.Errorf("clone: %w", err)
}

// likeNoCow gives dst, which is empty, the flag of chattr +C if src has it, else takes it away:
// btrfs clones only where both agree.
func likeNoCow(dst, src *os.File) error {
	const noCow = 0x800000 // FS_NOCOW_FL
	want, err := unix.IoctlGetUint32(int(src.Fd()), unix.FS_IOC_GETFLAGS)
	if err != nil {
		return err
	}
	have, err := unix.IoctlGetUint32(int(dst.Fd()), unix.FS_IOC_GETFLAGS)
	if err != nil {
		return err
	}
	return unix.IoctlSetPointerInt(int(dst.Fd()), unix.FS_IOC_SETFLAGS, int(have&^noCow|want&noCow))
}
