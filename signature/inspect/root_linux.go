package inspect

import (
	"fmt"
	"os"
	"strconv"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/signature"
)

// system is the platform's part of a Root.
type system struct {
	*listings
	leasable, local func() bool
}

func systemOf(f *os.File) (system, error) {
	return system{new(listings), sync.OnceValue(func() bool { return IsLeasable(f) }), sync.OnceValue(func() bool { return isLocal(f) })}, nil
}

// OpenBeneath opens the file or folder at p. Anything else is refused with
// ErrKind before it is opened: opening a device may already do something, and
// opening a fifo wakes its other end. With O_PATH in flags anything is opened,
// a symlink as itself. It never waits for a lease that somebody holds.
func (r *Root) OpenBeneath(p signature.Path, flags int) (*os.File, error) {
	pin, err := r.pin(p)
	if err != nil {
		return nil, &os.PathError{Op: "open", Path: p.Quote(), Err: err}
	}
	f := os.NewFile(uintptr(pin), p.Quote())
	if flags&unix.O_PATH != 0 {
		return f, nil
	}
	defer f.Close()
	return Reopen(f, flags)
}

// Sync makes the file or folder at p durable; "" is the root. Any other type is ErrKind, and is not opened.
func (r *Root) Sync(p signature.Path) error {
	if p == "" {
		return fsync(int(r.f.Fd()))
	}
	pin, err := r.OpenBeneath(p, unix.O_PATH)
	if err != nil {
		return err
	}
	defer pin.Close()
	fd, err := ReopenFd(pin, unix.O_RDONLY)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	return fsync(fd)
}

func fsync(fd int) error {
	if _, err := retry(func() (int, error) { return 0, unix.Fsync(fd) }); err != nil {
		return fmt.Errorf("%w: sync: %w", signature.ErrWriteback, err)
	}
	return nil
}

// pin opens p with O_PATH, which refers to the inode without opening its content.
func (r *Root) pin(p signature.Path) (int, error) {
	fd, err := r.openat2(string(p), unix.O_PATH)
	if err == unix.ENAMETOOLONG && p.IsTooLong() && r.isGone(p) {
		err = unix.ENOENT
	}
	if err != nil {
		return -1, err
	}
	if err := r.CheckSpelling(p); err != nil {
		_ = unix.Close(fd)
		return -1, err
	}
	return fd, nil
}

// isGone asks the folder of a path that is too long, which Linux refuses before it looks whether it exists.
func (r *Root) isGone(p signature.Path) bool {
	dir, name, err := r.OpenParent(p)
	if err == nil {
		defer dir.Close()
		_, _, err = r.statAt(dir, name)
	}
	return IsAbsent(err)
}

func (r *Root) openat2(p string, flags uint64) (int, error) {
	return Openat2(r.f, p, flags)
}

// openFolder opens the folder at p, which may be ".", to list it or only to pass
// through it.
func (r *Root) openFolder(p string, list bool) (int, error) {
	flags := uint64(unix.O_PATH | unix.O_DIRECTORY)
	if list {
		flags = unix.O_RDONLY | unix.O_DIRECTORY
	}
	return r.openat2(p, flags)
}

// Openat2 opens p beneath dir as a Root does: through no symlink, across no
// mount. A mount is signature.ErrMount.
func Openat2(dir *os.File, p string, flags uint64) (int, error) {
	how := unix.OpenHow{
		Flags:   flags | unix.O_CLOEXEC | unix.O_NOFOLLOW,
		Resolve: unix.RESOLVE_BENEATH | unix.RESOLVE_NO_SYMLINKS | unix.RESOLVE_NO_MAGICLINKS | unix.RESOLVE_NO_XDEV,
	}
	fd, err := retry(func() (int, error) { return unix.Openat2(int(dir.Fd()), p, &how) })
	if err == unix.EXDEV { // nothing else beneath the root gives it: no ".." and no link is followed
		err = signature.ErrMount
	}
	return fd, err
}

// Reopen opens for reading or writing the file or folder that an O_PATH
// descriptor holds: that very inode, whatever has become of its name.
func Reopen(pin *os.File, flags int) (*os.File, error) {
	fd, err := ReopenFd(pin, flags)
	if err != nil {
		return nil, err
	}
	return os.NewFile(uintptr(fd), pin.Name()), nil
}

// ReopenFd is Reopen for a bare descriptor. That spares the two system calls with which os.NewFile offers it to Go's poller.
func ReopenFd(pin *os.File, flags int) (int, error) {
	var st unix.Stat_t
	if err := unix.Fstat(int(pin.Fd()), &st); err != nil {
		return -1, &os.PathError{Op: "stat", Path: pin.Name(), Err: err}
	}
	if t := signature.TypeOf(st.Mode); t != signature.File && t != signature.Folder {
		return -1, &os.PathError{Op: "open", Path: pin.Name(), Err: fmt.Errorf("%w but a %s", ErrKind, t)}
	}
	fd, err := reopen(int(pin.Fd()), flags)
	if err != nil {
		return -1, &os.PathError{Op: "open", Path: pin.Name(), Err: err}
	}
	return fd, nil
}

// descriptors is /proc/self/fd. It stays open, because resolving that path takes longer than the rest of an open.
var descriptors = sync.OnceValues(func() (int, error) {
	return unix.Open("/proc/self/fd", unix.O_PATH|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
})

// reopen opens the inode of a descriptor anew. It never waits for a lease.
func reopen(pin, flags int) (int, error) {
	dir, err := descriptors()
	name := strconv.Itoa(pin)
	if err != nil {
		dir, name = unix.AT_FDCWD, procPath(pin)
	}
	return retry(func() (int, error) { return unix.Openat(dir, name, flags|unix.O_NONBLOCK|unix.O_CLOEXEC, 0) })
}

// ProcPath names the inode that a descriptor holds, for calls that take no
// descriptor. It leads to a symlink itself, not to its target.
func ProcPath(f *os.File) string { return procPath(int(f.Fd())) }

func procPath(fd int) string { return "/proc/self/fd/" + strconv.Itoa(fd) }
