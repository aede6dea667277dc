package monitor

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/clock"
)

// fanotify is the backend that watches whole file systems: that of the root and those
// mounted beneath it. It costs nothing to arm and sees every name, however deep. Events
// outside the tree are dropped once their folder is resolved.
//
// A folder that cannot be resolved any more (ESTALE) was deleted, and its event is dropped. That is
// safe: the deletion, or an earlier rename, made an event in the parent, which gives a deep hint.
// The same holds for a deleted parent, up to the root, whose removal the caller must notice. This
// is why removals and renames of folders are hinted even if our own apply made them.
type fanotify struct {
	root     string
	self     func(pid int) bool
	selves   map[int]bool // what self has said during one read
	mayMute  func(folder string) bool
	pace     time.Duration
	log      *slog.Logger
	sink     *sink
	counters *counters

	queue  *eventQueue
	mask   uint64
	id     placeID
	mounts *mounts
	places atomic.Pointer[[]place] // written by followMounts, read by read
	polled []string                // mounts that cannot be marked
	lost   atomic.Bool             // an event could not be resolved since the last tick
	muting muting

	backoff backoff // the reader's alone
}

// A placeID tells one root from another that took its path.
type placeID struct {
	fsid [2]int32
	ino  uint64
}

const (
	changes = unix.FAN_MODIFY | unix.FAN_CLOSE_WRITE | unix.FAN_ATTRIB | unix.FAN_CREATE | unix.FAN_DELETE
	moves   = unix.FAN_MOVED_FROM | unix.FAN_MOVED_TO // before Linux 5.17 for FAN_RENAME
	naming  = unix.FAN_CREATE | unix.FAN_DELETE | unix.FAN_RENAME | moves
	leaving = unix.FAN_DELETE | unix.FAN_RENAME | moves
)

func openFanotify(cfg Config, s *sink, c *counters) (backend, error) {
	b := &fanotify{root: cfg.Root, self: cfg.Self, selves: map[int]bool{}, mayMute: cfg.MayMute, pace: cfg.PollUnwatched, log: cfg.Logger, sink: s, counters: c}
	b.backoff = backoff{least: gatherFor, most: cfg.Gather / 2}
	if err := b.open(cfg); err != nil {
		return nil, fmt.Errorf("fanotify: %w", err)
	}
	return b, nil
}

func (b *fanotify) open(cfg Config) (err error) {
	flags := uint(unix.FAN_CLASS_NOTIF | unix.FAN_CLOEXEC | unix.FAN_NONBLOCK | unix.FAN_UNLIMITED_MARKS)
	if !cfg.smallQueue {
		flags |= unix.FAN_UNLIMITED_QUEUE
	}
	fd, err := unix.FanotifyInit(flags|unix.FAN_REPORT_DFID_NAME_TARGET, unix.O_RDONLY)
	if errors.Is(err, unix.EINVAL) { // before Linux 5.17
		fd, err = unix.FanotifyInit(flags|unix.FAN_REPORT_DFID_NAME, unix.O_RDONLY)
	}
	if err != nil {
		return fmt.Errorf("init: %w", err)
	}
	if b.queue, err = newEventQueue(fd); err != nil {
		return err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, b.close())
		}
	}()
	if b.id, err = b.chooseMask(); err != nil {
		return err
	}
	if b.mounts, err = openMounts(b.root, cfg.OneFileSystem); err != nil {
		return err
	}
	b.survey()
	return b.check()
}

// chooseMask marks the root's file system, with renames as one event if the kernel
// has that.
func (b *fanotify) chooseMask() (placeID, error) {
	fd, id, err := openRoot(b.root)
	if err != nil {
		return id, err
	}
	defer unix.Close(fd)
	b.mask = changes | unix.FAN_RENAME | unix.FAN_ONDIR
	err = b.markFileSystem(fd)
	if errors.Is(err, unix.EINVAL) {
		b.mask = changes | moves | unix.FAN_ONDIR
		err = b.markFileSystem(fd)
	}
	if err != nil {
		return id, fmt.Errorf("mark the file system of %s: %w", signature.Quote(b.root), err)
	}
	return id, nil
}

