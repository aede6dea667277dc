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

// Reread is Inspect without shortcuts: it reads the whole content, bypassing the page cache
// if the file system allows. pace is called with the size of each chunk before it is read,
// and may wait. An error from pace ends the inspection.
func (r *Root) Reread(ctx context.Context, p signature.Path, pace func(context.Context, int) error) signature.Inspection {
	hash := func(ctx context.Context, fd int, size int64) (signature.Hash, error) {
		flags, err := unix.FcntlInt(uintptr(fd), unix.F_GETFL, 0)
		if err == nil {
			_, err = unix.FcntlInt(uintptr(fd), unix.F_SETFL, flags|unix.O_DIRECT)
		}
		if err != nil && err != unix.EINVAL { // EINVAL: the file system has no direct reads
			return signature.Hash{}, fmt.Errorf("bypass the page cache: %w", err)
		}
		return rehash(ctx, fd, size, pace)
	}
	return r.inspect(ctx, p, hash, func(signature.Stat) (Known, bool) { return Known{}, false })
}

// rehash hashes the first size bytes. It always asks for a full buffer; at the end of the
// file a direct read may be short.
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
			// The file system accepted O_DIRECT but cannot do it, or a short read left us unaligned.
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
		n = int(min(int64(n), size-at)) // if it has grown, the next stat shows that
		sum.Write((*buf)[:n])
		at += int64(n)
	}
	h := signature.Hash{Algorithm: signature.SHA256}
	sum.Sum(h.Sum[:0])
	return h, nil
}

// AwaitDevice returns once the disk itself has answered a read, with data or an error. It returns at once if there is
// no marker, or the file system cannot bypass the page cache for it.
func (r *Root) AwaitDevice() {
	fd, err := r.openat2(signature.Private+"/"+markerName, unix.O_RDONLY|unix.O_DIRECT|unix.O_NONBLOCK)
	if err != nil {
		return
	}
	defer unix.Close(fd)
	buf := directs.Get().(*[]byte)
	defer directs.Put(buf)
	_, _ = retry(func() (int, error) { return unix.Pread(fd, (*buf)[:sector], 0) }) // only its time counts
}

// Written tells whether some program has the file at p open or mapped for writing. Writes
// through a mapping may not change the stat until they are flushed. It returns false if p
// is not a file, or the file system cannot tell.
func (r *Root) Written(p signature.Path) bool {
	if !r.Leasable() {
		return false
	}
	f, err := r.OpenBeneath(p, unix.O_RDONLY|unix.O_NONBLOCK)
	if err != nil {
		return errors.Is(err, unix.EAGAIN) // somebody's write lease
	}
	defer f.Close() // gives the lease back
	_, err = unix.FcntlInt(f.Fd(), unix.F_SETLEASE, unix.F_RDLCK)
	return err == unix.EAGAIN
}

// Leasable is IsLeasable for the tree's file system.
func (r *Root) Leasable() bool { return r.own.leasable() }

// IsLeasable reports whether the kernel's leases on the file system of dir tell of writers. On NFS they
// depend on the server's delegations, and our own rename waits 45 s for our own lease.
func IsLeasable(dir *os.File) bool {
	var st unix.Statfs_t
	err := unix.Fstatfs(int(dir.Fd()), &st)
	return err != nil || st.Type != unix.NFS_SUPER_MAGIC
}
