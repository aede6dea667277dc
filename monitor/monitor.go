// Package monitor turns kernel events into hints: "inspect this path again".
//
// A hint says only that a path may have changed since Open. The kernel merges, reorders and
// drops events, so nothing may be concluded before an inspection. A hint may name a path
// that does not exist, is unchanged, or was renamed meanwhile.
//
// The promise: after Open, every change beneath the root that the kernel reports yields a
// hint for the path or a deep hint for a folder above it, and so does a loss of events.
// Only the caller's paced scan finds changes that make no event: stores to shared memory
// maps and asynchronous writes until the file is closed, changes made on another machine of
// a network file system, and most of what an NFS server does for its clients.
//
// Hints are paths beneath the root, never beneath signature.Private at the top.
package monitor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/clsync/clsync/signature"
)

// A Hint says: inspect this path again.
type Hint struct {
	Path     signature.Path // "" is the root
	Deep     bool           // scan everything beneath it too, including paths that only have a record
	Overflow bool           // events were lost: why the hint is deep
	Moved    bool           // it is the source or target of a rename, if the system reports that
	Unlinked bool           // it was deleted and not renamed, likewise
	To       signature.Path // the new name of a file, if its last event was a rename and that name is hinted with it; likewise
}

// Names of the backends.
const (
	Auto     = "auto"     // fanotify, else fsnotify
	Fanotify = "fanotify" // Linux with CAP_SYS_ADMIN and CAP_DAC_READ_SEARCH
	Fsnotify = "fsnotify" // anywhere: inotify on Linux, else the library of that name; one watch per folder
	Poll     = "poll"     // anywhere; no events, the whole tree is hinted again and again
)

// Config says what to watch.
type Config struct {
	Root    string
	Backend string // "" is Auto

	// OneFileSystem says that what is mounted beneath Root need not be watched. Mounts that come or go are still hinted.
	OneFileSystem bool

	// Ignored tells whether a path and everything beneath it is of no interest; so it must say the same
	// of those paths. It is called from several goroutines and must not block, or the kernel's events
	// pile up. May be nil.
	Ignored func(signature.Path) bool

	// MayMute tells whether the files of a folder in Root are of no interest, so that fanotify need not report
	// them. Its answers must not change. It must refuse a private folder that the daemon may move into the
	// tree, since no hint is given for that. May be nil.
	MayMute func(folder string) bool

	// Self tells whether a process (thread group) ID is this daemon, whose own changes need
	// no inspection. nil compares with os.Getpid. Only fanotify reports the process.
	Self func(pid int) bool

	// PollUnwatched is how often folders that cannot be watched are hinted; with Poll, the
	// whole tree. 0 is 10 s. A reader whose scan takes longer finds just one hint waiting.
	PollUnwatched time.Duration

	// FlushDir is a private folder outside Root, in which Flush creates its sentinels. "" is none.
	FlushDir string

	// Pending is how many hints may wait for a slow reader before they are
	// collapsed into deep hints on the folders above. 0 is 64 Ki.
	Pending int

	// Gather is the longest that hints wait for more while changes come in a stream. 0: they never do.
	// With fanotify, a change after a long rest may wait half as long if the file system is busy elsewhere; see Hurry.
	Gather time.Duration

	Logger *slog.Logger // nil is slog.Default

	smallQueue bool          // tests: the kernel's queue is bounded
	closeWait  time.Duration // tests: instead of the constant
	armWait    time.Duration // likewise
}

// Stats counts since Open.
type Stats struct {
	Events     uint64 // read from the kernel, before any filter
	Overflows  uint64 // times the kernel lost events
	Unresolved uint64 // events whose folder could not be named
	Collapsed  uint64 // times too many hints waited and were made deep
	Watches    uint64 // folders watched (fsnotify) or file systems marked (fanotify), now
	Unwatched  uint64 // subtrees that are polled because they cannot be watched, now
	Limited    bool   // the limit of watches is reached, now
}

// counters are what the backends count.
type counters struct {
	events, overflows, unresolved, watches, unwatched atomic.Uint64
	limited                                           atomic.Bool
}

// A backend feeds a sink from the kernel's events. To add a way of noticing changes,
// implement it (poll is the smallest example), and name it in Open and Config.complete.
type backend interface {
	// run feeds the sink until ctx ends, and then returns nil. What happens while it does not run is kept for the next run.
	run(ctx context.Context) error
	close() error
}

