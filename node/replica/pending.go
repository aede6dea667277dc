package replica

import (
	"container/heap"
	"time"

	"github.com/google/btree"

	"github.com/clsync/clsync/signature"
)

// pendings are the paths of which what is shown first is not held. At every step
// something may land or be asked for, and there may be very many: so those of which
// nothing can come before something else happens are set aside until it does.
type pendings struct {
	all map[signature.Path]*pend
	// ready are those that may land: all but those that were found to wait for a content.
	ready map[signature.Path]bool
	// lacking are those whose content may have to be fetched, per lane.
	lacking [2]*btree.BTreeG[signature.Path]
	wanted  map[signature.Hash]map[signature.Path]bool // that show another content
	dots    map[signature.Actor]*awaited
}

func newPendings() pendings {
	return pendings{
		all: map[signature.Path]*pend{}, ready: map[signature.Path]bool{},
		lacking: [2]*btree.BTreeG[signature.Path]{Small: newPaths(), Large: newPaths()},
		wanted:  map[signature.Hash]map[signature.Path]bool{}, dots: map[signature.Actor]*awaited{},
	}
}

// A pend is what is asked of a pending path at every step, so that the index need
// not be: it is as of the last review.
type pend struct {
	dot, group signature.Dot
	typ        signature.Type
	hash       signature.Hash
	size       int64
	content    bool // a content is needed that the path does not show
	basis      bool // it shows a file, of which a delta can be made
	same       bool // the disk shows the target already
	source     whether
	key        contentKey // of what goes or comes
	doomed     bool       // the name goes, and nobody has let that go yet
	comes      bool       // the name comes, or another content to it
	orphan     bool       // a version is to be made of it first: nothing is made up for it, or lands half
	since      time.Time  // when the path was last as it should be
}

// whether a content stands somewhere on this disk.
type whether uint8

const (
	unknown whether = iota // to be asked of the index
	no
	yes
)

func (d *pend) lane() Lane { return laneOf(d.size) }

func laneOf(size int64) Lane {
	if size >= largeFile {
		return Large
	}
	return Small
}

func (c *Core) pend(p signature.Path, r signature.Record, t target) {
	file := r.OnDisk.Type == signature.File
	d := &pend{dot: t.Version.Dot, group: groupName(t.Version), typ: t.Sig.Type, hash: t.Sig.Hash, size: t.Sig.Size,
		content: t.Sig.Type == signature.File && t.Sig.Size > 0 && !(file && r.OnDisk.SameContent(t.Sig)),
		basis:   file && r.OnDisk.Size > 0,
		same:    r.Applied.Form != signature.Nothing && r.Applied.Form != signature.Local && r.OnDisk == t.Sig}
	switch {
	case t.Sig.Exists():
		d.key, d.comes = contentOf(t.Sig), contentOf(t.Sig) != contentOf(r.OnDisk)
	case r.OnDisk.Exists():
		d.key, d.doomed = contentOf(r.OnDisk), !c.released(r, d.dot) && !c.swaps(p)
	}
	old := c.pending.all[p]
	if d.since = c.now; old != nil {
		d.since = old.since
		c.pending.unwant(p, old)
		c.brake.pending(p, old, -1)
	}
	c.brake.pending(p, d, 1)
	c.pending.all[p] = d
	if d.content {
		if c.pending.wanted[d.hash] == nil {
			c.pending.wanted[d.hash] = map[signature.Path]bool{}
		}
		c.pending.wanted[d.hash][p] = true
	}
	if old != nil && old.dot != d.dot {
		delete(c.notHere, p) // whoever made it has it
	}
	if !d.content && c.retry[p].why == NotReceived && c.stages(p) {
		delete(c.retry, p) // else it would look stuck until the next point, and so prevent that
	}
	if old == nil || old.dot != d.dot {
		c.pending.await(p, d.dot)
	}
	c.pending.stir(p)
}

func (c *Core) unpend(p signature.Path) {
	if d := c.pending.all[p]; d != nil {
		c.pending.unwant(p, d)
		c.brake.pending(p, d, -1)
		delete(c.pending.all, p)
		delete(c.pending.ready, p)
	}
}

func (s *pendings) unwant(p signature.Path, d *pend) {
	if !d.content {
		return
	}
	s.lacking[d.lane()].Delete(p)
	if delete(s.wanted[d.hash], p); len(s.wanted[d.hash]) == 0 {
		delete(s.wanted, d.hash)
	}
}

// stir is called when something has happened that a path may have waited for.
func (s *pendings) stir(p signature.Path) {
	if d := s.all[p]; d != nil {
		s.ready[p] = true
		if d.content {
			s.lacking[d.lane()].ReplaceOrInsert(p)
		}
	}
}

// sourceMoved notes that a content has come to a path or gone from one.
func (s *pendings) sourceMoved(h signature.Hash) {
	for p := range s.wanted[h] {
		s.all[p].source = unknown
		s.stir(p)
	}
}

// here tells whether a pending path's content stands elsewhere on this disk.
func (c *Core) here(p signature.Path, d *pend) bool {
	if d.source == unknown {
		d.source = no
		c.ix.ByHash(d.hash, func(q signature.Path) bool {
			r := c.get(q)
			if q != p && r.OnDisk.Type == signature.File && r.Applied.Form == signature.Plain {
				d.source = yes
			}
			return d.source == no
		})
	}
	return d.source == yes && !c.noLocal[p]
}

// isStaged tells whether a pending path's content is in staging.
func (c *Core) isStaged(p signature.Path, d *pend) bool {
	s, ok := c.staged[p]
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

func (s *pendings) await(p signature.Path, d signature.Dot) {
	if d.IsZero() {
		return
	}
	h := s.dots[d.Actor]
	if h == nil {
		h = &awaited{}
		s.dots[d.Actor] = h
	}
	if len(*h) < 2*len(s.all)+1000 {
		heap.Push(h, awaits{d.Seq, p})
		return
	}
	// One that is stuck on top keeps those under it from being cleared away.
	*h = (*h)[:0]
	for q, w := range s.all {
		if w.dot.Actor == d.Actor {
			*h = append(*h, awaits{w.dot.Seq, q})
		}
	}
	heap.Init(h)
}

func (s *pendings) awaits(a signature.Actor, w awaits) bool {
	d := s.all[w.path]
	return d != nil && d.dot == signature.Dot{Actor: a, Seq: w.seq}
}

// landed is the part of knowledge of which everything shown first is held.
func (c *Core) landed() signature.VersionVector {
	k := c.knowledge.Clone()
	if withoutLanded {
		return k
	}
	for a, h := range c.pending.dots {
		for len(*h) > 0 && !c.pending.awaits(a, (*h)[0]) {
			heap.Pop(h)
		}
		if len(*h) == 0 {
			delete(c.pending.dots, a)
		} else if seq := (*h)[0].seq; k[a] >= seq {
			k[a] = seq - 1
		}
	}
	return k
}
