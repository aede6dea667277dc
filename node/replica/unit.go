package replica

import (
	"time"

	"github.com/clsync/clsync/signature"
)

// shut tells whether nothing may be applied at p now, and why.
func (us *unitSet) blocked(p signature.Path) (why string, blocked bool) {
	if len(us.blockedByOwner)+len(us.splits)+len(us.points.all) == 0 {
		return "", false
	}
	name, ok := us.cfg.Unit(p)
	if !ok {
		return "", false
	}
	u := us.points.all[name]
	if why, blocked = us.blockedByOwner[name]; blocked {
		return why, blocked
	}
	if u != nil && u.Landing { // an operator's hold begins after it
		why, _ = us.SplitWaits(name)
		return why, why != ""
	}
	if us.splits[name] != nil && !withoutHold {
		why = us.splits[name].whyBlocked()
	}
	if why == "" && u.guarded() {
		why = waitsForPoint
	}
	return why, why != ""
}

// setGates takes in which units are shut now; what waited for one goes on.
func (us *unitSet) setBlocked(reasons map[string]string) {
	us.blockedByOwner = reasons
	us.pending.requeueUnblocked()
}

// quiesce notes that nothing beneath a folder changes any more until told otherwise:
// what waits for a look there is looked at now, however hot it was.
func (in *inspector) quiesce(ev Quiesce) {
	if !ev.On {
		delete(in.quiesced, ev.Folder)
		return
	}
	in.quiesced[ev.Folder] = true
	for p, at := range in.dirty.at {
		if in.isQuiesced(p) {
			in.markDirty(p, at)
		}
	}
}

// quiet tells whether p lies in what was quiesced.
func (in *inspector) isQuiesced(p signature.Path) bool {
	for dir := range in.quiesced {
		if dir == "" || p == dir || p.In(dir) {
			return true
		}
	}
	return false
}

// A Progress is how much is under way beneath one folder.
type Progress struct {
	Uninspected  int // to be looked at, or being looked at
	Scans        int // under way or asked for, anywhere: any may find something here
	Pending      int // listed and not held
	PendingBytes int64
	Since        time.Time // the oldest of these has been pending
	Behind       int       // pending, and what is to be shown is covered by the knowledge asked about
	Nowhere      int       // of these: the content is not here, and nobody who is connected has it
	Fetching     int
	Conflicts    int
	Waiting      int     // changed here, and not known whether this node may author there
	Local        int     // changed here while another held the unit
	Stuck        []Stuck // some of what cannot land or be looked at
}

// maxStuckPart bounds Part.Stuck.
const maxProgressStuck = 20

// Progress says how much is under way at a folder and beneath it; "" is the root. Part.Behind
// is counted for k.
func (c *Core) Progress(dir signature.Path, k signature.VersionVector) Progress {
	in := func(p signature.Path) bool { return dir == "" || p == dir || p.In(dir) }
	sum := Progress{Scans: c.inspector.scanning + len(c.inspector.scans)}
	for p := range c.inspector.dirty.at {
		if in(p) {
			sum.Uninspected++
		}
	}
	for p := range c.inspector.running {
		if in(p) {
			sum.Uninspected++
		}
	}
	for p := range c.inspector.vanished {
		if in(p) {
			sum.Uninspected++
		}
	}
	for p, d := range c.pending.all {
		if in(p) {
			sum.Pending++
			sum.PendingBytes += d.size
			if sum.Since.IsZero() || d.since.Before(sum.Since) {
				sum.Since = d.since
			}
			if k.Covers(d.dot) {
				sum.Behind++
				if c.fetcher.nobodyHas(p, d) {
					sum.Nowhere++
				}
			}
			if _, busy := c.fetcher.running[p]; busy {
				sum.Fetching++
			}
		}
	}
	for p := range c.conflicts.open {
		if in(p) {
			sum.Conflicts++
		}
	}
	for p := range c.recorder.postponed {
		if in(p) {
			sum.Waiting++
		}
	}
	for p := range c.pending.local {
		if in(p) {
			sum.Local++
		}
	}
	for p, s := range c.pending.retry {
		if in(p) && s.stuck() && len(sum.Stuck) < maxProgressStuck {
			sum.Stuck = append(sum.Stuck, Stuck{p, s.why, s.err, s.since, s.kind == Busy, s.inspection})
		}
	}
	return sum
}

// nowhereTries is how often a peer has said that it does not have a content before that is
// believed: it may be displacing it.
const nowhereTries = 4

// nobodyHas tells whether the content that a pending path waits for is neither on this disk
// nor to be had from anybody who is connected.
func (fe *fetcher) nobodyHas(p signature.Path, d *pendingPath) bool {
	if _, busy := fe.running[p]; busy || !d.content || fe.hasContent(p, d) {
		return false
	}
	for id, q := range fe.peers.connected {
		if no := fe.refusals[p][id]; q.known.Covers(d.dot) && (no.hash != d.hash || no.tries < nowhereTries) {
			return false
		}
	}
	return true
}
