package disk

import (
	"errors"
	"fmt"
	"os"
	"runtime"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/inspect"
)

// errBusy is returned where a lease is refused.
var errBusy = errors.New("somebody has it open for writing")

// errNoLease is returned if leases are unavailable, so that writers cannot be detected.
var errNoLease = errors.New("no lease is to be had")

// A lease is a kernel read lease. While it is held, nobody has the file open or mapped for
// writing, and an open for writing waits for its release. The kernel signals such an open
// by SIGIO, which the runtime ignores; we poll instead.
type lease struct{ fd int } // -1 once it is released

func takeLease(pin *os.File) (*lease, error) {
	fd, err := inspect.ReopenFd(pin, unix.O_RDONLY)
	if errors.Is(err, unix.EAGAIN) { // somebody else's write lease
		return nil, errBusy
	}
	if err != nil {
		return nil, err
	}
	return leaseOpen(fd)
}

// leaseOpen takes a lease on a file that is open for reading, or else closes it.
func leaseOpen(fd int) (*lease, error) {
	_, err := unix.FcntlInt(uintptr(fd), unix.F_SETLEASE, unix.F_RDLCK)
	if err == unix.EACCES {
		err = leaseAsOwner(fd)
	}
	switch err {
	case nil:
		return &lease{fd}, nil
	case unix.EAGAIN:
		err = errBusy
	case unix.EACCES, unix.EPERM, unix.EINVAL, unix.EOPNOTSUPP, unix.ENOSYS:
		err = fmt.Errorf("%w: %w", errNoLease, err)
	default:
		err = fmt.Errorf("take a lease: %w", err)
	}
	return nil, errors.Join(err, unix.Close(fd))
}

// leaseAsOwner takes a lease under the UID of the file's owner, who needs no privilege for
// it. Root lacks that privilege in a user namespace, and in Docker by default.
func leaseAsOwner(fd int) error {
	var st unix.Stat_t
	if err := unix.Fstat(fd, &st); err != nil {
		return err
	}
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	us, err := unix.SetfsuidRetUid(int(st.Uid)) // of this thread alone
	if err != nil {
		return err
	}
	_, err = unix.FcntlInt(uintptr(fd), unix.F_SETLEASE, unix.F_RDLCK)
	if _, back := unix.SetfsuidRetUid(us); back != nil { // cannot fail: it is our own UID
		return back
	}
	return err
}

// Written tells whether somebody has the file at p open for writing. If not, it returns a
// stat that was taken while nobody had.
func Written(root *inspect.Root, p signature.Path) (signature.Stat, bool, error) {
	if !root.Leasable() {
		return signature.Stat{}, false, errNoLease
	}
	pin, err := root.OpenBeneath(p, oPath)
	if err != nil {
		return signature.Stat{}, false, err
	}
	defer pin.Close()
	l, err := takeLease(pin)
	if errors.Is(err, errBusy) {
		return signature.Stat{}, true, nil
	}
	if err != nil {
		return signature.Stat{}, false, err
	}
	defer l.release()
	m, err := inspect.Fstat(pin)
	return m, false, err
}

// unbroken tells whether nobody has asked to write since the lease was taken. After such a
// request F_GETLEASE returns the state that the kernel wants: unlocked.
func (l *lease) unbroken() bool {
	kind, err := unix.FcntlInt(uintptr(l.fd), unix.F_GETLEASE, 0)
	return err == nil && kind == unix.F_RDLCK
}

// release gives the lease back; closing the only descriptor does so.
func (l *lease) release() {
	if l != nil && l.fd >= 0 {
		unix.Close(l.fd)
		l.fd = -1
	}
}

// end releases the lease and tells whether a writer was waiting. That writer now continues
// on the leased inode.
func (l *lease) end() (broken bool) {
	if l == nil {
		return false
	}
	broken = !l.unbroken()
	l.release()
	return broken
}
