package restore

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/transfer/disk"
)

// A copying remembers the first copied name of each inode, to preserve hard links.
type copying struct {
	top   *os.File // the folder that the copy is made in
	first map[inode]string
}

type inode struct{ dev, ino uint64 }

// clone copies from/old to to/new, whose path beneath c.top is at. Until the copy is complete its mode
// is 0, or 0700 for a folder, so that nobody else can use it.
func (c *copying) clone(ctx context.Context, from *os.File, old string, to *os.File, new, at string, depth int) error {
	var st unix.Stat_t
	if err := unix.Fstatat(int(from.Fd()), old, &st, unix.AT_SYMLINK_NOFOLLOW); err != nil {
		return &os.PathError{Op: "stat", Path: old, Err: err}
	}
	if st.Nlink > 1 && st.Mode&unix.S_IFMT != unix.S_IFDIR {
		i := inode{uint64(st.Dev), st.Ino}
		if first, ok := c.first[i]; ok {
			if err := unix.Linkat(int(c.top.Fd()), first, int(to.Fd()), new, 0); err != nil {
				return &os.LinkError{Op: "link", Old: first, New: at, Err: err}
			}
			return nil
		}
		c.first[i] = at
	}
	var err error
	switch st.Mode & unix.S_IFMT {
	case unix.S_IFREG:
		return cloneFile(ctx, from, old, to, new)
	case unix.S_IFDIR:
		if depth == 0 {
			return fmt.Errorf("more than %d folders lie within each other: copy it by cp -a", maxDepth)
		}
		return c.folder(ctx, from, old, to, new, at, depth)
	case unix.S_IFLNK:
		var target string
		if target, err = readlink(from, old); err == nil {
			err = unix.Symlinkat(target, int(to.Fd()), new)
		}
	default: // fifo, socket, device
		err = unix.Mknodat(int(to.Fd()), new, st.Mode&unix.S_IFMT, int(st.Rdev))
	}
	if err != nil {
		return &os.PathError{Op: "create", Path: new, Err: err}
	}
	// Links and special files cannot be opened for I/O, so they are reached by paths in /proc. That is
	// safe because only we can change these folders.
	src, err := open(int(from.Fd()), old, unix.O_PATH|unix.O_NOFOLLOW)
	if err != nil {
		return err
	}
	dst, err := open(int(to.Fd()), new, unix.O_PATH|unix.O_NOFOLLOW)
	if err != nil {
		return errors.Join(err, src.Close())
	}
	err = copyMetadata(object{src, self(from) + "/" + old, true}, object{dst, self(to) + "/" + new, true})
	return errors.Join(err, src.Close(), dst.Close())
}

func cloneFile(ctx context.Context, from *os.File, old string, to *os.File, new string) error {
	src, err := open(int(from.Fd()), old, unix.O_RDONLY|unix.O_NOFOLLOW|unix.O_NONBLOCK)
	if err != nil {
		return err
	}
	dst, err := open(int(to.Fd()), new, unix.O_RDWR|unix.O_CREAT|unix.O_EXCL|unix.O_NOFOLLOW)
	if err != nil {
		return errors.Join(err, src.Close())
	}
	err = disk.CopyContent(ctx, dst, src)
	if err == nil {
		err = copyMetadata(object{f: src, path: self(src)}, object{f: dst, path: self(dst)})
	}
	if err == nil {
		err = dst.Sync()
	}
	return errors.Join(err, src.Close(), dst.Close())
}

func (c *copying) folder(ctx context.Context, from *os.File, old string, to *os.File, new, at string, depth int) error {
	if err := unix.Mkdirat(int(to.Fd()), new, 0o700); err != nil {
		return &os.PathError{Op: "mkdir", Path: new, Err: err}
	}
	src, err := open(int(from.Fd()), old, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW)
	if err != nil {
		return err
	}
	dst, err := open(int(to.Fd()), new, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW)
	if err != nil {
		return errors.Join(err, src.Close())
	}
	names, err := src.Readdirnames(-1)
	for _, n := range names {
		if err == nil {
			err = c.clone(ctx, src, n, dst, n, at+"/"+n, depth-1)
		}
	}
	if err == nil { // last, since creating the children changed its mtime
		err = copyMetadata(object{f: src, path: self(src)}, object{f: dst, path: self(dst)})
	}
	if err == nil {
		err = dst.Sync()
	}
	return errors.Join(err, src.Close(), dst.Close())
}

func self(f *os.File) string { return fmt.Sprintf("/proc/self/fd/%d", f.Fd()) }

// An object is reached by a descriptor, or by a path where calls take no
// descriptor. named: the path ends in its name, not in a magic link of /proc.
type object struct {
	f     *os.File
	path  string
	named bool
}

// copyMetadata copies owner, attributes, mode and times. The order matters: each step can change what
// a later one sets.
func copyMetadata(src, dst object) error {
	var st unix.Stat_t
	if err := unix.Fstatat(int(src.f.Fd()), "", &st, unix.AT_EMPTY_PATH); err != nil {
		return fmt.Errorf("stat: %w", err)
	}
	if err := unix.Fchownat(int(dst.f.Fd()), "", int(st.Uid), int(st.Gid), unix.AT_EMPTY_PATH); err != nil {
		return fmt.Errorf("set owner: %w", err)
	}
	if err := xattrs(src, dst); err != nil {
		return err
	}
	if st.Mode&unix.S_IFMT != unix.S_IFLNK {
		if err := unix.Fchmodat(unix.AT_FDCWD, self(dst.f), st.Mode&0o7777, 0); err != nil {
			return fmt.Errorf("set mode: %w", err)
		}
	}
	flags := 0
	if dst.named {
		flags = unix.AT_SYMLINK_NOFOLLOW
	}
	if err := unix.UtimesNanoAt(unix.AT_FDCWD, dst.path, []unix.Timespec{st.Atim, st.Mtim}, flags); err != nil {
		return fmt.Errorf("set times: %w", err)
	}
	return nil
}

// xattrs copies every attribute, including ACLs. It fails if one cannot be set, since the copy must be
// complete.
func xattrs(src, dst object) error {
	list, get, set := unix.Listxattr, unix.Getxattr, unix.Setxattr
	if src.named {
		list, get, set = unix.Llistxattr, unix.Lgetxattr, unix.Lsetxattr
	}
	names := make([]byte, 64<<10) // as much as Linux gives
	n, err := list(src.path, names)
	if errors.Is(err, unix.ENOTSUP) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("list attributes: %w", err)
	}
	value := make([]byte, 64<<10)
	for name := range strings.SplitSeq(string(names[:n]), "\x00") {
		if name == "" || name == "security.selinux" { // the SELinux policy assigns labels
			continue
		}
		n, err := get(src.path, name, value)
		if err == nil {
			err = set(dst.path, name, value[:n], 0)
		}
		if err != nil {
			return fmt.Errorf("copy attribute %q: %w", name, err)
		}
	}
	return nil
}

func readlink(dir *os.File, name string) (string, error) {
	buf := make([]byte, unix.PathMax)
	n, err := unix.Readlinkat(int(dir.Fd()), name, buf)
	return string(buf[:n]), err
}
