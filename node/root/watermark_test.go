package root

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/index"
	"github.com/clsync/clsync/signature/inspect"
)

// A watermark that is damaged says nothing, and a root whose watermark is not what the index
// knows of is not worked on: one of the two was put back.
func TestWatermark_I5_I11(t *testing.T) {
	dir := t.TempDir()
	g := newGuard(dir, inspect.RootConfig{})
	if err := g.Check(); err != nil {
		t.Fatal(err)
	}
	r, err := inspect.OpenRoot(dir, inspect.RootConfig{})
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	read := func() uint64 {
		t.Helper()
		w, err := readWatermark(r)
		if err != nil {
			t.Fatal(err)
		}
		if w.Generation > 0 && time.Since(time.Unix(0, w.When)).Abs() > time.Minute {
			t.Errorf("%d was told at %d", w.Generation, w.When)
		}
		return w.Generation
	}
	if read() != 0 {
		t.Error("a tree that was told nothing says something")
	}
	for _, n := range []uint64{7, 1 << 40} {
		if err := writeWatermark(r, n, time.Time{}); err != nil || read() != n {
			t.Fatalf("%d was written, %d is read: %v", n, read(), err)
		}
	}
	for _, tt := range []struct {
		low, high uint64
		fits      bool
	}{{1 << 40, 1 << 40, true}, {0, 1 << 41, true}, {0, 1<<40 - 1, false}, {1<<40 + 1, 1 << 41, false}} {
		g.expectWatermark(tt.low, tt.high)
		if err := g.Check(); errors.Is(err, ErrMismatch) == tt.fits {
			t.Errorf("between %d and %d: %v", tt.low, tt.high, err)
		}
	}
	path := filepath.Join(dir, signature.Private, watermarkName)
	sound, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	for i := range sound {
		harmed := append([]byte(nil), sound...)
		harmed[i] ^= 4
		for _, b := range [][]byte{harmed, sound[:i]} {
			if err := os.WriteFile(path, b, 0o600); err != nil {
				t.Fatal(err)
			}
			if n := read(); n != 0 {
				t.Errorf("%x says %d", b, n)
			}
		}
	}
}

// The clock is put back between two watermarks: what was changed before is still of the state
// that an earlier tree shows.
func TestWatermarkOfAClockPutBack_I5(t *testing.T) {
	var m watermarkState
	for _, w := range []index.Watermark{{Generation: 1, When: 50}, {Generation: 2, When: 20}, {Generation: 3, When: 60}} {
		m.wrote(w)
		if m.written.Generation != w.Generation || m.written.When < 50 || m.written.When < w.When {
			t.Errorf("told %+v, the index notes %+v", w, m.written)
		}
	}
}

// Who looks while the watermark is raised finds it in order.
func TestWatermarkIsRaisedMeanwhile_I12(t *testing.T) {
	g := newGuard(t.TempDir(), inspect.RootConfig{})
	if err := g.Check(); err != nil {
		t.Fatal(err)
	}
	ended := make(chan error)
	go func() {
		var err error
		for n := uint64(1); n <= 2000 && err == nil; n++ {
			g.raiseHigh(n)
			if !g.once(func(r *inspect.Root) { err = g.storeWatermark(r, n, time.Time{}) }) {
				err = errors.New("the root has gone")
			}
			g.raiseLow(n)
		}
		ended <- err
	}()
	for {
		select {
		case err := <-ended:
			if err != nil {
				t.Error(err)
			}
			return
		default:
			if err := g.Check(); err != nil {
				t.Error(err)
				<-ended
				return
			}
		}
	}
}

func TestHalfWrittenWatermarkIsReadAgain(t *testing.T) {
	dir := t.TempDir()
	g := newGuard(dir, inspect.RootConfig{})
	do(t, g.Check())
	g.expectWatermark(7, 8)
	g.raising.Lock()
	do(t, os.WriteFile(filepath.Join(dir, signature.Private, watermarkName), []byte("half of each"), 0o600))
	checked := make(chan error, 1)
	go func() { checked <- g.Check() }()
	// Nothing tells that the check has read the file and waits for the lock. On a slow machine it may
	// read only after the write below, and then passes too.
	time.Sleep(50 * time.Millisecond)
	if !g.once(func(r *inspect.Root) { do(t, writeWatermark(r, 8, time.Time{})) }) {
		t.Error("the root is refused")
	}
	g.raising.Unlock()
	do(t, <-checked)
}
