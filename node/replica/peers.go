package replica

import (
	"maps"
	"slices"
	"time"

	"github.com/clsync/clsync/signature"
)

// The peerSet tracks what the other nodes know and have applied, and sends them what they lack.
type peerSet struct {
	*Core
	connected map[signature.NodeID]*peer
	inOrder   []signature.NodeID // the keys of connected
	// members are the nodes that have ever said that they have the tree, with what they have applied.
	members     map[signature.NodeID]signature.VersionVector
	met         map[signature.NodeID]bool // may have the tree without having said so
	removed     map[signature.NodeID]bool // do not have the tree, or were removed by an operator
	unreachable map[signature.NodeID]bool
	lastKnown   map[signature.NodeID]signature.VersionVector // what a node knew when it disconnected
	lags        map[signature.NodeID][]lagSample
	behind      map[signature.NodeID]map[string]bool // see unitsBehind
	tail        tailCount
	request     relayRequest
	compared    compared
}

func newPeerSet(c *Core, s Start) *peerSet {
	return &peerSet{
		Core:        c,
		connected:   map[signature.NodeID]*peer{},
		members:     cloneMembers(s.Members),
		met:         setOf(s.Others),
		removed:     setOf(s.Removed),
		unreachable: map[signature.NodeID]bool{},
		lastKnown:   map[signature.NodeID]signature.VersionVector{},
		lags:        map[signature.NodeID][]lagSample{},
		behind:      map[signature.NodeID]map[string]bool{},
	}
}

// A peer is a connected node.
type peer struct {
	known, applied signature.VersionVector
	headKnown      signature.VersionVector // what its last head says that it knows
	knownAtStart   signature.VersionVector // what it knew when its session began
	receiveOnly    bool
	firstRelease   bool
	incarnation    uint64 // its present one; 0 if it has not told
	runs           uint64 // pointSet.told as of its last changeset
	cmp            comparison
	reports        [2]*report              // the oldest unconfirmed, and the latest
	sending        bool                    // a changeset is in flight
	sentAt         time.Time               // since when
	sent           signature.VersionVector // what the peer will know once it is acked
	asked          [2]signature.Path       // per lane: the content that it was asked for last, if more were waiting
	relay          relay
	standing       standing
}

// A report is what a head says that its node knows and has applied. Its vectors are shared, and never change.
type report struct{ known, applied signature.VersionVector }

// NodeRemoved: an operator has removed a node from the cluster.
type NodeRemoved struct{ ID signature.NodeID }

func (NodeRemoved) event() {}

// Members returns what each member is known to have applied. The caller must not change it.
func (c *Core) Members() map[signature.NodeID]signature.VersionVector { return c.peers.members }

// Announced returns the known vector of a peer's last head, or nil without a session. The caller must not change it.
func (c *Core) Announced(id signature.NodeID) signature.VersionVector {
	if p := c.peers.connected[id]; p != nil {
		return p.headKnown
	}
	return nil
}

// up begins a session. Whatever was in flight in an earlier one is forgotten.
func (ps *peerSet) up(ev PeerUp, fx *Effects) {
	said := &report{ev.Known.Clone(), ev.Applied.Clone()}
	p := &peer{known: ev.Known.Clone(), headKnown: said.known, knownAtStart: said.known, applied: ev.Applied.Clone(), receiveOnly: ev.ReceiveOnly, firstRelease: ev.FirstRelease}
	p.cmp.head, p.incarnation = ev.Digest, ev.Incarnation
	ps.endRelayRequest(ev.ID)
	ps.connected[ev.ID] = p
	ps.inOrder = sortedPeers(ps.connected)
	ps.queueReport(p, said)
	if _, member := ps.members[ev.ID]; !member {
		ps.members[ev.ID], fx.Save = signature.VersionVector{}, true // nothing applied, until a report is confirmed
	}
	delete(ps.removed, ev.ID)
	ps.points.dropDeferred(ev.ID)
	ps.renames.dropWaiting(ev.ID)
	ps.conflicts.rememberHead(ev.ID, said.known, said.applied)
	ps.comparer.mustAsk = true
	ps.fetcher.forgetRefusalsBy(ev.ID)
	ps.recorder.met(ev.ID)
}

func (ps *peerSet) down(now time.Time, ev PeerDown) {
	ps.points.dropDeferred(ev.ID)
	ps.renames.dropWaiting(ev.ID)
	ps.endRelayRequest(ev.ID)
	if p := ps.connected[ev.ID]; p != nil {
		ps.lastKnown[ev.ID] = p.known
	} else {
		ps.met[ev.ID] = true
	}
	delete(ps.connected, ev.ID)
	ps.inOrder = sortedPeers(ps.connected)
	if ev.NoTree {
		ps.remove(now, ev.ID)
	}
}

func (ps *peerSet) setUnreachable(ev Unreachable, fx *Effects) {
	was := ps.unreachable
	ps.unreachable = setOf(ev.IDs)
	for _, id := range ev.IDs {
		known, met := ps.lastKnown[id]
		if !met {
			known, met = ps.members[id]
		}
		if met && !was[id] && !ps.cfg.ReceiveOnly {
			ps.units.divergeSince(id, known, func(v signature.Version) bool { return v.Dot.Actor == ps.cfg.Self }, fx)
		}
	}
}

