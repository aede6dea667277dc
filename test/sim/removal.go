package sim

import (
	"math/rand/v2"
	"slices"

	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/signature"
)

// removeAny has an operator take out some node at n.
func (s *sim) removeAny(n *simNode, rng *rand.Rand) {
	if o := rng.IntN(len(s.nodes)); o != n.id && len(s.nodes) > 2 && !s.has(sparse|clones) {
		s.remove(n, o)
	}
}

// remove has an operator take out a node that is away, at n and nowhere else: n keeps no
// tombstone for it any longer, and once it is back hears of its changes by others.
func (s *sim) remove(n *simNode, o int) {
	if s.removed != [2]int{} {
		return
	}
	s.say("n%d removes n%d", n.id, o)
	s.removed, s.nodes[o].passed = [2]int{n.id, o}, true
	for at := range s.nodes {
		if at != o {
			s.disconnect(at, o)
			l, _ := s.link(at, o)
			l.cut = true
		}
	}
	if !n.down {
		n.inbox = append(n.inbox, replica.NodeRemoved{ID: s.nodes[o].node})
	}
}

// out are the nodes that were taken out at n.
func (n *simNode) out() (ids []signature.NodeID) {
	if by := n.s.removed; by != [2]int{} && by[0] == n.id {
		ids = append(ids, n.s.nodes[by[1]].node)
	}
	return ids
}

// forgets tells whether tombstones may go that a machine has not landed: one that was taken
// out, or that runs twice as one node.
func (s *sim) forgets() bool { return s.cloned || s.removed != [2]int{} }

// madeAnew tells whether a version was made of a folder that nobody has changed, for its facts
// alone: the tombstone that kept them has gone, and what a user has made or changed in the folder
// is listed. A file that others list in its place by then tells of none.
func (s *sim) madeAnew(was, is signature.Record) bool {
	tells := func(v signature.Version) bool { return v.Sig.Type == signature.Folder || v.Sig.FormerFolder.Set }
	return s.forgets() && was.OnDisk.Type == signature.Folder && is.OnDisk == was.OnDisk && !slices.ContainsFunc(was.Versions, tells)
}

// unwarned tells whether a verdict shows at p what was deleted without its author's knowledge,
// and the tombstone is gone. See PROTOCOL.md, section 10, Floor.
func (s *sim) unwarned(p signature.Path) bool {
	r, _ := s.nodes[0].ix.Get(p)
	if !s.forgets() || len(r.Versions) == 0 || r.Versions[0].Case == (signature.Case{}) {
		return false
	}
	if s.removed != [2]int{} && r.Versions[0].Dot.Actor.Node == s.nodes[s.removed[1]].node && len(s.nodes[0].core.Pruned()) > 0 {
		return true
	}
	for by, ok := s.dead[s.of(r.Versions[0].Dot)]; ok; by, ok = s.dead[by] {
		if !s.told[by].Sig.Exists() && s.dropped(by, s.nodes[0].core.Pruned()) {
			return true
		}
	}
	return false
}

// dropped tells whether a tombstone has gone into a floor, or that of a verdict which chose it.
func (s *sim) dropped(tombstone signature.Dot, floor signature.VersionVector) bool {
	if floor.Covers(tombstone) {
		return true
	}
	for verdict := range s.origin {
		if s.of(verdict) == tombstone && floor.Covers(verdict) {
			return true
		}
	}
	return false
}

// unaware tells whether n, whose memory is gone, shows what was deleted, maybe after it was
// replaced by something else, and nothing tells of that any more, or soon nothing will: the
// tombstone, or that of a verdict which chose it, does not wait for n. See PROTOCOL.md,
// section 10, Floor. Where several have replaced it, one is followed: it may have lost to the
// deletion of another by a verdict.
func (n *simNode) unaware(c pair, listed []signature.Version) bool {
	by, replaced := n.s.past[c]
	for ; replaced && n.passed; by, replaced = n.s.after(by) {
		switch {
		case n.s.told[by].Sig.Exists():
		case len(listed) == 0 && n.s.dropped(by, n.core.Pruned()):
			return true
		case len(listed) > 0 && !listed[0].Sig.Exists() && n.s.of(listed[0].Dot) == by:
			return true
		}
	}
	return false
}

// after returns what came in place of a change: what replaced it, or else what a verdict chose
// over it. Each is newer than the one before, so there is an end to it.
func (s *sim) after(d signature.Dot) (by signature.Dot, ok bool) {
	if by, ok = s.dead[d]; !ok {
		by, ok = s.outdone[d]
	}
	return by, ok
}
