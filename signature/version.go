package signature

import (
	"cmp"
	"errors"
	"slices"
	"time"
)

// Type is the kind of object at a path.
type Type uint8

const (
	Unknown Type = iota // could not be read: says nothing about the path
	Absent
	File
	Folder
	Symlink
	Fifo
	Socket
	CharDevice
	BlockDevice
)

var typeNames = [...]string{"unknown", "absent", "file", "folder", "symlink", "fifo", "socket", "char device", "block device"}

func (t Type) String() string {
	if int(t) < len(typeNames) {
		return typeNames[t]
	}
	return "invalid"
}

// Algorithm names a content hash function, so that another can be added.
type Algorithm uint8

const (
	NoHash Algorithm = iota
	SHA256
)

// A Hash is the identity of a content. The zero Hash is no content.
type Hash struct {
	Algorithm Algorithm
	Sum       [32]byte
}

// Xattrs are a path's replicated extended attributes, ACLs included, in one
// canonical encoding (see EncodeXattrs), so that equality is equality of strings.
type Xattrs string

// Metadata are the replicated attributes that every existing path has.
type Metadata struct {
	Mode   uint32 // permission, setuid, setgid and sticky bits; 0 for symlinks
	UID    uint32
	GID    uint32
	MTime  int64 // nanoseconds since 1970
	Xattrs Xattrs
}

// FormerFolder is the metadata of the folder that a version replaced. It is used for as
// long as paths beneath imply the folder.
type FormerFolder struct {
	Set bool
	Metadata
}

// A Signature is the replicated state of a path. Signatures are compared with ==. An Absent
// one (a tombstone) has nothing but FormerFolder.
type Signature struct {
	Type Type
	Metadata
	Size         int64  // files only
	Hash         Hash   // files only
	Target       string // symlinks only
	Rdev         uint64 // devices only
	Group        Dot    // hard links: the dot of the change that formed the group
	FormerFolder FormerFolder
}

// Exists tells whether s is neither absent nor unknown.
func (s Signature) Exists() bool { return s.Type > Absent }

// Linkable tells whether s can have hard links: it exists and is not a folder.
func (s Signature) Linkable() bool { return s.Exists() && s.Type != Folder }

// SameContent tells whether s and o differ at most in metadata: same bytes, same link
// target, same device. Two folders have equal contents, and so do two tombstones.
func (s Signature) SameContent(o Signature) bool {
	return s.Type == o.Type && s.Size == o.Size && s.Hash == o.Hash && s.Target == o.Target && s.Rdev == o.Rdev
}

// Bare returns s without Group and FormerFolder, which cannot be read from a disk.
func (s Signature) Bare() Signature {
	s.Group, s.FormerFolder = Dot{}, FormerFolder{}
	return s
}

// A Case is the digest of the versions that a verdict chose among.
type Case [16]byte

// Overriding is the case of a version with which an operator has replaced one whose content
// is missing, and of a verdict over such a version. A node that has another content on disk
// there keeps it in the conflict store.
var Overriding = Case{0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff}

// Preexisting is the case of a version whose path existed before its actor began. Nobody
// has changed anything, and it may be an old copy.
var Preexisting = Case{0xfe, 0xfe, 0xfe, 0xfe, 0xfe, 0xfe, 0xfe, 0xfe, 0xfe, 0xfe, 0xfe, 0xfe, 0xfe, 0xfe, 0xfe, 0xfe}

// A Version is one change of one path. A tombstone is a version.
type Version struct {
	Dot   Dot
	Sig   Signature
	Stamp int64 // nanoseconds since 1970, by the author's clock; fixed for ever
	Case  Case  // of a verdict; zero otherwise
}

// Compare orders versions by (stamp, actor, seq). It reads nothing but the
// record, so that all nodes order alike.
func (v Version) Compare(w Version) int {
	return cmp.Or(cmp.Compare(v.Stamp, w.Stamp), v.Dot.Compare(w.Dot))
}

