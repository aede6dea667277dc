package replica

import (
	"maps"

	"github.com/clsync/clsync/signature"
)

// Each step asks how each peer's vectors compare with ours. With 16 nodes that would be most of what a
// small change costs, although a step seldom changes more than one of them. So the answers are kept.

// A standing is how a peer's vectors compare with ours. It is valid after updateStandings, to the end of the step.
type standing struct {
	current     bool // none of the peer's vectors has changed since
	lacks       gap  // of our known changes
	ahead       gap  // what we lack of its last head
	unapplied   gap  // of our known changes
	sameKnown   bool // as we, by its last head
	knowsPruned bool
}

// A gap is the actor of which a vector lacks most changes, and how many. It is zero if none lacks.
type gap struct {
	actor   signature.Actor
	changes uint64
}

// gapOf returns what k lacks of all.
func gapOf(k, all signature.VersionVector) (most gap) {
	for a, seq := range all {
		if n := seq - min(seq, k[a]); n > most.changes || n > 0 && n == most.changes && a.Compare(most.actor) < 0 {
			most = gap{a, n}
		}
	}
	return most
}

// closedUpTo reports whether k, which has this gap, covers part of what it was compared with. The gap's actor mostly tells.
func (g gap) closedUpTo(k, part signature.VersionVector) bool {
	return k[g.actor] >= part[g.actor] && k.CoversAll(part)
}

// learn notes that a peer knows k.
func (p *peer) learn(k signature.VersionVector) {
	if p.known.Join(k) {
		p.standing.current = false
	}
}

// compared has our vectors as the standings have seen them.
type compared struct{ known, pruned signature.VersionVector }

func (ps *peerSet) updateStandings() {
	same := maps.Equal(ps.compared.known, ps.known) && maps.Equal(ps.compared.pruned, ps.pruner.pruned)
	if !same {
		ps.compared = compared{ps.known.Clone(), ps.pruner.pruned.Clone()}
	}
	for _, p := range ps.connected {
		if !same || !p.standing.current {
			p.standing = ps.standingOf(p)
		}
	}
}

func (ps *peerSet) standingOf(p *peer) standing {
	s := standing{
		current: true, lacks: gapOf(p.known, ps.known), ahead: gapOf(ps.known, p.headKnown),
		knowsPruned: p.known.CoversAll(ps.pruner.pruned), unapplied: gapOf(p.applied, ps.known),
	}
	s.sameKnown = s.ahead.changes == 0 && p.headKnown.CoversAll(ps.known)
	return s
}

// covered reports whether a peer may be sent a changeset without being compared first.
func (p *peer) covered() bool { return p.cmp.compared || p.standing.knowsPruned }
