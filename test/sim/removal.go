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

// forgets reports whether tombstones may be pruned that a machine has not applied, because it was
// removed or cloned, or ignored their paths.
func (s *sim) forgets() bool { return s.cloned || s.removed != [2]int{} || len(s.ignorable) > 0 }

// madeAnew reports whether an unchanged folder was recorded only for its metadata: the tombstone
// that kept it was pruned, and a user's change in the folder is live. A file that peers have in its
// place keeps no such metadata.
func (s *sim) madeAnew(was, is signature.Record) bool {
	tells := func(v signature.Version) bool { return v.Sig.Type == signature.Folder || v.Sig.FormerFolder.Set }
	return s.forgets() && was.OnDisk.Type == signature.Folder && is.OnDisk == was.OnDisk && !slices.ContainsFunc(was.Versions, tells)
}

// unwarned reports whether a verdict restores at p something whose deletion its author did not
// know, and the tombstone is pruned. See PROTOCOL.md on pruning.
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

// dropped reports whether a tombstone, or a verdict that chose it, was pruned.
func (s *sim) dropped(tombstone signature.Dot, pruned signature.VersionVector) bool {
	if pruned.Covers(tombstone) {
		return true
	}
	for verdict := range s.origin {
		if s.of(verdict) == tombstone && pruned.Covers(verdict) {
			return true
		}
	}
	return false
}

// unaware reports whether n, which lost its index, has something that was deleted, perhaps after
// being replaced, while the tombstone or the verdict that chose it does not wait for n. See
// PROTOCOL.md on pruning. Of several replacements one is followed: a verdict may have chosen the
// deletion of another over it.
func (n *simNode) unaware(c pair, versions []signature.Version) bool {
	by, replaced := n.s.past[c]
	for ; replaced && n.passed; by, replaced = n.s.after(by) {
		switch {
		case n.s.told[by].Sig.Exists():
		case len(versions) == 0 && n.s.dropped(by, n.core.Pruned()):
			return true
		case len(versions) > 0 && !versions[0].Sig.Exists() && n.s.of(versions[0].Dot) == by:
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