// A Stat is the local inode state that proves a path unchanged since its inspection. It is never sent.
type Stat struct {
	CTime, MTime int64 // nanoseconds
	Ino          uint64
	Dev          uint64
	Size         int64
	Mode         uint32 // with the type bits
	Links        uint32
	Inspected    int64 `json:"Looked"` // when the inspection began, local nanoseconds; the scrub stores it as "Looked"
}

// Tick is how long after a change a file system may still give the same ctime. coarseTick is the
// same for file systems with a resolution of one or two seconds, such as ext4 with small inodes.
const (
	Tick       = 20 * time.Millisecond
	coarseTick = 2*time.Second + Tick
)

// Same tells whether both stats describe the same state, whenever they were taken.
func (m Stat) Same(o Stat) bool { return m.State() == o.State() }

// State returns what Same compares.
func (m Stat) State() Stat {
	m.Inspected, m.Links = 0, 0
	return m
}

// SameButDevice is Same for a disk that may have been mounted again in between.
func (m Stat) SameButDevice(o Stat) bool {
	m.Dev = o.Dev
	return m.Same(o)
}

// Settled tells whether m was taken so long after the last change that a later
// one must show in ctime.
func (m Stat) Settled() bool { return m.CTime != 0 && m.Inspected-m.CTime > int64(m.Tick()) }

// Tick returns how long after m's ctime another change may get the same ctime. A ctime in
// whole seconds suggests a coarse file system.
func (m Stat) Tick() time.Duration {
	if m.CTime%int64(time.Second) == 0 {
		return coarseTick
	}
	return Tick
}

// Form says how the disk represents the applied version.
type Form uint8

const (
	Nothing Form = iota // nothing was ever applied here
	Plain               // as the version says
	Implied             // a folder that its children imply; the version may be none
	Local               // on a receive-only node: changed here since, and the change stays
)

// Applied is the version that is on this disk, and its form.
type Applied struct {
	Version Version
	Form    Form
}

// A Record is what the index keeps of a path.
type Record struct {
	Path     Path
	Versions []Version // greatest first; superseded by nothing known; shared with the index, so never changed in place
	Applied  Applied
	OnDisk   Signature // as read back right after the apply, or by the inspection
	Stat     Stat      // of OnDisk
}

// Empty tells whether the record says nothing and need not be kept.
func (r Record) Empty() bool { return len(r.Versions) == 0 && r.Applied.Form == Nothing }

// Find returns the record's version with dot d.
func (r Record) Find(d Dot) (Version, bool) {
	for _, v := range r.Versions {
		if v.Dot == d {
			return v, true
		}
	}
	return Version{}, false
}

// SortVersions puts the greatest first.
func SortVersions(vs []Version) {
	slices.SortFunc(vs, func(v, w Version) int { return w.Compare(v) })
}

// PathVersions is a path with all of its versions, as it travels in a changeset.
type PathVersions struct {
	Path     Path
	Versions []Version
}

// An Inspection is the result of reading one path from the disk.
type Inspection struct {
	Path Path
	Sig  Signature // without Group and FormerFolder; Type is Unknown if Err is set
	Stat Stat      // zero if the path is absent
	// Flags are read with the extended attributes, and are zero if the caller supplied those.
	Flags Flags
	// Dropped is that of the file system. It is zero unless Sig has metadata.
	Dropped Dropped
	// Unchanged means that the given stat was settled and still matches. Sig is then not filled in.
	Unchanged bool
	Err       error
}

// Unreadable stands for the hash of a content that the disk cannot read. No version has it.
var Unreadable = Hash{Algorithm: SHA256, Sum: [32]byte{0: 0xff, 31: 0xff}}

// An UnreadableError says that the disk cannot read a file's content. That is how rot shows on Btrfs and ZFS.
type UnreadableError struct {
	Found Inspection // of all the rest, with the hash Unreadable
	Err   error
}

func (e *UnreadableError) Error() string { return e.Err.Error() }
func (e *UnreadableError) Unwrap() error { return e.Err }

// OrUnreadable returns l, or what it has found of a file whose content cannot be read.
func (l Inspection) OrUnreadable() Inspection {
	if e, ok := errors.AsType[*UnreadableError](l.Err); ok {
		return e.Found
	}
	return l
}
