package monitor

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"strconv"
	"sync"

	"golang.org/x/sys/unix"
)

// A watcher watches single folders, here through inotify.
//
// A write through a shared memory map or by asynchronous I/O makes no event of its own: that a
// file was written to is also told when its last writer closes it.
type watcher struct {
	queue *eventQueue

	mu         sync.Mutex
	folders    map[int32]*folder // by watch descriptor
	flushWatch int32             // the watch descriptor of the flusher's folder; 0: none

	// The old name of the latest rename, and the number that its two events share. Only read uses them.
	movedFrom string
	cookie    uint32
}

const (
	names    = unix.IN_CREATE | unix.IN_DELETE | unix.IN_MOVED_FROM | unix.IN_MOVED_TO
	contents = unix.IN_MODIFY | unix.IN_CLOSE_WRITE | unix.IN_ATTRIB
	self     = unix.IN_DELETE_SELF | unix.IN_MOVE_SELF
	// IN_EXCL_UNLINK: a write to an unlinked file changes nothing in the tree.
	watched = names | contents | unix.IN_ONLYDIR | unix.IN_EXCL_UNLINK
)

func openWatcher() (*watcher, error) {
	fd, err := unix.InotifyInit1(unix.IN_CLOEXEC | unix.IN_NONBLOCK)
	if err != nil {
		return nil, fmt.Errorf("inotify: %w", err)
	}
	queue, err := newEventQueue(fd)
	if err != nil {
		return nil, fmt.Errorf("inotify: %w", err)
	}
	return &watcher{queue: queue, folders: make(map[int32]*folder)}, nil
}

// add watches the opened folder as f. If it does so already nothing changes, and no event is
// lost.
func (w *watcher) add(f *folder, dir openedFolder, _ string) error {
	mask := uint32(watched)
	if f.up == nil { // the root has no watched parent to report its removal
		mask |= self
	}
	w.mu.Lock() // an event may come before the number is known
	defer w.mu.Unlock()
	// By its descriptor: whatever has taken its path meanwhile is another folder.
	wd, err := w.addWatch("/proc/self/fd/"+strconv.Itoa(dir.fd), mask)
	if err != nil {
		return fmt.Errorf("watch folder: %w", err)
	}
	if w.folders[f.wd] == f { // the kernel has dropped that one
		delete(w.folders, f.wd)
	}
	f.wd = int32(wd)
	w.folders[f.wd] = f
	return nil
}

func (w *watcher) addWatch(path string, mask uint32) (wd int, err error) {
	err = w.queue.control(func(fd int) (err error) {
		wd, err = unix.InotifyAddWatch(fd, path, mask)
		return err
	})
	return wd, err
}

// remove takes off the watch of f.
func (w *watcher) remove(f *folder, _ string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.folders[f.wd] != f {
		return // the kernel took it off, with the folder
	}
	delete(w.folders, f.wd)
	_ = w.queue.control(func(fd int) error { // fails if the kernel has just removed the watch itself
		_, err := unix.InotifyRmWatch(fd, uint32(f.wd))
		return err
	})
}

// watchFlushDir watches dir for the flusher's sentinels.
func (w *watcher) watchFlushDir(dir string) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	wd, err := w.addWatch(dir, unix.IN_CREATE|unix.IN_ONLYDIR)
	w.flushWatch = int32(wd)
	return err
}

// read hands what happens to b until the watcher is closed.
func (w *watcher) read(b *recursive) error {
	buf := make([]byte, 64<<10)
	for {
		n, err := w.queue.read(buf)
		if errors.Is(err, os.ErrClosed) {
			return nil
		}
		if err != nil {
			return fmt.Errorf("read inotify: %w", err)
		}
		b.sink.pending.together(func() { w.handleEvents(b, buf[:n]) })
	}
}

// handleEvents goes through structs inotify_event of inotify(7).
func (w *watcher) handleEvents(b *recursive, rest []byte) {
	for len(rest) >= unix.SizeofInotifyEvent {
		wd, mask, cookie := int32(binary.NativeEndian.Uint32(rest)), binary.NativeEndian.Uint32(rest[4:]), binary.NativeEndian.Uint32(rest[8:])
		end := unix.SizeofInotifyEvent + int(binary.NativeEndian.Uint32(rest[12:]))
		name, _, _ := bytes.Cut(rest[unix.SizeofInotifyEvent:end], []byte{0})
		rest = rest[end:]
		w.handleEvent(b, wd, mask, cookie, string(name))
	}
}

// handleEvent passes one event on to b.
func (w *watcher) handleEvent(b *recursive, wd int32, mask, cookie uint32, name string) {
	if mask&unix.IN_Q_OVERFLOW != 0 {
		b.lost()
		return
	}
	w.mu.Lock()
	f, flushWatch := w.folders[wd], w.flushWatch
	if mask&unix.IN_IGNORED != 0 {
		delete(w.folders, wd)
	}
	w.mu.Unlock()
	switch {
	case f == nil:
		if wd == flushWatch && name != "" {
			b.flusher.made(name)
		}
	case mask&(unix.IN_IGNORED|unix.IN_UNMOUNT|self) != 0: // it is not watched any more, or not for long
		b.named(f.path(), true, 0)
	case mask&unix.IN_MOVED_FROM != 0:
		w.movedFrom, w.cookie = join(f.path(), name), cookie
		b.named(w.movedFrom, mask&unix.IN_ISDIR != 0, moved)
	case mask&unix.IN_MOVED_TO != 0:
		to := join(f.path(), name)
		if b.named(to, mask&unix.IN_ISDIR != 0, moved); cookie == w.cookie && mask&unix.IN_ISDIR == 0 {
			b.sink.renamed(w.movedFrom, to)
		}
	case mask&unix.IN_DELETE != 0:
		b.named(join(f.path(), name), mask&unix.IN_ISDIR != 0, unlinked)
	case mask&unix.IN_CREATE != 0 && mask&unix.IN_ISDIR != 0:
		b.named(join(f.path(), name), true, 0)
	case mask&unix.IN_CREATE != 0:
		b.named(join(f.path(), name), false, created|written)
	case mask&unix.IN_MODIFY != 0:
		b.changed(join(f.path(), name), written)
	default:
		b.changed(join(f.path(), name), 0)
	}
}

// close ends read and takes off all watches.
func (w *watcher) close() error { return w.queue.close() }
