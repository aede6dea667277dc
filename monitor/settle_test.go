//go:build linux

package monitor

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/signature"
)

// Hints wait for the rest of a change only while there may be one.
func TestACloseEndsAChange(t *testing.T) {
	needRoot(t, "for fanotify")
	root := fileSystem(t)
	r := start(t, Config{Root: root, Backend: Fanotify})
	ended := &r.m.sink.pending.ended
	f, err := os.Create(root + "/f")
	must(t, err)
	r.awaitHint("f")
	if ended.Load() {
		t.Error("the change has ended while the file is open")
	}
	must(t, f.Close())
	r.await("the close ends it", ended.Load)
	must(t, os.Remove(root+"/f"))
	r.await("a new file may follow a deletion", func() bool { return !ended.Load() })
}

// As in: program >file
func TestNewOrEmptiedFileWaitsForItsClose(t *testing.T) {
	backends(t, func(t *testing.T, cfg Config) {
		cfg.closeWait = time.Hour
		r := start(t, cfg)
		for _, how := range []string{"created", "truncated"} {
			before := r.m.Stats().Events
			f, err := os.Create(cfg.Root + "/f")
			must(t, err)
			r.await("the event", func() bool { return r.m.Stats().Events > before })
			if how == "created" { // a truncation shows only to a monitor that is quick enough
				_, err = f.WriteString("content")
				must(t, err)
			}
			// No event tells that a hint is held back. The pause gives a wrong one time to come; a slow machine can only miss that.
			if time.Sleep(20 * time.Millisecond); r.covers("f") {
				t.Errorf("%s: hinted while it is open", how)
			}
			must(t, f.Close())
			r.awaitHint("f")
			r.fence()
			r.forget()
		}
	})
}

func TestOtherChangesWaitForNoClose(t *testing.T) {
	backends(t, func(t *testing.T, cfg Config) {
		cfg.closeWait = time.Hour
		r := start(t, cfg)
		put(t, cfg.Root+"/closed", "")
		r.awaitHint("closed")
		must(t, os.Symlink("closed", cfg.Root+"/symlink"))
		r.awaitHint("symlink")
		must(t, os.Link(cfg.Root+"/closed", cfg.Root+"/link"))
		r.awaitHint("link")
		must(t, unix.Mkfifo(cfg.Root+"/fifo", 0o600))
		r.awaitHint("fifo")
		put(t, cfg.Root+"/log", "line\n")
		r.fence()
		r.forget()
		log, err := os.OpenFile(cfg.Root+"/log", os.O_WRONLY|os.O_APPEND, 0)
		must(t, err)
		defer log.Close()
		_, err = log.WriteString("line\n")
		must(t, err)
		r.awaitHint("log")
	})
}

func TestFileThatStaysEmptyAndOpenIsHinted(t *testing.T) {
	backends(t, func(t *testing.T, cfg Config) {
		r := start(t, cfg)
		f, err := os.Create(cfg.Root + "/lock")
		must(t, err)
		defer f.Close()
		r.awaitHint("lock")
	})
}

// unarmed returns a monitor that does not run yet. It has heard of the new folder d, and of the file f that was moved into it.
func unarmed(t *testing.T, cfg Config) *Monitor {
	cfg.Root, cfg.Backend = t.TempDir(), Fsnotify
	put(t, cfg.Root+"/f", "")
	m := open(t, cfg)
	for i := range 300 { // they take a while to watch
		must(t, os.MkdirAll(fmt.Sprint(cfg.Root, "/d/", i), 0o755))
	}
	must(t, os.Rename(cfg.Root+"/f", cfg.Root+"/d/f"))
	(&reader{t: t, m: m}).await("both events", func() bool { return m.Stats().Events == 2 })
	return m
}

func TestChangesDoNotOvertakeANewFolder(t *testing.T) {
	m := unarmed(t, Config{armWait: time.Hour})
	hints, done := make(chan []Hint), make(chan error, 1)
	go func() { done <- m.Run(t.Context(), hints) }()
	if batch := <-hints; !slices.Contains(batch, Hint{Path: "d", Deep: true}) {
		t.Errorf("the first hints are %+v", batch)
	}
	must(t, errors.Join(m.Close(), <-done))
}

// A tree of any size may be moved in. Here the arming never even begins.
func TestTheWaitForNewFoldersEnds(t *testing.T) {
	m := unarmed(t, Config{})
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	m.awaitArming(ctx)
	must(t, ctx.Err())
}

// On a busy machine the reader of events may lose the processor between the two names of a rename. The old one
// alone would be recorded as replaced, and its content sent again for the new one.
func TestBothNamesOfARenameComeTogether(t *testing.T) {
	needRoot(t, "for fanotify") // inotify may be read between its two events
	root := fileSystem(t)
	put(t, root+"/old", "")
	m := open(t, Config{Root: root, Backend: Fanotify, Ignored: func(p signature.Path) bool {
		if p == "new" {
			// This is the stall. No event tells that hints are held back, so it only gives wrong ones time to come.
			// Correct code passes however long or short it lasts.
			time.Sleep(20 * time.Millisecond)
		}
		return false
	}})
	must(t, os.Rename(root+"/old", root+"/new"))
	hints, done := make(chan []Hint), make(chan error, 1)
	go func() { done <- m.Run(t.Context(), hints) }()
	if batch := <-hints; !slices.ContainsFunc(batch, func(h Hint) bool { return h.Path == "new" }) {
		t.Errorf("the first hints are %+v", batch)
	}
	must(t, errors.Join(m.Close(), <-done))
}
