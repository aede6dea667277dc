package root

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/inspect"
)

// marked makes a root that a guard has taken, with a file in it.
func marked(t *testing.T) (*guard, string) {
	t.Helper()
	dir := t.TempDir()
	g := newGuard(dir, inspect.RootConfig{})
	do(t, os.WriteFile(filepath.Join(dir, "index.html"), []byte("site\n"), 0o644), g.Check())
	if !g.once(func(r *inspect.Root) { do(t, writeWatermark(r, 7, time.Time{})) }) {
		t.Fatal("the root has gone")
	}
	g.expectWatermark(7, 9)
	return g, dir
}

func do(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

// long has the marker been gone for that long.
func long(g *guard, d time.Duration) { g.reclaimer.unmarkedSince = g.reclaimer.unmarkedSince.Add(-d) }

// TestReclaim_I6 does to a root what people do to all that is in it.
func TestReclaim_I6(t *testing.T) {
	g, dir := marked(t)
	private := filepath.Join(dir, signature.Private)
	staged := filepath.Join(private, "staging", "theirs")
	for name, change := range map[string]func() error{
		"chmod":  func() error { return os.Chmod(private, 0o755) },
		"setgid": func() error { return os.Chmod(private, 0o700|os.ModeSetgid) },
		"chown":  func() error { return errors.Join(os.Chown(private, 33, 33), os.Chown(private+"/staging", 33, 33)) },
	} {
		if name == "chown" && os.Geteuid() != 0 {
			continue
		}
		do(t, os.MkdirAll(staged, 0o777), change(), g.Check())
		info, err := os.Stat(private)
		do(t, err)
		if _, err := os.Stat(staged); info.Mode() != 0o700|os.ModeDir || !os.IsNotExist(err) {
			t.Errorf("after %s: mode %v; what was staged: %v", name, info.Mode(), err)
		}
	}

	stopped := func(why string) {
		t.Helper()
		if err := g.Check(); !errors.Is(err, errUnmarked) || !strings.Contains(err.Error(), why) {
			t.Errorf("%v; want %q", err, why)
		}
	}
	ours := func() {
		t.Helper()
		want, _ := g.Marker()
		do(t, g.Check())
		r, err := inspect.OpenRoot(dir, inspect.RootConfig{})
		do(t, err)
		defer r.Close()
		id, err := r.Identity()
		do(t, err)
		if w, err := readWatermark(r); id.Marker != want || w.Generation != 7 || err != nil {
			t.Errorf("marker %q, want %q; watermark %d: %v", id.Marker, want, w.Generation, err)
		}
	}
	do(t, os.RemoveAll(private)) // rsync --delete
	stopped("in a few seconds")
	long(g, reclaimAfter)
	ours()
	do(t, os.Remove(private+"/tree"), os.Remove(private+"/"+watermarkName)) // find -type f -delete
	stopped("in a few seconds")
	long(g, reclaimAfter)
	ours()
	do(t, os.Remove(private+"/"+watermarkName))
	ours()

	// Emptied: only a person can say that it is meant. What comes there soon is a
	// deployment; what comes later is not.
	do(t, os.RemoveAll(private), os.Remove(dir+"/index.html"), os.Mkdir(dir+"/lost+found", 0o700))
	stopped("clsync accept")
	long(g, reclaimAfter)
	stopped("clsync accept")
	do(t, g.Accept())
	ours()
	do(t, os.RemoveAll(private))
	stopped("clsync accept")
	long(g, emptyFor)
	stopped("clsync accept")
	do(t, os.WriteFile(dir+"/stray", nil, 0o644))
	stopped("clsync accept")
	do(t, g.Accept())
	ours()
	if err := g.Accept(); err == nil {
		t.Error("a tree that runs was accepted")
	}
}

// Work on the disk is told if the file system ignores case. Here the probe takes a second folder for that.
func TestWorkIsToldOfFolding_I2(t *testing.T) {
	for _, folds := range []bool{false, true} {
		dir := t.TempDir()
		if folds {
			do(t, os.Mkdir(filepath.Join(dir, strings.ToUpper(signature.Private)), 0o700))
		}
		g := newGuard(dir, inspect.RootConfig{})
		do(t, g.Check(), g.Check()) // the second does not probe
		var told, probed inspect.Folding
		if !g.once(func(r *inspect.Root) { told, probed = r.Config().Folding, r.ProbeFolding() }) || told != probed || folds && told == 0 {
			t.Errorf("work is told %d, and the probe says %d", told, probed)
		}
	}
}

// rm -r leaves a mount point standing, and the root is emptied all the same.
func TestEmptiedAroundAMount_I6(t *testing.T) {
	g, dir := marked(t)
	do(t, os.Mkdir(dir+"/mounted", 0o755))
	if err := unix.Mount("tmpfs", dir+"/mounted", "tmpfs", 0, "size=1m"); err != nil {
		t.Skipf("needs to mount: %v", err)
	}
	defer func() { do(t, unix.Unmount(dir+"/mounted", unix.MNT_DETACH)) }()
	do(t, os.RemoveAll(filepath.Join(dir, signature.Private)), os.Remove(dir+"/index.html"))
	for range 2 {
		if err := g.Check(); !errors.Is(err, errUnmarked) || !strings.Contains(err.Error(), "it was emptied") {
			t.Errorf("got %v", err)
		}
		long(g, reclaimAfter)
	}
}

// TestReclaimAnother_I6: another folder at the path of the tree is never taken by itself.
// One with something in it can be accepted.
func TestReclaimAnother_I6(t *testing.T) {
	g, dir := marked(t)
	do(t, os.Rename(dir, dir+".old"), os.Mkdir(dir, 0o755))
	for range 2 {
		if err := g.Check(); !errors.Is(err, errUnmarked) || strings.Contains(err.Error(), "clsync accept") {
			t.Errorf("a new disk: %v", err)
		}
		if g.Accept() == nil {
			t.Error("a new, empty disk was accepted: all would be deleted")
		}
		long(g, reclaimAfter)
	}
	do(t, os.WriteFile(dir+"/index.html", []byte("new site\n"), 0o644))
	if err := g.Check(); !errors.Is(err, errUnmarked) || !strings.Contains(err.Error(), "clsync accept") {
		t.Errorf("another folder: %v", err)
	}
	do(t, g.Accept(), g.Check())
}

// TestTraceFollows: a root that is put back to before it was marked is not the folder that
// has lost its marker since.
func TestTraceFollows_I6(t *testing.T) {
	was := inspect.RootTrace{Dev: 1, Ino: 2, Mount: 3, FS: 4, Born: 5, Changed: 100, PrivateIno: 6, PrivateBorn: 7}
	for name, tt := range map[string]struct {
		change func(*inspect.RootTrace)
		want   bool
	}{
		"deleted since":       {func(n *inspect.RootTrace) { n.PrivateIno, n.PrivateBorn, n.Changed = 0, 0, 101 }, true},
		"put back":            {func(n *inspect.RootTrace) { n.PrivateIno, n.PrivateBorn, n.Changed = 0, 0, 99 }, false},
		"its marker deleted":  {func(n *inspect.RootTrace) {}, true},
		"mounted again":       {func(n *inspect.RootTrace) { n.Dev, n.Mount = 8, 9 }, true},
		"another file system": {func(n *inspect.RootTrace) { n.Dev, n.Mount, n.FS = 8, 9, 10 }, false},
		"no name, again":      {func(n *inspect.RootTrace) { n.Mount, n.FS = 9, 0 }, false},
		"another folder":      {func(n *inspect.RootTrace) { n.Ino = 9 }, false},
		"made anew":           {func(n *inspect.RootTrace) { n.Born = 9 }, false},
	} {
		now := was
		tt.change(&now)
		if got := now.Follows(was); got != tt.want {
			t.Errorf("%s: %v", name, got)
		}
	}
}
