package scan

import (
	"cmp"
	"sync/atomic"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/inspect"
)

// A unit may stand frozen for its express scan. So that walker leaves a folder to a helper whenever a core is idle, and
// waits for it before it posts the folder above. inspect.WalkParallel cannot tell when all beneath a folder is done.

// A helper is a walker in a goroutine of its own.
type helper struct {
	walker
	err  error
	done chan struct{}
}

// maxRank bounds the chain of walkers that wait for each other. Each has a folder open.
const maxRank = 8

func newIdleCores() *atomic.Int32 {
	idle := new(atomic.Int32)
	idle.Store(int32(inspect.Walkers() - 1))
	return idle
}

// delegate starts a helper for a folder in the last open one, if a core is idle.
func (s *walker) delegate(p signature.Path) bool {
	if s.idle == nil || s.rank == maxRank || len(s.folders) == 0 {
		return false
	}
	if n := s.idle.Load(); n <= 0 || !s.idle.CompareAndSwap(n, n-1) {
		return false
	}
	h := &helper{sc: s.sc, lane: s.lane, ctx: s.ctx, root: s.root, idle: s.idle, rank: s.rank + 1, done: make(chan struct{})}
	f := &s.folders[len(s.folders)-1]
	f.helpers = append(f.helpers, h)
	go func() {
		defer close(h.done)
		defer s.idle.Add(1)
		h.err = h.walk(p)
	}()
	return true
}

// await waits for helpers, and leaves its core to them meanwhile.
func (s *walker) await(helpers []*helper) (err error) {
	if len(helpers) == 0 {
		return nil
	}
	s.idle.Add(1)
	defer s.idle.Add(-1)
	for _, h := range helpers {
		<-h.done
		s.mounts, s.errs, err = append(s.mounts, h.mounts...), append(s.errs, h.errs...), cmp.Or(err, h.err)
	}
	return err
}
