package replica

import (
	"cmp"
	"slices"
	"time"

	"github.com/clsync/clsync/signature"
)

// On a slow link a full fetch takes minutes, and a backlog may have many. A small change should not wait for them (I12).
// So the contents of small changesets may take an express fetch: one more for each peer, with few bytes.

const (
	expressPaths = 64      // in a small changeset
	expressBytes = 1 << 20 // in an express fetch
	maxRecent    = 256     // paths that wait for one; older ones take their usual turn
)

// noteRecent remembers the paths of a small changeset that was just merged.
func (fe *fetcher) noteRecent(cs signature.Changeset) {
	if cs.Len() > expressPaths {
		return
	}
	for pv := range cs.All {
		if fe.fitsExpress(pv.Path) && !slices.Contains(fe.recent, pv.Path) {
			fe.recent = append(fe.recent, pv.Path)
		}
	}
	fe.recent = fe.recent[max(0, len(fe.recent)-maxRecent):]
}

// fitsExpress reports whether p needs a small content that is not staged.
func (fe *fetcher) fitsExpress(p signature.Path) bool {
	d := fe.pending.all[p]
	return d != nil && d.content && d.size <= expressBytes && !fe.isStaged(p, d)
}

// planExpress asks for the recent paths for which the ordinary fetches had no room, the smallest first.
func (fe *fetcher) planExpress(now time.Time, fx *Effects, wake *wakeup) {
	fe.recent = slices.DeleteFunc(fe.recent, func(p signature.Path) bool { return !fe.fitsExpress(p) })
	var wanted []FetchItem
	for _, p := range fe.recent {
		if !fe.pending.lacking[Small].Has(p) {
			continue
		}
		if it, ok, _ := fe.wants(now, p, fe.pending.all[p], wake); ok {
			wanted = append(wanted, it)
		}
	}
	if len(wanted) == 0 {
		return
	}
	slices.SortStableFunc(wanted, func(a, b FetchItem) int { return cmp.Compare(a.Size, b.Size) })
	b := fe.book(now, Small, true, wake)
	for _, it := range wanted {
		b.take(it)
	}
	for _, id := range sortedPeers(b.tasks) {
		fe.ask(fx, b.tasks[id].FetchTask).express = true
	}
}
