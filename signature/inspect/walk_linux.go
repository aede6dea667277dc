package inspect

import (
	"errors"
	"os"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/signature"
)

// statAt returns the stat and the flags of a name, or signature.ErrMount for a mount point
// or a read-only snapshot.
func (r *Root) statAt(dir *os.File, name string) (signature.Stat, signature.Flags, error) {
	began := inspectedNow()
	var st unix.Statx_t
	// A mount may belong to a server that is gone, and then answers only from its cache. A local disk has no such cache.
	const flags = unix.AT_SYMLINK_NOFOLLOW | unix.AT_NO_AUTOMOUNT
	err := unix.Statx(int(dir.Fd()), name, flags|unix.AT_STATX_DONT_SYNC, unix.STATX_BASIC_STATS, &st)
	if err == nil && st.Attributes&unix.STATX_ATTR_MOUNT_ROOT != 0 || err != nil && err != unix.ENOENT && IsMountPoint(dir, name) {
		return signature.Stat{}, 0, signature.ErrMount
	}
	if err == nil && !r.own.local() {
		err = unix.Statx(int(dir.Fd()), name, flags, unix.STATX_BASIC_STATS, &st)
	}
	if err != nil {
		return signature.Stat{}, 0, &os.PathError{Op: "stat", Path: signature.Quote(name), Err: err}
	}
	if IsZFSControl(dir, st.Ino) {
		return signature.Stat{}, 0, ErrSnapshot
	}
	if st.Ino == subvolume && st.Mode&unix.S_IFMT == unix.S_IFDIR {
		if fd, err := Openat2(dir, name, unix.O_RDONLY|unix.O_DIRECTORY); err == nil {
			is := isSnapshot(fd)
			if err = unix.Close(fd); is || err != nil {
				return signature.Stat{}, 0, errors.Join(ErrSnapshot, err)
			}
		}
	}
	return signature.Stat{
		CTime: nanoseconds(st.Ctime.Sec, int64(st.Ctime.Nsec)), MTime: nanoseconds(st.Mtime.Sec, int64(st.Mtime.Nsec)),
		Ino: st.Ino, Dev: unix.Mkdev(st.Dev_major, st.Dev_minor), Size: int64(st.Size),
		Mode: uint32(st.Mode), Links: st.Nlink, Inspected: began,
	}, flagsOf(st), nil
}

// IsMountPoint asks nothing of what is mounted, which may hang, or refuse even root, as a user's FUSE mount does.
func IsMountPoint(dir *os.File, name string) bool {
	fd, err := Openat2(dir, name, unix.O_PATH)
	if err == nil {
		_ = unix.Close(fd)
	}
	return signature.IsMount(err)
}

// isLocal reports whether a file system is known to keep no attributes for a server.
func isLocal(dir *os.File) bool {
	var st unix.Statfs_t
	if unix.Fstatfs(int(dir.Fd()), &st) != nil {
		return false
	}
	switch uint32(st.Type) {
	case unix.EXT4_SUPER_MAGIC, unix.XFS_SUPER_MAGIC, unix.BTRFS_SUPER_MAGIC, unix.TMPFS_MAGIC, zfsMagic:
		return true
	}
	return false
}

const zfsMagic = 0x2fc12fc1

// subvolume is the inode of the top of each btrfs subvolume.
const subvolume = 256

// IsZFSControl reports whether the entry of dir with that inode is .zfs or a folder in it. They have a
// dataset's snapshots, and are listed with snapdir=visible.
func IsZFSControl(dir *os.File, ino uint64) bool {
	var st unix.Statfs_t
	return mayBeZFSControl(ino) && unix.Fstatfs(int(dir.Fd()), &st) == nil && st.Type == zfsMagic
}

// mayBeZFSControl is true of the inodes that ZFS counts down from 1<<48.
func mayBeZFSControl(ino uint64) bool { return ino>>32 == 0xffff }

// isSnapshot tells whether an open subvolume is a read-only btrfs snapshot. These are not
// replicated: peers would store full copies of what costs nothing here, and could not change it.
func isSnapshot(fd int) bool {
	const getFlags, readOnly = 0x80089419, 2 // BTRFS_IOC_SUBVOL_GETFLAGS
	var st unix.Statfs_t
	var flags uint64
	return unix.Fstatfs(fd, &st) == nil && uint32(st.Type) == unix.BTRFS_SUPER_MAGIC &&
		ioctl(fd, getFlags, unsafe.Pointer(&flags)) == 0 && flags&readOnly != 0
}

func flagsOf(st unix.Statx_t) (f signature.Flags) {
	if st.Attributes&unix.STATX_ATTR_IMMUTABLE != 0 {
		f |= signature.Immutable
	}
	if st.Attributes&unix.STATX_ATTR_APPEND != 0 {
		f |= signature.AppendOnly
	}
	return f
}

// flagsFd returns the flags of an open inode, or zero if they cannot be read.
func flagsFd(fd int) signature.Flags {
	var st unix.Statx_t
	if err := unix.Statx(fd, "", unix.AT_EMPTY_PATH, unix.STATX_TYPE, &st); err != nil {
		return 0
	}
	return flagsOf(st)
}
