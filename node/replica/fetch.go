package replica

import (
	"time"

	"github.com/clsync/clsync/signature"
)

// These limits are about memory and fairness, not about correctness.
const (
	fetchFiles = 4000      // files in one fetch
	fetchBytes = 64 << 20  // and bytes
	fetchNames = 512 << 10 // and bytes of their paths: a want is one frame
	fetchOpen  = 2         // fetches under way per peer and lane: one travels while the other is verified
	largeFile  = 4 << 20   // bytes from which a file takes the large lane
)

// The fetcher decides which contents to ask of which peer, and tracks them in staging.
type fetcher struct {
	*Core
	lastBatch uint64
	batches   map[uint64]*fetch                 // in flight
	running   map[signature.Path]time.Time      // their paths, and since when
	byHash    map[signature.Hash]signature.Path // their contents
	refusals  map[signature.Path]map[signature.NodeID]refusal
	staged    map[signature.Path]stagedContent
	stagedFor map[signature.Hash]signature.Path // the latest path for which a content was staged
	bases     map[signature.Path]*StagedBasis
	basisFor  map[signature.Hash]signature.Path // likewise for bases
	refusedAt time.Time                         // when the disk last refused a content
	recent    []signature.Path                  // see noteExpress
	lastTurn  [Large + 1]string                 // by lane, the unit that planTurn has served last
	sweep     pace                              // through staged and bases
	batchUse  map[uint64]int                    // how many staged contents and bases of a batch are still needed
}

func newFetcher(c *Core, s Start) *fetcher {
	return &fetcher{
		Core:      c,
		lastBatch: s.Batch,
		batches:   map[uint64]*fetch{},
		running:   map[signature.Path]time.Time{},
		byHash:    map[signature.Hash]signature.Path{},
		refusals:  map[signature.Path]map[signature.NodeID]refusal{},
		staged:    map[signature.Path]stagedContent{},
		stagedFor: map[signature.Hash]signature.Path{},
		bases:     map[signature.Path]*StagedBasis{},
		basisFor:  map[signature.Hash]signature.Path{},
		batchUse:  map[uint64]int{},
	}
}

// A fetch is one request for contents that is under way.
type fetch struct {
	from    signature.NodeID
	lane    Lane
	express bool
	byTurn  bool // see planTurn
	items   []FetchItem
	targets map[signature.Path]*fetchedTarget
}

// NotReceived is Stuck.Why for a content that this disk refuses.
const NotReceived = "cannot be received"

// plan asks peers for contents that this disk has nowhere.
func (fe *fetcher) plan(now time.Time, fx *Effects, wake *wakeup) {
	if fe.inspector.inFirstScan(now, wake) {
		return
	}
	if len(fe.pending.all) == 0 && len(fe.conflicts.open) == 0 || len(fe.peers.connected) == 0 {
		return
	}
	if fe.pending.isBacklog() {
		fe.planExpress(now, fx, wake) // or they would share a full fetch
	}
	losers := fe.conflicts.wanted()
	for _, lane := range []Lane{Large, Small} {
		fe.planTurn(now, lane, fx, wake)
		b := fe.book(now, lane, false, wake)
		if len(b.after) == 0 {
			continue
		}
		fe.eachWant(now, lane, b.first(), losers, wake, b.take)
		if b.wrapAround() {
			fe.eachWant(now, lane, "", losers, wake, b.take)
		}
		for _, id := range sortedPeers(b.tasks) {
			t := b.tasks[id]
			fe.ask(fx, t.FetchTask)
			fe.peers.connected[id].asked[lane] = t.Items[len(t.Items)-1].Path
		}
		for id := range b.after {
			fe.peers.connected[id].asked[lane] = "" // it had room to spare: start at the first path next time
		}
	}
	fe.planExpress(now, fx, wake)
}

