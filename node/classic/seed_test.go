//go:build linux

package classic

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/clsync/clsync/monitor"
	"github.com/clsync/clsync/signature"
)

// Changes between the arming of the monitor and the seed are found by their hints, once. Older files are not.
func TestSeed(t *testing.T) {
	dir, outside := t.TempDir(), t.TempDir()
	in := func(p string) string { return filepath.Join(dir, p) }
	put(t, dir, map[string]string{"old/f": "1", "edit/f": "1", "edit/other": "1", "delete/f": "1", "mode/f": "1"})
	put(t, outside, map[string]string{"moved/in/f": "1"})
	time.Sleep(2 * signature.Tick) // so that times tell before from after
	armed := time.Now().Add(scanSlack - signature.Tick)
	put(t, dir, map[string]string{"edit/f": "2", "new": ""})
	if err := errors.Join(os.Remove(in("delete/f")), os.Chmod(in("mode"), 0o750), os.Rename(filepath.Join(outside, "moved"), in("moved"))); err != nil {
		t.Fatal(err)
	}
	time.Sleep(2 * signature.Tick) // a stat that is not settled would count as a change anyway

	l := inspectorOf(t, dir, Simple)
	if err := l.seed(t.Context(), armed).err; err != nil {
		t.Fatal(err)
	}
	expect := func(hs []monitor.Hint, want ...string) {
		t.Helper()
		fs, _, err := l.inspectHints(t.Context(), hs)
		var got []string
		for _, f := range fs {
			got = append(got, f.Path)
		}
		if err != nil || !slices.Equal(got, want) {
			t.Errorf("found %q, want %q: %v", got, want, err)
		}
	}
	expect(hints("delete", "delete/f", "edit/f", "edit/other", "mode", "new", "old/f", "old/never"), "delete/f", "edit/f", "mode", "new")
	expect([]monitor.Hint{{Path: "moved", Deep: true}}, "moved", "moved/in", "moved/in/f")
	expect(append(hints("edit/f", "mode", "new"), monitor.Hint{Path: "moved", Deep: true}))
}
