package replica

import (
	"container/heap"
	"time"

	"github.com/google/btree"

	"github.com/clsync/clsync/signature"
)

// A pend is what is asked of a pending path at every step, so that the index need
// not be: it is as of the last review.
type pendingPath struct {
	dot, group   signature.Dot
	typ          signature.Type
	hash         signature.Hash
	size         int64
	content      bool // a content is needed that the path does not show
	basis        bool // it shows a file, of which a delta can be made
	same         bool // the disk shows the target already
	source       tristate
	key          contentKey // of what goes or comes
	doomed       bool       // the name goes, and nobody has let that go yet
	comes        bool       // the name comes, or another content to it
	needsVersion bool       // a version is to be made of it first: nothing is made up for it, or lands half
	since        time.Time  // when the path was last as it should be
}

// whether a content stands somewhere on this disk.
type tristate uint8

const (
	unknown tristate = iota // to be asked of the index
	no
	yes
)

func (d *pendingPath) lane() Lane { return laneOf(d.size) }

func laneOf(size int64) Lane {
	if size >= largeFile {
		return Large
	}
	return Small
}

func (pe *pendingSet) add(p signature.Path, r signature.Record, t target) {
	file := r.OnDisk.Type == signature.File
	d := &pendingPath{dot: t.Version.Dot, group: groupName(t.Version), typ: t.Sig.Type, hash: t.Sig.Hash, size: t.Sig.Size,
		content: t.Sig.Type == signature.File && t.Sig.Size > 0 && !(file && r.OnDisk.SameContent(t.Sig)),
		basis:   file && r.OnDisk.Size > 0,
		same:    r.Applied.Form != signature.Nothing && r.Applied.Form != signature.Local && r.OnDisk == t.Sig}
	switch {
	case t.Sig.Exists():
		d.key, d.comes = contentOf(t.Sig), contentOf(t.Sig) != contentOf(r.OnDisk)
	case r.OnDisk.Exists():
		d.key, d.doomed = contentOf(r.OnDisk), !pe.brake.released(r, d.dot) && !pe.units.awaitsSwap(p)
	}
	old := pe.all[p]
	if d.since = pe.now; old != nil {
		d.since = old.since
		pe.unwant(p, old)
		pe.brake.countPending(p, old, -1)
	}
	pe.brake.countPending(p, d, 1)
	pe.all[p] = d
	if d.content {
		if pe.wanted[d.hash] == nil {
			pe.wanted[d.hash] = map[signature.Path]bool{}
		}
		pe.wanted[d.hash][p] = true
	}
	if old != nil && old.dot != d.dot {
		delete(pe.fetcher.refusals, p) // whoever made it has it
	}
	if !d.content && pe.retry[p].why == NotReceived && pe.points.stages(p) {
		delete(pe.retry, p) // else it would look stuck until the next point, and so prevent that
	}
	if old == nil || old.dot != d.dot {
		pe.await(p, d.dot)
	}
	pe.requeue(p)
}

func (pe *pendingSet) remove(p signature.Path) {
	if d := pe.all[p]; d != nil {
		pe.unwant(p, d)
		pe.brake.countPending(p, d, -1)
		delete(pe.all, p)
		delete(pe.ready, p)
	}
}

func (pe *pendingSet) unwant(p signature.Path, d *pendingPath) {
	if !d.content {
		return
	}
	pe.lacking[d.lane()].Delete(p)
	if delete(pe.wanted[d.hash], p); len(pe.wanted[d.hash]) == 0 {
		delete(pe.wanted, d.hash)
	}
}

// stir is called when something has happened that a path may have waited for.
func (pe *pendingSet) requeue(p signature.Path) {
	if d := pe.all[p]; d != nil {
		pe.ready[p] = true
		if d.content {
			pe.lacking[d.lane()].ReplaceOrInsert(p)
		}
	}
}

// sourceMoved notes that a content has come to a path or gone from one.
func (pe *pendingSet) sourceChanged(h signature.Hash) {
	for p := range pe.wanted[h] {
		pe.all[p].source = unknown
		pe.requeue(p)
	}
}

