//go:build !linux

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
	now := time.Now().UnixNano()
	var st unix.Stat_t
	if err := stat(root, path, &st); err != nil {
		return Stat{}, fmt.Errorf("stat %s: %w", signature.Quote(path), err)
	}
	return Stat{
		Dev: uint64(st.Dev), Ino: uint64(st.Ino), Nlink: uint64(st.Nlink), Rdev: uint64(st.Rdev),
		Mode: uint32(st.Mode), UID: st.Uid, GID: st.Gid,
		Size: st.Size, BlkSize: int64(st.Blksize), Blocks: st.Blocks,
		ATime: st.Atim.Nano(), MTime: st.Mtim.Nano(), CTime: st.Ctim.Nano(), BTime: st.Btim.Nano(), Inspected: now,
	}, nil
}

func stat(root *inspect.Root, path string, st *unix.Stat_t) error {
	if path == "" {
		return unix.Fstat(int(root.Handle().Fd()), st)
	}
	p, err := signature.ParsePath(path)
	if err != nil {
		return err
	}
	dir, name, err := root.OpenParent(p)
	if err != nil {
		return err
	}
	defer dir.Close()
	return unix.Fstatat(int(dir.Fd()), name, st, unix.AT_SYMLINK_NOFOLLOW)
}
