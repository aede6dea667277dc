package signature

import (
	"errors"
	"slices"

	"golang.org/x/sys/unix"
)

// ErrReserve says that a content would use the space that is kept free. It is retried until it fits.
var ErrReserve = errors.New("not enough space")

// ErrWriteback says that the kernel could not write to the disk what it had accepted. Such a content must be discarded: the
// kernel now treats its pages as clean, and the next sync would falsely report success.
var ErrWriteback = errors.New("the disk has not stored what was written")

var transient = []error{
	ErrReserve, unix.ENOSPC, unix.EDQUOT, // full
	unix.EIO, unix.EROFS, unix.EBADMSG, errCorrupted, // broken; ext4 and XFS report a wrong checksum as EBADMSG
	unix.ESTALE, unix.ENOTCONN, unix.ETIMEDOUT, unix.EHOSTDOWN, // the server of NFS, SMB or FUSE is away
	unix.EMFILE, unix.ENFILE, unix.ENOMEM,
}

// IsTransient tells whether err comes from the state of the disk or the machine, and says nothing about the path.
func IsTransient(err error) bool {
	return slices.ContainsFunc(transient, func(cause error) bool { return errors.Is(err, cause) })
}
