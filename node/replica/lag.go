package replica

import (
	"maps"
	"slices"
	"time"

	"github.com/clsync/clsync/signature"
)

// A Lag is how far another node that has the tree is behind this one.
type Lag struct {
	ID        signature.NodeID
	Records   uint64 // paths listed here whose newest it has not landed; at most maxLag
	Bytes     int64  // contents of these
	Untold    uint64 // of the records, those of which it does not know either
	BytesOf   int64  // contents of these
	Since     time.Time
	Connected bool
}

// maxLag bounds how many records a question about a node's lag goes through.
const maxLag = 10000

// A lagMark is what was known here at a moment, while a node lacked some of it.
type lagMark struct {
	at    time.Time
	known signature.VersionVector
}

// noteLags keeps, of each node that lacks something, what was known here at some moments:
// the first of which it does not have all tells how long it has lacked the oldest change, to
// a fourth of that time. Marks lie further apart the longer that is, so they are few.
func (c *Core) noteLags(now time.Time) {
	for id := range c.peers {
		c.noteLag(now, id)
	}
	for id := range c.members {
		c.noteLag(now, id)
	}
}

func (c *Core) noteLag(now time.Time, id signature.NodeID) {
	landed := c.landedBy(id)
	if landed.CoversAll(c.knowledge) {
		delete(c.late, id)
		return
	}
	marks := slices.DeleteFunc(c.late[id], func(m lagMark) bool { return landed.CoversAll(m.known) })
	if n := len(marks); n == 0 || now.Sub(marks[n-1].at) > max(time.Second, now.Sub(marks[0].at)/4) {
		marks = append(marks, lagMark{now, c.knowledge.Clone()})
	}
	c.late[id] = marks
}

// landedBy is what a node said last that it has landed.
func (c *Core) landedBy(id signature.NodeID) signature.VersionVector {
	if p := c.peers[id]; p != nil {
		return p.landed
	}
	return c.members[id]
}

// Lags lists all other nodes that have the tree, those that are away as well.
func (c *Core) Lags() []Lag {
	ids := slices.AppendSeq(slices.Collect(maps.Keys(c.members)), maps.Keys(c.peers))
	slices.SortFunc(ids, signature.NodeID.Compare)
	var lags []Lag
	for _, id := range slices.Compact(ids) {
		l, landed := Lag{ID: id, Connected: c.peers[id] != nil}, c.landedBy(id)
		if !landed.CoversAll(c.knowledge) {
			l.Records, l.Bytes = c.lacks(landed)
			if p := c.peers[id]; p != nil && !p.told.CoversAll(c.knowledge) {
				l.Untold, l.BytesOf = c.lacks(p.told)
			}
		}
		if marks := c.late[id]; l.Records > 0 && len(marks) > 0 {
			l.Since = marks[0].at
		}
		lags = append(lags, l)
	}
	return lags
}

// lacks counts the paths that list a version beyond k, and the bytes of it, up to
// maxLag paths.
func (c *Core) lacks(k signature.VersionVector) (records uint64, bytes int64) {
	c.ix.Since(k, func(r signature.Record) bool {
		records++
		bytes += r.Versions[0].Sig.Size
		return records < maxLag
	})
	return records, bytes
}

// Unshared says since when a write in a unit has been on one node alone: one that has not landed
// here, one that has landed on no other node, or a file that is too busy to be read.
func (c *Core) Unshared(name string) time.Time {
	var oldest wakeup
	c.eachPending(name, func(_ signature.Path, d *pend) bool {
		oldest.by(d.since)
		return true
	})
	for p, m := range c.moving {
		if c.inUnit(p, name) {
			oldest.by(m.since)
		}
	}
	var nearest time.Time
	for id := range c.members {
		lacks, n := false, 0
		c.ix.Since(c.landedBy(id), func(r signature.Record) bool {
			lacks, n = c.inUnit(r.Path, name), n+1
			return !lacks && n < maxLag
		})
		if !lacks || len(c.late[id]) == 0 {
			return oldest.at
		}
		if at := c.late[id][0].at; at.After(nearest) {
			nearest = at
		}
	}
	if !nearest.IsZero() {
		oldest.by(nearest)
	}
	return oldest.at
}
