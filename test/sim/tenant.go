package sim

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/signature"
)

// What a node's shell does to hold the unit and to let it go, as in node/failover.

// A tenant is a node's part in one unit.
type tenant struct {
	*simNode
	unit      *simUnit
	lease     tenancy
	branch    signature.Dot     // as the disk shows it
	diverging []divergentChange // not yet saved
	absence   absence
	decides   []replica.DecideTask // splits to be decided here
}

// tenantAt is the node's part in the unit that p lies in, or nil.
func (n *simNode) tenantAt(p signature.Path) *tenant {
	if u := n.s.unitAt(p); u != nil {
		return u.tenants[n.id]
	}
	return nil
}

func (n *simNode) tenantOf(unit string) *tenant {
	return n.tenants[slices.IndexFunc(n.tenants, func(t *tenant) bool { return t.unit.name == unit })]
}

// label names the node in a trace, and the unit where there are several.
func (n *tenant) label() string {
	if len(n.tenants) > 1 {
		return fmt.Sprintf("n%d/%s", n.id, n.unit.name)
	}
	return fmt.Sprintf("n%d", n.id)
}

func (n *tenant) say(format string, args ...any) {
	if n.s.trace != nil {
		n.s.say("%s %s", n.label(), fmt.Sprintf(format, args...))
	}
}

// claim has a node hold the unit, and tells whether it does.
func (n *tenant) claim(wait waiter) bool { return n.claimAs(wait, false, nil) }

