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
	from  signature.NodeID
	lane  Lane
	items []FetchItem
	of    map[signature.Path]instant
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
func (c *Core) planFetch(now time.Time, fx *Effects, wake *wakeup) {
	if c.looksThrough(now, wake) {
		return
	}
	if len(c.pending.all) == 0 && len(c.conflicts) == 0 || len(c.peers) == 0 {
		return
	}
	losers := c.losers(now)
	for _, lane := range []Lane{Large, Small} {
		b := c.book(now, lane, wake)
		if len(b.after) == 0 {
			continue
		}
		c.eachWant(now, lane, b.first(), losers, wake, b.take)
		if b.anew() {
			c.eachWant(now, lane, "", losers, wake, b.take)
		}
		for _, id := range sortedPeers(b.tasks) {
			t := b.tasks[id]
			c.ask(fx, t.FetchTask)
			c.peers[id].asked[lane] = t.Items[len(t.Items)-1].Path
		}
		for id := range b.after {
			c.peers[id].asked[lane] = "" // nothing else waits for it
		}
	}
}

// losers are the contents that conflicts wait for, by path.
func (c *Core) losers(now time.Time) (items []FetchItem) {
	for p, k := range c.conflicts {
		if k.fetch.Path != "" && !c.applying[p] && (c.pending.all[p] == nil || k.rests) {
			if _, busy := c.fetching[p]; !busy && !k.retry.After(now) {
				items = append(items, k.fetch)
			}
		}
	}
	slices.SortFunc(items, func(a, b FetchItem) int { return cmp.Compare(a.Path, b.Path) })
	return items
}

