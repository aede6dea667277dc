package replica

import (
	"slices"
	"time"

	"github.com/clsync/clsync/signature"
)

// Contents are fetched by name, so behind a slow link a point would wait for all of a neighbour's backlog (I12).
// While fetches are full, one of each lane is therefore for the units that run elsewhere, which take turns.

// planTurn asks for that fetch, if a peer has room for it.
func (fe *fetcher) planTurn(now time.Time, lane Lane, fx *Effects, wake *wakeup) {
	if len(fe.points.all) == 0 || fe.pending.lacking[lane].Len() == 0 {
		return
	}
	b := fe.book(now, lane, false, wake)
	for id, after := range b.after {
		if b.after[id] = ""; after == "" { // its last fetch had room to spare
			delete(b.after, id)
		}
	}
	for _, f := range fe.batches {
		if f.byTurn && f.lane == lane {
			delete(b.after, f.from)
		}
	}
	if len(b.after) == 0 {
		return
	}
	units := fe.points.followed()
	next := max(0, slices.IndexFunc(units, func(u *pointUnit) bool { return u.Run.Unit > fe.lastTurn[lane] }))
	for _, u := range slices.Concat(units[next:], units[:next]) {
		dir, before := unitFolder(u.Run.Unit), b.len()
		if dir == "" || len(b.after) == 0 {
			break
		}
		fe.pending.lacking[lane].AscendRange(dir+"/", pastFolder(dir), func(p signature.Path) bool {
			it, ok, _ := fe.wants(now, p, fe.pending.all[p], wake)
			return !ok || b.take(it)
		})
		if b.len() > before {
			fe.lastTurn[lane] = u.Run.Unit
		}
	}
	for _, id := range sortedPeers(b.tasks) {
		fe.ask(fx, b.tasks[id].FetchTask).byTurn = true
	}
}
