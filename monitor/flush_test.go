package monitor

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"sync"
	"testing"
	"time"

	"github.com/clsync/clsync/signature"
)

// TestFlush: once it is flushed, the reader has every change that was made before,
// also beneath folders that were made just then; sentinels are not changes.
func TestFlush(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("needs Linux: elsewhere events have no order")
	}
	root, marks := t.TempDir(), t.TempDir()
	m, err := Open(Config{Root: root, Backend: Fsnotify, FlushDir: marks})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	hints := make(chan []Hint)
	var running sync.WaitGroup
	running.Go(func() {
		if err := m.Run(ctx, hints); err != nil {
			t.Error(err)
		}
	})
	for i := range 200 {
		dir := fmt.Sprintf("d%d", i/10)
		p := signature.Path(fmt.Sprintf("%s/f%d", dir, i))
		if err := os.MkdirAll(filepath.Join(root, dir), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(root, string(p)), nil, 0o600); err != nil {
			t.Fatal(err)
		}
		flushed, ok := m.Flush()
		if !ok {
			t.Fatal("it cannot be asked for")
		}
		seen := map[signature.Path]bool{}
		for done := false; !done; {
			select {
			case hs := <-hints:
				for _, h := range hs {
					seen[h.Path] = true
				}
			case <-flushed:
				done = true
			case <-time.After(10 * time.Second):
				t.Fatal("it never is")
			}
		}
		if !seen[p] && !seen[signature.Path(dir)] {
			t.Fatalf("%s was not hinted", p)
		}
	}
	if left, err := os.ReadDir(marks); err != nil || len(left) > 0 {
		t.Errorf("%d marks stay behind, %v", len(left), err)
	}
	cancel()
	running.Wait()
	if err := m.Close(); err != nil {
		t.Error(err)
	}
	for _, dir := range []string{"", root, filepath.Join(root, "d0"), filepath.Dir(root)} {
		m, err := Open(Config{Root: root, Backend: Fsnotify, FlushDir: dir})
		if err != nil {
			t.Fatal(err)
		}
		if _, ok := m.Flush(); ok {
			t.Errorf("marks in %q are among what is watched", dir)
		}
		if err := m.Close(); err != nil {
			t.Error(err)
		}
	}
}
