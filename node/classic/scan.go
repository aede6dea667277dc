package classic

import (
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

// What a program writes through a memory map or by asynchronous I/O makes no event before it
// closes the file, which a database does not do. So the whole tree is looked over now and then
// for files with a content younger than the last time that nobody has looked at.
const (
	scanEvery = 10 * time.Minute
	scanSlack = 5 * time.Second // file systems have clocks of their own
	scanRest  = 4               // times as long as it takes, after each piece of the walk
	scanPiece = 5 * time.Millisecond
)

// scan looks over the tree every so often until ctx ends, for what has changed since it was armed:
// what was before then is for a listing.
func (w *watcher) scan(ctx context.Context, every time.Duration, rs *rules.Rules, since time.Time) {
	// It walks beside the looker, with what does not change.
	l := &looker{watch: w.looker.watch, oneFS: w.looker.oneFS, noMounts: w.looker.noMounts, own: w.looker.own, guard: w.looker.guard, rules: rs}
	for {
		select {
		case <-ctx.Done():
			return
		case <-time.After(clock.OnBeat(every)):
		}
		began := time.Now()
		marks, err := l.young(ctx, since)
		if err != nil {
			w.p.log.Debug("tree not looked over", "err", err) // a change finds out why, or it is over
			continue
		}
		since = began.Add(-scanSlack)
		select {
		case w.young <- youngFiles{marks, since.UnixNano()}:
		case <-ctx.Done():
			return
		}
	}
}

// youngFiles are those whose content may have changed lately. What is older than before will not
// be asked for again.
type youngFiles struct {
	marks  map[string]signature.Stat
	before int64
}

// young lists the files whose content has changed since then, at a slow pace.
func (l *looker) young(ctx context.Context, since time.Time) (map[string]signature.Stat, error) {
	root, err := inspect.OpenRoot(l.watch, inspect.RootConfig{})
	if err != nil {
		return nil, unopened(err)
	}
	defer root.Close()
	if !l.guard.same(root) {
		return nil, errSource
	}
	l.mounts = nil
	marks, after, piece := map[string]signature.Stat{}, since.UnixNano(), time.Now()
	err = l.walk(ctx, root, "", func(p string, t thing, err error) error {
		if took := time.Since(piece); took > scanPiece {
			select {
			case <-ctx.Done():
				return ctx.Err()
			case <-time.After(scanRest * took):
			}
			piece = time.Now()
		}
		switch {
		case err != nil: // whoever looks for a change says so
		case t.folder() && !l.rules.Judge(p, rules.Folder).Walk:
			return fs.SkipDir
		case t.kind() == rules.File && t.mark.CTime > after && t.mark.MTime > after:
			marks[p] = t.mark
		}
		return nil
	})
	return marks, err
}

// maxLately is how many files are remembered between two scans. What is forgotten is handed to
// rsync once more, which finds it the same.
const maxLately = 64 << 10

// saw notes what a file is like that is looked at, unless the table does.
func (l *looker) saw(p string, m signature.Stat) {
	if l.table != nil || kindOf(m) != rules.File {
		return
	}
	if l.lately == nil || len(l.lately) >= maxLately {
		l.lately = map[string]int64{}
	}
	l.lately[p] = m.MTime
}

// missed returns hints for what no event has told of.
func (l *looker) missed(y youngFiles) (hints []monitor.Hint) {
	for p, m := range y.marks {
		known := l.lately[p] == m.MTime
		if l.table != nil {
			was, ok := l.table.get(p)
			known = ok && was.mark.MTime == m.MTime && was.mark.Size == m.Size
		}
		if !known {
			hints = append(hints, monitor.Hint{Path: signature.Path(p)})
		}
	}
	maps.DeleteFunc(l.lately, func(_ string, mtime int64) bool { return mtime < y.before })
	return hints
}
