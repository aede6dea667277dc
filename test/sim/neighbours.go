package sim

import (
	"math/rand/v2"

	"github.com/clsync/clsync/signature"
)

// Containers lie side by side in one tree, run on different nodes, and have many equal files.

// neighbourNames lie in the two units, most of them.
var neighbourNames = []signature.Path{"a", "d/x", "d/y", "d/e", "d/e/z", "f/x", "f/y", "f/e", "f/e/z"}

// withNeighbour gives the unit of a history a second one beside it.
func withNeighbour(h history) history {
	h.unit, h.neighbour = folderUnit, true
	h.moves = h.interspersed(twinMove, 4, 51)
	if h.leases.is {
		h.moves = h.interspersed(claimMove, 12, 52)
	}
	if h.leases.points {
		h.moves = h.interspersed(pointMove, 8, 53)
	}
	return h
}

// twin writes the content of one of n's files to another name, wherever that may be changed.
// The first file then often goes or changes, so that a deletion and a new file look like a rename.
func (s *sim) twin(n *simNode, rng *rand.Rand) {
	n = s.busiest(n, rng)
	to := s.busiest(n, rng)
	from, ok := s.anyName(rng, func(p signature.Path) bool {
		at := n.disk.names[p]
		return at != nil && at.kind == signature.File
	})
	if !ok {
		return
	}
	name, ok := s.anyName(rng, func(p signature.Path) bool {
		at := to.disk.names[p]
		return p != from && to.disk.hasParent(p) && s.mayUse(to, p) && (at == nil || at.kind == signature.File)
	})
	if !ok {
		return
	}
	s.write(to, name, n.disk.names[from].content)
	switch k := rng.IntN(4); {
	case !s.mayUse(n, from):
	case k < 2:
		s.vacate(n, from)
	case k < 3:
		s.write(n, from, s.fresh())
	}
}

// anyName draws one of the names that fit.
func (s *sim) anyName(rng *rand.Rand, fits func(signature.Path) bool) (signature.Path, bool) {
	for _, i := range rng.Perm(len(s.names)) {
		if fits(s.names[i]) {
			return s.names[i], true
		}
	}
	return "", false
}
