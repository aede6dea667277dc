//go:build linux

package classic

import (
	"os"
	"path/filepath"
	"strconv"
	"testing"
)

// However many linked files change at once, each brings its other name: rsync would split it otherwise.
func TestManyLinkedFiles(t *testing.T) {
	dir := t.TempDir()
	var names []string
	for i := range maxGroups + 10 {
		name := "f" + strconv.Itoa(i)
		put(t, dir, map[string]string{name: ""})
		if err := os.Link(filepath.Join(dir, name), filepath.Join(dir, name+".link")); err != nil {
			t.Fatal(err)
		}
		names = append(names, name)
	}
	l := inspectorOf(t, dir, RsyncDirect)
	found, _, err := l.inspectHints(t.Context(), hints(names...))
	if err != nil || len(found) != 2*len(names) {
		t.Errorf("%d changes for %d pairs, %v", len(found), len(names), err)
	}
	if len(l.groups) > maxGroups {
		t.Errorf("%d groups are remembered", len(l.groups))
	}
}
