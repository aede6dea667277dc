package replica

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/clsync/clsync/signature"
)

// A fetch is one request for contents that is under way.
type fetch struct {
	from    signature.NodeID
	lane    Lane
	items   []FetchItem
	targets map[signature.Path]fetchedTarget
}

// A peer that does not have a content may have it in a moment: it is displacing it,
// or a look at it is due. It is asked again after notHereMin, then less and less often.
const (
	notHereMin = 50 * time.Millisecond
	notHereMax = 5 * time.Second
)

// NotReceived is why a path is stuck whose content this disk does not take.
const NotReceived = "cannot be received"

// planFetch asks peers for contents that this disk has nowhere.
func (fe *fetcher) plan(now time.Time, fx *Effects, wake *wakeup) {
	if fe.inspector.inFirstScan(now, wake) {
		return
	}
	if len(fe.pending.all) == 0 && len(fe.conflicts.open) == 0 || len(fe.peers.connected) == 0 {
		return
	}
	losers := fe.conflicts.wanted(now)
	for _, lane := range []Lane{Large, Small} {
		b := fe.book(now, lane, wake)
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
			fe.peers.connected[id].asked[lane] = "" // nothing else waits for it
		}
	}
}

// losers are the contents that conflicts wait for, by path.
func (re *resolver) wanted(now time.Time) (items []FetchItem) {
	for p, k := range re.open {
		if k.fetch.Path != "" && !re.applier.active[p] && (re.pending.all[p] == nil || k.waitsForMerge) {
			if _, busy := re.fetcher.running[p]; !busy && !k.retry.After(now) {
				items = append(items, k.fetch)
			}
		}
	}
	slices.SortFunc(items, func(a, b FetchItem) int { return cmp.Compare(a.Path, b.Path) })
	return items
}

