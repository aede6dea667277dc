package inspect

import (
	"bytes"
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/signature"
)

// What is read again is what Inspect reads, whatever its length; each chunk is asked for
// before it is read, and a pace that refuses ends it.
func TestReread(t *testing.T) {
	r, dir := openTestRoot(t)
	ctx := context.Background()
	for _, size := range []int{0, 1, sector - 1, sector, sector + 1, chunk - 1, chunk, chunk + 1, 3*chunk + 77} {
		must(t, os.WriteFile(filepath.Join(dir, "f"), bytes.Repeat([]byte("some words "), size/11+1)[:size], 0o600))
		asked := 0
		got := r.Reread(ctx, "f", func(_ context.Context, n int) error {
			if n <= 0 || n > chunk {
				t.Errorf("%d bytes at once", n)
			}
			asked += n
			return nil
		})
		want := r.Inspect(ctx, "f", signature.Signature{}, signature.Stat{})
		if got.Err != nil || got.Sig != want.Sig || !got.Stat.Same(want.Stat) {
			t.Errorf("%d bytes: %+v, want %+v", size, got, want)
		}
		if asked != size {
			t.Errorf("%d bytes: asked for %d", size, asked)
		}
	}
	no := errors.New("not now")
	if l := r.Reread(ctx, "f", func(context.Context, int) error { return no }); !errors.Is(l.Err, no) || l.Sig.Type != signature.Unknown {
		t.Errorf("%+v", l)
	}
	if l := r.Reread(ctx, "none", nil); l.Err != nil || l.Sig.Type != signature.Absent {
		t.Errorf("%+v", l)
	}
	must(t, unix.Mkfifo(filepath.Join(dir, "fifo"), 0o600))
	if l := r.Reread(ctx, "fifo", nil); l.Err != nil || l.Sig.Type != signature.Fifo {
		t.Errorf("%+v", l)
	}
	cut := r.Reread(ctx, "f", func(context.Context, int) error { return os.Truncate(filepath.Join(dir, "f"), 5) })
	if !errors.Is(cut.Err, ErrChanging) {
		t.Errorf("cut while it is read: %+v", cut)
	}
}

// Who has a file open for writing, or mapped so, is seen, and nobody is held up by that.
func TestWritten(t *testing.T) {
	r, dir := openTestRoot(t)
	name := filepath.Join(dir, "f")
	must(t, os.WriteFile(name, bytes.Repeat([]byte{1}, sector), 0o600))
	if r.Written("f") || r.Written("none") {
		t.Error("written by nobody")
	}
	f, err := os.OpenFile(name, os.O_RDWR, 0)
	must(t, err)
	if !r.Written("f") {
		t.Error("open for writing")
	}
	m, err := unix.Mmap(int(f.Fd()), 0, sector, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	must(t, err)
	must(t, f.Close())
	if !r.Written("f") {
		t.Error("mapped")
	}
	must(t, unix.Munmap(m))
	if r.Written("f") {
		t.Error("written by nobody any more")
	}
	f, err = os.OpenFile(name, os.O_RDWR|unix.O_NONBLOCK, 0) // EAGAIN if a lease were left
	must(t, err)
	must(t, f.Close())
}
