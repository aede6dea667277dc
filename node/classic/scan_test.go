//go:build linux

package classic

import (
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/monitor"
	"github.com/clsync/clsync/signature"
)

// What a program writes through a memory map and does not close is found by the next scan, once.
func TestScan(t *testing.T) {
	for _, mode := range []Mode{RsyncDirect, Simple} {
		t.Run(string(mode), func(t *testing.T) {
			dir, since := t.TempDir(), time.Now().Add(-time.Minute)
			put(t, dir, map[string]string{"d/f": "old", "d/g": "old"})
			for _, name := range []string{"d/f", "d/g"} { // its time moves with the next write
				if err := os.Chtimes(filepath.Join(dir, name), time.Time{}, since.Add(time.Second)); err != nil {
					t.Fatal(err)
				}
			}
			l := inspectorOf(t, dir, mode)
			if _, _, err := l.inspectHints(t.Context(), hints("d/f", "d/g")); err != nil { // as after their events
				t.Fatal(err)
			}
			f, err := os.OpenFile(filepath.Join(dir, "d/f"), os.O_RDWR, 0)
			if err != nil {
				t.Fatal(err)
			}
			defer f.Close()
			b, err := unix.Mmap(int(f.Fd()), 0, 1, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
			if err != nil {
				t.Fatal(err)
			}
			defer unix.Munmap(b)
			b[0] = 'X'

			w := newWatcher(&Program{log: l.log}, l)
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			w.start(ctx, false)
			w.watched.Go(func() { w.scan(ctx, time.Millisecond, nil, since) })
			select {
			case got := <-w.results:
				if len(got.found) != 1 || got.found[0].Path != "d/f" {
					t.Errorf("told %v", got.found)
				}
			case <-time.After(20 * time.Second):
				t.Fatal("nothing is told")
			}
			cancel()
			w.watched.Wait()
			w.stop()
			stats, err := l.modifiedSince(t.Context(), since.Add(30*time.Second))
			if again := l.missed(recentFiles{stats: stats}); err != nil || len(stats) != 1 || len(again) > 0 {
				t.Errorf("of %d young files again %v, %v", len(stats), again, err)
			}
		})
	}
}

func hints(paths ...string) (hs []monitor.Hint) {
	for _, p := range paths {
		hs = append(hs, monitor.Hint{Path: signature.Path(p)})
	}
	return hs
}

func inspectorOf(t *testing.T, dir string, mode Mode) *inspector {
	t.Helper()
	c, log := &Config{Watch: dir, Mode: mode}, slog.New(slog.DiscardHandler)
	g, err := newGuard(c, log)
	if err != nil {
		t.Fatal(err)
	}
	l, err := newInspector(c, nil, g, log)
	if err != nil {
		t.Fatal(err)
	}
	return l
}
