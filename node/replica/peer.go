package replica

import (
	"time"

	"github.com/clsync/clsync/signature"
)

// A peer is what is known of a node with which a session stands.
type peer struct {
	known, landed signature.VersionVector
	told          signature.VersionVector // what its last head says that it knows
	brings        signature.VersionVector // what it knew when its session began
	receiveOnly   bool
	noPoints      bool
	runs          uint64 // points.told, as of the last cut to it
	cmp           comparison
	claimed       [2]*claim               // the oldest that does not count yet, and the latest
	sending       bool                    // a cut is under way
	sent          signature.VersionVector // what the peer will know once it is acked
	asked         [2]signature.Path       // per lane: the content that it was asked for last, if more were waiting
	behind        time.Time               // since when it lacks only what others should tell it
}

func (p *peer) acked(ok bool) {
	if ok && p.sending {
		p.known.Join(p.sent)
	}
	if !ok {
		p.runs = 0
	}
	if !ok && p.cmp.whole == nil {
		p.cmp.whole = p.cmp.going
	}
	p.sending, p.sent, p.cmp.going = false, nil, nil
}

func (c *Core) headIn(ev HeadIn) {
	p := c.peers[ev.ID]
	if p == nil {
		return
	}
	p.told, p.cmp.head = ev.Known.Clone(), ev.Digest
	c.claims(p, ev.Known, ev.Applied)
	c.hadLanded(ev.ID, ev.Known, ev.Applied)
	p.known.Join(ev.Known)
	if len(p.known) > signature.MaxActors { // it names others each time; what it says now counts
		p.known = ev.Known.Clone()
	}
	if len(p.landed) > signature.MaxActors {
		p.landed = signature.VersionVector{}
	}
	if p.landed.Join(ev.Applied) {
		c.forgiveNotHere(ev.ID)
	}
}

// knownTo is what a cut for a peer is made from: what it knows of what we know. One that
// our floor has outgrown has been compared with, and what it came to know since then
// may be what we know to be superseded by a tombstone that is gone: our next cut tells.
func (c *Core) knownTo(p *peer) signature.VersionVector {
	known := p.known
	if !known.CoversAll(c.floor) {
		known = p.cmp.since
	}
	since := signature.VersionVector{}
	for a, seq := range c.knowledge {
		if seq = min(seq, known[a]); seq > 0 {
			since[a] = seq
		}
	}
	return since
}

// planCuts streams to each peer what it lacks, one cut at a time: under load, what
// gathers while a cut is under way makes the next one.
func (c *Core) planCuts(now time.Time, fx *Effects, wake *wakeup) {
	for _, id := range sortedPeers(c.peers) {
		p := c.peers[id]
		if !c.covered(p) {
			continue // to be compared first
		}
		// Its knowledge may have come through a node that passes no runs on.
		runs := !p.noPoints && p.runs != c.points.told
		if p.sending || !runs && p.cmp.whole == nil && p.known.CoversAll(c.knowledge) {
			p.behind = time.Time{}
			continue
		}
		if p.cmp.whole == nil && p.known.Covers(signature.Dot{Actor: c.cfg.Self, Seq: c.seq}) {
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
		cut := signature.Changeset{Known: c.knowledge.Clone(), Pruned: c.floor.Clone(), Since: c.knownTo(p)}
		c.ix.Since(cut.Since, func(r signature.Record) bool {
			cut.Paths = append(cut.Paths, signature.PathVersions{Path: r.Path, Versions: r.Versions})
			return true
		})
		if p.cmp.whole != nil {
			c.wholeListings(&cut, p.cmp.whole)
			p.cmp.whole, p.cmp.going = nil, p.cmp.whole
		}
		c.tellUnits(&cut, cut.Since)
		if runs {
			cut.Runs, p.runs = c.runs(now, p.runs), c.points.told
		}
		p.sending, p.sent, p.behind = true, cut.Known, time.Time{}
		fx.Changesets = append(fx.Changesets, ChangesetOut{To: id, Changeset: cut})
		c.count.ChangesetsSent++
		c.count.RecordsSent += uint64(len(cut.Paths))
	}
}
