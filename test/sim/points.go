package sim

import (
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/signature"
)

// What the daemon does about points, and the promise that they keep: a copy that is called
// consistent is the whole unit as it once was where it ran. Every invariant between a program's
// log, pages and control file holds in such a copy.

// point has a point made where the unit runs.
func (u *simUnit) point() {
	for _, n := range u.tenants {
		if h := &n.lease; !n.down && h.runs && h.holds && !h.frozen && !h.busy {
			n.operate(n.makePoint)
		}
	}
}

func (n *tenant) makePoint(wait waiter) {
	n.say("freezes what runs, for a point")
	n.lease.frozen = n.lease.runs
	k, unread := n.recordPoint(wait)
	for _, o := range n.unit.tenants {
		if o != n && !unread {
			n.awaitApplied(wait, o, k, leaseTTL/8)
		}
	}
	n.lease.frozen = false
}

// recordPoint records a frozen unit, and announces that as a point if the unit has points.
func (n *tenant) recordPoint(wait waiter) (k signature.VersionVector, unread bool) {
	k, unread = n.settle(wait, !without.recording)
	if !n.s.leases.points || !n.lease.frozen || unread {
		return k, unread
	}
	n.noteMoment()
	n.inbox = append(n.inbox, replica.PointMade{Unit: n.unit.name, Interval: time.Second})
	wait(forever, func() bool { return len(n.inbox) == 0 })
	return n.core.Known().Clone(), false
}

func (n *tenant) started(fresh bool) {
	if n.s.leases.points {
		n.noteMoment()
		n.inbox = append(n.inbox, replica.Started{Unit: n.unit.name, Fresh: fresh, Interval: time.Second})
	}
}

func (n *tenant) stopped() {
	if n.s.leases.points && !n.lease.runs {
		n.noteMoment()
		n.inbox = append(n.inbox, replica.Stopped{Unit: n.unit.name})
	}
}

func (n *tenant) lastPoint(wait waiter) {
	if n.stopped(); n.s.leases.points {
		wait(forever, func() bool { return len(n.inbox) == 0 })
	}
}

// pausePoints stops further points from being applied, and waits for the current one.
func (n *tenant) pausePoints(wait waiter, on bool) {
	if !n.s.leases.points {
		return
	}
	if n.inbox = append(n.inbox, replica.PausePoints{Unit: n.unit.name, On: on}); on {
		wait(forever, func() bool { return len(n.inbox) == 0 && !n.core.Following(n.unit.name).Applying })
	}
}

// resumePoints thaws what a point had frozen when the daemon ended.
func (n *tenant) resumePoints() {
	switch h := &n.lease; {
	case !n.s.leases.points:
	case h.runs:
		h.frozen = h.handing.to != nil
		n.tell()
		n.started(false)
	case h.note.epoch == 0:
		n.inbox = append(n.inbox, replica.Stopped{Unit: n.unit.name})
	}
}

// recoverStaged keeps the synced contents of a point that was being applied.
func (n *simNode) recoverStaged() {
	for _, r := range n.points {
		for _, c := range r.Staged {
			if content, ok := n.synced[c.Staged]; ok && !without.restaging {
				n.staged[c.Staged] = content
			}
		}
	}
}

func (n *simNode) performPoints(fx replica.Effects) {
	for _, name := range fx.Sync {
		n.jobs = append(n.jobs, func(rng *rand.Rand) {
			if n.fails(syncCall, signature.Path(name)) {
				n.inbox = append(n.inbox, replica.Synced{Unit: name})
				return
			}
			n.synced = maps.Clone(n.staged)
			n.dying = n.dying || n.s.leases.dying && !n.s.calm && rng.IntN(2) == 0 // while the point is being applied
			n.inbox = append(n.inbox, replica.Synced{Unit: name, OK: true})
		})
	}
	for _, t := range fx.Salvage {
		for _, f := range t.Files {
			n.store[n.staged[f.Staged]] = true
			delete(n.staged, f.Staged)
		}
	}
	for _, s := range fx.Discard {
		delete(n.staged, s)
	}
}

func (n *tenant) noteMoment() { n.unit.moments = append(n.unit.moments, n.unitContents()) }

// judgePoint is called after each step.
func (n *tenant) judgePoint(fx replica.Effects) {
	if !n.s.leases.points || n.unit.terms.alone || n.s.leases.beside || n.unit.terms.unread || n.strays { // two that change it at once make no moments
		return
	}
	f := n.core.Following(n.unit.name)
	if n.lease.runs || n.lease.note.epoch > 0 {
		if !n.lease.runs || f.Follows {
			n.noteMoment() // what it has written itself is of one moment
		}
		return
	}
	for _, x := range fx.Notices {
		if x.Kind == replica.NoticePoint && x.Path == n.unit.folder() && !n.wasFull && !n.hadRot && !n.hadEIO && len(n.s.ignorable) == 0 && n.s.now.Sub(epoch) < replica.PointsOverdue {
			n.s.fail("torn: node %d: %s\n%s", n.id, x.Text, n.s.records())
		}
	}
	for _, t := range fx.Fetch {
		if f.Applying && !n.hadRot && !n.hadEIO && slices.ContainsFunc(t.Items, func(it replica.FetchItem) bool { return n.unit.has(it.Path) && !n.s.ignorable.match(it.Path) }) {
			n.s.fail("incomplete: node %d needs a peer to finish a point: %v", n.id, t.Items)
		}
	}
	onDisk := n.unitContents()
	if f.Guarded() && !f.Applying && !slices.ContainsFunc(n.unit.moments, func(m map[signature.Path]string) bool { return maps.Equal(m, onDisk) }) {
		n.s.fail("no moment: node %d shows %v, which the unit never was\n%s", n.id, onDisk, n.s.records())
	}
}
