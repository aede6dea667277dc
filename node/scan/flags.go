package scan

import (
	"cmp"
	"maps"
	"slices"
	"sync"

	"github.com/clsync/clsync/node/control"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/inspect"
)

// maxFlagged bounds the flagged paths that are remembered for status.
const maxFlagged = 10000

// Flags lists the immutable and append-only paths. Status shows them, since these flags are not replicated.
type Flags struct {
	mu    sync.Mutex
	paths map[signature.Path]signature.Flags
}

func (g *Flags) note(p signature.Path, f signature.Flags) {
	g.mu.Lock()
	defer g.mu.Unlock()
	_, had := g.paths[p]
	switch {
	case f == 0 && !had, f != 0 && !had && len(g.paths) >= maxFlagged:
	case f == 0:
		delete(g.paths, p)
	case g.paths == nil:
		g.paths = map[signature.Path]signature.Flags{p: f}
	default:
		g.paths[p] = f
	}
}

// forgetAbsent drops the paths beneath a folder that are gone. After the rename of a whole folder nobody inspects them.
func (g *Flags) forgetAbsent(r *inspect.Root, folder signature.Path) {
	g.mu.Lock()
	paths := slices.Collect(maps.Keys(g.paths))
	g.mu.Unlock()
	for _, p := range paths {
		if folder != "" && !p.In(folder) {
			continue
		}
		if _, err := r.Stat(p); inspect.IsAbsent(err) {
			g.note(p, 0)
		}
	}
}

// Blocker returns the path whose flag prevents changes of p: p itself, or its folder.
func (g *Flags) Blocker(p signature.Path) (who signature.Path, is bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.paths[p] != 0 {
		return p, true
	}
	dir, _ := p.Parent()
	return dir, g.paths[dir] != 0
}

// List names the paths, in order.
func (g *Flags) List() (all []control.PathNote) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for p, f := range g.paths {
		why := "append-only here"
		if f&signature.Immutable != 0 {
			why = "immutable here"
		}
		all = append(all, control.PathNote{Path: string(p), Reason: why +
			": that flag is not replicated, so others can change the path, and what they change cannot land here while it is set"})
	}
	slices.SortFunc(all, func(a, b control.PathNote) int { return cmp.Compare(a.Path, b.Path) })
	return all
}