// A Monitor watches one tree.
type Monitor struct {
	name, reason string
	backend      backend
	sink         *sink
	counters     *counters
	root         string
	gather       time.Duration
	closeWait    time.Duration
	armWait      time.Duration
	running      sync.Mutex
	closing      sync.Once
	closed       chan struct{}
	closeErr     error
}

// ErrClosed is returned by Run on a closed monitor.
var ErrClosed = errors.New("monitor is closed")

// Open arms the monitor: every change after it returns yields a hint, as soon as
// Run is called. With fsnotify it walks the tree first, adding watches.
func Open(cfg Config) (*Monitor, error) {
	cfg, err := cfg.complete()
	if err != nil {
		return nil, fmt.Errorf("open monitor: %w", err)
	}
	m := &Monitor{counters: new(counters), root: cfg.Root, gather: cfg.Gather, closed: make(chan struct{})}
	m.closeWait, m.armWait = cmp.Or(cfg.closeWait, closeWait), cmp.Or(cfg.armWait, armWait)
	m.sink = newSink(cfg)
	if cfg.Backend == Poll {
		m.name, m.backend = Poll, openPoll(cfg, m.sink, m.counters)
		return m, nil
	}
	if cfg.Backend != Fsnotify {
		m.name = Fanotify
		if m.backend, err = openFanotify(cfg, m.sink, m.counters); err == nil {
			return m, nil
		}
		if cfg.Backend == Fanotify {
			return nil, fmt.Errorf("open monitor: %w", err)
		}
		m.reason = err.Error()
	}
	m.name = Fsnotify
	if m.backend, err = openRecursive(cfg, m.sink, m.counters); err != nil {
		return nil, fmt.Errorf("open monitor: %w", err)
	}
	return m, nil
}

func (cfg Config) complete() (Config, error) {
	switch cfg.Backend {
	case "":
		cfg.Backend = Auto
	case Auto, Fanotify, Fsnotify, Poll:
	default:
		return cfg, fmt.Errorf("unknown backend %q", cfg.Backend)
	}
	root, err := filepath.Abs(cfg.Root)
	if err != nil {
		return cfg, err
	}
	if root, err = filepath.EvalSymlinks(root); err != nil {
		return cfg, err
	}
	if fi, err := os.Stat(root); err != nil {
		return cfg, err
	} else if !fi.IsDir() {
		return cfg, fmt.Errorf("%s is no folder", signature.Quote(root))
	}
	cfg.Root = root
	if cfg.Self == nil {
		own := os.Getpid()
		cfg.Self = func(pid int) bool { return pid == own }
	}
	if cfg.PollUnwatched <= 0 {
		cfg.PollUnwatched = 10 * time.Second
	}
	if cfg.Pending <= 0 {
		cfg.Pending = 64 << 10
	}
	if cfg.Logger == nil {
		cfg.Logger = slog.Default()
	}
	return cfg, nil
}

// Backend returns the name of the backend in use.
func (m *Monitor) Backend() string { return m.name }

// Reason says why Auto took fsnotify; it is empty otherwise.
func (m *Monitor) Reason() string { return m.reason }

// Stats returns the counts so far.
func (m *Monitor) Stats() Stats {
	c := m.counters
	return Stats{
		Events:     c.events.Load(),
		Overflows:  c.overflows.Load(),
		Unresolved: c.unresolved.Load(),
		Collapsed:  m.sink.pending.collapses(),
		Watches:    c.watches.Load(),
		Unwatched:  c.unwatched.Load(),
		Limited:    c.limited.Load(),
	}
}

// Run sends hints until ctx ends or Close is called, and then returns nil. The
// first hint after a pause goes at once; what gathers while the receiver is busy, or
// for Config.Gather, makes the next batch. A batch is the receiver's to keep: sorted
// by path, no path twice, nothing in it beneath a deep hint. Run does not close hints,
// and may be called again after it returned; what was not sent is sent then.
func (m *Monitor) Run(ctx context.Context, hints chan<- []Hint) error {
	m.running.Lock()
	defer m.running.Unlock()
	select {
	case <-m.closed:
		return ErrClosed
	default:
	}
	ctx, cancel := context.WithCancel(ctx)
	done := make(chan error, 1)
	go func() { done <- m.backend.run(ctx) }()
	defer cancel()
	err := m.deliver(ctx, cancel, hints, done)
	select {
	case <-m.closed:
		return nil // ignore errors from the closed file
	default:
		return err
	}
}

