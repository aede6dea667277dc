package inspect

import (
	"fmt"
	"io"

	"golang.org/x/sys/unix"
)

// maxHoles is the size of the largest file on ext4. So many zeros take hours to hash, and XFS allows 500 000 times as many.
const maxHoles = 16 << 40

// ErrHoles is returned for a file that is too sparse to be hashed.
var ErrHoles = fmt.Errorf("it has more than %d TiB of holes", maxHoles>>40)

// CheckHoles refuses such a file.
func CheckHoles(st *unix.Stat_t) error {
	if st.Size-st.Blocks*512 > maxHoles {
		return ErrHoles
	}
	return nil
}

// A holeReader reads a file, but makes up the zeros of its holes. Reading those would fill the page cache with them.
type holeReader struct {
	fd       int
	from, to int64 // the hole that was found last
}

// SkipHoles returns a reader of an open file that somebody else closes. It moves the file's offset, and is
// for one goroutine. If the file is written to meanwhile, it may yield zeros that have been overwritten.
func SkipHoles(fd int) io.ReaderAt { return &holeReader{fd: fd} }

func (h *holeReader) ReadAt(b []byte, at int64) (n int, err error) {
	for n < len(b) {
		if !h.inHole(at) {
			h.from, h.to = at, h.nextData(at)
		}
		var got int
		if h.inHole(at) {
			got = int(min(int64(len(b)-n), h.to-at))
			clear(b[n : n+got])
		} else if got, err = retry(func() (int, error) { return unix.Pread(h.fd, b[n:], at) }); err != nil {
			return n, err
		} else if got == 0 {
			return n, io.EOF
		}
		n, at = n+got, at+int64(got)
	}
	return n, nil
}

func (h *holeReader) inHole(at int64) bool { return h.from <= at && at < h.to }

// nextData returns where the hole at an offset ends, or that offset if none is known there.
func (h *holeReader) nextData(at int64) int64 {
	var st unix.Stat_t
	if unix.Fstat(h.fd, &st) != nil || st.Blocks*512 >= st.Size || !findsHoles(h.fd) {
		return at
	}
	switch data, err := unix.Seek(h.fd, at, unix.SEEK_DATA); err {
	case nil:
		return data
	case unix.ENXIO:
		return st.Size
	}
	return at
}

// findsHoles reports whether a file system's answer can go into a hash. ZFS would first wait for the
// disk, and some of its releases report holes that are none.
func findsHoles(fd int) bool {
	var st unix.Statfs_t
	if unix.Fstatfs(fd, &st) != nil {
		return false
	}
	switch uint32(st.Type) {
	case unix.EXT4_SUPER_MAGIC, unix.XFS_SUPER_MAGIC, unix.BTRFS_SUPER_MAGIC, unix.TMPFS_MAGIC:
		return true
	}
	return false
}