func openRoot(root string) (fd int, id placeID, err error) {
	fd, fsid, err := openPlace(root)
	if err != nil {
		return -1, id, err
	}
	var st unix.Stat_t
	if err := unix.Fstat(fd, &st); err != nil {
		_ = unix.Close(fd)
		return -1, id, fmt.Errorf("stat %s: %w", signature.Quote(root), err)
	}
	return fd, placeID{fsid, st.Ino}, nil
}

func (b *fanotify) markFileSystem(fd int) error {
	return b.mark(unix.FAN_MARK_ADD|unix.FAN_MARK_FILESYSTEM, b.mask, fd, "")
}

func (b *fanotify) mark(flags uint, mask uint64, fd int, name string) error {
	return b.queue.control(func(group int) error { return unix.FanotifyMark(group, flags, mask, fd, name) })
}

// check proves that this process may resolve handles: that takes a privilege of
// its own, and procfs.
func (b *fanotify) check() error {
	h, _, err := unix.NameToHandleAt(unix.AT_FDCWD, b.root, 0)
	if err != nil {
		return fmt.Errorf("handle of %s: %w", signature.Quote(b.root), err)
	}
	l := newLookup(*b.places.Load())
	defer l.close()
	root := l.at(0)
	if root.fd < 0 {
		return fmt.Errorf("%s moved meanwhile", signature.Quote(b.root))
	}
	fd, err := unix.OpenByHandleAt(root.fd, h, unix.O_PATH|unix.O_CLOEXEC)
	if err != nil {
		return fmt.Errorf("resolve a handle: %w", err)
	}
	defer unix.Close(fd)
	if path, _, err := fdPath(fd); err != nil || path != root.real {
		return fmt.Errorf("resolve a handle: %s for %s (%v)", signature.Quote(path), signature.Quote(root.real), err)
	}
	return nil
}

// run reads events and follows mounts until ctx ends.
func (b *fanotify) run(ctx context.Context) error {
	if err := b.queue.setDeadline(time.Time{}); err != nil {
		return fmt.Errorf("read fanotify: %w", err)
	}
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	var mountErr error
	wg.Go(func() {
		<-ctx.Done()
		_ = b.queue.setDeadline(time.Unix(1, 0)) // fails only on a closed file, which ends the read as well
	})
	wg.Go(func() {
		mountErr = b.followMounts(ctx)
		cancel()
	})
	err := b.read(ctx)
	cancel()
	wg.Wait()
	if errors.Is(err, os.ErrDeadlineExceeded) {
		err = nil
	}
	return errors.Join(err, mountErr)
}

func (b *fanotify) read(ctx context.Context) error {
	buf := make([]byte, 256<<10)
	var l *lookup
	var of *[]place
	for {
		b.sink.pending.rest(func(d time.Duration) { b.queue.sleep(ctx, d, nil) }) // unlike inotify's, this queue has no limit
		n, err := b.queue.read(buf)
		if err != nil {
			return fmt.Errorf("read fanotify: %w", err)
		}
		if places := b.places.Load(); places != of {
			l, of = newLookup(*places), places
		}
		before := b.sink.pending.added.Load()
		var last uint64
		b.sink.pending.together(func() {
			err = parseEvents(buf[:n], func(ev *event) { last = ev.mask; b.handleEvent(l, ev) })
		})
		l.close()
		clear(b.selves)
		if err != nil { // the rest of the batch is lost with it
			b.log.Error("events lost", "err", err)
			b.forgetPaths(l)
			b.overflow()
		}
		if b.sink.pending.added.Load() == before {
			b.pause(ctx, n > len(buf)/2)
			continue
		}
		b.backoff.reset()
		b.sink.pending.ended.Store(last&(unix.FAN_CLOSE_WRITE|unix.FAN_RENAME) != 0)
	}
}

// pause follows a read that had nothing of interest. More of the kind is likely to come: our own apply, or work outside
// the tree. If much has come, a long pause would let the kernel's queue grow without bound.
func (b *fanotify) pause(ctx context.Context, much bool) {
	d := b.backoff.next(clock.Now())
	if much {
		d = b.backoff.least
	}
	if b.queue.sleep(ctx, d, b.sink.pending.hurry) {
		b.backoff.reset()
	}
}

func (b *fanotify) overflow() {
	b.counters.overflows.Add(1)
	b.sink.hint("", deep|overflow)
}

