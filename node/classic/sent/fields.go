package sent

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"math/bits"
	"strings"

	"github.com/clsync/clsync/signature"
)

// Stat is what is known of a path without reading it. Times are nanoseconds since 1970; BTime is 0 if
// the file system has no birth times.
type Stat struct {
	Dev, Ino, Nlink, Rdev      uint64
	Mode, UID, GID             uint32
	Size, BlkSize, Blocks      int64
	ATime, MTime, CTime, BTime int64
	Inspected                  int64 // when the inspection began, by the clock that sets the times
}

// Fields is a set of the fields of a Stat. With the empty set, every event is a change.
type Fields uint16

const (
	dev Fields = 1 << iota
	ino
	mode
	nlink
	uid
	gid
	rdev
	size
	blksize
	blocks
	atime
	mtime
	ctime
)

// names are in the order of the bits.
var names = []string{"dev", "ino", "mode", "nlink", "uid", "gid", "rdev", "size", "blksize", "blocks", "atime", "mtime", "ctime"}

// Significant are the fields that show a change of the path itself: all but nlink (ctime shows that),
// atime (a read), and blksize and blocks (the layout on disk).
const Significant = dev | ino | mode | uid | gid | rdev | size | mtime | ctime

// Names returns the names there are, for help and completion.
func Names() []string { return append([]string{"*"}, names...) }

// ParseFields reads names separated by commas; "*" is Significant, and "" is the empty set.
func ParseFields(s string) (Fields, error) {
	var f Fields
	if strings.Trim(s, " ") == "" {
		return 0, nil
	}
next:
	for name := range strings.SplitSeq(s, ",") {
		name = strings.Trim(name, " ")
		if name == "*" {
			f |= Significant
			continue
		}
		for i, n := range names {
			if n == name {
				f |= 1 << i
				continue next
			}
		}
		return 0, fmt.Errorf("%q is no field of stat: there are *, %s", name, strings.Join(names, ", "))
	}
	return f, nil
}

// String returns the names, as ParseFields reads them.
func (f Fields) String() string {
	var out []string
	for rest := f; rest != 0; rest &= rest - 1 {
		out = append(out, names[bits.TrailingZeros16(uint16(rest))])
	}
	return strings.Join(out, ",")
}

// A digest is 128 bits of SHA-256 over the selected fields, enough to rule out accidental collisions.
type digest [16]byte

// digest hashes the selected fields with the type, inode and birth time, so that a new file at an old
// path always differs.
func (f Fields) digest(st *Stat) digest {
	all := [...]uint64{st.Dev, st.Ino, uint64(st.Mode), st.Nlink, uint64(st.UID), uint64(st.GID), st.Rdev, uint64(st.Size),
		uint64(st.BlkSize), uint64(st.Blocks), uint64(st.ATime), uint64(st.MTime), uint64(st.CTime)}
	b := make([]byte, 0, 8*(len(all)+4))
	for _, v := range [...]uint64{uint64(signature.TypeOf(st.Mode)), st.Dev, st.Ino, uint64(st.BTime)} {
		b = binary.BigEndian.AppendUint64(b, v)
	}
	for i, v := range all {
		if f&(1<<i) != 0 {
			b = binary.BigEndian.AppendUint64(b, v)
		}
	}
	sum := sha256.Sum256(b)
	return digest(sum[:16])
}

// settled tells whether any later change must show in the fields. A change within the same clock tick
// may leave the times as they are, and a file deleted and recreated within one tick may match in every
// field.
func (f Fields) settled(st *Stat) bool {
	if st.Inspected-st.BTime <= int64(signature.Tick) {
		return false
	}
	return f&(mtime|ctime) == 0 || st.CTime != 0 && st.Inspected-st.CTime > int64(signature.Tick)
}
