//go:build linux

package monitor

import (
	"os"
	"testing"
	"time"

	"golang.org/x/sys/unix"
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
func TestEmptyOpenFileWaitsForItsContent(t *testing.T) {
	backends(t, func(t *testing.T, cfg Config) {
		cfg.contentWait = time.Hour
		r := start(t, cfg)
		for _, how := range []string{"created", "truncated"} {
			before := r.m.Stats().Events
			f, err := os.Create(cfg.Root + "/f")
			must(t, err)
			r.await("the event", func() bool { return r.m.Stats().Events > before })
			if time.Sleep(50 * time.Millisecond); r.covers("f") {
				t.Errorf("%s: hinted while it is empty", how)
			}
			_, err = f.WriteString("content")
			must(t, err)
			r.awaitHint("f")
			must(t, f.Close())
			r.fence()
			r.forget()
		}
	})
}

func TestOtherNewNamesDoNotWaitForContent(t *testing.T) {
	backends(t, func(t *testing.T, cfg Config) {
		cfg.contentWait = time.Hour
		r := start(t, cfg)
		put(t, cfg.Root+"/closed", "")
		r.awaitHint("closed")
		must(t, os.Symlink("closed", cfg.Root+"/symlink"))
		r.awaitHint("symlink")
		must(t, os.Link(cfg.Root+"/closed", cfg.Root+"/link"))
		r.awaitHint("link")
		must(t, unix.Mkfifo(cfg.Root+"/fifo", 0o600))
		r.awaitHint("fifo")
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