// eachWant yields what must be fetched now in a lane, by path from that one on, until yield
// says no: whatever ends next brings us to the others. Of losers it yields all.
func (fe *fetcher) eachWant(now time.Time, lane Lane, from signature.Path, losers []FetchItem, wake *wakeup, yield func(FetchItem) bool) {
	more := true
	lose := func(before signature.Path) {
		for ; more && len(losers) > 0 && (before == "" || losers[0].Path < before); losers = losers[1:] {
			if laneOf(losers[0].Size) == lane {
				more = yield(losers[0])
			}
		}
	}
	var found []signature.Path
	fe.pending.lacking[lane].AscendGreaterOrEqual(from, func(p signature.Path) bool {
		if lose(p); !more {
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
	lose("")
	for _, p := range found {
		fe.pending.lacking[lane].Delete(p)
	}
}

// A booking hands out what is wanted in a lane to peers that may be asked for more. Each of
// them is asked for what comes after the path that it was asked for last, and then for the
// first again: else what nobody has would take every turn, and what comes after it none.
type booking struct {
	c     *Core
	now   time.Time
	wake  *wakeup
	lane  Lane
	peers []signature.NodeID
	after map[signature.NodeID]signature.Path // of those that may be asked for more
	until signature.Path                      // what comes after it was handed out already
	tasks map[signature.NodeID]*bookedTask
}

type bookedTask struct {
	FetchTask
	bytes int64
	names int // bytes of the paths
}

// takes tells whether there is room for one more.
func (t *bookedTask) takes(it FetchItem) bool {
	return len(t.Items) == 0 || t.Lane == Small && len(t.Items) < fetchFiles && t.bytes+it.Size <= fetchBytes && t.names+len(it.Path) <= fetchNames
}

func (fe *fetcher) book(now time.Time, lane Lane, wake *wakeup) *booking {
	b := &booking{c: fe.Core, now: now, wake: wake, lane: lane, peers: sortedPeers(fe.peers.connected),
		after: map[signature.NodeID]signature.Path{}, tasks: map[signature.NodeID]*bookedTask{}}
	open := map[signature.NodeID]int{}
	for _, f := range fe.batches {
		if f.lane == lane {
			open[f.from]++
		}
	}
	for id, p := range fe.peers.connected {
		if open[id] == 0 || lane == Small && open[id] < fetchOpen {
			b.after[id] = p.asked[lane]
		}
	}
	return b
}

// first is the path after which the first of them goes on.
func (b *booking) first() signature.Path {
	return slices.Min(slices.Collect(maps.Values(b.after)))
}

// anew lets those begin with the first path again that may still be asked for more.
func (b *booking) wrapAround() bool {
	for id, p := range b.after {
		b.until = max(b.until, p)
		b.after[id] = ""
	}
	return b.until != ""
}

func (b *booking) take(it FetchItem) (more bool) {
	if b.until != "" && it.Path > b.until {
		return false
	}
	if _, twice := b.c.fetcher.byHash[it.Hash]; twice && !it.Staged {
		return true // once it is here, the others copy it
	}
	from, ok := b.c.fetcher.choosePeer(b.now, b.peers, it, b.wake)
	after, free := b.after[from]
	if !ok || !free || it.Path <= after {
		return true
	}
	t := b.tasks[from]
	if t == nil {
		t = &bookedTask{FetchTask: FetchTask{From: from, Lane: b.lane}}
		b.tasks[from] = t
	}
	if !t.takes(it) {
		delete(b.after, from)
		return len(b.after) > 0
	}
	t.Items, t.bytes, t.names = append(t.Items, it), t.bytes+it.Size, t.names+len(it.Path)
	b.c.fetcher.byHash[it.Hash] = it.Path
	return true
}

func sortedPeers[T any](m map[signature.NodeID]T) []signature.NodeID {
	ids := make([]signature.NodeID, 0, len(m))
	for id := range m {
		ids = append(ids, id)
	}
	slices.SortFunc(ids, signature.NodeID.Compare)
	return ids
}

func (fe *fetcher) ask(fx *Effects, t FetchTask) {
	fe.lastBatch++
	t.Batch = fe.lastBatch
	f := &fetch{from: t.From, lane: t.Lane, items: t.Items}
	fe.batches[t.Batch] = f
	for _, it := range t.Items {
		if m, ok := fe.units.targetToFetch(it); ok {
			if f.targets == nil {
				f.targets = map[signature.Path]fetchedTarget{}
			}
			f.targets[it.Path] = m
		}
		fe.running[it.Path] = fe.now
		fe.byHash[it.Hash] = it.Path
		fe.pending.lacking[t.Lane].Delete(it.Path)
	}
	fe.count.Fetches++
	fx.Fetch = append(fx.Fetch, t)
}

// wants says which content a pending path must fetch now, if any, and whether it
// need not be asked again until something happens: it is on this disk already, say.
func (fe *fetcher) wants(now time.Time, p signature.Path, d *pendingPath, wake *wakeup) (it FetchItem, ok, here bool) {
	if _, blocked := fe.units.blocked(p); blocked && !fe.units.fetchesAhead(p) {
		fe.pending.blocked[p] = true
		return it, false, true // nothing to be asked for until the gate opens
	}
	if _, busy := fe.running[p]; busy || fe.applier.active[p] {
		return it, false, false
	}
	// That a look fails keeps nothing away from a unit that is replaced whole.
	if s, waits := fe.pending.retry[p]; waits && s.at.After(now) && s.kind != NoSource && !(s.inspection && fe.units.fetchesAhead(p)) {
		wake.by(s.at)
		return it, false, false
	}
	if fe.recorder.blocksApply(p, d) || fe.hasContent(p, d) {
		return it, false, true
	}
	it = FetchItem{Path: p, Dot: d.dot, Hash: d.hash, Size: d.size, Basis: d.basis, Staged: fe.points.stages(p)}
	if it.Staged {
		it.Local = fe.copyOf(d.hash)
	}
	return it, true, false
}

// hasContent tells whether nothing need be fetched for a pending path.
func (fe *fetcher) hasContent(p signature.Path, d *pendingPath) bool {
	if fe.points.stages(p) {
		return fe.points.provided(p, d)
	}
	return fe.isStaged(p, d) || fe.pending.hasLocalSource(p, d)
}

// whom chooses the peer to ask: the author, else one that has landed the version,
// else any that knows it; none that has just said it does not have it.
func (fe *fetcher) choosePeer(now time.Time, peers []signature.NodeID, it FetchItem, wake *wakeup) (signature.NodeID, bool) {
	best, rank := signature.NodeID{}, 0
	for _, id := range peers {
		p := fe.peers.connected[id]
		if no := fe.refusals[it.Path][id]; no.hash == it.Hash && no.until.After(now) {
			wake.by(no.until)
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

// forgiveNotHere lets a peer be asked again at once: it has landed something.
func (fe *fetcher) askAgain(id signature.NodeID) {
	for _, m := range fe.refusals {
		if no, is := m[id]; is {
			m[id] = refusal{hash: no.hash, since: no.since, last: no.last, every: no.every}
		}
	}
}

// fetched takes in what arrived in staging.
func (fe *fetcher) fetched(now time.Time, ev Fetched) {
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
	for _, it := range ev.Items {
		switch it.Outcome {
		case Got:
			fe.count.ContentsReceived++
			fe.count.BytesReceived += uint64(it.Size)
			fe.dropStaged(it.Path)
			fe.staged[it.Path] = stagedContent{Staged{ev.Batch, it.Path}, it.Hash, f.targets[it.Path]}
			fe.batchUse[ev.Batch]++
			delete(fe.refusals, it.Path)
			if s := fe.pending.retry[it.Path]; s.kind == NoSource || s.why == NotReceived && it.Staged {
				delete(fe.pending.retry, it.Path)
			}
		default:
			m := fe.refusals[it.Path]
			if m == nil {
				m = map[signature.NodeID]refusal{}
				fe.refusals[it.Path] = m
			}
			no, was := refusal{hash: it.Hash}, m[f.from]
			if was.hash == it.Hash && !was.until.IsZero() {
				no.tries = was.tries + 1
			}
			if it.Outcome == NotHere {
				if no.since, no.last = now, now; was.hash == it.Hash && !was.since.IsZero() {
					no.since, no.every = was.since, now.Sub(was.last)
				}
			}
			no.until = now.Add(min(notHereMin<<min(no.tries, 8), notHereMax))
			m[f.from] = no
			if k := fe.conflicts.open[it.Path]; k != nil && fe.pending.all[it.Path] == nil {
				delete(k.have, it.Hash) // it may have come into the own store meanwhile
				if it.Size == 0 && it.Outcome == NotHere {
					k.note(it.Hash, true) // no content is lost with an empty file, so it is not waited for
				}
			}
			if s := fe.pending.retry[it.Path]; it.Outcome == NotHere && s.kind == Blocked && !s.inspection && !fe.failedLast(it.FetchItem) {
				delete(fe.pending.retry, it.Path) // why it could not be received before is no news
			}
			if it.Outcome == Failed {
				if it.Err != nil && fe.pending.all[it.Path] != nil {
					fe.pending.setRetry(now, it.Path, Blocked, NotReceived, it.Err, 0)
				}
			}
		}
	}
}

// failedLast tells whether a peer may have a content that it could not be received from.
func (fe *fetcher) failedLast(it FetchItem) bool {
	for id := range fe.peers.connected {
		if no, is := fe.refusals[it.Path][id]; is && no.hash == it.Hash && no.since.IsZero() {
			return true
		}
	}
	return false
}

// dropStaged forgets a staged content.
func (fe *fetcher) dropStaged(p signature.Path) {
	if s, ok := fe.staged[p]; ok {
		delete(fe.staged, p)
		fe.batchUse[s.Batch]--
		fe.pending.requeue(p)
	}
}

// releasable names the staging batches of which nothing is needed any more: also
// contents that were superseded while they travelled.
func (fe *fetcher) releasable(fx *Effects) []uint64 {
	if len(fe.applier.active) > 0 {
		return nil // a batch under way may be using them
	}
	for p, s := range fe.staged {
		if k := fe.conflicts.open[p]; k != nil && k.fetch.Hash == s.hash {
			continue
		}
		if d := fe.pending.all[p]; (d == nil || d.hash != s.hash) && !fe.units.usableInSwap(p, s.target) {
			if fe.dropStaged(p); fe.points.stages(p) {
				fx.Discard = append(fx.Discard, s.Staged)
			}
		}
	}
	slices.SortFunc(fx.Discard, func(a, b Staged) int { return cmp.Compare(a.Path, b.Path) })
	var done []uint64
	for b, n := range fe.batchUse {
		if n == 0 {
			done = append(done, b)
			delete(fe.batchUse, b)
		}
	}
	slices.Sort(done)
	return done
}

// The fetcher decides which contents to ask of which peer, and tracks them in staging.
type fetcher struct {
	*Core
	lastBatch uint64
	batches   map[uint64]*fetch                 // in flight
	running   map[signature.Path]time.Time      // their paths, and since when
	byHash    map[signature.Hash]signature.Path // their contents
	refusals  map[signature.Path]map[signature.NodeID]refusal
	staged    map[signature.Path]stagedContent
	batchUse  map[uint64]int // how many staged contents of a batch are still needed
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
		batchUse:  map[uint64]int{},
	}
}
