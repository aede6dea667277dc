package scan

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/clsync/clsync/monitor"
	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/node/shell"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/clock"
	"github.com/clsync/clsync/signature/rules"
	"github.com/clsync/clsync/transfer/disk"
)

// gatherFor is how long changes are gathered while they come in a stream. A batch costs both nodes commits,
// syncs and wakeups, which are most of the cost of a single change.
const gatherFor = 200 * time.Millisecond

type monitorState struct{ backend, reason string }

// Backend names the monitor in use, and why it was chosen.
func (sc *Scanner) Backend() (name, reason string) {
	if m := sc.monitor.Load(); m != nil {
		return m.backend, m.reason
	}
	return "", ""
}

// Hurry is that of the monitor, if there is one.
func (sc *Scanner) Hurry() {
	if m := sc.watching.Load(); m != nil {
		m.Hurry()
	}
}

// watch arms the monitor, then asks for a scan: whatever happens after the arming
// gives a hint, whatever happened before is found. It starts over for each root, and for new
// patterns: what the old ones ignored is not watched.
func (sc *Scanner) watch(ctx context.Context) error {
	for ctx.Err() == nil {
		epoch, changed, reason := sc.root.State()
		if reason != nil {
			select {
			case <-ctx.Done():
			case <-changed:
			}
			continue
		}
		if err := sc.watchRoot(ctx, epoch); err != nil {
			why := err.Error()
			sc.monitor.Store(&monitorState{"none", why})
			sc.tree.Log.Error("not watched: changes are found by scans only, until it can be", "err", err)
			sc.tree.Post(ctx, replica.Hinted{Paths: []signature.Path{""}, Deep: true})
			select {
			case <-ctx.Done():
			case <-time.After(10 * time.Second):
			case <-changed:
			}
		}
	}
	return nil
}

func (sc *Scanner) watchRoot(ctx context.Context, epoch int) error {
	c := sc.tree.Config()
	m, err := monitor.Open(monitor.Config{
		Root: c.Path, Backend: string(c.Monitor), Logger: sc.tree.Log, Gather: gatherFor, OneFileSystem: true,
		Ignored: func(p signature.Path) bool { return c.Rules.Ignored(p, true) && c.Rules.Ignored(p, false) },
		MayMute: func(folder string) bool { return mayMute(c.Rules, folder) },
	})
	if err != nil {
		return err
	}
	sc.watching.Store(m)
	sc.root.With(ctx, sc.root.LogLimits)
	sc.monitor.Store(&monitorState{m.Backend(), m.Reason()})
	sc.tree.Log.Info("watching", "backend", m.Backend(), "why", m.Reason())
	sc.tree.Post(ctx, replica.Hinted{Paths: []signature.Path{""}, Deep: true})

	ctx, cancel := context.WithCancel(ctx)
	hints := make(chan []monitor.Hint)
	done := make(chan error, 1)
	go func() { done <- m.Run(ctx, hints) }()
	// Overflows and limits also cause hints, which wake this loop, so the timer can be slow.
	stats := time.NewTimer(clock.OnBeat(statsEvery))
	defer stats.Stop()
	var last monitor.Stats
	for {
		last = sc.noteStats(m, last)
		now, changed, _ := sc.root.State()
		if is := sc.tree.Config(); now != epoch || !slices.Equal(is.Ignore, c.Ignore) || !slices.Equal(is.Only, c.Only) {
			cancel()
		}
		select {
		case batch := <-hints:
			sc.hint(ctx, batch)
		case <-changed:
		case <-sc.reloaded:
		case <-stats.C:
			stats.Reset(clock.OnBeat(statsEvery))
		case err := <-done:
			cancel()
			return errors.Join(err, m.Close())
		}
	}
}

// mayMute tells whether a folder is ignored, or one of our own that stays out of the tree.
func mayMute(r *rules.Rules, folder string) bool {
	p, err := signature.ParsePath(folder)
	return err == nil && r.Ignored(p, true) || disk.IsScratch(folder)
}

// Reloaded has the monitor and the inspections follow new patterns.
func (sc *Scanner) Reloaded() {
	shell.Wake(sc.reloaded)
	sc.cancelIgnored()
}

// noteStats reports new overflows and changes of the watch limit.
func (sc *Scanner) noteStats(m *monitor.Monitor, last monitor.Stats) monitor.Stats {
	s := m.Stats()
	if s.Overflows > last.Overflows {
		sc.Overflows.Add(int64(s.Overflows - last.Overflows))
		sc.tree.Log.Warn("the kernel lost events; scanning")
	}
	if s.Limited != last.Limited {
		why := m.Reason()
		if s.Limited {
			why = "limit of watches reached; the rest is scanned again and again: raise fs.inotify.max_user_watches"
		}
		sc.monitor.Store(&monitorState{m.Backend(), why})
	}
	return s
}

func (sc *Scanner) hint(ctx context.Context, batch []monitor.Hint) {
	flat, deep := replica.Hinted{Now: true}, replica.Hinted{Deep: true}
	for _, h := range batch {
		if v := sc.points.ViewOf(h.Path); v != nil && v.Postpone(h.Path, h.Deep) {
			continue
		}
		if h.Deep {
			if deep.Paths = append(deep.Paths, h.Path); h.Moved {
				deep.Moved = append(deep.Moved, h.Path)
			} else if !h.Overflow {
				sc.notePreview(h.Path)
			}
		} else if h.Path != "" {
			flat.Paths = append(flat.Paths, h.Path)
			if h.Unlinked {
				flat.Unlinked = append(flat.Unlinked, h.Path)
			} else if h.Moved {
				flat.Moved = append(flat.Moved, h.Path)
			}
			if h.To != "" {
				flat.Renamed = append(flat.Renamed, replica.Renamed{From: h.Path, To: h.To})
			}
		}
	}
	if len(deep.Paths) > 0 {
		sc.tree.Post(ctx, deep)
	}
	if len(flat.Paths) > 0 {
		sc.tree.Post(ctx, flat)
	}
}