// handleEvent hints the paths that an event names. It drops events that our own apply caused.
func (b *fanotify) handleEvent(l *lookup, ev *event) {
	b.counters.events.Add(1)
	if ev.mask&unix.FAN_Q_OVERFLOW != 0 {
		b.forgetPaths(l)
		b.overflow()
		return
	}
	folder := ev.mask&unix.FAN_ONDIR != 0
	if folder && ev.mask&(unix.FAN_RENAME|moves) != 0 {
		b.forgetPaths(l)
	}
	b.muteIfBusy(l, ev)
	// pid is 0 for a writer outside our pid namespace: never us.
	if ev.pid != 0 && b.isSelf(ev.pid) && !(folder && ev.mask&leaving != 0 && !b.fromPrivate(l, ev)) {
		return
	}
	var m hintFlags
	if folder && ev.mask&naming != 0 {
		m = deep
	}
	if ev.mask&(unix.FAN_RENAME|moves) != 0 {
		m |= moved
	}
	if ev.mask&unix.FAN_DELETE != 0 {
		m |= unlinked
	}
	if !folder && ev.mask&(unix.FAN_CREATE|unix.FAN_MODIFY) != 0 && ev.mask&unix.FAN_CLOSE_WRITE == 0 {
		m |= written
	}
	if ev.mask&unix.FAN_CREATE != 0 {
		m |= created
	}
	var from string
	for n := range ev.infos {
		i := &ev.infos[n]
		if i.kind == unix.FAN_EVENT_INFO_TYPE_FID {
			if len(ev.infos) == 1 {
				b.hintObject(l.object(i), ev.mask)
			}
			continue
		}
		a := l.folder(i)
		switch b.hint(a, i.name, m, ev.mask&naming != 0); {
		case len(a.rels) == 0:
		case i.kind == unix.FAN_EVENT_INFO_TYPE_OLD_DFID_NAME:
			from = join(a.rels[0], i.name)
		case i.kind == unix.FAN_EVENT_INFO_TYPE_NEW_DFID_NAME:
			b.sink.renamed(from, join(a.rels[0], i.name))
		}
	}
}

// isSelf asks self once for each process in a read, because the answer may take several files of /proc.
func (b *fanotify) isSelf(pid int) bool {
	is, known := b.selves[pid]
	if !known {
		is = b.self(pid)
		b.selves[pid] = is
	}
	return is
}

// fromPrivate tells whether a rename moves a folder out of our private folder. Nobody else
// can have changed anything in it, so no dropped event depends on this one.
func (b *fanotify) fromPrivate(l *lookup, ev *event) bool {
	for n := range ev.infos {
		if i := &ev.infos[n]; i.kind == unix.FAN_EVENT_INFO_TYPE_OLD_DFID_NAME {
			a := l.folder(i)
			return len(a.rels) > 0 && !slices.ContainsFunc(a.rels, func(rel string) bool { return !private(join(rel, i.name)) })
		}
	}
	return false
}

func (b *fanotify) hint(a answer, name string, m hintFlags, named bool) {
	if a.state == lost {
		b.unresolved()
	}
	for _, rel := range a.rels {
		switch {
		case a.truncated:
			b.sink.hint(rel, deep)
		case name == "" || name == ".":
			b.sink.hint(rel, m)
		case named:
			b.sink.named(join(rel, name), m)
		default:
			b.sink.hint(join(rel, name), m)
		}
	}
}

// hintObject hints an object that came without its folder. If it has no name either, it
// counts as unresolved only if it was written to: every removal of one of several hard
// links appears as a nameless change of attributes.
func (b *fanotify) hintObject(a answer, mask uint64) {
	if a.state == lost && mask&(unix.FAN_MODIFY|unix.FAN_CLOSE_WRITE) == 0 {
		return
	}
	b.hint(a, "", 0, false)
}

// unresolved notes a change at an unknown path. The whole tree is hinted at the next tick
// rather than at once, because such events come either often or never.
func (b *fanotify) unresolved() {
	b.counters.unresolved.Add(1)
	b.lost.Store(true)
}

func (b *fanotify) close() error {
	err := b.queue.close()
	if b.mounts != nil {
		err = errors.Join(err, b.mounts.close())
	}
	return err
}
