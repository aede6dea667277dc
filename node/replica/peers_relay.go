package replica

import (
	"time"

	"github.com/clsync/clsync/signature"
)

// Authors send their changes to all peers. A node relays them only to a peer that does not get them that way, as when
// a link is cut. For a few changes it simply waits a moment. A bulk takes longer than that to arrive, so every node
// would send it to every other, just when all are busiest. Therefore a node that cannot get a bulk from its author asks
// one peer for it. The long wait of the others is only a last resort.

const (
	relayWait     = 300 * time.Millisecond
	relayWaitEach = 2 * time.Millisecond // more for each path of a bulk
	relayWaitMax  = 5 * time.Minute      // for a bulk

	// A bulk has more changes of one actor than the window divided by bulkShare, which is about 100. Tests with a
	// small window thus have small ones.
	bulkShare = 120
)

// RelayAsked: a peer cannot get what it lacks from its author.
type RelayAsked struct{ ID signature.NodeID }

func (RelayAsked) event() {}

// A relay is our wait for one peer to get other nodes' changes.
type relay struct {
	since   time.Time               // zero: we do not wait
	awaited signature.VersionVector // the changes of others that we knew then; nil once it has them
	asked   bool                    // it wants our next changeset now
}

func (ps *peerSet) relayAsked(ev RelayAsked) {
	if p := ps.connected[ev.ID]; p != nil {
		p.relay.asked = true
	}
}

// leavesToAuthors reports whether the changeset for a peer waits. Our own changes do only if they would take the bulk of
// another node along. runs says that the peer also lacks runs.
func (ps *peerSet) leavesToAuthors(now time.Time, p *peer, runs bool, wake *wakeup) bool {
	r := &p.relay
	ours := p.cmp.whole != nil || !p.known.Covers(signature.Dot{Actor: ps.cfg.Self, Seq: ps.seq})
	bulk := ps.bulkOfOthers(p)
	if r.asked || ours && bulk == 0 {
		return false
	}
	if r.awaited != nil && p.standing.lacks.closedUpTo(p.known, r.awaited) {
		if r.awaited = nil; !ours && !runs {
			r.since = time.Time{} // it keeps up, so later changes get a wait of their own
		}
	}
	if r.since.IsZero() {
		r.since, r.awaited = now, ps.known.Clone()
		delete(r.awaited, ps.cfg.Self)
	}
	due := r.since.Add(relayWait)
	if r.awaited != nil {
		due = due.Add(min(relayWaitMax, time.Duration(bulk)*relayWaitEach))
	} else if ours {
		return false
	}
	if due.After(now) && !r.since.After(now) {
		wake.by(due)
		return true
	}
	return false
}

// bulkOfOthers estimates the paths of the largest bulk that a peer lacks. It returns 0 if that is ours, so two nodes never wait
// for each other. It does so too for the first release, which asks for no relay.
func (ps *peerSet) bulkOfOthers(p *peer) uint64 {
	a, changes := p.standing.lacks.actor, p.standing.lacks.changes
	if p.firstRelease || a.Node == ps.cfg.Self.Node || !ps.isBulk(changes) {
		return 0
	}
	return min(changes, uint64(ps.brake.entries+len(ps.pending.all)+ps.pending.shelf.count)) // changes may have replaced each other
}

func (ps *peerSet) isBulk(changes uint64) bool { return changes > uint64(ps.cfg.Window/bulkShare) }

// A relayRequest is our wish for a bulk that its author does not send.
type relayRequest struct {
	since time.Time // zero: we lack none
	to    *peer     // who was asked, and has sent no changeset since
}

// planRelayRequest asks for such a bulk. It waits a moment, since the session with the author may be about to begin.
func (ps *peerSet) planRelayRequest(now time.Time, fx *Effects, wake *wakeup) {
	r := &ps.request
	id, lacking := ps.chooseRelay()
	switch {
	case !lacking:
		*r = relayRequest{}
		return
	case r.to != nil:
		return
	case r.since.IsZero() || r.since.After(now):
		r.since = now
	}
	if due := r.since.Add(relayWait); due.After(now) {
		wake.by(due)
		return
	}
	r.to, fx.AskRelay = ps.connected[id], append(fx.AskRelay, id)
}

// chooseRelay returns the peer that has most of the largest bulk that we lack, unless we can expect that from its author.
func (ps *peerSet) chooseRelay() (best signature.NodeID, ok bool) {
	var actor signature.Actor
	var most uint64
	for id, p := range ps.connected {
		if a, n := p.standing.ahead.actor, p.standing.ahead.changes; !p.firstRelease && (n > most || n == most && id.Compare(best) < 0) {
			best, actor, most = id, a, n
		}
	}
	author := ps.connected[actor.Node]
	return best, ps.isBulk(most) && (author == nil || author.headKnown[actor] <= ps.known[actor]) // it may have lost its index
}

// endRelayRequest is called when a peer has sent a changeset, or its session has ended. What still lacks is asked for anew.
func (ps *peerSet) endRelayRequest(id signature.NodeID) {
	if ps.request.to != nil && ps.request.to == ps.connected[id] {
		ps.request = relayRequest{}
	}
}
