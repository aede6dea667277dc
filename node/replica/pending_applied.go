package replica

import (
	"container/heap"

	"github.com/clsync/clsync/signature"
)

// Applied is the part of Known whose winning versions are all on the disk.
func (c *Core) Applied() signature.VersionVector { return c.pending.applied() }

// applied cuts the known vector off below each actor's first pending dot.
func (pe *pendingSet) applied() signature.VersionVector {
	k := pe.known.Clone()
	pe.shelf.cutOff(k)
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

// awaited is a heap of one actor's pending dots, the least on top. Stale entries are dropped when
// they reach the top.
type awaited []awaits

func (h awaited) Len() int           { return len(h) }
func (h awaited) Less(i, j int) bool { return h[i].seq < h[j].seq }
func (h awaited) Swap(i, j int)      { h[i], h[j] = h[j], h[i] }
func (h *awaited) Push(a any)        { *h = append(*h, a.(awaits)) }
func (h *awaited) Pop() any {
	last := (*h)[len(*h)-1]
	*h = (*h)[:len(*h)-1]
	return last
}

type awaits struct {
	seq  uint64
	path signature.Path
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
	// A stuck entry on top has kept stale ones from being dropped: rebuild the heap.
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
