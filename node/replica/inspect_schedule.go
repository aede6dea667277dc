package replica

import (
	"container/heap"
	"iter"
	"time"

	"github.com/google/btree"

	"github.com/clsync/clsync/signature"
)

// A schedule is a set of paths, each due at some time, which can only be brought forward. It yields
// the due paths in byte order without visiting the others.
type schedule struct {
	at    map[signature.Path]time.Time
	ready *btree.BTreeG[signature.Path] // found due
	rest  deadlines                     // the others, and stale entries that differ from at
}

func newSchedule() *schedule {
	return &schedule{at: map[signature.Path]time.Time{}, ready: newPaths()}
}

func newPaths() *btree.BTreeG[signature.Path] { return btree.NewOrderedG[signature.Path](32) }

func (s *schedule) len() int { return len(s.at) }

func (s *schedule) has(p signature.Path) bool {
	_, ok := s.at[p]
	return ok
}

// by makes p due at a time, unless it is due earlier. At the zero time it is due now.
func (s *schedule) by(p signature.Path, at time.Time) {
	if old, ok := s.at[p]; ok && !at.Before(old) {
		return
	}
	s.at[p] = at
	if at.IsZero() {
		s.ready.ReplaceOrInsert(p)
	} else if !s.ready.Has(p) {
		heap.Push(&s.rest, deadline{at, p})
	}
}

func (s *schedule) drop(p signature.Path) {
	if s.has(p) {
		delete(s.at, p)
		s.ready.Delete(p)
	}
}

// dueWithin yields those paths of a folder that were found due, and then the folder itself if it was. "" is the root.
func (s *schedule) dueWithin(dir signature.Path) iter.Seq[signature.Path] {
	return func(yield func(signature.Path) bool) {
		if dir == "" {
			s.ready.Ascend(yield)
			return
		}
		more := true
		s.ready.AscendRange(dir+"/", pastFolder(dir), func(p signature.Path) bool {
			more = yield(p)
			return more
		})
		if more && s.ready.Has(dir) {
			yield(dir)
		}
	}
}

// laterWithin returns the other paths of a folder, with their times. The heap is searched much faster than the map.
func (s *schedule) laterWithin(dir signature.Path) map[signature.Path]time.Time {
	later := map[signature.Path]time.Time{}
	for _, m := range s.rest {
		if within(m.path, dir) && s.has(m.path) && !s.ready.Has(m.path) {
			later[m.path] = s.at[m.path]
		}
	}
	return later
}

// due yields the due paths, and returns when the next one is due, or zero. yield must not change
// the schedule.
func (s *schedule) due(now time.Time, yield func(signature.Path) bool) (next time.Time) {
	for len(s.rest) > 0 {
		m := s.rest[0]
		if at, ok := s.at[m.path]; ok && at.Equal(m.at) && !s.ready.Has(m.path) {
			if m.at.After(now) {
				next = m.at
				break
			}
			s.ready.ReplaceOrInsert(m.path)
		}
		heap.Pop(&s.rest)
	}
	s.ready.Ascend(yield)
	return next
}

type deadline struct {
	at   time.Time
	path signature.Path
}

// deadlines is a heap with the earliest on top.
type deadlines []deadline

func (h deadlines) Len() int           { return len(h) }
func (h deadlines) Less(i, j int) bool { return h[i].at.Before(h[j].at) }
func (h deadlines) Swap(i, j int)      { h[i], h[j] = h[j], h[i] }
func (h *deadlines) Push(m any)        { *h = append(*h, m.(deadline)) }
func (h *deadlines) Pop() any {
	last := (*h)[len(*h)-1]
	*h = (*h)[:len(*h)-1]
	return last
}
