package sim

import (
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/signature"
)

// What a node's shell does to hold the unit and to let it go, as in node/failover.

func (n *simNode) unitFolder() signature.Path {
	if n.s.unit.name == wholeUnit {
		return ""
	}
	return folderUnit
}

// claim has a node hold the unit, and tells whether it does.
func (n *simNode) claim(wait waiter) bool { return n.claimAs(wait, false, nil) }

// claimAs claims the unit. With frozen, the frozen unit is to continue here, and nothing may be
// applied before; undone is what another node made of it before it said that it did not take over.
func (n *simNode) claimAs(wait waiter, frozen bool, undone signature.VersionVector) bool {
	h := &n.lease
	h.goneOn = false
	if h.note.epoch > 0 && !h.holds && !h.losing && !h.leaving {
		if h.runs && !frozen {
			return false
		}
		n.letGo(wait, n.lease.turn)
	}
	if h.entering { // for somebody else who claims it here
		wait(forever, func() bool { return !h.entering })
	}
	if h.losing || h.leaving || h.holds {
		if !h.losing && !h.leaving {
			h.turn++
		}
		return n.hasBegun(wait)
	}
	if granted, _ := n.ask(0); !granted {
		return false
	}
	h.entering, h.blocked = true, frozen
	in := n.takeIn(wait, frozen)
	if in && frozen {
		split, undecided := n.core.SplitWaits(n.s.unit.name)
		part := n.core.Progress(n.s.unit.name, undone)
		var heir signature.NodeID
		if h.handing.to != nil {
			heir = h.handing.to.node
		}
		h.goneOn = (split != "" && !undecided || n.core.Overtaken(n.s.unit.name, heir) || part.Pending > part.Behind) && !without.goneOn
		in = !h.goneOn
	}
	if in {
		n.pausePoints(wait, true)
		h.blocked = true
		drained := false
		n.jobs = append(n.jobs, func(*rand.Rand) { drained = true })
		wait(forever, func() bool { return drained })
	}
	h.entering, h.blocked = false, false
	if !in || !h.holds {
		n.pausePoints(wait, false)
		n.yield(nil)
		return false
	}
	h.note = heldNote{h.epoch, h.lone}
	h.turn++
	n.publish()
	a := n.authority()
	n.inbox = append(n.inbox, replica.TermBegun{Unit: a.Unit, Epoch: a.Epoch, Alone: a.Alone, Own: frozen})
	n.pausePoints(wait, false)
	return n.hasBegun(wait)
}

// hasBegun waits until the core has heard of what the shell knows, and tells whether it goes by
// a term that is to last.
func (n *simNode) hasBegun(wait waiter) bool {
	wait(forever, func() bool { return len(n.inbox) == 0 })
	_, held := n.core.Term(n.s.unit.name)
	return held && !n.lease.losing && !n.lease.leaving
}

// takeIn brings the unit up to date.
func (n *simNode) takeIn(wait waiter, frozen bool) bool {
	k, branch := signature.VersionVector{}, n.core.Branch(n.s.unit.name)
	n.lease.heard = map[int]int{}
	for _, o := range n.s.nodes {
		l, mine := n.s.link(n.id, o.id)
		session := l.session
		there := func() bool { return l.up && l.session == session }
		if o == n || !there() {
			continue
		}
		n.lease.heard[o.id] = session
		wait(greetMost, func() bool { return !there() || l.open[mine] })
		if !l.open[mine] {
			continue
		}
		wait(gatherMost, func() bool { return !there() || !o.authority().Held })
		switch {
		case !there():
		case o.authority().Held:
			return false
		default:
			k.Join(o.core.Known())
		}
	}
	k.Join(n.core.Known())
	type progress struct {
		known   bool
		left    int
		working bool
		records uint64
		split   string
	}
	var last progress
	for moved := n.s.now; ; wait(enterPoll, nil) {
		if is := n.core.Branch(n.s.unit.name); is != branch {
			branch = is
			k.Join(n.core.Known())
		}
		part := n.core.Progress(n.s.unit.name, k)
		split, undecided := n.core.SplitWaits(n.s.unit.name)
		now := progress{n.core.Known().CoversAll(k), n.core.ToApply(n.s.unit.name, k), part.Fetching > 0 || part.Queued || part.Landing, 0, split}
		for a, seq := range k {
			now.records += min(seq, n.core.Known()[a])
		}
		switch {
		case now.known && (frozen || now.left == 0 && split == ""):
			return true
		case now != last || now.working:
			last, moved = now, n.s.now
		case n.s.now.Sub(moved) > stillMost:
			n.s.say("n%d begins without %d paths; split: %s", n.id, now.left, split)
			n.s.terms.short = true
			n.s.terms.busy = n.s.terms.busy || slices.ContainsFunc(part.Stuck, func(s replica.Stuck) bool { return s.Busy })
			return split == "" || undecided || n.core.Following(n.s.unit.name).Guarded()
		}
	}
}

