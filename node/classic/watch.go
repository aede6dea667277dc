package classic

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/clsync/clsync/monitor"
	"github.com/clsync/clsync/node/classic/rules"
	"github.com/clsync/clsync/node/classic/sent"
)

// An inspection is a result that the inspector sends to the loop.
type inspection struct {
	found    []found
	whole    bool // a full pass is due: the changes cannot be named one by one
	overflow bool // events were lost
	all      bool // this is the listing for a full pass; found is empty if there is no table
	exclude  []string
	settled  bool // the answer to settle: all earlier events have been reported
	strict   bool // rules apply, so only the paths in found may be copied
	err      error

	sourceOnly map[string]bool // see handler.Batch
}

// A watcher owns the monitor and the inspector's goroutine.
type watcher struct {
	p         *Program
	inspector *inspector
	results   chan inspection
	hints     chan []monitor.Hint
	lists     chan *rules.Rules // requests for a listing under these rules
	scans     chan recentFiles
	settles   chan struct{} // requests from settle
	rules     *rules.Rules  // owned by the loop; for the next listing and the monitor

	ctx     context.Context // of the inspector
	cancel  context.CancelFunc
	running sync.WaitGroup

	mu   sync.Mutex
	sent []map[string]sent.Stat // synced paths that the inspector has not recorded yet

	monitor *monitor.Monitor // nil if nothing is watched
	armedAt time.Time
	halt    context.CancelFunc
	watched sync.WaitGroup
}

func newWatcher(p *Program, l *inspector) *watcher {
	w := &watcher{
		p: p, inspector: l, results: make(chan inspection), hints: make(chan []monitor.Hint),
		lists: make(chan *rules.Rules, 1), scans: make(chan recentFiles), settles: make(chan struct{}), rules: l.rules,
	}
	w.ctx, w.cancel = context.WithCancel(context.Background())
	p.undo = append(p.undo, w.disarm)
	return w
}

// arm starts or restarts the monitor. It reports changes from now on; earlier ones need a listing.
func (w *watcher) arm(c *Config) error {
	if err := w.disarm(); err != nil {
		return err
	}
	since := time.Now()
	m, err := w.open(c)
	if err != nil {
		return err
	}
	w.p.log.Debug("watching", "backend", m.Backend(), "why", m.Reason())
	w.monitor, w.armedAt = m, since
	ctx, halt := context.WithCancel(w.ctx)
	w.halt = halt
	w.watched.Go(func() {
		if err := m.Run(ctx, w.hints); err != nil && ctx.Err() == nil {
			w.report(inspection{err: err})
		}
	})
	// A scan cannot tell who changed a file, so there is none if the handlers' changes are to be ignored.
	if rs := w.rules; w.p.handlers == nil && m.Backend() != monitor.Poll {
		w.watched.Go(func() { w.scan(ctx, scanEvery, rs, since) })
	}
	return nil
}

// open opens the configured monitor. The default is fsnotify: fanotify reports a whole file system,
// including the handler's writes to a copy on it, which triples the cost. fanotify is preferred if the
// writer must be known, or if there are too many folders for fsnotify.
func (w *watcher) open(c *Config) (*monitor.Monitor, error) {
	cfg := monitor.Config{Root: c.Watch, FlushDir: w.p.lists, Backend: c.Monitor, Logger: w.p.log, Ignored: w.inspector.hiddenBy(w.rules), Self: w.p.handlers.self()}
	switch {
	case c.Monitor == "inotify", c.Monitor == "kqueue":
		cfg.Backend = monitor.Fsnotify
	case c.Monitor == "" && w.p.handlers == nil:
		cfg.Backend = monitor.Fsnotify
		m, err := monitor.Open(cfg)
		if err != nil || !m.Stats().Limited {
			return m, err
		}
		if err := m.Close(); err != nil {
			return nil, err
		}
		cfg.Backend = monitor.Auto
	}
	return monitor.Open(cfg)
}

func (w *watcher) disarm() error {
	if w.monitor == nil {
		return nil
	}
	w.halt()
	err := w.monitor.Close()
	w.watched.Wait()
	w.monitor = nil
	return err
}

func (w *watcher) armed() bool { return w.monitor != nil }

// list requests a listing of all paths. At most one request may be outstanding.
func (w *watcher) list() { w.lists <- w.rules }

// setRules sets new rules. The caller must request a listing next, which passes them to the inspector.
func (w *watcher) setRules(r *rules.Rules) {
	w.rules = r
}

// start runs the inspector. With seed it first fills its table, without syncing anything.
func (w *watcher) start(ctx context.Context, seed bool) {
	rs, armedAt := w.rules, w.armedAt
	w.running.Go(func() {
		if seed && w.inspector.table != nil {
			w.inspector.setRules(rs)
			if l := w.inspector.seed(w.ctx, armedAt); l.err != nil {
				w.report(l)
			}
		}
		var reread <-chan time.Time
		for pause := rereadFirst; ; {
			if len(w.inspector.unread) == 0 {
				reread, pause = nil, rereadFirst
			} else if reread == nil {
				reread, pause = time.After(pause), min(2*pause, rereadMax)
			}
			select {
			case <-w.ctx.Done():
				return
			case <-ctx.Done():
				return
			case <-reread:
				reread = nil
				w.report(w.inspect(w.inspector.unread.take()))
			case rs := <-w.lists:
				w.inspector.setRules(rs)
				w.report(w.inspector.listAll(w.ctx))
			case hints := <-w.hints:
				w.report(w.inspect(hints))
			case recent := <-w.scans:
				if missed := w.inspector.missed(recent); len(missed) > 0 {
					w.report(w.inspect(missed))
				}
			case <-w.settles:
				w.report(inspection{settled: true})
			}
		}
	})
}

// settle makes the inspector send a settled result once it has reported all earlier events.
func (w *watcher) settle() {
	flushed, ok := w.monitor.Flush()
	limit := time.Second // the flush may be lost in an overflow, which is reported anyway
	if !ok {
		limit = settleTime
	}
	w.running.Go(func() {
		timer := time.NewTimer(limit)
		defer timer.Stop()
		select {
		case <-flushed:
		case <-timer.C:
		case <-w.ctx.Done():
			return
		}
		select {
		case w.settles <- struct{}{}:
		case <-w.ctx.Done():
		}
	})
}

func (w *watcher) stop() {
	w.cancel()
	w.running.Wait()
}

// synced queues the stats of successfully synced paths for the inspector.
func (w *watcher) synced(stats map[string]sent.Stat) {
	if len(stats) == 0 {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.sent = append(w.sent, stats)
}

// recordSynced moves the queued stats into the inspector's sent.Table.
func (w *watcher) recordSynced() {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, stats := range w.sent {
		for p, st := range stats {
			w.inspector.sent.Sent(p, st)
		}
	}
	w.sent = nil
}

func (w *watcher) inspect(hints []monitor.Hint) (l inspection) {
	w.recordSynced()
	detail(w.p.log, detailHints, "hint", hints, hintAttrs)
	for _, h := range hints {
		l.overflow = l.overflow || h.Overflow
	}
	l.found, l.whole, l.err = w.inspector.inspectHints(w.ctx, hints)
	return l
}

func (w *watcher) report(l inspection) {
	if errors.Is(l.err, context.Canceled) {
		return
	}
	select {
	case w.results <- l:
	case <-w.ctx.Done():
	}
}
