package sim

import (
	"math/rand/v2"
	"slices"

	"github.com/clsync/clsync/signature"
)

// backupNode is the node that withBackup makes receive-only. The oracles compare all nodes with the one before it.
const backupNode = 1

// withBackup makes one node receive-only. In two of three histories users change its tree all the same.
// When the cluster has come to rest the node is promoted, and the cluster is judged again.
func withBackup(h history) history {
	h.backup = true
	// It must not be the only link between others: it decides no conflict, and its users may spoil what it should pass on.
	h.faults &^= sparse | removal
	h.moves = slices.DeleteFunc(h.moves, func(m move) bool { return m.kind == removeMove })
	return h
}

// untouched reports whether n is a backup node whose tree no user changes.
func (n *simNode) untouched() bool { return n.receiveOnly && !n.strays }

// judgeBackup: a backup node shows what the others show, except at the paths that it reports as changed there.
func (s *sim) judgeBackup(n, other *simNode) {
	local := n.core.Local()
	for _, p := range local {
		if n.edits[p] == 0 && !slices.ContainsFunc(n.disk.links(n.disk.names[p]), func(q signature.Path) bool { return n.edits[q] > 0 }) {
			s.fail("local: node %d reports %s, which nobody touched\n%s", n.id, p, s.records())
		}
	}
	keeps := max(n.disk.coarse, other.disk.coarse)
	for _, p := range slices.Concat(n.disk.all(), other.disk.all()) {
		excused := s.patterns.match(p) || slices.ContainsFunc(local, func(q signature.Path) bool { return q == p || p.In(q) && !n.disk.folder(q) })
		if !excused && n.disk.shown(p, keeps) != other.disk.shown(p, keeps) {
			s.fail("backup: node %d has %s, node %d %s; local are %v\n%s", n.id, n.disk.shown(p, keeps), other.id, other.disk.shown(p, keeps), local, s.records())
		}
	}
	if n.untouched() {
		s.judgeLinks(n)
	}
}

// promote restarts the backup node, if there is one, as an ordinary one.
func (s *sim) promote(rng *rand.Rand) {
	if len(s.nodes) <= backupNode || !s.nodes[backupNode].receiveOnly {
		return
	}
	n := s.nodes[backupNode]
	s.say("n%d is promoted", n.id)
	n.commit()
	n.crash()
	n.receiveOnly = false
	s.settle(rng)
}

// promotedWithChanges reports whether a promoted node may have sent what users changed while it was receive-only.
func (s *sim) promotedWithChanges() bool {
	return slices.ContainsFunc(s.nodes, func(n *simNode) bool { return n.strays && !n.receiveOnly })
}