// settle waits until what was changed in the unit is in the index, and returns what is known
// then. quiet: nothing is changed there any more.
func (n *simNode) settle(wait waiter, quiet bool) signature.VersionVector {
	n.tell() // or what a restarted core has found would wait for that, and be of no term
	if quiet {
		n.inbox = append(n.inbox, replica.Quiesce{Folder: n.unitFolder(), On: true})
	}
	n.inbox = append(n.inbox, replica.Await{Folder: n.unitFolder(), On: true})
	wait(forever, func() bool {
		part := n.core.Progress(n.s.unit.name, nil)
		return len(n.inbox) == 0 && part.Scans == 0 && (part.Uninspected == 0 || !quiet)
	})
	n.inbox = append(n.inbox, replica.Await{Folder: n.unitFolder()})
	if quiet {
		n.inbox = append(n.inbox, replica.Quiesce{Folder: n.unitFolder()})
	}
	return n.core.Known().Clone()
}

// letGo ends the term of a unit in which nothing runs any more. turn is from when that was seen.
func (n *simNode) letGo(wait waiter, turn int) {
	n.settle(wait, true)
	n.lastPoint(wait)
	n.release(wait, nil, turn)
}

// release lets the unit go, unless it was let go or claimed here since.
func (n *simNode) release(wait waiter, heir *simNode, turn int) {
	h := &n.lease
	if h.turn != turn {
		return
	}
	h.leaving = true
	n.tell()
	wait(forever, func() bool { _, held := n.core.Term(n.s.unit.name); return !held || h.turn != turn })
	if h.turn == turn {
		h.leaving = false
		n.yield(heir)
	}
}

// yield gives the lease back, or to an heir alone.
func (n *simNode) yield(heir *simNode) {
	h := &n.lease
	n.s.say("n%d lets the unit go", n.id)
	h.note, h.holds = heldNote{}, false
	h.turn++
	for _, v := range n.s.voters(n) {
		switch {
		case v.holder != n.id:
		case heir != nil:
			v.holder, v.until = heir.id, n.s.now.Add(leaseTTL)
		default:
			v.until = n.s.now
		}
	}
	n.publish()
}

// lose ends what runs in a unit whose lease cannot be renewed, in time or late.
func (n *simNode) lose(wait waiter, late time.Duration) {
	wait(late, nil)
	n.end()
	n.letGo(wait, n.lease.turn)
	n.lease.losing = false
}

// end ends what runs in the unit.
func (n *simNode) end() {
	if n.lease.runs {
		n.s.say("n%d ends what runs", n.id)
		n.closeUnit()
		n.s.ends(n)
	}
	n.lease.runs, n.lease.frozen = false, false
}

// run starts what is in the unit.
func (n *simNode) run() {
	n.s.say("n%d starts what is in the unit", n.id)
	n.lease.runs, n.lease.frozen = true, false
	n.s.runs(n)
	n.started(true)
	if n.s.unit.name == folderUnit && n.disk.names[folderUnit] == nil {
		n.s.place(n, folderUnit, n.disk.make(signature.Folder, 0o755, ""))
	}
}

// again goes on with what the daemon held before its restart.
func (n *simNode) again(wait waiter) {
	h := &n.lease
	if n.s.leases.hooked && !h.runs {
		n.letGo(wait, 0)
		return
	}
	for end := n.s.now.Add(2 * leaseStop); ; wait(leaseAgain, nil) {
		if h.turn > 0 {
			return // somebody has released it since the restart
		}
		granted, passed := n.ask(h.note.epoch)
		if granted {
			n.publish()
			return
		}
		if passed || !n.s.now.Before(end) {
			break
		}
	}
	h.losing = true
	n.lose(wait, time.Duration(h.note.epoch%3)*leaseStop)
}

// A handingNote is on the disk while a handover is under way.
type handingNote struct {
	to     *simNode // nil: there is none
	handed bool     // it was told to start what runs
}

// awaitApplied waits until another node has applied all of the unit that k covers.
func (n *simNode) awaitApplied(wait waiter, o *simNode, k signature.VersionVector, most time.Duration) bool {
	l, _ := n.s.link(n.id, o.id)
	session := l.session
	there := func() bool { return l.up && l.session == session }
	has := func() bool {
		return there() && o.core.Known().CoversAll(k) && o.core.Progress(n.s.unit.name, k).Behind == 0
	}
	return there() && !o.closed() && wait(most, func() bool { return !there() || has() }) && has()
}

