package main

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// A folder with content is not reported as equal from its metadata alone.
func TestDiffInside(t *testing.T) {
	kept := t.TempDir()
	var out strings.Builder
	if err := adviseFolderDiff(&out, kept, "/live"); err != nil || out.Len() > 0 {
		t.Errorf("an empty folder: %v, %q", err, out.String())
	}
	file := filepath.Join(kept, "file")
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := adviseFolderDiff(&out, file, "/live"); err != nil || out.Len() > 0 {
		t.Errorf("a file: %v, %q", err, out.String())
	}
	link := filepath.Join(t.TempDir(), "link")
	if err := os.Symlink(kept, link); err != nil {
		t.Fatal(err)
	}
	if err := adviseFolderDiff(&out, link, "/live"); err != nil || out.Len() > 0 {
		t.Errorf("a link: %v, %q", err, out.String())
	}
	if err := adviseFolderDiff(&out, kept, "/live"); !errors.Is(err, errNo) || !strings.Contains(out.String(), "diff -r --no-dereference "+kept+" /live\n") {
		t.Errorf("a folder with a file: %v, %q", err, out.String())
	}
}
