package inspect

import (
	"os"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/signature"
)

// steps resolves paths beneath a root on systems without openat2 and statx, by opening each
// name in the previous one. Linux uses it only in tests.
type steps struct {
	dev uint64 // of the root; another one beneath it is a mount
}

func stepsOf(f *os.File) (steps, error) {
	var st unix.Stat_t
	if err := unix.Fstat(int(f.Fd()), &st); err != nil {
		return steps{}, &os.PathError{Op: "stat", Path: f.Name(), Err: err}
	}
	return steps{dev: uint64(st.Dev)}, nil
}

// openFolder opens the folder at p, which may be ".", name by name. It follows no symlink.
// A folder that is renamed meanwhile counts as absent.
func (s steps) openFolder(root *os.File, p string) (int, error) {
	at, err := s.step(int(root.Fd()), ".")
	if p == "." {
		return at, err
	}
	for name := range strings.SplitSeq(p, "/") {
		if err != nil {
			return -1, err
		}
		var next int
		next, err = s.step(at, name)
		if cerr := unix.Close(at); err == nil && cerr != nil {
			_ = unix.Close(next) // the first error is the one to tell
			err = cerr
		}
		at = next
	}
	return at, err
}

func (s steps) step(at int, name string) (int, error) {
	fd, err := retry(func() (int, error) {
		return unix.Openat(at, name, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	})
	if err == unix.EMLINK { // what FreeBSD says of a symlink
		err = unix.ELOOP
	}
	if err != nil {
		return -1, err
	}
	var st unix.Stat_t
	if err = unix.Fstat(fd, &st); err == nil && uint64(st.Dev) != s.dev {
		err = signature.ErrMount
	}
	if err != nil {
		_ = unix.Close(fd) // the first error is the one to tell
		return -1, err
	}
	return fd, nil
}

// statAt returns the stat of a name, or signature.ErrMount for a mount point.
func (s steps) statAt(dir *os.File, name string) (signature.Stat, error) {
	began := time.Now().UnixNano()
	var st unix.Stat_t
	if err := unix.Fstatat(int(dir.Fd()), name, &st, unix.AT_SYMLINK_NOFOLLOW); err != nil {
		return signature.Stat{}, &os.PathError{Op: "stat", Path: signature.Quote(name), Err: err}
	}
	if uint64(st.Dev) != s.dev {
		return signature.Stat{}, signature.ErrMount
	}
	return signature.Stat{
		CTime: nanoseconds(int64(st.Ctim.Sec), int64(st.Ctim.Nsec)), MTime: nanoseconds(int64(st.Mtim.Sec), int64(st.Mtim.Nsec)),
		Ino: uint64(st.Ino), Dev: uint64(st.Dev), Size: st.Size, Mode: uint32(st.Mode), Links: uint32(st.Nlink), Inspected: began,
	}, nil
}
