package monitor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/clsync/clsync/signature/clock"
)

// recursive is the backend that sets one watch per folder, for systems that cannot watch a tree.
//
// From an event about a folder it takes only the name. Whatever exists there now is armed
// anew, all the way down: first the watch, then the list of subfolders. So the order of
// events does not matter, nor do old paths that are reported until a rename is handled.
// Once all beneath is watched, a deep hint covers whatever happened before.
type recursive struct {
	root     string
	oneFS    bool
	pace     time.Duration
	log      *slog.Logger
	sink     *sink
	counters *counters
	inbox    *inbox
	reading  sync.WaitGroup
	broken   chan error // the error that ended the reading of events

	flusher flusher

	watcher *watcher // nil if the system has none left: all is polled

	// The rest belongs to the goroutine of run, and to Open before that.
	mounts *mounts
	folder *folders
	dev    uint64               // of the root, when arm began
	counts bool                 // its file system counts the folders in a folder
	polled map[*folder]struct{} // topmost folders that cannot be watched
	files  []string             // files that are mount points; polled too
	full   bool                 // the limit was met since the last tick
	warned bool
}

func openRecursive(cfg Config, s *sink, c *counters) (backend, error) {
	b := &recursive{
		root: cfg.Root, oneFS: cfg.OneFileSystem, pace: cfg.PollUnwatched, log: cfg.Logger, sink: s, counters: c,
		broken: make(chan error, 1), inbox: newInbox(cfg.Pending), flusher: flusher{dir: cfg.FlushDir}, folder: newFolders(), polled: make(map[*folder]struct{}),
	}
	if err := b.open(); err != nil {
		return nil, fmt.Errorf("watch folders: %w", err)
	}
	return b, nil
}

func (b *recursive) open() (err error) {
	b.watcher, err = openWatcher()
	if errors.Is(err, syscall.EMFILE) || errors.Is(err, syscall.ENFILE) {
		b.log.Warn("no watcher left, polling: raise fs.inotify.max_user_instances", "err", err)
		b.watcher = nil
	} else if err != nil {
		return err
	} else {
		b.flusher.inbox = b.inbox
		_, inside := beneath(b.root, b.flusher.dir)
		_, around := beneath(b.flusher.dir, b.root)
		if inside || around || b.flusher.dir != "" && b.watcher.watchFlushDir(b.flusher.dir) != nil {
			b.flusher.dir = "" // do without Flush
		}
		b.reading.Go(func() {
			if err := b.watcher.read(b); err != nil {
				b.broken <- err
			}
		})
	}
	if b.mounts, err = openMounts(b.root, b.oneFS); err != nil {
		return errors.Join(err, b.close())
	}
	b.files = b.mounts.files()
	b.arm(context.Background(), &b.folder.root)
	return nil
}

// changed hints what is at rel.
func (b *recursive) changed(rel string, m hintFlags) {
	b.counters.events.Add(1)
	b.sink.hint(rel, m)
}

// named hints rel, which was created or removed. If it may be a folder, it is queued for arming.
func (b *recursive) named(rel string, folder bool, m hintFlags) {
	b.counters.events.Add(1)
	if b.sink.skip(rel) {
		return
	}
	if folder {
		b.inbox.add(rel) // first, so that awaitArming knows of it when the hint wakes the monitor
	}
	b.sink.named(rel, m)
}

// lost handles lost events: the whole tree is armed and hinted again.
func (b *recursive) lost() {
	b.counters.overflows.Add(1)
	b.inbox.addAll(true)
}

// run sets watches as folders come and go, until ctx ends.
func (b *recursive) run(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	changed, done := make(chan struct{}, 1), make(chan error, 1)
	go func() { done <- b.mounts.watch(ctx, changed) }()
	tick := time.NewTimer(clock.OnBeat(b.pace))
	defer tick.Stop()
	for {
		select {
		case err := <-done: // soon after ctx ends, or at close
			return err
		case err := <-b.broken:
			b.broken <- err // for the next run
			cancel()
			return errors.Join(err, <-done)
		case <-b.inbox.wake:
			b.follow(ctx)
		case <-changed:
			b.remount(ctx)
		case <-tick.C:
			tick.Reset(clock.OnBeat(b.pace))
			b.poll(ctx)
		}
	}
}

// follow arms the names in the inbox.
func (b *recursive) follow(ctx context.Context) {
	names, all, lost, flushes := b.inbox.take()
	defer b.inbox.done()
	defer func() {
		for _, c := range flushes {
			b.sink.pending.flush(c)
		}
	}()
	if all {
		b.rearm(ctx, "", lost)
		return
	}
	done := make(map[string]struct{}) // armed just now, with all beneath
	order := slices.SortedFunc(maps.Keys(names), func(x, y string) int { return cmp.Compare(len(x), len(y)) })
	for _, rel := range order {
		if !within(done, rel) && b.rearm(ctx, rel, false) {
			done[rel] = struct{}{}
		}
	}
}

// within tells whether a folder above rel is in set.
func within(set map[string]struct{}, rel string) bool {
	for rel != "" {
		rel = parent(rel)
		if _, ok := set[rel]; ok {
			return true
		}
	}
	return false
}

// rearm arms rel, hints it deep if it is or was a folder, and tells whether it is one.
func (b *recursive) rearm(ctx context.Context, rel string, lost bool) bool {
	f := b.folder.find(rel)
	known := f != nil
	if !known {
		up := b.folder.find(parent(rel))
		if up == nil || !up.watched {
			return false // an old path, or polled; the folder above is handled separately
		}
		f = up.kid(filepath.Base(rel))
	}
	b.arm(ctx, f)
	if !known && f.detached {
		return false
	}
	m := deep
	if lost {
		m |= overflow
	}
	b.sink.hint(rel, m)
	return !f.detached
}

func (b *recursive) remount(ctx context.Context) {
	changed, err := b.mounts.survey()
	if err != nil {
		b.log.Error("mounts not read", "err", err)
		changed = []string{""}
	}
	b.files = b.mounts.files()
	for _, rel := range changed {
		if !b.sink.skip(rel) {
			b.rearm(ctx, rel, false)
			b.sink.hint(rel, deep)
		}
	}
}

// poll hints what cannot be watched, and tries again to watch it.
func (b *recursive) poll(ctx context.Context) {
	b.full = false
	for _, f := range slices.Collect(maps.Keys(b.polled)) {
		if !f.polled {
			continue // dropped meanwhile
		}
		rel := f.path()
		if !b.full {
			b.arm(ctx, f)
		}
		b.sink.hint(rel, deep)
	}
	for _, rel := range b.files {
		b.sink.hint(rel, 0)
	}
	b.counters.limited.Store(b.full)
	b.countUnwatched()
}

func (b *recursive) countUnwatched() {
	b.counters.unwatched.Store(uint64(len(b.polled) + len(b.files)))
}

func (b *recursive) close() error {
	var err error
	if b.watcher != nil {
		err = b.watcher.close()
		b.reading.Wait()
	}
	if b.mounts != nil {
		err = errors.Join(err, b.mounts.close())
	}
	return err
}