// handOver moves what runs to another node: a hot pass, freeze, the last changes, start
// there, stop here.
func (n *simNode) handOver(wait waiter, o *simNode) {
	h := &n.lease
	if !n.s.leases.hooked || !h.runs || !h.holds || h.losing || o.lease.runs {
		return
	}
	if !n.s.leases.points && !n.awaitApplied(wait, o, n.settle(wait, false), 4*leaseTTL) || !h.runs {
		return
	}
	n.s.say("n%d freezes what runs, for n%d", n.id, o.id)
	h.handing, h.frozen = handingNote{to: o}, true
	if !n.awaitApplied(wait, o, n.recordPoint(wait), leaseTTL) || !h.runs {
		n.thaw()
		return
	}
	h.handing.handed = true
	n.release(wait, o, h.turn)
	l, _ := n.s.link(n.id, o.id)
	session, answered, started := l.session, false, false
	var undone signature.VersionVector
	there := func() bool { return l.up && l.session == session }
	if there() {
		o.begin(func(wait waiter) {
			started = o.inherit(wait)
			if answered = true; o.lease.note.epoch == 0 {
				undone = o.core.Known().Clone()
				maps.DeleteFunc(undone, func(a signature.Actor, _ uint64) bool { return a.Node != o.node })
			}
		})
	}
	if n.s.leases.dying {
		n.loseTarget(wait, o)
	}
	wait(forever, func() bool { return answered || !there() })
	if !answered || !there() {
		started, undone = n.resolve(wait), nil
	}
	if !started {
		n.claimBack(wait, undone)
		return
	}
	n.handedOver()
}

// loseTarget has the node die that is told to take the unit over, at once or when it has run it
// for a while and only others have heard of that.
func (n *simNode) loseTarget(wait waiter, o *simNode) {
	wait(time.Duration(n.lease.epoch%4)*leaseTTL/16, nil)
	if n.lease.epoch%4 < 2 && !n.s.calm {
		n.s.disconnect(n.id, o.id)
		l, _ := n.s.link(n.id, o.id)
		l.cut = true
		wait(leaseTTL, nil)
	}
	if !o.down && !n.s.calm {
		o.crash()
	}
}

func (n *simNode) handedOver() {
	n.s.say("n%d has handed the unit over", n.id)
	n.closeUnit()
	n.lease.runs, n.lease.frozen, n.lease.handing = false, false, handingNote{}
	n.stopped()
}

// inherit takes over what another node hands to this one.
func (n *simNode) inherit(wait waiter) bool {
	n.lease.starting++
	started := n.claimAndStart(wait)
	n.lease.starting--
	return started
}

func (n *simNode) claimAndStart(wait waiter) bool {
	for end := n.s.now.Add(leaseTTL); !n.claim(wait); wait(leaseAgain, nil) {
		if n.s.now.After(end) {
			return false
		}
	}
	if !n.lease.runs && n.s.leases.failing && n.lease.epoch%2 == 0 {
		n.startInVain(wait)
		return false
	}
	if !n.lease.runs {
		n.run()
	}
	return true
}

// startInVain starts what is in the unit, which ends again, and has perhaps changed something.
func (n *simNode) startInVain(wait waiter) {
	before, turn := n.unitContents(), n.lease.turn
	n.run()
	wait(leaseTTL/4, nil)
	n.end()
	n.letGo(wait, turn)
	if n.lease.note.epoch == 0 { // else it is held for somebody who has claimed it here meanwhile
		n.s.terms.undone = before
	}
}

// resolve asks the other node whether it runs the unit until it says so, or until its lease has
// run out and a majority gives the unit back.
func (n *simNode) resolve(wait waiter) (started bool) {
	o := n.lease.handing.to
	there := func() bool { l, _ := n.s.link(n.id, o.id); return l.up }
	for !wait(leaseAgain, there) {
		if n.claimAs(wait, true, nil) || n.lease.goneOn {
			n.s.say("n%d has the unit back from n%d, which is silent; changed there: %v", n.id, o.id, n.lease.goneOn)
			return false
		}
	}
	return o.lease.runs
}

// claimBack has the unit go on where it was, unless it has gone on elsewhere.
func (n *simNode) claimBack(wait waiter, undone signature.VersionVector) {
	h := &n.lease
	for !n.claimAs(wait, true, undone) {
		l, _ := n.s.link(n.id, h.handing.to.id)
		taken := h.goneOn || l.up && h.handing.to.lease.runs
		for _, v := range n.s.voters(n) {
			taken = taken || !v.grants(n) && v.holder != h.handing.to.id
		}
		if taken {
			n.s.say("n%d: the unit has gone on elsewhere: %v", n.id, h.goneOn)
			n.handedOver()
			return
		}
		wait(leaseAgain, nil)
	}
	n.thaw()
}

func (n *simNode) thaw() {
	n.s.say("n%d lets what runs go on", n.id)
	n.lease.frozen, n.lease.handing = false, handingNote{}
	n.s.runs(n)
}

// resume finishes a handover that the daemon's end interrupted.
func (n *simNode) resume(wait waiter) {
	if n.lease.handing.handed && n.resolve(wait) {
		n.handedOver()
		return
	}
	n.claimBack(wait, nil)
}

// resumeLease goes on with what the daemon held before its restart.
func (n *simNode) resumeLease() {
	h := &n.lease
	h.tenancyInMemory = tenancyInMemory{}
	h.told = n.authority()
	n.resumePoints()
	if h.note.epoch > 0 {
		n.begin(n.again)
	}
	if h.handing.to != nil {
		n.operate(n.resume)
	}
}
