package disk

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/inspect"
)

// errInUse is returned for a socket, fifo or lock file that a local program uses. If it were
// replaced, other programs would not reach that program, or would lock a different file.
var errInUse = errors.New("in use here")

// checkUse returns errInUse for a socket that is bound, a fifo that is open and a file that
// is locked.
func (r *run) checkUse(pin *os.File) error {
	m, err := inspect.Fstat(pin)
	if err != nil {
		return err
	}
	used := false
	switch signature.TypeOf(m.Mode) {
	case signature.Socket:
		used = isBound(pin)
	case signature.Fifo:
		used = r.fifos.has(m)
	case signature.File:
		if fd, err := inspect.ReopenFd(pin, unix.O_RDONLY); err == nil { // else taking its lease fails too
			used = isLocked(fd)
			unix.Close(fd)
		}
	}
	if used {
		return errInUse
	}
	return nil
}

// leaseUnused is checkUse and then leaseIfFile, in this order, so that no lease delays the users of a lock file.
// An ordinary file is opened only once for both.
func (r *run) leaseUnused(pin *os.File, kind signature.Type) (*lease, error) {
	if kind == signature.File && r.t.root.Leasable() {
		if fd, err := inspect.ReopenFd(pin, unix.O_RDONLY); err == nil && isLocked(fd) {
			unix.Close(fd)
			return nil, errInUse
		} else if err == nil {
			return ifLeasable(leaseOpen(fd))
		}
	}
	if err := r.checkUse(pin); err != nil {
		return nil, err
	}
	return r.t.leaseIfFile(pin, kind)
}

// isBound connects a datagram socket, which sends nothing. A bound socket of another type
// gives a different error than an unbound one. Unlike the kernel's list of sockets, this
// works across network namespaces.
func isBound(pin *os.File) bool {
	fd, err := unix.Socket(unix.AF_UNIX, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, 0)
	if err != nil {
		return false
	}
	defer unix.Close(fd)
	err = unix.Connect(fd, &unix.SockaddrUnix{Name: inspect.ProcPath(pin)})
	return err == nil || err == unix.EPROTOTYPE || err == unix.EPERM // EPERM: it is connected to another socket
}

// isLocked tells whether somebody has locked a file that is open for reading. It asks the file and not /proc/locks.
// That list skips locks while others come and go, and hides those of other PID namespaces.
//
// WINDOW: a flock can only be tested by taking it, so a non-blocking flock by another program between the
// two calls fails. The file is about to be replaced, so that lock would have protected nothing.
func isLocked(fd int) bool {
	lock := unix.Flock_t{Type: unix.F_WRLCK}
	if unix.FcntlFlock(uintptr(fd), unix.F_OFD_GETLK, &lock) == nil && lock.Type != unix.F_UNLCK {
		return true
	}
	err := unix.Flock(fd, unix.LOCK_EX|unix.LOCK_NB)
	if err == nil {
		_ = unix.Flock(fd, unix.LOCK_UN) // else it ends with the descriptor
	}
	return err == unix.EWOULDBLOCK // NFS fails otherwise; there a flock is a record lock, and was found above
}

// checkUsedWithin returns errInUse if a folder contains paths that are in use, and
// otherwise only ignored ones.
func (r *run) checkUsedWithin(pin *os.File, p signature.Path) error {
	names, err := list(pin)
	if err != nil {
		return err
	}
	var found error
	for _, n := range names {
		at := p + "/" + signature.Path(n)
		if r.t.ignored(pin, n, at) {
			continue
		}
		in, err := pinAt(pin, n)
		if err != nil {
			return err
		}
		if err = r.checkUse(in); err == nil {
			if err = r.checkUsedWithin(in, at); err == nil || errors.Is(err, unix.ENOTDIR) {
				err = errNotEmpty
			}
		}
		in.Close()
		if !errors.Is(err, errInUse) {
			return err
		}
		found = err
	}
	return found
}
