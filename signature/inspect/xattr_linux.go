package inspect

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/signature"
)

const maxXattrValue = 64 << 10 // XATTR_SIZE_MAX

// replicates tells whether an attribute is part of a path's metadata. Those of the
// integrity subsystem are bound to one machine's inodes and keys.
func (c RootConfig) replicates(name string) bool {
	switch name {
	case "security.evm", "security.ima":
		return false
	case "trusted.SGI_ACL_FILE", "trusted.SGI_ACL_DEFAULT": // xfs shows the ACLs twice
		return false
	case "security.selinux":
		return c.SELinux
	case signature.AccessACL, "system.posix_acl_default":
		return true
	}
	return strings.HasPrefix(name, "user.") || strings.HasPrefix(name, "trusted.") || strings.HasPrefix(name, "security.")
}

// Xattrs reads the replicated attributes of the inode behind an O_PATH descriptor, which
// may be a symlink. A file system that does not support attributes gives none.
func (r *Root) Xattrs(pin *os.File) (signature.Xattrs, error) {
	xs, err := r.xattrs(int(pin.Fd()))
	if err != nil {
		err = &os.PathError{Op: "attributes of", Path: pin.Name(), Err: err}
	}
	return xs, err
}

// Bare reports whether a file that is open for reading or writing is known to have no replicated
// attribute. That takes a fraction of the time of Xattrs, which must go through /proc.
func (r *Root) Bare(f *os.File) bool { return r.bare(int(f.Fd())) }

func (r *Root) bare(fd int) bool {
	var names [128]byte
	n, err := unix.Flistxattr(fd, names[:])
	if err != nil {
		return err == unix.ENOTSUP
	}
	for name := range bytes.SplitSeq(names[:n], []byte{0}) {
		if r.cfg.replicates(string(name)) {
			return false
		}
	}
	return true
}

func (r *Root) xattrs(fd int) (signature.Xattrs, error) {
	path := procPath(fd)
	names, err := grow(256, func(b []byte) (int, error) { return unix.Listxattr(path, b) })
	if err == unix.ENOTSUP || err == nil && len(names) == 0 {
		return "", nil
	}
	if err != nil {
		return "", fmt.Errorf("list attributes: %w", err)
	}
	var xs []signature.Xattr
	for raw := range bytes.SplitSeq(names, []byte{0}) {
		name := string(raw)
		if name == "" || !r.cfg.replicates(name) {
			continue
		}
		v, err := grow(256, func(b []byte) (int, error) { return unix.Getxattr(path, name, b) })
		if err == unix.ENODATA { // removed since Listxattr; the ctime will show that
			continue
		}
		if err != nil {
			return "", fmt.Errorf("read attribute %s: %w", signature.Quote(name), err)
		}
		xs = append(xs, signature.Xattr{Name: name, Value: string(v)})
	}
	e := signature.EncodeXattrs(xs)
	if len(e) > signature.MaxXattrs {
		return "", fmt.Errorf("%w: %d bytes", signature.ErrXattrs, len(e))
	}
	return e, nil
}

// SetXattrs makes the replicated attributes of the inode behind an O_PATH descriptor equal
// to want. Other attributes are left alone, and refused if want has them. The mode may change, so set it afterwards.
func (r *Root) SetXattrs(pin *os.File, want signature.Xattrs) error {
	var dropped []string
	have, err := r.Xattrs(pin)
	if err != nil || have == want {
		return err
	}
	old, err := signature.DecodeXattrs(have)
	if err != nil {
		return err
	}
	xs, err := signature.DecodeXattrs(want)
	if err != nil {
		return err
	}
	path := ProcPath(pin)
	current := make(map[string]string, len(old))
	for _, x := range old {
		current[x.Name] = x.Value
	}
	for _, x := range xs {
		if !r.cfg.replicates(x.Name) {
			return fmt.Errorf("%w: %s is not replicated here", signature.ErrXattrs, signature.Quote(x.Name))
		}
		v, ok := current[x.Name]
		delete(current, x.Name)
		if ok && v == x.Value {
			continue
		}
		err := asWriter(pin, func() error { return unix.Setxattr(path, x.Name, []byte(x.Value), 0) })
		if cannotKeep(pin, x.Name, err) {
			dropped = append(dropped, signature.Quote(x.Name))
			continue
		}
		if err != nil {
			return &os.PathError{Op: "set attribute " + signature.Quote(x.Name) + " of", Path: pin.Name(), Err: err}
		}
	}
	for name := range current {
		if err := asWriter(pin, func() error { return unix.Removexattr(path, name) }); err != nil && !errors.Is(err, unix.ENODATA) {
			return &os.PathError{Op: "remove attribute " + signature.Quote(name) + " of", Path: pin.Name(), Err: err}
		}
	}
	if len(dropped) > 0 {
		return fmt.Errorf("%w: %s", signature.ErrXattrsDropped, strings.Join(dropped, ", "))
	}
	return nil
}

// cannotKeep tells whether an attribute was refused permanently, because of the file system
// or our privileges.
func cannotKeep(pin *os.File, name string, err error) bool {
	switch err {
	case unix.EOPNOTSUPP, unix.E2BIG, unix.ERANGE:
		return true
	case unix.ENOSPC: // the inode has no room for attributes, or the disk is full
		var st unix.Statfs_t
		return unix.Fstatfs(int(pin.Fd()), &st) == nil && st.Bavail*uint64(st.Bsize) > 16*maxXattrValue
	case unix.EPERM: // we lack the privilege, or the path is immutable
		return !strings.HasPrefix(name, "user.") && flagsFd(int(pin.Fd())) == 0
	}
	return false
}

// asWriter calls change. Without root, the user's attributes of a read-only inode cannot be changed: then
// it gives the owner the permission to write, and calls it again.
func asWriter(pin *os.File, change func() error) error {
	err := change()
	if err != unix.EACCES {
		return err
	}
	if m, serr := Fstat(pin); serr != nil || m.Mode&unix.S_IWUSR != 0 || SetMode(pin, m.Mode&0o7777|unix.S_IWUSR) != nil {
		return err
	}
	return change()
}

// grow calls read with a larger buffer until what is there fits in.
func grow(size int, read func([]byte) (int, error)) ([]byte, error) {
	for {
		b := make([]byte, size)
		n, err := retry(func() (int, error) { return read(b) })
		if err == unix.ERANGE && size < maxXattrValue {
			size = min(size*8, maxXattrValue)
			continue
		}
		if err != nil {
			return nil, err
		}
		return b[:n], nil
	}
}
