package inspect

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/signature"
)

// twoPages makes the file f, and returns it open for writing.
func twoPages(t *testing.T, dir string) *os.File {
	f, err := os.Create(filepath.Join(dir, "f"))
	must(t, err)
	t.Cleanup(func() { f.Close() })
	_, err = f.Write(bytes.Repeat([]byte("o"), 2*os.Getpagesize()))
	must(t, err)
	return f
}

// mustFollow fails unless an inspection that goes by an earlier one ends with the hash of the content.
func mustFollow(t *testing.T, r *Root, f *os.File, earlier signature.Inspection) {
	t.Helper()
	must(t, earlier.Err)
	l := r.Inspect(t.Context(), "f", earlier.Sig, earlier.Stat)
	must(t, l.Err)
	if l.Unchanged {
		l.Sig = earlier.Sig
	}
	content, err := os.ReadFile(f.Name())
	must(t, err)
	if l.Sig.Hash != signature.HashOf(content) {
		t.Errorf("the last write is missed; unchanged: %v", l.Unchanged)
	}
}

func TestStoreToADirtyPageIsNoticed(t *testing.T) {
	r, dir := openTestRoot(t)
	var fs unix.Statfs_t
	must(t, unix.Statfs(dir, &fs))
	if fs.Type == unix.TMPFS_MAGIC || fs.Type == unix.OVERLAYFS_SUPER_MAGIC {
		t.Skip("needs TMPDIR on a disk")
	}
	f := twoPages(t, dir)
	m, err := unix.Mmap(int(f.Fd()), 0, os.Getpagesize(), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	must(t, err)
	m[0] = '1'
	r.AwaitSettled("f")
	first := r.Inspect(t.Context(), "f", signature.Signature{}, signature.Stat{})
	m[0] = '2'
	mustFollow(t, r, f, first)

	m[0] = '3'
	r.AwaitSettled("f")
	grown, _ := r.InspectUnless(t.Context(), "f", signature.Signature{Type: signature.File}, signature.Stat{}, func(signature.Stat) bool { return false })
	m[0] = '4'
	must(t, unix.Munmap(m))
	mustFollow(t, r, f, grown)
}

// stalledPage makes everybody wait who reads an untouched page, until release is called. See userfaultfd(2).
func stalledPage(t *testing.T, page []byte) (awaitReader, release func()) {
	const apiCall, registerCall, version, whenMissing = 0xc018aa3f, 0xc020aa00, 0xaa, 1
	fd, _, errno := unix.Syscall(unix.SYS_USERFAULTFD, unix.O_CLOEXEC, 0, 0)
	if errno != 0 {
		t.Skipf("needs userfaultfd: %v", errno)
	}
	faults := os.NewFile(fd, "faults")
	t.Cleanup(func() { faults.Close() })
	call := func(request uintptr, arg [4]uint64) {
		if _, _, errno := unix.Syscall(unix.SYS_IOCTL, fd, request, uintptr(unsafe.Pointer(&arg))); errno != 0 {
			t.Fatalf("userfaultfd: %v", errno)
		}
	}
	call(apiCall, [4]uint64{version})
	call(registerCall, [4]uint64{uint64(uintptr(unsafe.Pointer(&page[0]))), uint64(len(page)), whenMissing})
	return func() {
		_, err := faults.Read(make([]byte, 32))
		must(t, err)
	}, func() { faults.Close() }
}

// A write sets the times as it begins. A busy disk or processor can hold it up for long after that.
func TestWriteUnderWayIsWaitedFor(t *testing.T) {
	r, dir := openTestRoot(t)
	f, page := twoPages(t, dir), os.Getpagesize()
	zeros, err := unix.Mmap(-1, 0, 2*page, unix.PROT_READ, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS)
	must(t, err)
	defer unix.Munmap(zeros)
	awaitWriter, release := stalledPage(t, zeros[page:])
	written := make(chan error, 1)
	go func() {
		_, err := f.WriteAt(zeros, 0)
		written <- err
	}()
	awaitWriter()
	r.AwaitSettled("f")
	// An inspection that does not wait has ended by then. One that waits passes whenever it is released.
	defer time.AfterFunc(200*time.Millisecond, release).Stop()
	first := r.Inspect(t.Context(), "f", signature.Signature{}, signature.Stat{})
	must(t, <-written)
	mustFollow(t, r, f, first)
}
