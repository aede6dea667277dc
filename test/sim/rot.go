package sim

import (
	"math/rand/v2"
	"slices"

	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/signature"
)

// withRot lets files rot. Whoever hashes such a file in place gets another hash, and no node may make a version of that.
// The rot ends where the product would take it for a change: when a user touches the file or the patterns, or the result of an apply may be lost.
func withRot(h history) history {
	h.moves, h.rot = h.interspersed(rotMove, 4, 26), true
	return h
}

// rot lets all nodes scan and come to rest, and has the files of this one rot that its index takes for unchanged.
// Then a user of another node changes some of them in ways that need no content.
func (n *simNode) rot(rng *rand.Rand) {
	s := n.s
	if s.rotten == nil {
		s.rotten = map[signature.Hash]bool{}
	}
	for range 2 {
		s.move(waitMove, rng)
		if !n.down {
			n.inbox = append(n.inbox, replica.Hinted{Paths: []signature.Path{""}, Deep: true})
		}
	}
	s.move(waitMove, rng)
	for _, p := range n.disk.all() {
		at := n.disk.names[p]
		if at.kind != signature.File || slices.ContainsFunc(n.disk.links(at), n.ignores) || at.content == "" || n.down || !n.isSettled(at) {
			continue
		}
		at.rotten, n.hadRot = true, true
		s.rotten[rottenHash(at)] = true
		s.say("n%d rots %s", n.id, p)
	}
	habits := s.habits
	s.habits = []int{7, 8, 11, 13, 17}
	for other, i := s.busiest(s.nodes[rng.IntN(len(s.nodes))], rng), 0; i < 12 && other != n; i++ {
		if s.use(other, rng); rng.IntN(3) == 0 {
			s.move(runMove, rng)
		}
	}
	s.habits = habits
}

// isSettled reports whether the index has the stat of an inode under all its names, and that proves it unchanged.
func (n *simNode) isSettled(at *inode) bool {
	for _, p := range n.disk.links(at) {
		if r, _ := n.ix.Get(p); !r.Stat.Settled() || !r.Stat.Same(n.disk.stat(at)) || r.Applied.Form != signature.Plain || n.writes(at) {
			return false
		}
	}
	return true
}

// read returns the signature that hashing an inode gives.
func (d *fakeDisk) read(n *inode) signature.Signature {
	s := d.signature(n)
	if apart := max(n.ctime-n.mtime, n.mtime-n.ctime); apart == 0 || n.mtime%1e9 == 0 && apart <= 2e9 {
		n.rotten = false // a write within the tick would look the same
	}
	if n.rotten {
		s.Hash = rottenHash(n)
	}
	return s
}

func rottenHash(n *inode) signature.Hash { return hashOf("rotten " + n.content) }

func (d *fakeDisk) endRot() {
	for _, at := range d.names {
		at.rotten = false
	}
}
