package inspect

import (
	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/signature"
)

// freshStat is fstat with the inode's flags. FUSE and NFS must ask their server: the kernel's cache may be a second or more behind, even
// after a change made through this mount, and no later event would correct what was read from it.
func freshStat(fd int, st *unix.Stat_t) (signature.Flags, error) {
	var x unix.Statx_t
	if err := unix.Statx(fd, "", unix.AT_EMPTY_PATH|unix.AT_STATX_FORCE_SYNC, unix.STATX_BASIC_STATS, &x); err != nil {
		return 0, err
	}
	*st = unix.Stat_t{
		Ino: x.Ino, Mode: uint32(x.Mode), Uid: x.Uid, Gid: x.Gid, Size: int64(x.Size), Blocks: int64(x.Blocks),
		Atim: timespecOf(x.Atime), Mtim: timespecOf(x.Mtime), Ctim: timespecOf(x.Ctime),
	}
	assign(&st.Dev, unix.Mkdev(x.Dev_major, x.Dev_minor))
	assign(&st.Rdev, unix.Mkdev(x.Rdev_major, x.Rdev_minor))
	assign(&st.Nlink, x.Nlink)
	assign(&st.Blksize, x.Blksize)
	return flagsOf(x), nil
}

func timespecOf(x unix.StatxTimestamp) (t unix.Timespec) {
	assign(&t.Sec, x.Sec)
	assign(&t.Nsec, x.Nsec)
	return t
}

// assign sets a field whose width depends on the architecture.
func assign[To, From int32 | int64 | uint32 | uint64](to *To, from From) { *to = To(from) }
