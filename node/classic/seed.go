package classic

import (
	"context"
	"os"
	"path/filepath"
	"time"
)

// With --skip-initialsync a listing fills the table and syncs nothing. The monitor has run since before
// it, so the listing may see a change whose hint is still to come. That hint would find no difference.

// seed fills the table, and notes in l.early what may have changed after the monitor was armed.
func (l *inspector) seed(ctx context.Context, armed time.Time) inspection {
	out := l.listAll(ctx)
	since := armed.Add(-scanSlack).UnixNano()
	// A folder's entries were read after its stat, so only a new stat shows that one was missed.
	entriesChanged := func(p string) bool {
		fi, err := os.Lstat(filepath.Join(l.watch, p))
		return err != nil || fi.ModTime().UnixNano() >= since
	}
	l.early = map[string]bool{}
	if entriesChanged("") {
		l.early[""] = false // the root itself is never synced
	}
	l.table.each("", func(p string) {
		t, _ := l.table.get(p)
		up, _ := split(p)
		// What lies in a folder that was moved here keeps its old times.
		if t.stat.CTime >= since || l.early[up] || t.folder() && entriesChanged(p) {
			l.early[p] = true
		}
	})
	return out
}

// takeEarly tells, once, whether p must be synced although the table shows no difference. deep means
// that a whole subtree was hinted. Otherwise a folder may be hinted only because its entries changed.
func (l *inspector) takeEarly(p string, t pathState, deep bool) bool {
	if !l.early[p] || t.folder() && !deep && t.stat.CTime == t.stat.MTime {
		return false
	}
	l.early[p] = false
	return true
}

// seedMayLack tells whether p may have been deleted before the listing came to it.
func (l *inspector) seedMayLack(p string) bool {
	up, _ := split(p)
	_, changed := l.early[up]
	return changed
}