// here tells whether a pending path's content stands elsewhere on this disk.
func (pe *pendingSet) hasLocalSource(p signature.Path, d *pendingPath) bool {
	if d.source == unknown {
		d.source = no
		pe.ix.ByHash(d.hash, func(q signature.Path) bool {
			r := pe.get(q)
			if q != p && r.OnDisk.Type == signature.File && r.Applied.Form == signature.Plain {
				d.source = yes
			}
			return d.source == no
		})
	}
	return d.source == yes && !pe.noLocalSource[p]
}

// isStaged tells whether a pending path's content is in staging.
func (fe *fetcher) isStaged(p signature.Path, d *pendingPath) bool {
	s, ok := fe.staged[p]
	return ok && s.hash == d.hash
}

// awaited are the dots of one actor that pending paths wait for, the least on top,
// and among them such as none waits for any more.
type awaited []awaits

type awaits struct {
	seq  uint64
	path signature.Path
}

func (h awaited) Len() int           { return len(h) }
func (h awaited) Less(i, j int) bool { return h[i].seq < h[j].seq }
func (h awaited) Swap(i, j int)      { h[i], h[j] = h[j], h[i] }
func (h *awaited) Push(a any)        { *h = append(*h, a.(awaits)) }
func (h *awaited) Pop() any {
	last := (*h)[len(*h)-1]
	*h = (*h)[:len(*h)-1]
	return last
}

func (pe *pendingSet) await(p signature.Path, d signature.Dot) {
	if d.IsZero() {
		return
	}
	h := pe.dots[d.Actor]
	if h == nil {
		h = &awaited{}
		pe.dots[d.Actor] = h
	}
	if len(*h) < 2*len(pe.all)+1000 {
		heap.Push(h, awaits{d.Seq, p})
		return
	}
	// One that is stuck on top keeps those under it from being cleared away.
	*h = (*h)[:0]
	for q, w := range pe.all {
		if w.dot.Actor == d.Actor {
			*h = append(*h, awaits{w.dot.Seq, q})
		}
	}
	heap.Init(h)
}

func (pe *pendingSet) awaits(a signature.Actor, w awaits) bool {
	d := pe.all[w.path]
	return d != nil && d.dot == signature.Dot{Actor: a, Seq: w.seq}
}

// landed is the part of knowledge of which everything shown first is held.
func (pe *pendingSet) applied() signature.VersionVector {
	k := pe.known.Clone()
	if withoutLanded {
		return k
	}
	for a, h := range pe.dots {
		for len(*h) > 0 && !pe.awaits(a, (*h)[0]) {
			heap.Pop(h)
		}
		if len(*h) == 0 {
			delete(pe.dots, a)
		} else if seq := (*h)[0].seq; k[a] >= seq {
			k[a] = seq - 1
		}
	}
	return k
}

// The pendingSet has the paths whose winning version is not on the disk yet.
type pendingSet struct {
	*Core
	all     map[signature.Path]*pendingPath
	ready   map[signature.Path]bool                    // for the applier to consider
	lacking [2]*btree.BTreeG[signature.Path]           // for the fetcher to consider, per lane
	blocked map[signature.Path]bool                    // waiting for their unit
	wanted  map[signature.Hash]map[signature.Path]bool // by the content that they need
	dots    map[signature.Actor]*awaited

	retry         map[signature.Path]retryState // failed applies and inspections
	noLocalSource map[signature.Path]bool       // a copy from elsewhere on this disk has failed
	local         map[signature.Path]bool       // changed here without a version, as on a receive-only node
	xattrsDropped map[signature.Path]bool       // applied, but the disk dropped some attributes
}

func newPendingSet(c *Core) *pendingSet {
	return &pendingSet{
		Core:          c,
		all:           map[signature.Path]*pendingPath{},
		ready:         map[signature.Path]bool{},
		lacking:       [2]*btree.BTreeG[signature.Path]{Small: newPaths(), Large: newPaths()},
		blocked:       map[signature.Path]bool{},
		wanted:        map[signature.Hash]map[signature.Path]bool{},
		dots:          map[signature.Actor]*awaited{},
		retry:         map[signature.Path]retryState{},
		noLocalSource: map[signature.Path]bool{},
		local:         map[signature.Path]bool{},
		xattrsDropped: map[signature.Path]bool{},
	}
}
