package replica

import (
	"time"

	"github.com/clsync/clsync/signature"
)

// planChangesets sends each peer what it lacks, one changeset at a time. Under load, what gathers
// while one is in flight makes the next.
func (ps *peerSet) planChangesets(now time.Time, fx *Effects, wake *wakeup) {
	for _, id := range ps.inOrder {
		p := ps.connected[id]
		if !p.covered() {
			continue // to be compared first
		}
		if p.firstRelease && len(ps.inspector.overdue) > 0 {
			continue // its brake would apply the first batches of a mass deletion, and it spares nothing for an undo
		}
		// Runs are tracked apart from the version vector, which may have come through a node that
		// does not relay them.
		runs := !p.firstRelease && p.runs != ps.points.told
		if p.sending || !runs && p.cmp.whole == nil && p.standing.lacks.changes == 0 {
			p.relay = relay{}
			continue
		}
		if ps.leavesToAuthors(now, p, runs, wake) {
			continue
		}
		p.relay = relay{}
		cs := ps.changesetFor(p)
		if runs {
			cs.Runs, p.runs = ps.points.runs(now, p.runs), ps.points.told
		}
		p.sending, p.sentAt, p.sent = true, now, cs.Known
		fx.Changesets = append(fx.Changesets, ChangesetOut{To: id, Changeset: cs})
		ps.count.ChangesetsSent++
		ps.count.RecordsSent += uint64(cs.Len())
	}
}

// changesetFor collects the versions, whole leaves and unit states that a peer lacks.
func (ps *peerSet) changesetFor(p *peer) signature.Changeset {
	cs := signature.Changeset{Known: ps.known.Clone(), Pruned: ps.pruner.pruned.Clone(), Since: ps.knownTo(p)}
	ps.ix.Since(cs.Since, func(r signature.Record) bool {
		cs.Add(signature.PathVersions{Path: r.Path, Versions: r.Versions})
		return true
	})
	if p.cmp.whole != nil {
		ps.comparer.addWholeLeaves(&cs, p.cmp.whole)
		p.cmp.whole, p.cmp.inFlight = nil, p.cmp.whole
	}
	ps.units.addStates(&cs, cs.Since)
	return cs
}

// knownTo returns the version vector beyond which a peer is sent versions. If the peer does not
// know all that we pruned, that is its vector at the last comparison: what it learned since may
// have been replaced by a pruned tombstone, which dropOmitted then detects.
func (ps *peerSet) knownTo(p *peer) signature.VersionVector {
	known := p.known
	if !known.CoversAll(ps.pruner.pruned) {
		known = p.cmp.since
	}
	since := signature.VersionVector{}
	for a, seq := range ps.known {
		if seq = min(seq, known[a]); seq > 0 {
			since[a] = seq
		}
	}
	return since
}

// acked ends the changeset in flight. If it failed, its runs and whole leaves are sent again.
func (ps *peerSet) acked(ev Acked) {
	p, ok := ps.connected[ev.ID], ev.OK
	if p == nil {
		return
	}
	if ok && p.sending {
		p.learn(p.sent)
	}
	if !ok {
		p.runs = 0
	}
	if !ok && p.cmp.whole == nil {
		p.cmp.whole = p.cmp.inFlight
	}
	p.sending, p.sent, p.cmp.inFlight = false, nil, nil
}
