package inspect

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/signature"
)

// What systems without openat2 do to stay beneath a root.
func TestSteps(t *testing.T) {
	dir := t.TempDir()
	for _, err := range []error{
		os.MkdirAll(filepath.Join(dir, "a/b\xff/c"), 0o755), os.WriteFile(filepath.Join(dir, "a/f"), []byte("abc"), 0o640),
		os.Symlink("b\xff", filepath.Join(dir, "a/l")), os.Symlink("/", filepath.Join(dir, "out")),
	} {
		if err != nil {
			t.Fatal(err)
		}
	}
	root, err := os.Open(dir)
	if err != nil {
		t.Fatal(err)
	}
	defer root.Close()
	s, err := stepsOf(root)
	if err != nil {
		t.Fatal(err)
	}
	before := openFiles(t)
	for p, want := range map[string]error{
		".": nil, "a": nil, "a/b\xff/c": nil,
		"a/f": unix.ENOTDIR, "a/f/x": unix.ENOTDIR, "a/none": unix.ENOENT, "none/x": unix.ENOENT,
		"a/l": unix.ENOTDIR, "a/l/c": unix.ENOTDIR, "out": unix.ENOTDIR, "out/etc": unix.ENOTDIR,
	} {
		fd, err := s.openFolder(root, p)
		if !errors.Is(err, want) || want != nil && !IsAbsent(err) {
			t.Errorf("%q: %v", p, err)
		}
		if err != nil {
			continue
		}
		var got, there unix.Stat_t
		if err := errors.Join(unix.Fstat(fd, &got), unix.Lstat(filepath.Join(dir, p), &there), unix.Close(fd)); err != nil || got.Ino != there.Ino {
			t.Errorf("%q is another folder: %v", p, err)
		}
	}
	if after := openFiles(t); after != before {
		t.Errorf("%d descriptors are open, %d were", after, before)
	}
	a, err := os.Open(filepath.Join(dir, "a"))
	if err != nil {
		t.Fatal(err)
	}
	defer a.Close()
	for name, want := range map[string]signature.Type{"f": signature.File, "l": signature.Symlink, "b\xff": signature.Folder} {
		if m, err := s.statAt(a, name); err != nil || signature.TypeOf(m.Mode) != want || m.Ino == 0 || m.CTime == 0 {
			t.Errorf("%q: %+v, %v", name, m, err)
		}
	}
	if _, err := s.statAt(a, "none"); !IsAbsent(err) {
		t.Errorf("nothing there: %v", err)
	}
	// A mount shows by its device.
	other := steps{dev: s.dev + 1}
	if _, err := other.openFolder(root, "a"); !errors.Is(err, signature.ErrMount) {
		t.Errorf("%v", err)
	}
	if _, err := other.statAt(a, "f"); !errors.Is(err, signature.ErrMount) {
		t.Errorf("%v", err)
	}
}

func openFiles(t *testing.T) int {
	t.Helper()
	names, err := os.ReadDir("/dev/fd")
	if err != nil {
		t.Fatal(err)
	}
	return len(names)
}
