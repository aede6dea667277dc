package replica

import (
	"maps"
	"slices"
	"time"

	"github.com/clsync/clsync/signature"
)

// A Lag is how far another node that has the tree is behind this one.
type Lag struct {
	ID           signature.NodeID
	Records      uint64 // paths with a version that it has not applied; at most maxLag
	Bytes        int64  // contents of these
	Unknown      uint64 // those of them that it does not know yet
	UnknownBytes int64  // contents of these
	Since        time.Time
	Connected    bool
}

// Capped reports whether counting has stopped at its limit.
func (l Lag) Capped() bool { return l.Records == maxLag }

// maxLag bounds the records that are read to measure one lag.
const maxLag = 10000

// A lagSample is our version vector at a time when a node was behind.
type lagSample struct {
	at    time.Time
	known signature.VersionVector
}

// noteLags samples our version vector for each node that is behind. The first sample that the node
// does not cover gives the age of its lag, to within a quarter. Samples grow further apart with
// that age, so there are few.
func (ps *peerSet) noteLags(now time.Time) {
	for id, p := range ps.connected {
		ps.noteLag(now, id, p.applied, p.standing.unapplied)
	}
	for id, applied := range ps.members {
		if ps.connected[id] == nil {
			ps.noteLag(now, id, applied, gapOf(applied, ps.known))
		}
	}
}

func (ps *peerSet) noteLag(now time.Time, id signature.NodeID, applied signature.VersionVector, lacks gap) {
	if lacks.changes == 0 {
		delete(ps.lags, id)
		return
	}
	samples := slices.DeleteFunc(ps.lags[id], func(m lagSample) bool { return lacks.closedUpTo(applied, m.known) })
	if n := len(samples); n == 0 || now.Sub(samples[n-1].at) > max(time.Second, now.Sub(samples[0].at)/4) {
		samples = append(samples, lagSample{now, ps.known.Clone()})
	}
	ps.lags[id] = samples
}

// appliedBy returns what a node last reported as applied.
func (ps *peerSet) appliedBy(id signature.NodeID) signature.VersionVector {
	if p := ps.connected[id]; p != nil {
		return p.applied
	}
	return ps.members[id]
}

// Lags lists all other nodes that have the tree, connected or not.
func (c *Core) Lags() []Lag {
	ids := slices.AppendSeq(slices.Collect(maps.Keys(c.peers.members)), maps.Keys(c.peers.connected))
	slices.SortFunc(ids, signature.NodeID.Compare)
	ids = slices.Compact(ids)
	lags := make([]Lag, len(ids))
	var counts []lagCount
	for i, id := range ids {
		l, p, applied := &lags[i], c.peers.connected[id], c.peers.appliedBy(id)
		l.ID, l.Connected = id, p != nil
		if applied.CoversAll(c.known) {
			continue
		}
		counts = append(counts, lagCount{applied, &l.Records, &l.Bytes})
		if p != nil && !p.headKnown.CoversAll(c.known) {
			counts = append(counts, lagCount{p.headKnown, &l.Unknown, &l.UnknownBytes})
		}
	}
	counts = slices.DeleteFunc(counts, c.peers.fillFromTail)
	for len(counts) > 0 {
		counts = c.peers.countTogether(counts)
	}
	for i, l := range lags {
		if samples := c.peers.lags[l.ID]; l.Records > 0 && len(samples) > 0 {
			lags[i].Since = samples[0].at
		}
	}
	return lags
}

// A lagCount counts the paths with a version beyond a vector, up to maxLag, and their bytes.
type lagCount struct {
	beyond  signature.VersionVector
	records *uint64
	bytes   *int64
}

func (n lagCount) full() bool { return *n.records == maxLag }

// A tailCount counts the records among the latest changes. It holds while known does.
type tailCount struct {
	known, beyond signature.VersionVector
	records       uint64
	bytes         int64
}

// tailLength is how many of an actor's changes are its latest. It exceeds maxLag because a path may have had several.
const tailLength = 2 * maxLag

// fillFromTail completes n if its node lacks the latest changes, and these are enough. They stay the same while
// a node joins, whereas the oldest that it lacks would have to be read anew for each status.
func (ps *peerSet) fillFromTail(n lagCount) bool {
	beyond, far := signature.VersionVector{}, false
	maps.Copy(beyond, n.beyond)
	for a, seq := range ps.known {
		if seq >= beyond[a]+tailLength {
			seq, far = seq-tailLength, true
		}
		beyond[a] = max(beyond[a], seq)
	}
	if !far {
		return false
	}
	t := &ps.tail
	if !maps.Equal(t.known, ps.known) || !maps.Equal(t.beyond, beyond) {
		t.known, t.beyond = ps.known.Clone(), beyond
		ps.countTogether([]lagCount{{beyond, &t.records, &t.bytes}})
	}
	if t.records < maxLag {
		return false
	}
	*n.records, *n.bytes = t.records, t.bytes
	return true
}

// countTogether reads each record once for all counts, since nodes mostly lack the same. It stops at a record
// that only full counts lack, of which there may be millions, and returns the counts that are not complete then.
func (ps *peerSet) countTogether(counts []lagCount) (left []lagCount) {
	least := counts[0].beyond.Clone()
	for _, n := range counts {
		*n.records, *n.bytes = 0, 0
		for a, seq := range least {
			least[a] = min(seq, n.beyond[a])
		}
	}
	counted := true
	ps.ix.Since(least, func(r signature.Record) bool {
		counted = false
		for _, n := range counts {
			if !n.full() && !coversVersions(n.beyond, r.Versions) {
				*n.records, *n.bytes, counted = *n.records+1, *n.bytes+r.Versions[0].Sig.Size, true
			}
		}
		return counted
	})
	if counted {
		return nil
	}
	return slices.DeleteFunc(counts, lagCount.full)
}

// Unshared returns the time of the oldest write in a unit that is on one node only: not applied
// here, applied on no other node, or in a file too busy to be read.
func (c *Core) Unshared(name string) time.Time {
	oldest := wakeup{c.pending.shelf.byUnit[name].since}
	for _, d := range c.pending.byUnit.in(name) {
		oldest.by(d.since)
	}
	for p, m := range c.inspector.changing {
		if c.inUnit(p, name) {
			oldest.by(m.since)
		}
	}
	var nearest time.Time
	for id := range c.peers.members {
		if len(c.peers.lags[id]) == 0 || !c.peers.unitsBehind(id)[name] {
			return oldest.at
		}
		if at := c.peers.lags[id][0].at; at.After(nearest) {
			nearest = at
		}
	}
	if !nearest.IsZero() {
		oldest.by(nearest)
	}
	return oldest.at
}

// unitsBehind returns the units of the first maxLag paths that a node has not applied. A list of units asks for
// each, so the answer is kept until the next step.
func (ps *peerSet) unitsBehind(id signature.NodeID) map[string]bool {
	if ps.behind[id] == nil {
		names, n := map[string]bool{}, 0
		ps.ix.Since(ps.appliedBy(id), func(r signature.Record) bool {
			if name, ok := ps.cfg.Unit(r.Path); ok {
				names[name] = true
			}
			n++
			return n < maxLag
		})
		ps.behind[id] = names
	}
	return ps.behind[id]
}
