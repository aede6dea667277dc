package tree

import (
	"slices"
	"strings"
	"time"

	"github.com/clsync/clsync/node/notify"
	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/signature"
)

// unreachableAfter is how long there must be no sign of a node before it is unreachable. Signs are a
// session, gossip together with a way for its changes, and new changes of it that other peers relay.
const unreachableAfter = 3 * time.Second

// wasAbsent reports whether a tree that starts now may have been unreachable. marked is the last sign that it ran.
func wasAbsent(marked, now time.Time) bool {
	return now.Sub(marked).Abs() >= unreachableAfter
}

// reachability tracks the last sign of each node. The loop owns it.
type reachability struct {
	at          map[signature.NodeID]time.Time
	known       map[signature.NodeID]uint64 // the sum of its actors' seqs, to notice relayed changes
	unreachable []signature.NodeID
	next        time.Time // when to check again; zero: no need
}

// checkReachability returns an event if the set of unreachable nodes has changed.
func (t *Tree) checkReachability(now time.Time) []replica.Event {
	h := &t.reach
	h.next = time.Time{}
	if t.Config().Units.None() {
		return nil
	}
	if h.at == nil {
		h.at, h.known = map[signature.NodeID]time.Time{}, map[signature.NodeID]uint64{}
		h.unreachable = []signature.NodeID{{}} // so that the first result differs
	}
	known := map[signature.NodeID]uint64{}
	for a, seq := range t.core.Known() {
		known[a.Node] += seq
	}
	var reachable map[signature.NodeID]bool
	var unreachable []signature.NodeID
	for _, n := range t.node.Registry().List() {
		if n.Removed || n.ID == t.node.ID() {
			continue
		}
		s := t.sessions[n.ID]
		open := s != nil && s.open
		heard := open || known[n.ID] != h.known[n.ID]
		if !heard {
			if reachable == nil {
				reachable = t.node.Reachable(t.openPeers())
			}
			heard = reachable[n.ID]
		}
		if h.hear(now, n.ID, heard, open) {
			unreachable = append(unreachable, n.ID)
		}
		h.known[n.ID] = known[n.ID]
	}
	slices.SortFunc(unreachable, signature.NodeID.Compare)
	if slices.Equal(unreachable, h.unreachable) {
		return nil
	}
	var names []string
	for _, id := range unreachable {
		names = append(names, t.node.KnownName(id))
	}
	if len(names) > 0 {
		t.Log.Warn("lost", "peers", strings.Join(names, " "))
	} else if len(h.unreachable) > 0 && !h.unreachable[0].IsZero() {
		t.Log.Info("all nodes are heard again")
	}
	h.unreachable = unreachable
	return []replica.Event{replica.Unreachable{IDs: unreachable}}
}

// openPeers returns the peers that replicate this tree now.
func (t *Tree) openPeers() (ids []signature.NodeID) {
	for id, s := range t.sessions {
		if s.open {
			ids = append(ids, id)
		}
	}
	return ids
}

// hear notes whether there is a sign of a node now, and reports whether it is unreachable. The timeout
// starts at the first call, or all nodes would be unreachable for each other after a power cut.
func (h *reachability) hear(now time.Time, id signature.NodeID, heard, open bool) (unreachable bool) {
	at, met := h.at[id]
	if heard || !met {
		h.at[id], at = now, now
	}
	due := at.Add(unreachableAfter)
	switch {
	case !due.After(now):
		return true
	case !heard:
		h.next = earlier(h.next, due)
	case !open: // no event reports the end of gossip, so poll
		h.next = earlier(h.next, now.Add(unreachableAfter/2))
	}
	return false
}

func earlier(a, b time.Time) time.Time {
	if a.IsZero() || b.Before(a) {
		return b
	}
	return a
}

// peerDisconnected notes when the session with a peer ended.
func (t *Tree) peerDisconnected(id signature.NodeID, now time.Time) {
	t.unannounced[id], t.disconnected[id] = now, now
}

// notifyDisconnected queues on-peer-lost and on-isolated when they are due. It runs in the loop.
func (t *Tree) notifyDisconnected(now time.Time) {
	unreachable := 0
	for id, since := range t.unannounced {
		switch {
		case t.sessions[id] != nil:
			delete(t.unannounced, id)
		case now.Sub(since) >= notify.PeerLostAfter:
			delete(t.unannounced, id)
			unreachable++
			t.Notifier.Notify(notify.Event{Hook: notify.OnPeerLost, Peer: t.node.PeerName(id), What: "not connected any more"})
		}
	}
	if unreachable > 0 && len(t.sessions) == 0 && len(t.unannounced) == 0 {
		t.Notifier.Notify(notify.Event{Hook: notify.OnIsolated, What: "no peer is connected any more"})
	}
}

// disconnectedDue returns the time until notifyDisconnected has something to do.
func (t *Tree) disconnectedDue(now time.Time) time.Duration {
	d := time.Duration(1<<63 - 1)
	for _, since := range t.unannounced {
		d = min(d, notify.PeerLostAfter-now.Sub(since))
	}
	return d
}
