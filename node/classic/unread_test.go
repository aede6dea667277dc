//go:build linux

package classic

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/monitor"
	"github.com/clsync/clsync/node/classic/handler"
)

// starving is a context at whose first use this process can open no more files. So a walk gets as far as its first folder.
type starving struct {
	context.Context
	limit unix.Rlimit
}

func (s starving) Err() error { return unix.Setrlimit(unix.RLIMIT_NOFILE, &s.limit) }

func starve(t *testing.T, f func(context.Context)) {
	t.Helper()
	var was unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_NOFILE, &was); err != nil {
		t.Fatal(err)
	}
	defer unix.Setrlimit(unix.RLIMIT_NOFILE, &was)
	f(starving{context.Background(), unix.Rlimit{Max: was.Max}})
}

// No further event comes for a change that could not be inspected.
func TestShortageLosesNoChange(t *testing.T) {
	dir := t.TempDir()
	put(t, dir, map[string]string{"new/d/f": "x"})
	l := inspectorOf(t, dir, Simple)
	isFile := func(f found) bool { return f.Path == "new/d/f" }
	starve(t, func(ctx context.Context) {
		if got, _, err := l.inspectHints(ctx, []monitor.Hint{{Path: "new", Deep: true}}); err != nil || slices.ContainsFunc(got, isFile) {
			t.Fatalf("found %v, %v", got, err)
		}
	})
	w := newWatcher(&Program{log: l.log}, l)
	w.start(t.Context(), false)
	defer w.stop()
	select {
	case got := <-w.results:
		if !slices.ContainsFunc(got.found, isFile) {
			t.Errorf("told %v", got.found)
		}
	case <-time.After(20 * time.Second):
		t.Fatal("nothing is told")
	}
}

// A listing that could not read a folder tells of no deletion, and the next one tells of the real ones.
func TestShortageDeletesNothing(t *testing.T) {
	dir := t.TempDir()
	put(t, dir, map[string]string{"d/stays": "x", "d/goes": "x"})
	l := inspectorOf(t, dir, Simple)
	if err := errors.Join(l.listAll(t.Context()).err, os.Remove(filepath.Join(dir, "d/goes"))); err != nil {
		t.Fatal(err)
	}
	starve(t, func(ctx context.Context) {
		if got := l.listAll(ctx); got.err == nil {
			t.Errorf("it has found %v", got.found)
		}
	})
	deleted := slices.DeleteFunc(l.listAll(t.Context()).found, func(f found) bool { return !f.Deleted })
	if len(deleted) != 1 || deleted[0].Path != "d/goes" {
		t.Errorf("deleted: %v", deleted)
	}
}

func TestUnreadableFolderIsNotDeleted(t *testing.T) {
	dir := t.TempDir()
	put(t, dir, map[string]string{"d/e/f": "x"})
	l := inspectorOf(t, dir, Simple)
	if err := errors.Join(l.listAll(t.Context()).err, os.Chmod(dir+"/d", 0)); err != nil {
		t.Fatal(err)
	}
	defer os.Chmod(dir+"/d", 0o755)
	// Root may read anything. This takes that from one thread, which ends with the test since it stays locked.
	runtime.LockOSThread()
	if err := unix.Capset(&unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}, &new([2]unix.CapUserData)[0]); err != nil {
		t.Fatal(err)
	}
	got := l.listAll(t.Context())
	if got.err != nil || slices.ContainsFunc(got.found, func(f found) bool { return f.Deleted || f.Path == "d/e" }) {
		t.Errorf("found %v, %v", got.found, got.err)
	}
}

func TestHandlerThatCannotStartHasFailed(t *testing.T) {
	starve(t, func(ctx context.Context) {
		if err := ctx.Err(); err != nil {
			t.Fatal(err)
		}
		code, err := handler.Runner{UID: -1, GID: -1}.Run(t.Context(), handler.Command{Program: "/bin/true"})
		if code != rsyncVanished || ignored(&Config{Mode: RsyncDirect}, code, err) {
			t.Errorf("code %d, %v counts as success, or is not the code that rsync uses too", code, err)
		}
	})
}
