package replica

import (
	"cmp"
	"slices"
	"time"

	"github.com/clsync/clsync/signature"
)

// On a slow link a full fetch takes minutes, and a backlog may have many. A small change should not wait for them (I12).
// So the paths of small changesets, and the bystanders of others, are express. Their contents may take an express fetch:
// one more for each peer, with few bytes. A full batch of the applier has room for them too.

const (
	expressPaths = 64       // in a small changeset
	expressBytes = 1 << 20  // in an express fetch
	maxRecent    = 256      // paths that wait for one; older ones take their usual turn
	maxSearched  = 64 << 10 // paths in a changeset that is searched for bystanders
)

// isBacklog reports whether more is pending than one batch takes.
func (pe *pendingSet) isBacklog() bool { return len(pe.all)+pe.shelf.count > pe.applier.batchSize() }

// noteExpress marks the express paths of a changeset that was just merged.
func (fe *fetcher) noteExpress(cs signature.Changeset) {
	small := cs.Len() <= expressPaths
	if !small && fe.pending.isBacklog() {
		fe.expressFollowed(cs)
	}
	if !small && (!fe.pending.isBacklog() || cs.Len() > maxSearched) {
		return
	}
	paths := make([]signature.Path, 0, cs.Len())
	for pv := range cs.All {
		paths = append(paths, pv.Path)
	}
	if !small {
		paths = bystanders(ascenderOf(paths))
		slices.Reverse(paths) // the best stay longest in recent
	}
	for _, p := range paths {
		if !small {
			fe.pending.unshelve(p)
		}
		if d := fe.pending.all[p]; d != nil {
			d.express = true
		}
		if fe.fitsExpress(p) && !slices.Contains(fe.recent, p) {
			fe.recent = append(fe.recent, p)
		}
	}
	fe.recent = fe.recent[max(0, len(fe.recent)-maxRecent):]
}

// expressFollowed marks the paths of a changeset in units that run elsewhere, unless those have a backlog themselves.
// A point needs all of them, and so does a handover, for which the unit is frozen.
func (fe *fetcher) expressFollowed(cs signature.Changeset) {
	few := map[string]bool{}
	for _, u := range fe.points.followed() {
		if n := fe.pending.countIn(u.Run.Unit); n > 0 && n <= fe.applier.batchSize() {
			few[u.Run.Unit] = true
		}
	}
	for pv := range cs.All {
		if len(few) == 0 || len(fe.pending.all) >= 4*fe.cfg.Window {
			return
		}
		if name, ok := fe.cfg.Unit(pv.Path); ok && few[name] {
			fe.pending.unshelve(pv.Path)
			if d := fe.pending.all[pv.Path]; d != nil {
				d.express = true
			}
		}
	}
}

// fitsExpress reports whether p needs a small content that is not staged.
func (fe *fetcher) fitsExpress(p signature.Path) bool {
	d := fe.pending.all[p]
	return d != nil && d.content && d.size <= expressBytes && !fe.isStaged(p, d)
}

// planExpress asks for the recent paths that no fetch has taken, the smallest first.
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