// claimAs claims the unit. With frozen, the frozen unit is to continue here, and nothing may be
// applied before; undone is what another node made of it before it said that it did not take over.
func (n *tenant) claimAs(wait waiter, frozen bool, undone signature.VersionVector) bool {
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
		split, undecided := n.core.SplitWaits(n.unit.name)
		part := n.core.Progress(n.unit.name, undone)
		var heir signature.NodeID
		if h.handing.to != nil {
			heir = h.handing.to.node
		}
		h.goneOn = (split != "" && !undecided || n.core.Overtaken(n.unit.name, heir) || part.Pending > part.Behind) && !without.goneOn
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
func (n *tenant) hasBegun(wait waiter) bool {
	wait(forever, func() bool { return len(n.inbox) == 0 })
	_, held := n.core.Term(n.unit.name)
	return held && !n.lease.losing && !n.lease.leaving
}

// takeIn brings the unit up to date.
func (n *tenant) takeIn(wait waiter, frozen bool) bool {
	k, branch := signature.VersionVector{}, n.core.Branch(n.unit.name)
	n.lease.heard = map[int]int{}
	for _, o := range n.unit.tenants {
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
		if is := n.core.Branch(n.unit.name); is != branch {
			branch = is
			k.Join(n.core.Known())
		}
		part := n.core.Progress(n.unit.name, k)
		split, undecided := n.core.SplitWaits(n.unit.name)
		now := progress{n.core.Known().CoversAll(k), n.core.ToApply(n.unit.name, k), part.Fetching > 0 || part.Queued || part.Landing, 0, split}
		for a, seq := range k {
			now.records += min(seq, n.core.Known()[a])
		}
		switch {
		case now.known && (frozen || now.left == 0 && split == ""):
			return true
		case now != last || now.working:
			last, moved = now, n.s.now
		case n.s.now.Sub(moved) > stillMost:
			n.say("begins without %d paths; split: %s", now.left, split)
			n.unit.terms.short = true
			n.unit.terms.busy = n.unit.terms.busy || slices.ContainsFunc(part.Stuck, func(s replica.Stuck) bool { return s.Busy })
			return split == "" || undecided || n.core.Following(n.unit.name).Guarded()
		}
	}
}

// settle waits until what was changed in the unit is in the index, and returns what is known
// then. quiet: nothing is changed there any more. unread: some changes may not have been found.
func (n *tenant) settle(wait waiter, quiet bool) (k signature.VersionVector, unread bool) {
	n.tell() // or what a restarted core has found would wait for that, and be of no term
	if quiet {
		n.inbox = append(n.inbox, replica.Quiesce{Folder: n.unit.folder(), On: true})
	}
	n.inbox = append(n.inbox, replica.Await{Folder: n.unit.folder(), On: true})
	wait(forever, func() bool {
		part := n.core.Inspecting(n.unit.name)
		return len(n.inbox) == 0 && part.Scans == 0 && (part.Uninspected == part.Unread || !quiet)
	})
	_, unread = n.core.FirstUnread(n.unit.name)
	n.inbox = append(n.inbox, replica.Await{Folder: n.unit.folder()})
	if quiet {
		n.inbox = append(n.inbox, replica.Quiesce{Folder: n.unit.folder()})
	}
	return n.core.Known().Clone(), unread
}

// letGo ends the term of a unit in which nothing runs any more. turn is from when that was seen.
func (n *tenant) letGo(wait waiter, turn int) {
	if _, unread := n.settle(wait, true); unread {
		n.unit.terms.unread = true
	}
	n.lastPoint(wait)
	n.release(wait, nil, turn)
}

// release lets the unit go, unless it was let go or claimed here since.
func (n *tenant) release(wait waiter, heir *tenant, turn int) {
	h := &n.lease
	if h.turn != turn {
		return
	}
	h.leaving = true
	n.tell()
	wait(forever, func() bool { _, held := n.core.Term(n.unit.name); return !held || h.turn != turn })
	if h.turn == turn {
		h.leaving = false
		n.yield(heir)
	}
}

// yield gives the lease back, or to an heir alone.
func (n *tenant) yield(heir *tenant) {
	h := &n.lease
	n.say("lets the unit go")
	h.note, h.holds = heldNote{}, false
	h.turn++
	for _, v := range n.voters() {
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
func (n *tenant) lose(wait waiter, late time.Duration) {
	wait(late, nil)
	n.end()
	n.letGo(wait, n.lease.turn)
	n.lease.losing = false
}

// end ends what runs in the unit.
func (n *tenant) end() {
	if n.lease.runs {
		n.say("ends what runs")
		n.closeUnit()
		n.noteEnd()
	}
	n.lease.runs, n.lease.frozen = false, false
}

// run starts what is in the unit.
func (n *tenant) run() {
	n.say("starts what is in the unit")
	n.lease.runs, n.lease.frozen = true, false
	n.noteRuns()
	n.started(true)
	if p := n.unit.folder(); p != "" && n.disk.names[p] == nil {
		n.s.place(n.simNode, p, n.disk.make(signature.Folder, 0o755, ""))
	}
}

// again goes on with what the daemon held before its restart.
func (n *tenant) again(wait waiter) {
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
	to     *tenant // nil: there is none
	handed bool    // it was told to start what runs
}

// awaitApplied waits until another node has applied all of the unit that k covers.
func (n *tenant) awaitApplied(wait waiter, o *tenant, k signature.VersionVector, most time.Duration) bool {
	l, _ := n.s.link(n.id, o.id)
	session := l.session
	there := func() bool { return l.up && l.session == session }
	has := func() bool {
		return there() && o.core.Known().CoversAll(k) && o.core.Progress(n.unit.name, k).Behind == 0
	}
	return there() && !o.closed() && wait(most, func() bool { return !there() || has() }) && has()
}

// handOver moves what runs to another node: a hot pass, freeze, the last changes, start
// there, stop here.
func (n *tenant) handOver(wait waiter, o *tenant) {
	h := &n.lease
	if !n.s.leases.hooked || !h.runs || !h.holds || h.losing || o.lease.runs {
		return
	}
	if !n.s.leases.points {
		if k, unread := n.settle(wait, false); unread || !n.awaitApplied(wait, o, k, 4*leaseTTL) || !h.runs {
			return
		}
	}
	n.say("freezes what runs, for n%d", o.id)
	h.handing, h.frozen = handingNote{to: o}, true
	if k, unread := n.recordPoint(wait); unread || !n.awaitApplied(wait, o, k, leaseTTL) || !h.runs {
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
func (n *tenant) loseTarget(wait waiter, o *tenant) {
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

func (n *tenant) handedOver() {
	n.say("has handed the unit over")
	n.closeUnit()
	n.lease.runs, n.lease.frozen, n.lease.handing = false, false, handingNote{}
	n.stopped()
}

// inherit takes over what another node hands to this one.
func (n *tenant) inherit(wait waiter) bool {
	n.lease.starting++
	started := n.claimAndStart(wait)
	n.lease.starting--
	return started
}

func (n *tenant) claimAndStart(wait waiter) bool {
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
func (n *tenant) startInVain(wait waiter) {
	before, turn := n.unitContents(), n.lease.turn
	n.run()
	wait(leaseTTL/4, nil)
	n.end()
	n.letGo(wait, turn)
	if n.lease.note.epoch == 0 { // else it is held for somebody who has claimed it here meanwhile
		n.unit.terms.undone = before
	}
}

// resolve asks the other node whether it runs the unit until it says so, or until its lease has
// run out and a majority gives the unit back.
func (n *tenant) resolve(wait waiter) (started bool) {
	o := n.lease.handing.to
	there := func() bool { l, _ := n.s.link(n.id, o.id); return l.up }
	for !wait(leaseAgain, there) {
		if n.claimAs(wait, true, nil) || n.lease.goneOn {
			n.say("has the unit back from n%d, which is silent; changed there: %v", o.id, n.lease.goneOn)
			return false
		}
	}
	return o.lease.runs
}

// claimBack has the unit go on where it was, unless it has gone on elsewhere.
func (n *tenant) claimBack(wait waiter, undone signature.VersionVector) {
	h := &n.lease
	for !n.claimAs(wait, true, undone) {
		l, _ := n.s.link(n.id, h.handing.to.id)
		taken := h.goneOn || l.up && h.handing.to.lease.runs
		for _, v := range n.voters() {
			taken = taken || !v.grants(n) && v.holder != h.handing.to.id
		}
		if taken {
			n.say("finds that the unit has gone on elsewhere: %v", h.goneOn)
			n.handedOver()
			return
		}
		wait(leaseAgain, nil)
	}
	n.thaw()
}

func (n *tenant) thaw() {
	n.say("lets what runs go on")
	n.lease.frozen, n.lease.handing = false, handingNote{}
	n.noteRuns()
}

// resume finishes a handover that the daemon's end interrupted.
func (n *tenant) resume(wait waiter) {
	if n.lease.handing.handed && n.resolve(wait) {
		n.handedOver()
		return
	}
	n.claimBack(wait, nil)
}

// resumeLease goes on with what the daemon held before its restart.
func (n *tenant) resumeLease() {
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
