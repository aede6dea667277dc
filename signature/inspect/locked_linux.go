package inspect

import (
	"cmp"
	"errors"
	"os"
	"sort"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/signature"
)

// ErrLocked is returned for an fscrypt folder whose key is not loaded. Its entries then
// have encrypted names, and must not be taken for deleted.
var ErrLocked = errors.New("the folder is encrypted and its key is not there: unlock it, as by a login or fscrypt unlock")

// lockedFd returns ErrLocked if the open folder is encrypted and locked.
func lockedFd(fd int) error {
	if !isEncrypted(fd) || hasKey(fd) {
		return nil
	}
	// hasKey knows only the file system's keys. A key may also belong to a session, and a
	// folder stays unlocked while it is in use. So try to make a file there.
	tmp, err := retry(func() (int, error) {
		return unix.Openat(fd, ".", unix.O_TMPFILE|unix.O_WRONLY|unix.O_CLOEXEC, 0o600)
	})
	if err == nil {
		return unix.Close(tmp)
	}
	return ErrLocked
}

func isEncrypted(fd int) bool {
	var st unix.Statx_t
	return unix.Statx(fd, "", unix.AT_EMPTY_PATH, unix.STATX_TYPE, &st) == nil && st.Attributes&unix.STATX_ATTR_ENCRYPTED != 0
}

func hasKey(fd int) bool {
	policy := unix.FscryptGetPolicyExArg{Size: uint64(len(unix.FscryptGetPolicyExArg{}.Policy))}
	if ioctl(fd, unix.FS_IOC_GET_ENCRYPTION_POLICY_EX, unsafe.Pointer(&policy)) != 0 {
		return false
	}
	const versionTwo = 2
	if policy.Policy[0] != versionTwo {
		return false
	}
	key := unix.FscryptGetKeyStatusArg{Key_spec: unix.FscryptKeySpecifier{Type: unix.FSCRYPT_KEY_SPEC_TYPE_IDENTIFIER}}
	copy(key.Key_spec.U[:16], (*unix.FscryptPolicyV2)(unsafe.Pointer(&policy.Policy)).Master_key_identifier[:])
	return ioctl(fd, unix.FS_IOC_GET_ENCRYPTION_KEY_STATUS, unsafe.Pointer(&key)) == 0 && key.Status == unix.FSCRYPT_KEY_STATUS_PRESENT
}

func ioctl(fd int, request uint, arg unsafe.Pointer) unix.Errno {
	_, _, err := unix.Syscall(unix.SYS_IOCTL, uintptr(fd), uintptr(request), uintptr(arg))
	return err
}

// lockedAbove returns ErrLocked if the nearest existing folder above the absent path p is locked.
// Absent paths come folder by folder, so the last folder that has nothing to do with encryption is remembered.
func (r *Root) lockedAbove(p signature.Path) error {
	up, _ := p.Parent()
	if last := r.plain.Load(); last != nil && *last == up {
		return nil
	}
	fd, err := r.openNearest(up)
	if err != nil {
		return nil // the caller's own inspection meets the same error
	}
	if isEncrypted(fd) {
		err = lockedFd(fd)
	} else {
		r.plain.Store(&up)
	}
	return errors.Join(err, os.NewSyscallError("close", unix.Close(fd)))
}

// openNearest opens dir, or else the nearest folder above it that exists. Each try resolves a whole path,
// so it bisects: name by name, a deleted tree would take the square of its depth for each path.
func (r *Root) openNearest(dir signature.Path) (int, error) {
	chain := []signature.Path{dir}
	for dir != "" {
		dir, _ = dir.Parent()
		chain = append(chain, dir)
	}
	open := func(i int) (int, error) { return r.openFolder(cmp.Or(string(chain[i]), "."), true) }
	for {
		fd, err := open(0)
		if !IsAbsent(err) || len(chain) == 1 {
			return fd, err
		}
		chain = chain[1:]
		chain = chain[sort.Search(len(chain)-1, func(i int) bool {
			fd, err := open(i)
			if err == nil {
				unix.Close(fd)
			}
			return !IsAbsent(err)
		}):]
	}
}