func (ps *peerSet) headIn(ev HeadIn) {
	p := ps.connected[ev.ID]
	if p == nil {
		return
	}
	said := &report{ev.Known.Clone(), ev.Applied.Clone()}
	p.headKnown, p.cmp.head, p.standing.current = said.known, ev.Digest, false
	ps.queueReport(p, said)
	ps.conflicts.rememberHead(ev.ID, said.known, said.applied)
	p.known.Join(ev.Known)
	if len(p.known) > signature.MaxActors { // it names new actors each time: keep only the latest
		p.known = ev.Known.Clone()
	}
	if len(p.applied) > signature.MaxActors {
		p.applied = signature.VersionVector{}
	}
	if p.applied.Join(ev.Applied) {
		ps.fetcher.askAgain(ev.ID)
	}
}

// queueReport keeps a head's report until confirmReports can use it.
func (ps *peerSet) queueReport(p *peer, r *report) {
	p.reports[1] = r
	if p.reports[0] == nil {
		p.reports[0], p.reports[1] = p.reports[1], nil
	}
}

// confirmReports updates what the members have applied. A report counts only once we know all that
// its node knew: then we also have whatever it has beneath a tombstone.
func (ps *peerSet) confirmReports(now time.Time, wake *wakeup) {
	for _, id := range ps.inOrder {
		p := ps.connected[id]
		for p.reports[0] != nil && ps.known.CoversAll(p.reports[0].known) {
			ps.recorder.learned(now, id, wake)
			// Only the latest report counts. Applied can shrink, after a restart or when an implied
			// folder loses its children. Actors without a change are dropped, so a member's vector
			// never has more actors than ours.
			k := p.reports[0].applied.Clone()
			maps.DeleteFunc(k, func(_ signature.Actor, seq uint64) bool { return seq == 0 })
			if was, known := ps.members[id]; !known || !was.Equal(k) {
				ps.members[id] = k
				ps.pruner.request(false)
			}
			p.reports[0], p.reports[1] = p.reports[1], nil
		}
	}
}

// remove ends a node's membership and drops its unconfirmed reports.
func (ps *peerSet) remove(now time.Time, id signature.NodeID) {
	if p := ps.connected[id]; p != nil {
		p.reports = [2]*report{}
	}
	ps.units.forgetNode(id)
	delete(ps.lags, id)
	_, wasMember := ps.members[id]
	delete(ps.members, id)
	ps.removed[id] = true
	ps.pruner.request(wasMember)
	ps.recorder.stopWaitingFor(now, id)
}

// undeclared reports whether a node has not said yet whether it has the tree.
func (ps *peerSet) undeclared(id signature.NodeID) bool {
	_, member := ps.members[id]
	return !member && !ps.removed[id]
}

// Unheard returns the nodes that may have the tree, and may know more of it than this one. It is in order.
func (c *Core) Unheard() []signature.NodeID {
	ps := c.peers
	all := slices.AppendSeq(slices.Collect(maps.Keys(ps.met)), maps.Keys(ps.members))
	slices.SortFunc(all, signature.NodeID.Compare)
	return slices.DeleteFunc(slices.Compact(all), func(id signature.NodeID) bool {
		p := ps.connected[id]
		return ps.removed[id] || p != nil && c.known.CoversAll(p.knownAtStart)
	})
}

// allDeclared reports whether every node that we have met has said whether it has the tree. One
// that has not may have applied nothing.
func (ps *peerSet) allDeclared() bool {
	for id := range ps.met {
		if ps.undeclared(id) {
			return false
		}
	}
	return true
}

// hasUndeclaredAuthor reports whether we know a change by an undeclared node. Nobody can say what
// that node has applied.
func (ps *peerSet) hasUndeclaredAuthor() bool {
	for a := range ps.known {
		if a.Node != ps.cfg.Self.Node && ps.undeclared(a.Node) {
			return true
		}
	}
	return false
}

// allApplied reports whether every member has applied d.
func (ps *peerSet) allApplied(d signature.Dot) bool {
	for _, applied := range ps.members {
		if !applied.Covers(d) {
			return false
		}
	}
	return true
}

func sortedPeers[T any](m map[signature.NodeID]T) []signature.NodeID {
	ids := make([]signature.NodeID, 0, len(m))
	for id := range m {
		ids = append(ids, id)
	}
	slices.SortFunc(ids, signature.NodeID.Compare)
	return ids
}

func cloneMembers(m map[signature.NodeID]signature.VersionVector) map[signature.NodeID]signature.VersionVector {
	out := make(map[signature.NodeID]signature.VersionVector, len(m))
	for id, k := range m {
		out[id] = k.Clone()
	}
	return out
}

func setOf[T comparable](all []T) map[T]bool {
	set := map[T]bool{}
	for _, e := range all {
		set[e] = true
	}
	return set
}

// knownByAny returns the part of k that some connected peer knows.
func (ps *peerSet) knownByAny(k signature.VersionVector) signature.VersionVector {
	some := signature.VersionVector{}
	for a, seq := range k {
		for _, p := range ps.connected {
			some[a] = max(some[a], min(seq, p.known[a]))
		}
	}
	return some
}

// anyFirstRelease reports whether a node of the first release is connected.
func (ps *peerSet) anyFirstRelease() bool {
	for _, p := range ps.connected {
		if p.firstRelease {
			return true
		}
	}
	return false
}
