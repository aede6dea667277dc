package monitor

import (
	"slices"
	"sync"

	"golang.org/x/sys/unix"
)

// A mark on a file system reports all of it: logs, databases, our own index. So a busy folder is muted if it is outside
// the tree, or Config.MayMute allows it. That is a mark which makes the kernel drop the events of its files (Linux 6.0).
//
// Only the rename of a folder, or a mount, can make such a folder of interest. Neither is muted. Both
// unmute all folders first and give a deep hint then, which finds what was dropped in between.

// muteAfter is the number of events from which a folder is busy.
const muteAfter = 16

// muting is the state of that.
type muting struct {
	heard map[string]int // events by folder; the reader's alone

	mu    sync.Mutex // orders muting against a change of the mounts
	muted int
}

// muteIfBusy counts the event of a file, and mutes its folder if that is busy and of no interest.
func (b *fanotify) muteIfBusy(l *lookup, ev *event) {
	m := &b.muting
	if ev.mask&^changes != 0 || len(ev.infos) == 0 || ev.infos[0].kind != unix.FAN_EVENT_INFO_TYPE_DFID_NAME {
		return
	}
	if m.heard == nil || len(m.heard) > maxKnown {
		m.heard = map[string]int{}
	}
	i := &ev.infos[0]
	if m.heard[i.handle]++; m.heard[i.handle]%muteAfter != 0 {
		return
	}
	if a := l.folder(i); a.state != found || slices.ContainsFunc(a.rels, b.mustHear) || a.truncated || l.unsure {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if now := *b.places.Load(); &now[0] == &l.places[0] && b.mute(l, i) == nil { // if it fails, we drop the events ourselves
		m.muted++
	}
}

func (b *fanotify) mustHear(folder string) bool { return b.mayMute == nil || !b.mayMute(folder) }

// mute marks a folder on the root's file system. The kernel frees the mark when it evicts the inode.
func (b *fanotify) mute(l *lookup, folder *info) error {
	if folder.fsid != l.places[0].fsid {
		return unix.EXDEV
	}
	fd, err := unix.OpenByHandleAt(l.at(0).fd, folder.fileHandle(), unix.O_PATH|unix.O_CLOEXEC)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	return b.mark(unix.FAN_MARK_ADD|unix.FAN_MARK_IGNORE_SURV|unix.FAN_MARK_EVICTABLE, changes|unix.FAN_EVENT_ON_CHILD, fd, ".")
}

// unmute removes the marks of all folders.
func (b *fanotify) unmute() {
	m := &b.muting
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.muted == 0 {
		return
	}
	if err := b.mark(unix.FAN_MARK_FLUSH, 0, unix.AT_FDCWD, ""); err != nil {
		b.log.Error("changes in a folder that was moved into the tree may be found by scans only", "err", err)
		return
	}
	m.muted = 0
}

// forgetPaths is called when any folder may have another path.
func (b *fanotify) forgetPaths(l *lookup) {
	l.forget()
	b.unmute()
}
