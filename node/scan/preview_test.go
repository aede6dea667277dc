package scan

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/clsync/clsync/monitor"
	"github.com/clsync/clsync/node/config"
	"github.com/clsync/clsync/node/point"
	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/node/shell/shelltest"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/inspect"
)

func TestLongScanPreviewsSmallFolders_I12(t *testing.T) {
	dir := t.TempDir()
	sizes := map[string]int64{"scanned/f": 1, "small/sub/f": 1, "moved/f": 1, "heavy/f": previewBytes}
	for i := range previewPaths {
		sizes[fmt.Sprint("many/", i)] = 1
	}
	for name, size := range sizes {
		name = filepath.Join(dir, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(name), 0o700), os.WriteFile(name, nil, 0o600), os.Truncate(name, size)); err != nil {
			t.Fatal(err)
		}
	}
	r, err := inspect.OpenRoot(dir, inspect.RootConfig{})
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	for age, want := range map[time.Duration][]signature.Path{-time.Hour: nil, previewAfter: {"small", "small/sub", "small/sub/f"}} {
		loop := new(shelltest.Loop)
		tree := loop.Tree(new(config.Tree))
		sc := New(tree, nil, point.New(tree, nil, nil, nil), nil)
		for _, p := range []signature.Path{"gone", "heavy", "many", "moved", "small"} {
			sc.hint(t.Context(), []monitor.Hint{{Path: p, Deep: true, Moved: p == "moved"}})
		}
		err := sc.scan(t.Context(), sc.scans, r, "scanned", time.Now().Add(-age))
		var hinted []signature.Path
		for _, ev := range loop.Events {
			if h, ok := ev.(replica.Hinted); ok && !h.Deep {
				hinted = append(hinted, h.Paths...)
			}
		}
		if err != nil || !slices.Equal(hinted, want) {
			t.Errorf("after %v: %q, %v", age, hinted, err)
		}
	}
}