// deliver sends batches until the backend is done, which it is soon after ctx or
// the monitor ends.
func (m *Monitor) deliver(ctx context.Context, cancel func(), hints chan<- []Hint, done <-chan error) error {
	for {
		select {
		case err := <-done:
			return err
		case <-ctx.Done():
			return <-done
		case <-m.closed:
			cancel()
			return <-done
		case <-m.sink.pending.wake:
		}
		m.awaitMore(ctx)
		m.awaitArming(ctx)
		batch, flushed := m.sink.pending.take()
		if len(batch) == 0 {
			closeAll(flushed)
			continue
		}
		select {
		case hints <- batch:
			closeAll(flushed)
		case err := <-done:
			m.sink.pending.requeue(batch)
			return err
		case <-ctx.Done():
			m.sink.pending.requeue(batch)
			return <-done
		case <-m.closed:
			cancel()
			return <-done
		}
	}
}

// awaitMore lets hints gather: for the rest of a single change, or up to Config.Gather during a stream.
func (m *Monitor) awaitMore(ctx context.Context) {
	gather := m.sink.pending.beginGathering(m.gather)
	if gather == 0 {
		m.awaitEnd()
		if m.awaitClose(ctx) {
			m.awaitEnd()
		}
		return
	}
	defer m.sink.pending.endGathering()
	select {
	case <-time.After(gather):
	case <-ctx.Done():
	case <-m.closed:
	}
}

// awaitEnd waits a moment for further events of a change, unless one has ended it.
func (m *Monitor) awaitEnd() {
	if !m.sink.pending.ended.Load() {
		settle()
	}
}

// closeWait is enough for most small files to be written, also by a program that a shell starts after it has opened
// the file. Without the wait, the empty file and each part of it would be a change of its own.
const closeWait = 50 * time.Millisecond

// awaitClose waits while a file that was just created or emptied is open for writing. A log, which stays open, does
// not wait for each line. It reports whether it waited.
func (m *Monitor) awaitClose(ctx context.Context) bool {
	q := m.sink.pending
	p, isNew := q.lastWritten()
	if p == "" {
		return false
	}
	if size, ok := sizeOfFile(m.root, string(p)); !ok || size > 0 && !isNew {
		return false
	}
	late := time.After(m.closeWait)
	for open := p; open == p; open, _ = q.lastWritten() {
		select {
		case <-q.wake:
		case <-late:
			return true
		case <-ctx.Done():
			return true
		case <-m.closed:
			return true
		}
	}
	return true
}

// armWait is enough to watch some thousand folders.
const armWait = 250 * time.Millisecond

// awaitArming waits for the deep hints of new folders, which come only once those are watched. Later changes would
// overtake them, and a file that was moved into such a folder would seem to be gone.
func (m *Monitor) awaitArming(ctx context.Context) {
	b, ok := m.backend.(*recursive)
	if !ok {
		return
	}
	if armed := b.inbox.arming(); armed != nil {
		select {
		case <-armed:
		case <-time.After(m.armWait):
		case <-ctx.Done():
		case <-m.closed:
		}
	}
}

// Hurry has the events of all earlier changes read now, even if the tree has long been at rest. It does not wait.
func (m *Monitor) Hurry() {
	select {
	case m.sink.pending.hurry <- struct{}{}:
	default:
	}
}

// Flush returns a channel that is closed once Run's reader has received the hints for all
// earlier changes. That needs fsnotify on Linux and Config.FlushDir; ok tells whether the flush
// was started. If events are lost the channel may never close, so wait with a timeout.
func (m *Monitor) Flush() (flushed <-chan struct{}, ok bool) {
	b, can := m.backend.(*recursive)
	if !can {
		return nil, false
	}
	return b.flush()
}

func closeAll(cs []chan struct{}) {
	for _, c := range cs {
		close(c)
	}
}

// Close ends Run and releases what the kernel keeps. It may be called twice.
func (m *Monitor) Close() error {
	m.closing.Do(func() {
		close(m.closed)
		m.closeErr = m.backend.close()
		m.running.Lock() // waits until Run has returned
		defer m.running.Unlock()
	})
	return m.closeErr
}
