package classic

import (
	"cmp"
	"context"
	"io/fs"
	"maps"
	"time"

	"github.com/clsync/clsync/monitor"
	"github.com/clsync/clsync/node/classic/rules"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/clock"
	"github.com/clsync/clsync/signature/inspect"
)

// Writes through a memory map or by asynchronous I/O cause no event until the file is closed, which a
// database never does. So a periodic scan finds the files that were modified since the last scan and
// have not been inspected.
const (
	scanEvery = 10 * time.Minute
	scanSlack = 5 * time.Second // file systems have clocks of their own
	scanRest  = 4               // after each piece of the walk, sleep this many times its duration
	scanPiece = 5 * time.Millisecond
)

// scan periodically reports the files modified after since, until ctx ends. Earlier changes are left
// to the full pass.
func (w *watcher) scan(ctx context.Context, every time.Duration, rs *rules.Rules, since time.Time) {
	// The scan runs beside the watcher's inspector, so it uses a copy of the immutable fields.
	l := &inspector{watch: w.inspector.watch, oneFS: w.inspector.oneFS, noMounts: w.inspector.noMounts, own: w.inspector.own, guard: w.inspector.guard, rules: rs}
	for {
		select {
		case <-ctx.Done():
			return
		case <-time.After(clock.OnBeat(every)):
		}
		began := time.Now()
		stats, err := l.modifiedSince(ctx, since)
		if err != nil {
			w.p.log.Debug("tree not looked over", "err", err) // the next hint reports the error, if it lasts
			continue
		}
		since = began.Add(-scanSlack)
		select {
		case w.scans <- recentFiles{stats, since.UnixNano()}:
		case <-ctx.Done():
			return
		}
	}
}

// recentFiles is the result of a scan. No later scan reports an mtime earlier than before.
type recentFiles struct {
	stats  map[string]signature.Stat
	before int64
}

// modifiedSince lists the files whose content has changed after since, at a slow pace.
func (l *inspector) modifiedSince(ctx context.Context, since time.Time) (map[string]signature.Stat, error) {
	root, err := inspect.OpenRoot(l.watch, inspect.RootConfig{})
	if err != nil {
		return nil, sourceError(err)
	}
	defer root.Close()
	if !l.guard.isSource(root) {
		return nil, errSource
	}
	l.mounts, l.unread = nil, nil
	stats, after, piece := map[string]signature.Stat{}, since.UnixNano(), time.Now()
	err = l.walk(ctx, root, "", func(p string, t pathState, err error) error {
		if took := time.Since(piece); took > scanPiece {
			select {
			case <-ctx.Done():
				return ctx.Err()
			case <-time.After(scanRest * took):
			}
			piece = time.Now()
		}
		switch {
		case err != nil: // reported when the path is inspected for a change
		case t.folder() && !l.rules.Match(p, rules.Folder).Walk:
			return fs.SkipDir
		case t.kind() == rules.File && t.stat.CTime > after && t.stat.MTime > after:
			stats[p] = t.stat
		}
		return nil
	})
	return stats, cmp.Or(err, l.unread.shortage())
}

// maxMTimes is how many files are remembered between two scans. A forgotten file goes to rsync once
// more, which finds it unchanged.
const maxMTimes = 64 << 10

// noteMTime remembers the mtime of an inspected file, if there is no table.
func (l *inspector) noteMTime(p string, m signature.Stat) {
	if l.table != nil || kindOf(m) != rules.File {
		return
	}
	if l.mtimes == nil || len(l.mtimes) >= maxMTimes {
		l.mtimes = map[string]int64{}
	}
	l.mtimes[p] = m.MTime
}

// missed returns hints for the modified files that caused no event.
func (l *inspector) missed(y recentFiles) (hints []monitor.Hint) {
	for p, m := range y.stats {
		known := l.mtimes[p] == m.MTime
		if l.table != nil {
			was, ok := l.table.get(p)
			known = ok && was.stat.MTime == m.MTime && was.stat.Size == m.Size
		}
		if !known {
			hints = append(hints, monitor.Hint{Path: signature.Path(p)})
		}
	}
	maps.DeleteFunc(l.mtimes, func(_ string, mtime int64) bool { return mtime < y.before })
	return hints
}
