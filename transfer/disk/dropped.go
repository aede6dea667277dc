package disk

import (
	"errors"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/inspect"
)

// ProbeDropped finds out which metadata the file system of a root drops. If that cannot be tried, as on
// a full disk, it says all. At worst a chmod right after an apply is then missed, whereas the other error
// would send this disk's modes and owners to all nodes.
func ProbeDropped(root *inspect.Root) signature.Dropped {
	var st unix.Statfs_t
	if unix.Fstatfs(int(root.Handle().Fd()), &st) == nil {
		const zfs = 0x2fc12fc1
		switch uint32(st.Type) {
		case unix.EXT4_SUPER_MAGIC, unix.XFS_SUPER_MAGIC, unix.BTRFS_SUPER_MAGIC, unix.TMPFS_MAGIC, unix.F2FS_SUPER_MAGIC, zfs:
			return 0
		}
	}
	const all = signature.DroppedMode | signature.DroppedOwner | signature.DroppedTime
	private, err := root.OpenPrivate()
	if err != nil {
		return all
	}
	defer private.Close()
	dir, err := makeFolder(private, staging) // which each start clears
	if err != nil {
		return all
	}
	defer dir.Close()
	dropped, err := tryMetadata(dir)
	if err != nil {
		return all
	}
	return dropped
}

// tryMetadata sets the metadata of a temporary file in dir, and reads it back. What is refused
// with an error is not dropped: an apply fails on it, and says so.
func tryMetadata(dir *os.File) (dropped signature.Dropped, err error) {
	name := randomName()
	if err := makeEmpty(dir, name); err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, unlink(dir, name)) }()
	pin, err := pinAt(dir, name)
	if err != nil {
		return 0, err
	}
	defer pin.Close()
	var st unix.Stat_t
	try := func(what signature.Dropped, refused error, isKept func() bool) {
		if err = errors.Join(err, unix.Fstat(int(pin.Fd()), &st)); refused == nil && !isKept() {
			dropped |= what
		}
	}
	for _, mode := range []uint32{0o4752, 0o425} {
		try(signature.DroppedMode, inspect.SetMode(pin, mode), func() bool { return st.Mode&0o7777 == mode })
	}
	const odd = 1_000_000_001 // FAT has even seconds only
	try(signature.DroppedTime, setTime(pin, odd*int64(time.Second)), func() bool { return st.Mtim == unix.Timespec{Sec: odd} })
	uid, gid := st.Uid^1, st.Gid^1
	try(signature.DroppedOwner, unix.Fchownat(int(pin.Fd()), "", int(uid), int(gid), unix.AT_EMPTY_PATH), func() bool { return st.Uid == uid && st.Gid == gid })
	return dropped, err
}
