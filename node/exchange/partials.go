package exchange

import (
	"slices"
	"sync"

	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/signature"
)

// partials lists the partial files in staging, the latest last.
type partials struct {
	mu  sync.Mutex
	all []partial
}

// A partial is what has come of a content for a path. The content is zero for one from before a restart.
type partial struct {
	path signature.Path
	hash signature.Hash
	size int64
}

// AddPartial notes that p has a partial file from before a restart.
func (x *Exchange) AddPartial(p signature.Path) { x.partials.add(partial{path: p}) }

func partialOf(it replica.FetchItem) partial { return partial{it.Path, it.Hash, it.Size} }

func (ps *partials) add(p partial) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	ps.all = append(slices.DeleteFunc(ps.all, func(q partial) bool { return q.path == p.path }), p)
}

func (ps *partials) list() []partial {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	return slices.Clone(ps.all)
}

func (ps *partials) get(p signature.Path) (partial, bool) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	for _, q := range ps.all {
		if q.path == p {
			return q, true
		}
	}
	return partial{}, false
}

func (ps *partials) has(p signature.Path) bool {
	_, ok := ps.get(p)
	return ok
}

// take reports whether p has a partial file. If so, the caller owns it.
func (ps *partials) take(p signature.Path) bool {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	before := len(ps.all)
	ps.all = slices.DeleteFunc(ps.all, func(q partial) bool { return q.path == p })
	return len(ps.all) < before
}
