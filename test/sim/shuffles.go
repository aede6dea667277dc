package sim

import (
	"math/rand/v2"
	"slices"

	"github.com/clsync/clsync/signature"
)

// withShuffles has users rebuild the tree from its own files. In other histories few paths want the content of another.
func withShuffles(h history) history {
	h.moves, h.shuffles = h.interspersed(shuffleMove, 10, 22), true
	return h
}

// shuffle removes most names, and gives each to a folder, or to one of the former files or a copy of it.
// Folders mostly become files, and the reverse. Half of the time the cluster catches up before.
func (s *sim) shuffle(n *simNode, rng *rand.Rand) {
	for i := rng.IntN(2) * rng.IntN(1500); i > 0 && s.one(rng); i-- {
	}
	d := n.disk
	var files []*inode
	for _, p := range d.all() {
		if d.names[p].kind == signature.File {
			files = append(files, d.names[p])
		}
	}
	if len(files) == 0 || rng.IntN(3) == 0 {
		files = append(files, d.make(signature.File, 0o644, s.fresh()))
	}
	for _, p := range s.names {
		if !d.hasParent(p) || !s.mayUse(n, p) || rng.IntN(4) == 0 {
			continue
		}
		folder := !d.folder(p) && slices.ContainsFunc(s.names, func(q signature.Path) bool { return q.In(p) })
		s.vacate(n, p)
		switch former, k := files[rng.IntN(len(files))], rng.IntN(10); {
		case folder != (rng.IntN(5) == 0):
			s.place(n, p, d.make(signature.Folder, 0o755, ""))
		case k < 3 && !s.leases.is: // a link might lead out of the unit
			s.place(n, p, former)
		case k < 9:
			s.place(n, p, d.make(signature.File, former.mode, former.content))
		}
	}
}