// eachWant yields what must be fetched now in a lane, by path from that one on, until yield
// says no: whatever ends next brings us to the others. Of losers it yields all.
func (c *Core) eachWant(now time.Time, lane Lane, from signature.Path, losers []FetchItem, wake *wakeup, yield func(FetchItem) bool) {
	more := true
	lose := func(before signature.Path) {
		for ; more && len(losers) > 0 && (before == "" || losers[0].Path < before); losers = losers[1:] {
			if laneOf(losers[0].Size) == lane {
				more = yield(losers[0])
			}
		}
	}
	var found []signature.Path
	c.pending.lacking[lane].AscendGreaterOrEqual(from, func(p signature.Path) bool {
		if lose(p); !more {
			return false
		}
		d := c.pending.all[p]
		it, ok, here := c.wants(now, p, d, wake)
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
		c.pending.lacking[lane].Delete(p)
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

func (c *Core) book(now time.Time, lane Lane, wake *wakeup) *booking {
	b := &booking{c: c, now: now, wake: wake, lane: lane, peers: sortedPeers(c.peers),
		after: map[signature.NodeID]signature.Path{}, tasks: map[signature.NodeID]*bookedTask{}}
	open := map[signature.NodeID]int{}
	for _, f := range c.fetches {
		if f.lane == lane {
			open[f.from]++
		}
	}
	for id, p := range c.peers {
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
func (b *booking) anew() bool {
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
	if _, twice := b.c.fetchHash[it.Hash]; twice && !it.Staged {
		return true // once it is here, the others copy it
	}
	from, ok := b.c.whom(b.now, b.peers, it, b.wake)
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
	b.c.fetchHash[it.Hash] = it.Path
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

func (c *Core) ask(fx *Effects, t FetchTask) {
	c.nextBatch++
	t.Batch = c.nextBatch
	f := &fetch{from: t.From, lane: t.Lane, items: t.Items}
	c.fetches[t.Batch] = f
	for _, it := range t.Items {
		if m, ok := c.instantOf(it); ok {
			if f.of == nil {
				f.of = map[signature.Path]instant{}
			}
			f.of[it.Path] = m
		}
		c.fetching[it.Path] = c.now
		c.fetchHash[it.Hash] = it.Path
		c.pending.lacking[t.Lane].Delete(it.Path)
	}
	c.count.Fetches++
	fx.Fetch = append(fx.Fetch, t)
}

// wants says which content a pending path must fetch now, if any, and whether it
// need not be asked again until something happens: it is on this disk already, say.
func (c *Core) wants(now time.Time, p signature.Path, d *pend, wake *wakeup) (it FetchItem, ok, here bool) {
	if _, shut := c.shut(p); shut && !c.comes(p) {
		c.barred[p] = true
		return it, false, true // nothing to be asked for until the gate opens
	}
	if _, busy := c.fetching[p]; busy || c.applying[p] {
		return it, false, false
	}
	// That a look fails keeps nothing away from a unit that is replaced whole.
	if s, waits := c.retry[p]; waits && s.at.After(now) && s.kind != NoSource && !(s.look && c.comes(p)) {
		wake.by(s.at)
		return it, false, false
	}
	if c.standsOther(p, d) || c.hasContent(p, d) {
		return it, false, true
	}
	it = FetchItem{Path: p, Dot: d.dot, Hash: d.hash, Size: d.size, Basis: d.basis, Staged: c.stages(p)}
	if it.Staged {
		it.Local = c.copyOf(d.hash)
	}
	return it, true, false
}

// hasContent tells whether nothing need be fetched for a pending path.
func (c *Core) hasContent(p signature.Path, d *pend) bool {
	if c.stages(p) {
		return c.provided(p, d)
	}
	return c.isStaged(p, d) || c.here(p, d)
}

// whom chooses the peer to ask: the author, else one that has landed the version,
// else any that knows it; none that has just said it does not have it.
func (c *Core) whom(now time.Time, peers []signature.NodeID, it FetchItem, wake *wakeup) (signature.NodeID, bool) {
	best, rank := signature.NodeID{}, 0
	for _, id := range peers {
		p := c.peers[id]
		if no := c.notHere[it.Path][id]; no.hash == it.Hash && no.until.After(now) {
			wake.by(no.until)
			continue
		}
		n := 0
		switch {
		case !p.known.Covers(it.Dot):
		case id == it.Dot.Actor.Node:
			n = 3
		case p.landed.Covers(it.Dot):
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
func (c *Core) forgiveNotHere(id signature.NodeID) {
	for _, m := range c.notHere {
		if no, is := m[id]; is {
			m[id] = refusedContent{hash: no.hash, since: no.since, last: no.last, every: no.every}
		}
	}
}

// fetched takes in what arrived in staging.
func (c *Core) fetched(now time.Time, ev Fetched) {
	f := c.fetches[ev.Batch]
	if f == nil {
		return
	}
	delete(c.fetches, ev.Batch)
	for _, it := range f.items {
		delete(c.fetching, it.Path)
		c.pending.stir(it.Path)
		if c.fetchHash[it.Hash] == it.Path {
			delete(c.fetchHash, it.Hash)
		}
	}
	c.batchUse[ev.Batch] += 0 // an empty one is released as well
	for _, it := range ev.Items {
		switch it.Outcome {
		case Got:
			c.count.ContentsReceived++
			c.count.BytesReceived += uint64(it.Size)
			c.dropStaged(it.Path)
			c.staged[it.Path] = stagedContent{Staged{ev.Batch, it.Path}, it.Hash, f.of[it.Path]}
			c.batchUse[ev.Batch]++
			delete(c.notHere, it.Path)
			if s := c.retry[it.Path]; s.kind == NoSource || s.why == NotReceived && it.Staged {
				delete(c.retry, it.Path)
			}
		default:
			m := c.notHere[it.Path]
			if m == nil {
				m = map[signature.NodeID]refusedContent{}
				c.notHere[it.Path] = m
			}
			no, was := refusedContent{hash: it.Hash}, m[f.from]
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
			if k := c.conflicts[it.Path]; k != nil && c.pending.all[it.Path] == nil {
				delete(k.have, it.Hash) // it may have come into the own store meanwhile
				if it.Size == 0 && it.Outcome == NotHere {
					k.note(it.Hash, true) // no content is lost with an empty file, so it is not waited for
				}
			}
			if s := c.retry[it.Path]; it.Outcome == NotHere && s.kind == Blocked && !s.look && !c.failedLast(it.FetchItem) {
				delete(c.retry, it.Path) // why it could not be received before is no news
			}
			if it.Outcome == Failed {
				if it.Err != nil && c.pending.all[it.Path] != nil {
					c.setRetry(now, it.Path, Blocked, NotReceived, it.Err, 0)
				}
			}
		}
	}
}

// failedLast tells whether a peer may have a content that it could not be received from.
func (c *Core) failedLast(it FetchItem) bool {
	for id := range c.peers {
		if no, is := c.notHere[it.Path][id]; is && no.hash == it.Hash && no.since.IsZero() {
			return true
		}
	}
	return false
}

// dropStaged forgets a staged content.
func (c *Core) dropStaged(p signature.Path) {
	if s, ok := c.staged[p]; ok {
		delete(c.staged, p)
		c.batchUse[s.Batch]--
		c.pending.stir(p)
	}
}

// releasable names the staging batches of which nothing is needed any more: also
// contents that were superseded while they travelled.
func (c *Core) releasable(fx *Effects) []uint64 {
	if len(c.applying) > 0 {
		return nil // a batch under way may be using them
	}
	for p, s := range c.staged {
		if k := c.conflicts[p]; k != nil && k.fetch.Hash == s.hash {
			continue
		}
		if d := c.pending.all[p]; (d == nil || d.hash != s.hash) && !c.serves(p, s.of) {
			if c.dropStaged(p); c.stages(p) {
				fx.Discard = append(fx.Discard, s.Staged)
			}
		}
	}
	slices.SortFunc(fx.Discard, func(a, b Staged) int { return cmp.Compare(a.Path, b.Path) })
	var done []uint64
	for b, n := range c.batchUse {
		if n == 0 {
			done = append(done, b)
			delete(c.batchUse, b)
		}
	}
	slices.Sort(done)
	return done
}
