//go:build !linux

package inspect

import (
	"os"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/signature"
)

// These functions are what the classic mode needs of a Root. The node itself needs Linux.

// system is the platform's part of a Root.
type system = steps

func systemOf(f *os.File) (system, error) { return stepsOf(f) }

// openFolder opens the folder at p, which may be ".".
func (r *Root) openFolder(p string, _ bool) (int, error) { return r.own.openFolder(r.f, p) }

func (r *Root) statAt(dir *os.File, name string) (signature.Stat, signature.Flags, error) {
	m, err := r.own.statAt(dir, name)
	return m, 0, err
}

// CheckSpelling never fails here: only a node probes for Folding.
func (*Root) CheckSpelling(signature.Path) error { return nil }

// lockedFd never fails here: only Linux has fscrypt.
func lockedFd(int) error { return nil }

// Identity returns the identity of the opened root.
func (r *Root) Identity() (RootIdentity, error) {
	var st unix.Stat_t
	if err := unix.Fstat(int(r.f.Fd()), &st); err != nil {
		return RootIdentity{}, &os.PathError{Op: "identify tree", Path: signature.Quote(r.dir), Err: err}
	}
	var fs unix.Statfs_t
	if err := unix.Fstatfs(int(r.f.Fd()), &fs); err != nil {
		return RootIdentity{}, &os.PathError{Op: "identify tree", Path: signature.Quote(r.dir), Err: err}
	}
	return RootIdentity{Dev: uint64(st.Dev), Ino: uint64(st.Ino), Mount: uint64(uint32(fs.Fsid.Val[0]))<<32 | uint64(uint32(fs.Fsid.Val[1]))}, nil
}
