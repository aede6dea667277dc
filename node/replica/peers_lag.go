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
	for id := range ps.connected {
		ps.noteLag(now, id)
	}
	for id := range ps.members {
		if ps.connected[id] == nil {
			ps.noteLag(now, id)
		}
	}
}

func (ps *peerSet) noteLag(now time.Time, id signature.NodeID) {
	applied := ps.appliedBy(id)
	if applied.CoversAll(ps.known) {
		delete(ps.lags, id)
		return
	}
	samples := slices.DeleteFunc(ps.lags[id], func(m lagSample) bool { return applied.CoversAll(m.known) })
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
	var lags []Lag
	for _, id := range slices.Compact(ids) {
		l, applied := Lag{ID: id, Connected: c.peers.connected[id] != nil}, c.peers.appliedBy(id)
		if !applied.CoversAll(c.known) {
			l.Records, l.Bytes = c.peers.countBeyond(applied)
			if p := c.peers.connected[id]; p != nil && p.headKnown.Equal(applied) {
				l.Unknown, l.UnknownBytes = l.Records, l.Bytes
			} else if p != nil && !p.headKnown.CoversAll(c.known) {
				l.Unknown, l.UnknownBytes = c.peers.countBeyond(p.headKnown)
			}
		}
		if samples := c.peers.lags[id]; l.Records > 0 && len(samples) > 0 {
			l.Since = samples[0].at
		}
		lags = append(lags, l)
	}
	return lags
}

// countBeyond counts the paths with a version beyond k, up to maxLag, and their bytes.
func (ps *peerSet) countBeyond(k signature.VersionVector) (records uint64, bytes int64) {
	ps.ix.Since(k, func(r signature.Record) bool {
		records++
		bytes += r.Versions[0].Sig.Size
		return records < maxLag
	})
	return records, bytes
}

// Unshared returns the time of the oldest write in a unit that is on one node only: not applied
// here, applied on no other node, or in a file too busy to be read.
func (c *Core) Unshared(name string) time.Time {
	oldest := wakeup{c.pending.shelf.byUnit[name].since}
	for _, d := range c.pending.byUnit[name] {
		oldest.by(d.since)
	}
	for p, m := range c.inspector.changing {
		if c.inUnit(p, name) {
			oldest.by(m.since)
		}
	}
	var nearest time.Time
	for id := range c.peers.members {
		lacks, n := false, 0
		c.ix.Since(c.peers.appliedBy(id), func(r signature.Record) bool {
			lacks, n = c.inUnit(r.Path, name), n+1
			return !lacks && n < maxLag
		})
		if !lacks || len(c.peers.lags[id]) == 0 {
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
