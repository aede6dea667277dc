package replica

import (
	"time"

	"github.com/clsync/clsync/signature"
)

// shut tells whether nothing may be applied at p now, and why.
func (c *Core) shut(p signature.Path) (why string, shut bool) {
	if len(c.gates)+len(c.units)+len(c.points.units) == 0 {
		return "", false
	}
	name, ok := c.cfg.Unit(p)
	if !ok {
		return "", false
	}
	u := c.points.units[name]
	if why, shut = c.gates[name]; shut {
		return why, shut
	}
	if u != nil && u.Landing { // an operator's hold begins after it
		why, _ = c.SplitWaits(name)
		return why, why != ""
	}
	if c.units[name] != nil && !withoutHold {
		why = c.units[name].held()
	}
	if why == "" && u.guarded() {
		why = waitsForPoint
	}
	return why, why != ""
}

// setGates takes in which units are shut now; what waited for one goes on.
func (c *Core) setGates(shut map[string]string) {
	c.gates = shut
	c.unbar()
}

// quiesce notes that nothing beneath a folder changes any more until told otherwise:
// what waits for a look there is looked at now, however hot it was.
func (c *Core) quiesce(ev Quiesce) {
	if !ev.On {
		delete(c.still, ev.Folder)
		return
	}
	c.still[ev.Folder] = true
	for p, at := range c.dirty.at {
		if c.quiet(p) {
			c.soil(p, at)
		}
	}
}

// quiet tells whether p lies in what was quiesced.
func (c *Core) quiet(p signature.Path) bool {
	for dir := range c.still {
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
const maxStuckPart = 20

// Progress says how much is under way at a folder and beneath it; "" is the root. Part.Behind
// is counted for k.
func (c *Core) Progress(dir signature.Path, k signature.VersionVector) Progress {
	in := func(p signature.Path) bool { return dir == "" || p == dir || p.In(dir) }
	part := Progress{Scans: c.scanned + len(c.scans)}
	for p := range c.dirty.at {
		if in(p) {
			part.Uninspected++
		}
	}
	for p := range c.looking {
		if in(p) {
			part.Uninspected++
		}
	}
	for p := range c.gone {
		if in(p) {
			part.Uninspected++
		}
	}
	for p, d := range c.pending.all {
		if in(p) {
			part.Pending++
			part.PendingBytes += d.size
			if part.Since.IsZero() || d.since.Before(part.Since) {
				part.Since = d.since
			}
			if k.Covers(d.dot) {
				part.Behind++
				if c.nobodyHas(p, d) {
					part.Nowhere++
				}
			}
			if _, busy := c.fetching[p]; busy {
				part.Fetching++
			}
		}
	}
	for p := range c.conflicts {
		if in(p) {
			part.Conflicts++
		}
	}
	for p := range c.unborn {
		if in(p) {
			part.Waiting++
		}
	}
	for p := range c.local {
		if in(p) {
			part.Local++
		}
	}
	for p, s := range c.retry {
		if in(p) && s.stuck() && len(part.Stuck) < maxStuckPart {
			part.Stuck = append(part.Stuck, Stuck{p, s.why, s.err, s.since, s.kind == Busy, s.look})
		}
	}
	return part
}

// nowhereTries is how often a peer has said that it does not have a content before that is
// believed: it may be displacing it.
const nowhereTries = 4

// nobodyHas tells whether the content that a pending path waits for is neither on this disk
// nor to be had from anybody who is connected.
func (c *Core) nobodyHas(p signature.Path, d *pend) bool {
	if _, busy := c.fetching[p]; busy || !d.content || c.hasContent(p, d) {
		return false
	}
	for id, q := range c.peers {
		if no := c.notHere[p][id]; q.known.Covers(d.dot) && (no.hash != d.hash || no.tries < nowhereTries) {
			return false
		}
	}
	return true
}
