package replica

import (
	"time"

	"github.com/clsync/clsync/signature"
)

// planCuts streams to each peer what it lacks, one cut at a time: under load, what
// gathers while a cut is under way makes the next one.
func (ps *peerSet) planChangesets(now time.Time, fx *Effects, wake *wakeup) {
	for _, id := range sortedPeers(ps.connected) {
		p := ps.connected[id]
		if !ps.pruner.covered(p) {
			continue // to be compared first
		}
		// Its knowledge may have come through a node that passes no runs on.
		runs := !p.noPoints && p.runs != ps.points.told
		if p.sending || !runs && p.cmp.whole == nil && p.known.CoversAll(ps.known) {
			p.behind = time.Time{}
			continue
		}
		if p.cmp.whole == nil && p.known.Covers(signature.Dot{Actor: ps.cfg.Self, Seq: ps.seq}) {
			// Only relayed changes. Their authors stream them as well; a relay
			// waits until it is clear that somebody must step in.
			if p.behind.IsZero() {
				p.behind = now
			}
			if due := p.behind.Add(relayWait); withoutRelays || due.After(now) {
				wake.by(due)
				continue
			}
		}
		cs := signature.Changeset{Known: ps.known.Clone(), Pruned: ps.pruner.pruned.Clone(), Since: ps.knownTo(p)}
		ps.ix.Since(cs.Since, func(r signature.Record) bool {
			cs.Paths = append(cs.Paths, signature.PathVersions{Path: r.Path, Versions: r.Versions})
			return true
		})
		if p.cmp.whole != nil {
			ps.comparer.addWholeLeaves(&cs, p.cmp.whole)
			p.cmp.whole, p.cmp.inFlight = nil, p.cmp.whole
		}
		ps.units.addStates(&cs, cs.Since)
		if runs {
			cs.Runs, p.runs = ps.points.runs(now, p.runs), ps.points.told
		}
		p.sending, p.sent, p.behind = true, cs.Known, time.Time{}
		fx.Changesets = append(fx.Changesets, ChangesetOut{To: id, Changeset: cs})
		ps.count.ChangesetsSent++
		ps.count.RecordsSent += uint64(len(cs.Paths))
	}
}

// knownTo is what a cut for a peer is made from: what it knows of what we know. One that
// our floor has outgrown has been compared with, and what it came to know since then
// may be what we know to be superseded by a tombstone that is gone: our next cut tells.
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

func (p *peer) acked(ok bool) {
	if ok && p.sending {
		p.known.Join(p.sent)
	}
	if !ok {
		p.runs = 0
	}
	if !ok && p.cmp.whole == nil {
		p.cmp.whole = p.cmp.inFlight
	}
	p.sending, p.sent, p.cmp.inFlight = false, nil, nil
}
