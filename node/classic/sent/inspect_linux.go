package sent

import (
	"fmt"
	"time"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/inspect"
)

// Inspect reads the Stat of path without following a symlink; "" is the root. If path does not exist,
// the error satisfies inspect.IsAbsent.
func Inspect(root *inspect.Root, path string) (Stat, error) {
	dir, name, flags := root.Handle(), "", unix.AT_EMPTY_PATH
	if path != "" {
		p, err := signature.ParsePath(path)
		if err != nil {
			return Stat{}, err
		}
		if dir, name, err = root.OpenParent(p); err != nil {
			return Stat{}, err
		}
		defer dir.Close()
		flags = unix.AT_SYMLINK_NOFOLLOW | unix.AT_NO_AUTOMOUNT
	}
	now := time.Now().UnixNano()
	var st unix.Statx_t
	if err := unix.Statx(int(dir.Fd()), name, flags, unix.STATX_BASIC_STATS|unix.STATX_BTIME, &st); err != nil {
		return Stat{}, fmt.Errorf("stat %s: %w", signature.Quote(path), err)
	}
	out := Stat{
		Dev: unix.Mkdev(st.Dev_major, st.Dev_minor), Ino: st.Ino, Nlink: uint64(st.Nlink), Rdev: unix.Mkdev(st.Rdev_major, st.Rdev_minor),
		Mode: uint32(st.Mode), UID: st.Uid, GID: st.Gid,
		Size: int64(st.Size), BlkSize: int64(st.Blksize), Blocks: int64(st.Blocks),
		ATime: nanoseconds(st.Atime), MTime: nanoseconds(st.Mtime), CTime: nanoseconds(st.Ctime), Inspected: now,
	}
	if st.Mask&unix.STATX_BTIME != 0 {
		out.BTime = nanoseconds(st.Btime)
	}
	return out, nil
}

// nanoseconds overflows for times beyond the year 2262, but different times still differ.
func nanoseconds(t unix.StatxTimestamp) int64 { return t.Sec*int64(time.Second) + int64(t.Nsec) }
