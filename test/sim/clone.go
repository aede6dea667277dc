package sim

import (
	"maps"

	"github.com/clsync/clsync/signature"
)

// A cloned machine runs as two incarnations of one node. A peer that has a session with one refuses
// the other. So if the peers are partitioned, or come and go, each incarnation reaches some of
// them. In the end an operator gives the clone its own key.

// clone starts a copy of a node that is down.
func (s *sim) clone(n *simNode) {
	m := s.newNode(len(s.nodes))
	s.say("n%d is a copy of n%d", m.id, n.id)
	s.cloned, n.passed, m.passed = true, true, true
	im := imageOf(n)
	m.node, m.actor = n.node, signature.Actor{Node: n.node, Incarnation: n.actor.Incarnation + 1<<16}
	m.clock, m.store, m.vague = n.clock, maps.Clone(n.store), n.vague
	m.disk.names, m.disk.last, m.disk.coarse, m.disk.top = im.disk.names, im.disk.last, im.disk.coarse, im.disk.top
	m.ix.Memory, m.edits, m.ousted = im.ix, im.unrecorded, im.ousted
	if n.disk.lazy {
		m.disk.sync()
		m.disk.lazy = true
	}
	m.findsAnew() // either will make a version of it
	s.nodes = append(s.nodes, m)
	m.start()
	for o := range m.id {
		s.connect(m.id, o)
	}
}

// twins tells whether a node has a session with another machine that runs as the same node
// as b, or runs as that itself.
func (s *sim) twins(a, b int) bool {
	for o, m := range s.nodes {
		if o != b && m.node == s.nodes[b].node {
			if l, _ := s.link(a, o); o == a || l.up {
				return true
			}
		}
	}
	return false
}

// peer is the machine that a node has a session with under that name, if it has one.
func (n *simNode) peer(id signature.NodeID) int {
	at := -1
	for o, m := range n.s.nodes {
		if l, _ := n.s.link(n.id, o); m.node == id && (at < 0 || l.up) {
			at = o
		}
	}
	return at
}

// ownKeys has each machine be a node of its own.
func (s *sim) ownKeys() {
	for _, n := range s.nodes {
		if id := (signature.NodeID{byte(n.id + 1)}); n.node != id {
			if !n.down {
				n.crash()
			}
			s.say("n%d has a key of its own", n.id)
			n.node, n.actor = id, signature.Actor{Node: id, Incarnation: 1}
		}
	}
}
