package restore

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/signature"
)

func must(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

func write(t *testing.T, name, text string) {
	t.Helper()
	must(t, os.MkdirAll(filepath.Dir(name), 0o755), os.WriteFile(name, []byte(text), 0o644))
}

func text(t *testing.T, name string) string {
	t.Helper()
	b, err := os.ReadFile(name)
	must(t, err)
	return string(b)
}

// TestFolder: a folder with one of each kind arrives with all its facts.
func TestFolder(t *testing.T) {
	dir := t.TempDir()
	from := filepath.Join(dir, "kept")
	old := time.Unix(1e9, 123456789)
	write(t, from+"/sub/file\n\xff", "hello")
	must(t, unix.Setxattr(from+"/sub/file\n\xff", "user.x", []byte("v\x00w"), 0),
		os.Chmod(from+"/sub/file\n\xff", 0o640|os.ModeSetuid),
		os.Chtimes(from+"/sub/file\n\xff", old, old),
		os.Symlink("../../etc/passwd", from+"/link"),
		unix.Mkfifo(from+"/fifo", 0o604),
		os.WriteFile(from+"/sparse", nil, 0o600), os.Truncate(from+"/sparse", 1<<20),
		os.Link(from+"/sparse", from+"/sub/sparse"), os.Link(from+"/link", from+"/sub/link"),
		os.Chmod(from, 0o1777), os.Chtimes(from, old, old))
	if os.Geteuid() == 0 {
		must(t, os.Lchown(from+"/link", 12, 34), unix.Mknod(from+"/dev", unix.S_IFCHR|0o600, int(unix.Mkdev(1, 3))),
			unix.Lsetxattr(from+"/link", "trusted.x", []byte("t"), 0))
		must(t, os.Chtimes(from, old, old))
	}
	to := filepath.Join(dir, "to")
	must(t, os.Mkdir(to, 0o755), Object(t.Context(), from, Target{Root: to, Path: "back"}))

	compare(t, from, to+"/back")
	for _, n := range []string{"sub", "sub/file\n\xff", "link", "fifo", "sparse"} {
		compare(t, filepath.Join(from, n), filepath.Join(to, "back", n))
	}
	if text(t, to+"/back/sub/file\n\xff") != "hello" {
		t.Error("other content")
	}
	for _, n := range []string{"sparse", "link"} { // two names of one file
		first, err := os.Lstat(to + "/back/" + n)
		must(t, err)
		second, err := os.Lstat(to + "/back/sub/" + n)
		must(t, err)
		if !os.SameFile(first, second) {
			t.Errorf("%s has come back as two files", n)
		}
	}
	v := make([]byte, 10)
	n, err := unix.Getxattr(to+"/back/sub/file\n\xff", "user.x", v)
	if err != nil || string(v[:n]) != "v\x00w" {
		t.Errorf("attribute %q, %v", v[:n], err)
	}
	if os.Geteuid() == 0 {
		compare(t, from+"/dev", to+"/back/dev")
		n, err := unix.Lgetxattr(to+"/back/link", "trusted.x", v)
		if err != nil || string(v[:n]) != "t" {
			t.Errorf("attribute of a link %q, %v", v[:n], err)
		}
	}
	if names, err := os.ReadDir(to); err != nil || len(names) != 1 {
		t.Errorf("left behind: %v, %v", names, err)
	}
}

func compare(t *testing.T, a, b string) {
	t.Helper()
	var x, y unix.Stat_t
	must(t, unix.Lstat(a, &x), unix.Lstat(b, &y))
	if x.Mode != y.Mode || x.Uid != y.Uid || x.Gid != y.Gid || x.Mtim != y.Mtim || x.Rdev != y.Rdev || x.Size != y.Size || y.Blocks > x.Blocks {
		t.Errorf("%q: %+v is not %+v", a, y, x)
	}
}

func TestReplace(t *testing.T) {
	dir := t.TempDir()
	root, kept, staging := dir+"/tree", dir+"/kept", dir+"/staging"
	write(t, kept, "kept")
	write(t, root+"/file", "live")
	write(t, root+"/full/x", "x")
	must(t, os.Mkdir(root+"/empty", 0o755), os.Mkdir(staging, 0o700), os.Symlink("nowhere", root+"/link"))

	if err := Object(t.Context(), kept, Target{Root: root, Path: "file", Staging: staging}); !errors.Is(err, ErrInTheWay) || text(t, root+"/file") != "live" {
		t.Errorf("without leave: %v", err)
	}
	var replaced []string
	keep := func(dir *os.File, name string) error {
		if name = filepath.Join(self(dir), name); len(replaced) > 0 {
			replaced = append(replaced, "link")
		} else {
			replaced = append(replaced, text(t, name))
		}
		return os.Remove(name)
	}
	if err := Object(t.Context(), kept, Target{Root: root, Path: "full", Staging: staging, Keep: keep}); !errors.Is(err, ErrInTheWay) || text(t, root+"/full/x") != "x" {
		t.Errorf("over a full folder: %v", err)
	}
	for _, n := range []string{"file", "empty", "link", "new"} {
		must(t, Object(t.Context(), kept, Target{Root: root, Path: n, Staging: staging, Keep: keep}))
		if st, err := os.Lstat(filepath.Join(root, n)); err != nil || !st.Mode().IsRegular() || text(t, filepath.Join(root, n)) != "kept" {
			t.Errorf("%s: %v, %v", n, st, err)
		}
	}
	if !slices.Equal(replaced, []string{"live", "link"}) {
		t.Errorf("kept %q of what was replaced", replaced)
	}
	refuse := func(*os.File, string) error { return errors.New("no room") }
	if err := Object(t.Context(), kept, Target{Root: root, Path: "file", Staging: staging, Keep: refuse}); err == nil || text(t, root+"/file") != "kept" {
		t.Errorf("replaced what could not be kept: %v", err)
	}
	if names, err := os.ReadDir(staging); err != nil || len(names) != 0 {
		t.Errorf("left in staging: %v, %v", names, err)
	}
}

// A restore is undone if what it displaces cannot be kept. That loses nothing, whatever a user does to the path meanwhile.
func TestUserMeetsTheUndoing_I2(t *testing.T) {
	for name, tt := range map[string]struct {
		user func(p string)
		want []string
	}{
		"writes":  {func(p string) { write(t, p, "user's") }, []string{"live", "user's"}},
		"saves":   {func(p string) { must(t, os.Remove(p)); write(t, p, "user's") }, []string{"live", "user's"}},
		"removes": {func(p string) { must(t, os.Remove(p)) }, []string{"live"}},
	} {
		dir := t.TempDir()
		root := dir + "/tree"
		write(t, dir+"/kept", "kept")
		write(t, root+"/file", "live")
		refuse := func(*os.File, string) error { tt.user(root + "/file"); return errors.New("no room") }
		err := Object(t.Context(), dir+"/kept", Target{Root: root, Path: "file", Staging: dir, Keep: refuse})
		beside, _ := filepath.Glob(root + "/displaced-*")
		if err == nil || len(beside) != 1 || !strings.Contains(err.Error(), filepath.Base(beside[0])) {
			t.Fatalf("%s: %v; beside it are %q", name, err, beside)
		}
		got := []string{text(t, beside[0])}
		if b, err := os.ReadFile(root + "/file"); err == nil {
			got = append(got, string(b))
		}
		if slices.Sort(got); !slices.Equal(got, tt.want) {
			t.Errorf("%s: the folder has %q", name, got)
		}
	}
}

// TestNothingOutside: neither a symlink on the way nor a name leads out of the root (I7).
func TestNothingOutside(t *testing.T) {
	dir := t.TempDir()
	root, kept := dir+"/tree", dir+"/kept"
	write(t, kept, "kept")
	must(t, os.MkdirAll(root+"/real", 0o755), os.Mkdir(dir+"/victim", 0o755),
		os.Symlink(dir+"/victim", root+"/out"), os.Symlink("real", root+"/in"))
	for _, p := range []string{"out/x", "in/x", "../victim/x", "/x/y", "..", "", "real/..", "real/"} {
		if err := Object(t.Context(), kept, Target{Root: root, Path: p, Keep: func(*os.File, string) error { return nil }}); err == nil {
			t.Errorf("restored to %q", p)
		}
	}
	for _, d := range []string{"/victim", "/tree/real"} {
		if names, err := os.ReadDir(dir + d); err != nil || len(names) != 0 {
			t.Errorf("%s: %v, %v", d, names, err)
		}
	}
}

// What is mounted in a tree is no part of it.
func TestNothingIntoAMount_I7(t *testing.T) {
	dir := t.TempDir()
	root, kept := dir+"/tree", dir+"/kept"
	write(t, kept, "kept")
	must(t, os.MkdirAll(root+"/mount", 0o755))
	if err := unix.Mount("tmpfs", root+"/mount", "tmpfs", 0, "size=1m"); err != nil {
		t.Skip("needs root, to mount a tmpfs: ", err)
	}
	defer func() { must(t, unix.Unmount(root+"/mount", 0)) }()
	err := Object(t.Context(), kept, Target{Root: root, Path: "mount/f", Staging: dir})
	if names, _ := os.ReadDir(root + "/mount"); err == nil || len(names) != 0 {
		t.Errorf("restored %v: %v", names, err)
	}
}

// The owner of the target folder swaps each temporary name for a hard link of another file.
func TestSwappedNameGetsNoRights(t *testing.T) {
	dir := t.TempDir()
	root, kept, victim := dir+"/to", dir+"/kept", dir+"/victim"
	write(t, kept, strings.Repeat("kept", 1<<16))
	write(t, victim, "secret")
	must(t, os.Mkdir(root, 0o755), os.Chmod(kept, 0o777), os.Chmod(victim, 0o600))
	const enough = 50
	var swaps atomic.Int64
	var swapper sync.WaitGroup
	swapper.Go(func() {
		for swaps.Load() < enough {
			names, _ := filepath.Glob(root + "/" + signature.Beside + "*")
			for _, name := range names {
				if to := filepath.Join(dir, filepath.Base(name)); os.Link(victim, to) == nil && unix.Renameat2(unix.AT_FDCWD, name, unix.AT_FDCWD, to, unix.RENAME_EXCHANGE) == nil {
					swaps.Add(1)
				}
			}
		}
	})
	for swaps.Load() < enough {
		_ = Object(t.Context(), kept, Target{Root: root, Path: "f"}) // it may well fail
		_ = os.Remove(root + "/f")
	}
	swapper.Wait()
	if st, err := os.Stat(victim); err != nil || st.Mode() != 0o600 {
		t.Errorf("the other file: %v, %v", st, err)
	}
}

func TestDeepFolder(t *testing.T) {
	dir, deep := t.TempDir(), strings.Repeat("/d", 300)+"/file"
	write(t, dir+"/kept"+deep, "kept")
	must(t, Object(t.Context(), dir+"/kept", Target{Root: dir, Path: "copy"}))
	if got := text(t, dir+"/copy"+deep); got != "kept" {
		t.Errorf("the copy has %q", got)
	}
}
