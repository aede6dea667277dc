package inspect

import (
	"context"
	"fmt"
	"io"
	"math"
	"os"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/blocks"
)

// hashPinned opens the regular file behind an O_PATH descriptor for hash, unless it is empty.
func hashPinned(pin int, size int64, hash func(fd int) (signature.Hash, error)) (signature.Hash, error) {
	if size == 0 {
		return signature.EmptyHash, nil
	}
	fd, err := openContent(pin)
	if err != nil {
		return signature.Hash{}, fmt.Errorf("open: %w", err)
	}
	defer unix.Close(fd)
	return hash(fd)
}

// hashFile is the usual hasher. It reads through the page cache. Its callers compare the stat afterwards, so it gives up
// at any change of that, such as a rename or deletion.
func (r *Root) hashFile(ctx context.Context, fd int, size int64) (signature.Hash, error) {
	return r.hashWhile(ctx, fd, size, signature.Stat.Same)
}

// isUnwritten reports whether a file may have got only other names or metadata between two stats, and has not lost its last name.
func isUnwritten(now, before signature.Stat) bool {
	return now.Size == before.Size && now.MTime == before.MTime && (now.Links > 0 || before.Links == 0)
}

// hashWhile hashes a file for as long as its stat is the same in the given sense.
func (r *Root) hashWhile(ctx context.Context, fd int, size int64, same func(now, before signature.Stat) bool) (signature.Hash, error) {
	if size < chunk {
		return r.hashSmall(fd, int(size))
	}
	before, st, err := statFd(fd)
	switch {
	case err != nil:
		return signature.Hash{}, fmt.Errorf("stat: %w", err)
	case before.Size != size:
		return signature.Hash{}, ErrChanging
	}
	if err := CheckHoles(&st); err != nil {
		return signature.Hash{}, err
	}
	h, n, err := r.HashContent(ctx, unchanged{fd, before, same, io.NewSectionReader(SkipHoles(fd), 0, math.MaxInt64)}, size)
	if err == nil && n != size {
		err = ErrChanging
	}
	return h, err
}

// An unchanged reads an open file that somebody else closes. It gives up with ErrChanging as soon as the
// file changes, since the rest would be read in vain.
type unchanged struct {
	fd      int
	before  signature.Stat
	same    func(now, before signature.Stat) bool
	content io.Reader
}

func (f unchanged) Read(b []byte) (int, error) {
	if now, _, err := statFd(f.fd); err == nil && !f.same(now, f.before) {
		return 0, ErrChanging
	}
	return f.content.Read(b)
}

// openContent opens the file behind an O_PATH descriptor for reading.
func openContent(pin int) (int, error) {
	fd, err := reopen(pin, unix.O_RDONLY|unix.O_NOATIME)
	if err == unix.EPERM || err == unix.EACCES { // only the owner may leave the access time alone
		fd, err = reopen(pin, unix.O_RDONLY)
	}
	return fd, err
}

// HashAt returns the hash and size of a regular file in dir. Any other type is ErrKind, and
// is not opened.
func (r *Root) HashAt(ctx context.Context, dir *os.File, name string) (signature.Hash, int64, error) {
	fd, err := Openat2(dir, name, unix.O_PATH)
	if err != nil {
		return signature.Hash{}, 0, fmt.Errorf("open: %w", err)
	}
	defer unix.Close(fd)
	stat, st, err := statFd(fd)
	if err != nil {
		return signature.Hash{}, 0, fmt.Errorf("stat: %w", err)
	}
	if t := signature.TypeOf(st.Mode); t != signature.File {
		return signature.Hash{}, 0, fmt.Errorf("%w but a %s", ErrKind, t)
	}
	h, err := hashPinned(fd, stat.Size, func(content int) (signature.Hash, error) { return r.hashWhile(ctx, content, stat.Size, isUnwritten) })
	return h, stat.Size, err
}

// ReadAt fills content from a regular file in dir, which must have exactly that size, and
// returns the stat after reading. Any other type is ErrKind, and is not opened.
func ReadAt(dir *os.File, name string, content []byte) (signature.Stat, error) {
	size := int64(len(content))
	m, err := ReadExtents(dir, name, blocks.Extents{{End: size}}, content)
	if err == nil && m.Size != size {
		err = ErrChanging
	}
	return m, err
}

// ReadExtents is ReadAt for some extents of a file of any size. data takes one after the other.
func ReadExtents(dir *os.File, name string, extents blocks.Extents, data []byte) (signature.Stat, error) {
	fd, err := openFileAt(dir, name)
	if err != nil {
		return signature.Stat{}, err
	}
	defer unix.Close(fd)
	for _, e := range extents {
		n := int(e.End - e.At)
		if err := readExactly(fd, e.At, data[:n], n); err != nil {
			return signature.Stat{}, err
		}
		data = data[n:]
	}
	m, _, err := statFd(fd)
	return m, err
}

// OpenFileAt opens a regular file in dir for reading. Any other type is ErrKind, and is not opened.
func OpenFileAt(dir *os.File, name string) (*os.File, error) {
	fd, err := openFileAt(dir, name)
	if err != nil {
		return nil, err
	}
	return os.NewFile(uintptr(fd), signature.Quote(name)), nil
}

func openFileAt(dir *os.File, name string) (int, error) {
	pin, err := Openat2(dir, name, unix.O_PATH)
	if err != nil {
		return -1, fmt.Errorf("open: %w", err)
	}
	defer unix.Close(pin)
	if m, _, err := statFd(pin); err != nil {
		return -1, fmt.Errorf("stat: %w", err)
	} else if t := signature.TypeOf(m.Mode); t != signature.File {
		return -1, fmt.Errorf("%w but a %s", ErrKind, t)
	}
	fd, err := openContent(pin)
	if err != nil {
		return -1, fmt.Errorf("open: %w", err)
	}
	return fd, nil
}

// readExactly reads size bytes. If buf is longer, it also notices a file that has grown.
func readExactly(fd int, from int64, buf []byte, size int) error {
	n := 0
	for n < size {
		got, err := retry(func() (int, error) { return unix.Pread(fd, buf[n:], from+int64(n)) })
		if err != nil {
			return fmt.Errorf("read: %w", err)
		}
		if got == 0 {
			break
		}
		n += got
	}
	if n != size {
		return ErrChanging
	}
	return nil
}

func (r *Root) hashSmall(fd, size int) (signature.Hash, error) {
	buf := chunks.Get().(*[]byte)
	defer chunks.Put(buf)
	if err := readExactly(fd, 0, (*buf)[:size+1], size); err != nil {
		return signature.Hash{}, err
	}
	return r.HashBytes((*buf)[:size]), nil
}
