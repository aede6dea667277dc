package inspect

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"sync"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/signature"
)

// sector is what direct reads are aligned to: no disk in use asks for more.
const sector = 4096

// directs are buffers of a chunk, aligned for direct reads.
var directs = sync.Pool{New: func() any {
	b := make([]byte, chunk+sector)
	at := sector - int(uintptr(unsafe.Pointer(&b[0]))%sector)
	b = b[at : at+chunk : at+chunk]
	return &b
}}

// Reread looks at p as Look does, but takes nothing for unchanged: all of the content
// is read again, from the disk and not from the page cache where the file system lets
// one. pace is called before each chunk with the bytes that it may have, and may wait;
// its error ends the look.
func (r *Root) Reread(ctx context.Context, p signature.Path, pace func(context.Context, int) error) signature.Inspection {
	hash := func(ctx context.Context, pin int, size int64) (signature.Hash, error) {
		if size == 0 {
			return signature.EmptyHash, nil
		}
		fd, err := openContent(pin, unix.O_DIRECT)
		if err == unix.EINVAL { // the file system has no direct reads
			fd, err = openContent(pin, 0)
		}
		if err != nil {
			return signature.Hash{}, fmt.Errorf("open: %w", err)
		}
		f := os.NewFile(uintptr(fd), "content")
		defer f.Close()
		return rehash(ctx, fd, size, pace)
	}
	return r.look(ctx, p, hash, func(signature.Stat) (Known, bool) { return Known{}, false })
}

// rehash reads size bytes from the beginning on. It asks for the size each time, since
// the end of a file is where a direct read may be short.
func rehash(ctx context.Context, fd int, size int64, pace func(context.Context, int) error) (signature.Hash, error) {
	buf := directs.Get().(*[]byte)
	defer directs.Put(buf)
	sum, direct := sha256.New(), true
	for at := int64(0); at < size; {
		if err := pace(ctx, int(min(size-at, chunk))); err != nil {
			return signature.Hash{}, fmt.Errorf("hash: %w", err)
		}
		n, err := retry(func() (int, error) { return unix.Pread(fd, *buf, at) })
		if err == unix.EINVAL && direct {
			// Direct reads can be opened and not done here, or not from where a short one has
			// ended.
			direct = false
			if _, err = unix.FcntlInt(uintptr(fd), unix.F_SETFL, unix.O_NONBLOCK); err == nil {
				n, err = retry(func() (int, error) { return unix.Pread(fd, *buf, at) })
			}
		}
		if err != nil {
			return signature.Hash{}, fmt.Errorf("read: %w", err)
		}
		if n == 0 {
			return signature.Hash{}, ErrChanging // it has shrunk
		}
		n = int(min(int64(n), size-at)) // it may have grown: the stat after it tells
		sum.Write((*buf)[:n])
		at += int64(n)
	}
	h := signature.Hash{Algorithm: signature.SHA256}
	sum.Sum(h.Sum[:0])
	return h, nil
}

// Written tells whether some program has the file at p open for writing, or mapped so:
// what it writes through a mapping may show in no stat mark until it is flushed. False
// where no file stands, or the file system cannot tell.
func (r *Root) Written(p signature.Path) bool {
	f, err := r.OpenBeneath(p, unix.O_RDONLY|unix.O_NONBLOCK)
	if err != nil {
		return errors.Is(err, unix.EAGAIN) // somebody's write lease
	}
	defer f.Close() // gives the lease back
	_, err = unix.FcntlInt(f.Fd(), unix.F_SETLEASE, unix.F_RDLCK)
	return err == unix.EAGAIN
}