// eachWant yields the contents to fetch in a lane, in path order, until yield returns false. The
// rest is planned when a fetch ends. Pending paths begin at from; losers are all yielded.
func (fe *fetcher) eachWant(now time.Time, lane Lane, from signature.Path, losers []FetchItem, wake *wakeup, yield func(FetchItem) bool) {
	more := true
	yieldLosers := func(before signature.Path) {
		for ; more && len(losers) > 0 && (before == "" || losers[0].Path < before); losers = losers[1:] {
			if laneOf(losers[0].Size) == lane {
				more = yield(losers[0])
			}
		}
	}
	var found []signature.Path
	fe.pending.lacking[lane].AscendGreaterOrEqual(from, func(p signature.Path) bool {
		if yieldLosers(p); !more {
			return false
		}
		d := fe.pending.all[p]
		it, ok, here := fe.wants(now, p, d, wake)
		if here {
			found = append(found, p)
		}
		if ok {
			more = yield(it)
		}
		return more
	})
	yieldLosers("")
	for _, p := range found {
		fe.pending.lacking[lane].Delete(p)
	}
}

// wants returns the content to fetch for a pending path now, if ok. With here, the path need not be
// considered again until it is requeued.
func (fe *fetcher) wants(now time.Time, p signature.Path, d *pendingPath, wake *wakeup) (it FetchItem, ok, here bool) {
	if _, blocked := fe.units.blocked(p); blocked && !fe.units.fetchesAhead(p) {
		fe.pending.blocked.put(p, true)
		return it, false, true // until the unit is unblocked
	}
	if _, busy := fe.running[p]; busy || fe.applier.reserved(p) {
		return it, false, false
	}
	fe.forgetNotReceived(p) // another name of its file may have the content by now
	// A failed inspection does not delay fetching for a unit that is replaced whole.
	if s, waits := fe.pending.retry[p]; waits && s.at.After(now) && s.kind != NoSource && !(s.inspection && fe.units.fetchesAhead(p)) {
		fe.pending.rest(p, s.at, wake)
		return it, false, true
	}
	if fe.recorder.blocksApply(p, d) || fe.hasContent(p, d) || fe.hasInterim(p, d) {
		return it, false, true
	}
	if until := fe.refusedUntil(p, d.hash); until.After(now) {
		fe.pending.rest(p, until, wake)
		return it, false, true
	}
	it = FetchItem{Path: p, Dot: d.dot, Hash: d.hash, Size: d.size, Basis: d.basis, Likely: d.likely, Staged: fe.points.stages(p)}
	if it.Staged {
		it.Local = fe.copyOf(d.hash)
	}
	return it, true, false
}

// hasContent reports whether nothing need be fetched for a pending path.
func (fe *fetcher) hasContent(p signature.Path, d *pendingPath) bool {
	if fe.points.stages(p) {
		return fe.points.provided(p, d)
	}
	return fe.isStaged(p, d) || fe.pending.hasLocalSource(p, d)
}

// copyOf returns a path that has the content on this disk, if any.
func (fe *fetcher) copyOf(h signature.Hash) (at signature.Path) {
	fe.ix.ByHash(h, func(q signature.Path) bool {
		at = q
		return false
	})
	return at
}

// choosePeer prefers the author, then a peer that has applied the version, then any that knows it.
// It skips peers that have just refused the content.
func (fe *fetcher) choosePeer(now time.Time, peers []signature.NodeID, it FetchItem, wake *wakeup) (signature.NodeID, bool) {
	best, rank := signature.NodeID{}, 0
	for _, id := range peers {
		p := fe.peers.connected[id]
		if ref := fe.refusals[it.Path][id]; ref.hash == it.Hash && ref.until.After(now) {
			wake.by(ref.until)
			continue
		}
		n := 0
		switch {
		case !p.known.Covers(it.Dot):
		case id == it.Dot.Actor.Node:
			n = 3
		case p.applied.Covers(it.Dot):
			n = 2
		default:
			n = 1
		}
		if n > rank {
			best, rank = id, n
		}
	}
	return best, rank > 0
}

