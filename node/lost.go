package node

import (
	"slices"
	"strings"
	"time"

	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/signature"
)

// silentFor is how long nothing must be heard of a node, by a session, by gossip or in
// what others know of it, before it is lost.
const silentFor = 3 * time.Second

// A hearing says of which nodes anything was heard, and when. The tree's goroutine owns it.
type hearing struct {
	at    map[signature.NodeID]time.Time
	known map[signature.NodeID]uint64 // of its changes
	lost  []signature.NodeID
	next  time.Time // when a node is lost unless something is heard of it; zero: none is quiet
}

// listen says which nodes are lost, if these are others than before.
func (t *tree) listen(now time.Time) []replica.Event {
	h := &t.hearing
	h.next = time.Time{}
	if t.cfg.Load().Units.None() {
		return nil
	}
	if h.at == nil {
		h.at, h.known = map[signature.NodeID]time.Time{}, map[signature.NodeID]uint64{}
		h.lost = []signature.NodeID{{}} // whatever comes is news
	}
	known := map[signature.NodeID]uint64{}
	for a, seq := range t.core.Known() {
		known[a.Node] += seq
	}
	var alive map[signature.NodeID]bool
	var lost []signature.NodeID
	for _, n := range t.node.nodes.List() {
		if n.Removed || n.ID == t.node.id {
			continue
		}
		s := t.sessions[n.ID]
		open := s != nil && s.open
		heard := open || known[n.ID] != h.known[n.ID]
		if !heard {
			if alive == nil {
				alive = t.node.alive()
			}
			heard = alive[n.ID]
		}
		if h.hear(now, n.ID, heard, open) {
			lost = append(lost, n.ID)
		}
		h.known[n.ID] = known[n.ID]
	}
	slices.SortFunc(lost, signature.NodeID.Compare)
	if slices.Equal(lost, h.lost) {
		return nil
	}
	var names []string
	for _, id := range lost {
		names = append(names, t.node.knownName(id))
	}
	if len(names) > 0 {
		t.log.Warn("lost", "peers", strings.Join(names, " "))
	} else if len(h.lost) > 0 && !h.lost[0].IsZero() {
		t.log.Info("all nodes are heard again")
	}
	h.lost = lost
	return []replica.Event{replica.Unreachable{IDs: lost}}
}

// hear takes in whether anything is heard of a node now, if need be by an open session,
// and says whether it is lost. It is listened for from the first call on: after a start no
// node is lost before it had the time to be heard, else all would be after a power cut.
func (h *hearing) hear(now time.Time, id signature.NodeID, heard, open bool) (lost bool) {
	at, met := h.at[id]
	if heard || !met {
		h.at[id], at = now, now
	}
	due := at.Add(silentFor)
	switch {
	case !due.After(now):
		return true
	case !heard:
		h.next = earlier(h.next, due)
	case !open: // gossip may fall silent without a word
		h.next = earlier(h.next, now.Add(silentFor/2))
	}
	return false
}

func earlier(a, b time.Time) time.Time {
	if a.IsZero() || b.Before(a) {
		return b
	}
	return a
}

// alive are the nodes that gossip believes to be alive.
func (n *Node) alive() map[signature.NodeID]bool {
	ids := map[signature.NodeID]bool{}
	for _, m := range n.cluster.Members() {
		ids[m.ID] = true
	}
	return ids
}
