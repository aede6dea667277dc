package signature

import (
	"errors"

	"golang.org/x/sys/unix"
)

// TypeOf reads the type bits of a mode.
func TypeOf(mode uint32) Type {
	switch mode & unix.S_IFMT {
	case unix.S_IFREG:
		return File
	case unix.S_IFDIR:
		return Folder
	case unix.S_IFLNK:
		return Symlink
	case unix.S_IFIFO:
		return Fifo
	case unix.S_IFSOCK:
		return Socket
	case unix.S_IFCHR:
		return CharDevice
	case unix.S_IFBLK:
		return BlockDevice
	}
	return Unknown
}

// Flags are inode flags. They are not replicated.
type Flags uint8

// The flags that chattr +i and +a set.
const (
	Immutable Flags = 1 << iota
	AppendOnly
)

// ErrMount is the error of an inspection at or beneath a mount point in a tree. What is mounted
// there is not replicated.
var ErrMount = errors.New("a mount stands here")

// IsMount tells whether err is an ErrMount.
func IsMount(err error) bool { return errors.Is(err, ErrMount) }