func (fe *fetcher) ask(fx *Effects, t FetchTask) *fetch {
	fe.lastBatch++
	t.Batch = fe.lastBatch
	f := &fetch{from: t.From, lane: t.Lane, items: t.Items}
	fe.batches[t.Batch] = f
	for i, it := range t.Items {
		t.Items[i].StagedBasis = fe.chooseBasis(it, fx)
		if m := fe.units.targetToFetch(it); m != nil {
			if f.targets == nil {
				f.targets = map[signature.Path]*fetchedTarget{}
			}
			f.targets[it.Path] = m
		}
		fe.running[it.Path] = fe.now
		fe.byHash[it.Hash] = it.Path
		fe.pending.lacking[t.Lane].Delete(it.Path)
	}
	fe.count.Fetches++
	fx.Fetch = append(fx.Fetch, t)
	return f
}

// fetched handles the result of a fetch.
func (fe *fetcher) fetched(now time.Time, ev Fetched, fx *Effects) {
	f := fe.batches[ev.Batch]
	if f == nil {
		return
	}
	delete(fe.batches, ev.Batch)
	for _, it := range f.items {
		delete(fe.running, it.Path)
		fe.pending.requeue(it.Path)
		if fe.byHash[it.Hash] == it.Path {
			delete(fe.byHash, it.Hash)
		}
	}
	fe.batchUse[ev.Batch] += 0 // an empty one is released as well
	hadBases := len(fe.bases) > 0
	for _, it := range ev.Items {
		if it.Outcome == Failed && it.Err != nil {
			if fe.makeRoom(it.FetchItem, fx); hadBases && !f.from.IsZero() && !fe.failedLast(it.FetchItem) {
				it.Err = nil // the bases may have taken its room, and a stuck path would prevent a point
			}
		}
		switch {
		case it.Outcome != Got && f.from.IsZero():
			fe.notCopied(now, it)
			continue
		case it.Outcome != Got:
			fe.notDelivered(now, f.from, it)
			continue
		case !f.from.IsZero():
			fe.count.ContentsReceived++
			fe.count.BytesReceived += uint64(it.Size)
		}
		fe.dropStaged(it.Path)
		fe.stage(stagedContent{Staged{ev.Batch, it.Path}, it.Hash, it.Size, it.Stat, f.targets[it.Path], now})
		delete(fe.refusals, it.Path)
		if s := fe.pending.retry[it.Path]; s.kind == NoSource || s.why == NotReceived && it.Staged {
			fe.pending.clearRetry(it.Path)
		}
	}
}

// notDelivered notes a peer's refusal, or why a content could not be received.
func (fe *fetcher) notDelivered(now time.Time, from signature.NodeID, it FetchedItem) {
	m := fe.refusals[it.Path]
	if m == nil {
		m = map[signature.NodeID]refusal{}
		fe.refusals[it.Path] = m
	}
	ref, was := refusal{hash: it.Hash}, m[from]
	if was.hash == it.Hash && !was.until.IsZero() {
		ref.tries = was.tries + 1
	}
	if it.Outcome == NotHere {
		if ref.since, ref.last = now, now; was.hash == it.Hash && !was.since.IsZero() {
			ref.since, ref.every = was.since, now.Sub(was.last)
		}
	}
	ref.until = now.Add(min(notHereMin<<min(ref.tries, 8), notHereMax))
	m[from] = ref
	fe.conflicts.notFetched(it)
	if s := fe.pending.retry[it.Path]; it.Outcome == NotHere && s.kind == Blocked && !s.inspection && !fe.failedLast(it.FetchItem) {
		fe.pending.clearRetry(it.Path) // the earlier failure to receive it is out of date
	}
	if it.Outcome == Failed && it.Err != nil && fe.pending.all[it.Path] != nil {
		fe.pending.setRetry(now, it.Path, Blocked, NotReceived, it.Err, 0)
		fe.forgetNotReceived(it.Path) // its file may have been deleted meanwhile
	}
}

// forgetNotReceived ends that failure of a pending path if it only waits for a point by now. Otherwise
// it would count as stuck until the next point, and so prevent that point.
func (fe *fetcher) forgetNotReceived(p signature.Path) {
	if fe.pending.retry[p].why == NotReceived && fe.points.stages(p) && fe.points.provided(p, fe.pending.all[p]) {
		delete(fe.pending.retry, p)
	}
}
