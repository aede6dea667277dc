//go:build !linux

package monitor

import (
	"errors"
	"fmt"
	"path/filepath"

	"github.com/fsnotify/fsnotify"
)

// A watcher watches single folders, here through fsnotify, which goes by their paths and does
// not tell whether a name is that of a folder.
type watcher struct{ notify *fsnotify.Watcher }

func openWatcher() (*watcher, error) {
	n, err := fsnotify.NewWatcher()
	if err != nil {
		return nil, fmt.Errorf("fsnotify: %w", err)
	}
	return &watcher{n}, nil
}

// add watches the opened folder as f, which is at path.
func (w *watcher) add(f *folder, dir openedFolder, path string) error {
	if f.watched { // the watch may be on another folder that had this path
		w.remove(f, path)
	}
	if err := w.notify.Add(path); err != nil {
		return fmt.Errorf("watch folder: %w", err)
	}
	if now, err := statFolder(path, ""); err != nil || now != dir.id {
		w.remove(f, path)
		return errMoved
	}
	return nil
}

// remove takes off the watch of f. It fails where that went with the folder.
func (w *watcher) remove(_ *folder, path string) { _ = w.notify.Remove(path) }

// watchFlushDir fails here: Flush needs ordered events.
func (*watcher) watchFlushDir(string) error { return errors.ErrUnsupported }

// read hands what happens to b until the watcher is closed. While nobody takes its events,
// fsnotify may keep a lock that adding a watch needs.
func (w *watcher) read(b *recursive) error {
	events, errs := w.notify.Events, w.notify.Errors
	for events != nil || errs != nil {
		select {
		case ev, ok := <-events:
			if !ok {
				events = nil
				continue
			}
			rel, ok := beneath(b.root, filepath.Clean(ev.Name))
			switch {
			case !ok:
			case ev.Op&(fsnotify.Create|fsnotify.Remove|fsnotify.Rename) != 0:
				b.named(rel, true, 0)
			default:
				b.changed(rel, 0)
			}
		case err, ok := <-errs:
			if !ok {
				errs = nil
				continue
			}
			if !errors.Is(err, fsnotify.ErrEventOverflow) {
				b.log.Warn("watcher", "err", err)
			}
			b.lost()
		}
	}
	return nil
}

func (w *watcher) close() error { return w.notify.Close() }

// settle waits for nothing on these systems.
func settle() {}

// sizeOfFile is never asked on these systems: no event counts as written.
func sizeOfFile(_, _ string) (int64, bool) { return 0, false }
