// Package mutate builds a package with changes to its source, so that tests can take out its rules
// although the product has no switches for that.
package mutate

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// Overlay returns a file for "go test -overlay". Each change is a snippet that must occur exactly
// once in the package in dir, and its replacement, in which $0 is the snippet. extra is the text
// of one more source file.
func Overlay(t testing.TB, dir string, changes [][2]string, extra string) string {
	t.Helper()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	dir, err := filepath.Abs(dir)
	must(err)
	names, err := filepath.Glob(filepath.Join(dir, "*.go"))
	must(err)
	files := map[string]string{}
	for _, name := range names {
		if !strings.HasSuffix(name, "_test.go") {
			text, err := os.ReadFile(name)
			must(err)
			files[name] = string(text)
		}
	}
	for _, c := range changes {
		n := 0
		for name, text := range files {
			n += strings.Count(text, c[0])
			files[name] = strings.ReplaceAll(text, c[0], strings.ReplaceAll(c[1], "$0", c[0]))
		}
		if n != 1 {
			t.Errorf("this snippet occurs %d times in %s, want once; update it in the table of mutations:\n%s", n, filepath.Base(dir), c[0])
		}
	}
	if t.Failed() {
		t.FailNow()
	}
	files[filepath.Join(dir, "mutation_switches.go")] = extra
	tmp, replace := t.TempDir(), map[string]string{}
	for name, text := range files {
		replace[name] = filepath.Join(tmp, filepath.Base(name))
		must(os.WriteFile(replace[name], []byte(text), 0o600))
	}
	text, err := json.Marshal(map[string]any{"Replace": replace})
	must(err)
	overlay := filepath.Join(tmp, "overlay.json")
	must(os.WriteFile(overlay, text, 0o600))
	return overlay
}
