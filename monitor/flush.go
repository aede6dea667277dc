package monitor

import (
	"fmt"
	"os"
	"path/filepath"
	"sync"
)

// A flusher implements Flush by creating a sentinel in a watched folder. inotify reports
// events in order, so once the sentinel's event is read, all earlier ones have been.
type flusher struct {
	dir   string // "" if there is none
	inbox *inbox

	mu    sync.Mutex
	last  int
	waits map[string]chan struct{} // by the sentinel's name
}

const sentinelPrefix = ".clsync-mark."

// flush creates the next sentinel.
func (b *recursive) flush() (<-chan struct{}, bool) {
	f := &b.flusher
	if f.dir == "" || b.watcher == nil {
		return nil, false
	}
	c := make(chan struct{})
	f.mu.Lock()
	f.last++
	name := fmt.Sprintf("%s%d.%d", sentinelPrefix, os.Getpid(), f.last)
	path := filepath.Join(f.dir, name)
	if f.waits == nil {
		f.waits = make(map[string]chan struct{})
	}
	f.waits[name] = c
	f.mu.Unlock()
	// The sentinel is a folder, so that nothing planted in its place is followed or opened.
	if err := os.Mkdir(path, 0o700); err != nil {
		f.mu.Lock()
		delete(f.waits, name)
		f.mu.Unlock()
		return nil, false
	}
	if err := os.Remove(path); err != nil {
		b.log.Debug("mark stays behind", "path", path, "err", err)
	}
	return c, true
}

// made passes the waiter for the named sentinel on to the inbox.
func (f *flusher) made(name string) {
	f.mu.Lock()
	c := f.waits[name]
	delete(f.waits, name)
	f.mu.Unlock()
	if c != nil {
		f.inbox.flush(c)
	}
}
