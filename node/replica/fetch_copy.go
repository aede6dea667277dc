package replica

import (
	"time"

	"github.com/clsync/clsync/signature"
)

// All changes wait behind a batch, and copying a large file takes seconds or minutes. So that is done beside the
// batches, by a fetch without a peer. The path is then applied from staging.

// defaultSlowCopy takes about a quarter of a second on a common disk.
const defaultSlowCopy = 64 << 20

// awaitsCopy reports whether a task that would copy a file must wait for a later batch, and notes what to copy meanwhile.
func (b *batch) awaitsCopy(t *ApplyTask) bool {
	c, source := b.c, b.c.pending.all[t.Name]
	switch {
	case t.Target.Size < c.cfg.SlowCopy || c.points.at(t.Path).guarded(): // a point is applied without pause
		return false
	case b.copying[t.Name]: // the batch that replaces the source can hand it on
	case source != nil && source.typ != signature.Absent: // this batch may replace it, whereas a removal waits
		return false
	default:
		b.copies = append(b.copies, FetchItem{Path: t.Path, Dot: t.Version.Dot, Hash: t.Target.Hash, Size: t.Target.Size, Local: t.Name})
	}
	b.copying[t.Path] = true
	return true
}

// copyBeside begins one of the copies, unless one is under way.
func (fe *fetcher) copyBeside(items []FetchItem, fx *Effects) {
	for _, f := range fe.batches {
		if f.from.IsZero() {
			return
		}
	}
	for _, it := range items {
		if _, busy := fe.running[it.Path]; !busy {
			fe.ask(fx, FetchTask{Lane: Large, Items: []FetchItem{it}})
			return
		}
	}
}

// notCopied has a copy tried again if the disk refused it. Otherwise its source has changed, and a peer is asked.
func (fe *fetcher) notCopied(now time.Time, it FetchedItem) {
	switch d := fe.pending.all[it.Path]; {
	case d == nil || d.hash != it.Hash:
	case it.Err != nil:
		fe.pending.setRetry(now, it.Path, Blocked, "cannot be applied", it.Err, 0)
	default:
		fe.pending.mustFetch(it.Path)
		fe.inspector.request(it.Local)
	}
}
