package signature

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// ErrXattrs is returned for an encoding of attributes that EncodeXattrs would not make.
var ErrXattrs = errors.New("malformed extended attributes")

// ErrXattrsDropped is returned when everything was set except attributes that the file
// system does not support or has no room for, or that we lack the privileges to set.
var ErrXattrsDropped = errors.New("the file system does not keep these attributes")

// An Xattr is one extended attribute.
type Xattr struct{ Name, Value string }

// EncodeXattrs gives the canonical encoding: sorted by name, each as
// name length (2 bytes), name, value length (4 bytes), value; big endian. No
// attributes are the empty string.
func EncodeXattrs(xs []Xattr) Xattrs {
	if len(xs) == 0 {
		return ""
	}
	xs = slices.Clone(xs)
	slices.SortFunc(xs, func(a, b Xattr) int { return strings.Compare(a.Name, b.Name) })
	var b []byte
	for _, x := range xs {
		b = binary.BigEndian.AppendUint16(b, uint16(len(x.Name)))
		b = append(b, x.Name...)
		b = binary.BigEndian.AppendUint32(b, uint32(len(x.Value)))
		b = append(b, x.Value...)
	}
	return Xattrs(b)
}

// DecodeXattrs reverses EncodeXattrs. As on Linux, names are at most 255 bytes without NUL,
// and values at most 64 KiB.
func DecodeXattrs(e Xattrs) ([]Xattr, error) {
	var xs []Xattr
	for b := []byte(e); len(b) > 0; {
		if len(b) < 2 {
			return nil, fmt.Errorf("%w: cut off", ErrXattrs)
		}
		n := int(binary.BigEndian.Uint16(b))
		b = b[2:]
		if n == 0 || n > 255 || len(b) < n+4 {
			return nil, fmt.Errorf("%w: name of %d bytes", ErrXattrs, n)
		}
		name := string(b[:n])
		b = b[n:]
		v := binary.BigEndian.Uint32(b)
		b = b[4:]
		if v > 64<<10 || uint64(len(b)) < uint64(v) {
			return nil, fmt.Errorf("%w: value of %d bytes", ErrXattrs, v)
		}
		if strings.IndexByte(name, 0) >= 0 || len(xs) > 0 && xs[len(xs)-1].Name >= name {
			return nil, fmt.Errorf("%w: name %q", ErrXattrs, name)
		}
		xs = append(xs, Xattr{name, string(b[:v])})
		b = b[v:]
	}
	return xs, nil
}

const AccessACL = "system.posix_acl_access"

// Keeping returns f as it is on a disk that keeps only the attributes xs. With an access
// ACL, the mode's group bits are the ACL's mask, which may grant more than the owning group
// has. So if the ACL is dropped, they are reduced to the rights of the group's own entry.
func (f Metadata) Keeping(xs Xattrs) Metadata {
	if lost := f.Xattrs.value(AccessACL); xs.value(AccessACL) == "" && lost != "" {
		f.Mode = f.Mode&^0o070 | f.Mode&(groupRights(lost)<<3)
	}
	f.Xattrs = xs
	return f
}

// value returns an attribute's value, or nothing.
func (e Xattrs) value(name string) string {
	xs, err := DecodeXattrs(e)
	if err != nil {
		return ""
	}
	for _, x := range xs {
		if x.Name == name {
			return x.Value
		}
	}
	return ""
}

// groupRights are those of the owning group's entry in an ACL as Linux stores it: a
// version, then entries of tag, rights and ID, little endian.
func groupRights(acl string) uint32 {
	const groupObj = 4
	for b := []byte(acl); len(b) >= 12; b = b[8:] {
		if e := b[4:]; binary.LittleEndian.Uint16(e) == groupObj {
			return uint32(binary.LittleEndian.Uint16(e[2:])) & 7
		}
	}
	return 0
}

// Capability is the attribute that holds a file's capabilities.
const Capability = "security.capability"

// CarriesRights tells whether running or opening s grants privileges. A setgid folder
// grants none, nor does the whiteout of an overlay.
func (s Signature) CarriesRights() bool {
	if s.Type == File {
		return s.Mode&0o6000 != 0 || s.Xattrs.value(Capability) != ""
	}
	return s.Type == BlockDevice || s.Type == CharDevice && s.Rdev != 0
}
