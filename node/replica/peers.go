package replica

import (
	"slices"
	"time"

	"github.com/clsync/clsync/signature"
)

// The peerSet tracks what the other nodes know and have applied, and sends them what they lack.
type peerSet struct {
	*Core
	connected map[signature.NodeID]*peer
	// members are the nodes that have ever said that they have the tree, with what they have applied.
	members     map[signature.NodeID]signature.VersionVector
	met         map[signature.NodeID]bool // may have the tree without having said so
	removed     map[signature.NodeID]bool // do not have the tree, or were removed by an operator
	unreachable map[signature.NodeID]bool
	lastKnown   map[signature.NodeID]signature.VersionVector // what a node knew when it disconnected
	lags        map[signature.NodeID][]lagSample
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
	}
}

// A peer is what is known of a node with which a session stands.
type peer struct {
	known, applied signature.VersionVector
	headKnown      signature.VersionVector // what its last head says that it knows
	knownAtStart   signature.VersionVector // what it knew when its session began
	receiveOnly    bool
	noPoints       bool
	runs           uint64 // points.told, as of the last cut to it
	cmp            comparison
	reports        [2]*report              // the oldest that does not count yet, and the latest
	sending        bool                    // a cut is under way
	sent           signature.VersionVector // what the peer will know once it is acked
	asked          [2]signature.Path       // per lane: the content that it was asked for last, if more were waiting
	behind         time.Time               // since when it lacks only what others should tell it
}

// A claim is what a head says its node has landed, knowing what. It counts once we
// know as much: what else it lists beneath a tombstone, we list then too.
type report struct{ known, applied signature.VersionVector }

// A tombstone is kept until every member has landed it, and everything listed beneath
// it is gone. Its dot then goes into the floor. Knowledge above a floor is only given
// to who knows the floor too, or has been compared with: its stale listing would
// otherwise stay for ever, covered by a knowledge that no record explains any more.
//
// Members are the nodes that have ever told of this tree. Who they are decides when a
// tombstone goes, and nothing else: a node that is not among them, or has forgotten
// what it had landed, does not cover the floor. While a node was met that has not said
// whether it has the tree, or is known by its changes alone, as others have told of them,
// none goes here.

// NodeRemoved: a node is no member of this tree any more, by an operator's word.
type NodeRemoved struct{ ID signature.NodeID }

func (NodeRemoved) event() {}

// Members returns what each member is known to have landed. The caller must not
// change it.
func (c *Core) Members() map[signature.NodeID]signature.VersionVector { return c.peers.members }

func (ps *peerSet) headIn(ev HeadIn) {
	p := ps.connected[ev.ID]
	if p == nil {
		return
	}
	p.headKnown, p.cmp.head = ev.Known.Clone(), ev.Digest
	ps.queueReport(p, ev.Known, ev.Applied)
	ps.conflicts.rememberHead(ev.ID, ev.Known, ev.Applied)
	p.known.Join(ev.Known)
	if len(p.known) > signature.MaxActors { // it names others each time; what it says now counts
		p.known = ev.Known.Clone()
	}
	if len(p.applied) > signature.MaxActors {
		p.applied = signature.VersionVector{}
	}
	if p.applied.Join(ev.Applied) {
		ps.fetcher.askAgain(ev.ID)
	}
}

// claims takes in a head's claim of what is landed.
func (ps *peerSet) queueReport(p *peer, known, applied signature.VersionVector) {
	p.reports[1] = &report{known.Clone(), applied.Clone()}
	if p.reports[0] == nil {
		p.reports[0], p.reports[1] = p.reports[1], nil
	}
}

// believe takes over the claims that count by now.
func (ps *peerSet) confirmReports(now time.Time) {
	for _, id := range sortedPeers(ps.connected) {
		p := ps.connected[id]
		for p.reports[0] != nil && (ps.known.CoversAll(p.reports[0].known) || withoutClaimOrder) {
			ps.recorder.learned(now, id)
			// The latest counts alone: what an earlier one says may be undone, by another
			// life, or since what is beneath an implied folder has gone. Joined to nothing,
			// since names of actors without a change do not count: what is kept of a
			// member never names more actors than we know.
			k := signature.VersionVector{}
			k.Join(p.reports[0].applied)
			if was, known := ps.members[id]; !known || !was.Equal(k) || withoutLatestClaim {
				if withoutLatestClaim {
					k.Join(was)
				}
				ps.members[id], ps.pruner.pass.due = k, true
			}
			p.reports[0], p.reports[1] = p.reports[1], nil
		}
	}
}

// leave takes a member out, and what it has claimed while it was one.
func (ps *peerSet) remove(id signature.NodeID) {
	if p := ps.connected[id]; p != nil {
		p.reports = [2]*report{}
	}
	ps.units.forgetNode(id)
	delete(ps.lags, id)
	ps.removed[id], ps.pruner.pass.due = true, true
	if _, was := ps.members[id]; was {
		delete(ps.members, id)
		ps.pruner.pass.due, ps.pruner.pass.all = true, true
	}
}

// silent tells whether a node has said neither that it has the tree nor that it has not.
func (ps *peerSet) undeclared(id signature.NodeID) bool {
	_, member := ps.members[id]
	return !member && !ps.removed[id]
}

// allTold tells whether no node was met that is silent. One that is has landed nothing, for
// all we know.
func (ps *peerSet) allDeclared() bool {
	for id := range ps.met {
		if ps.undeclared(id) && !withoutAcquaintance {
			return false
		}
	}
	return true
}

// hearsay tells whether a change is known of a node that has never told us of the tree
// itself, nor left it: nobody can say what that has landed.
func (ps *peerSet) hasUndeclaredAuthor() bool {
	for a := range ps.known {
		if a.Node != ps.cfg.Self.Node && ps.undeclared(a.Node) && !withoutHearsay {
			return true
		}
	}
	return false
}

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

func setOf(ids []signature.NodeID) map[signature.NodeID]bool {
	set := map[signature.NodeID]bool{}
	for _, id := range ids {
		set[id] = true
	}
	return set
}
