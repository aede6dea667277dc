package replica

import (
	"time"

	"github.com/clsync/clsync/signature"
)

// In a tree with leases, a change in a unit is recorded only on the node that holds the unit, or
// while nobody does. If the holder is unknown, the change is postponed. If another node holds the
// unit, the change has lost: it goes into the conflict store when the winning version is applied. A
// path without any version stays, and is recorded once this node may author. So is a change that
// cannot be undone, because it has replaced a content that no other node has.

// An Authority says whether versions may be made in a unit here.
type Authority uint8

const (
	AuthorityUnknown Authority = iota
	Author                     // it is held here, or by nobody
	Foreign                    // it is held by another
)

// Authorities tells who holds a unit, in a tree with leases.
type Authorities struct {
	Unit string
	Is   Authority
	// Held, with Author: this node holds the unit, in the term of Epoch. Epoch 0 is a term that no
	// majority has granted.
	Held  bool
	Epoch uint64
	// Alone: there was no majority. If Epoch is not 0, an operator stood in for it.
	Alone bool
	// Live: the lease is held now. A term from before a restart is not live until it is renewed.
	Live bool
}

func (Authorities) event() {}

// A unitLease is what the core knows of the lease of one unit.
type unitLease struct {
	authority Authority
	asked     bool // Effects.FindAuthority is not answered yet
	held      bool // by this node
	live      bool // as in Authorities
	claimed   bool // since the start, so its term is no saved one
	term      term // zero unless held
}

// heldTerm returns the term in which this node holds a unit, if it does.
func (us *unitSet) heldTerm(unit string) (t term, held bool) {
	l := us.leases[unit]
	return l.term, l.held
}

// authority says whether versions may be made at p. Outside of units they always may.
func (us *unitSet) authority(p signature.Path) (unit string, is Authority) {
	if !us.cfg.Leased {
		return "", Author
	}
	unit, ok := us.cfg.Unit(p)
	if !ok {
		return "", Author
	}
	return unit, us.leases[unit].authority
}

// askAuthority asks whether versions may be made in a unit; Authorities answers.
func (us *unitSet) askAuthority(unit string, fx *Effects) {
	if l := us.leases[unit]; !l.asked {
		l.asked = true
		us.leases[unit] = l
		fx.FindAuthority = append(fx.FindAuthority, unit)
	}
}

// authorityWait is how long the deletion of a folder waits for that answer. If it were postponed, each path beneath it would
// be inspected twice, and the peers' brakes would get it in pieces.
const authorityWait = 3 * time.Second

// askAhead asks for the authority at p, unless that is known.
func (us *unitSet) askAhead(p signature.Path, fx *Effects) {
	if unit, is := us.authority(p); is == AuthorityUnknown && us.recorder.mayAuthor() {
		us.askAuthority(unit, fx)
	}
}

func (us *unitSet) isAsking(p signature.Path) bool {
	unit, is := us.authority(p)
	return is == AuthorityUnknown && us.leases[unit].asked
}

// NeedsAuthority reports whether further changes in a unit are about to be recorded.
func (c *Core) NeedsAuthority(name string) bool {
	in, dir := c.inspector, unitFolder(name)
	return len(in.dueWithin(dir, 1)) > 0 || anyWithin(in.running, dir) || anyWithin(in.changing, dir) || anyWithin(in.scans.running, dir) || anyWithin(in.vanished, dir)
}

// isBeaten reports whether a saved term has lost before the core was told of it. Its divergences went with its branch, and
// to begin it again would split the unit once more.
func (us *unitSet) isBeaten(ev Authorities) bool {
	u := us.splits[ev.Unit]
	return u != nil && u.swap && u.lostTerm && !ev.Live && ev.Epoch < u.verdict.Epoch
}

// noteClaim notes that the next term of a unit is no term from before the start.
func (us *unitSet) noteClaim(name string) {
	l := us.leases[name]
	l.claimed = true
	us.leases[name] = l
}

// setAuthority notes who holds a unit, and inspects the changes again that waited for that.
func (us *unitSet) setAuthority(now time.Time, ev Authorities, fx *Effects) {
	was, held := us.heldTerm(ev.Unit)
	renewed := ev.Is == Author && us.leases[ev.Unit].authority == Author
	l := unitLease{authority: ev.Is, held: ev.Held, live: ev.Live, claimed: us.leases[ev.Unit].claimed}
	if ev.Held {
		l.term = us.termOf(ev, was, held)
	}
	us.leases[ev.Unit] = l
	us.recorder.reviewDue = us.recorder.reviewDue || ev.Is == AuthorityUnknown
	if ev.Held && ev.Epoch > 0 && (!held || was.epoch == 0) && !us.begun(ev.Unit, ev.Epoch) && !us.isBeaten(ev) { // also if a crash interrupted the claim
		us.beginTerm(ev.Unit, l.term, fx)
		if !us.newIndex || l.claimed { // otherwise paths are pending because the index has forgotten them: see reclaim
			us.splitFromPending(now, ev.Unit, fx)
		}
		us.points.takeRun(now, ev.Unit, fx)
	}
	if renewed { // twice a second while a backlog lasts, and nothing has waited for it
		return
	}
	for p := range us.recorder.postponed.in(ev.Unit) {
		switch {
		case ev.Is == AuthorityUnknown:
			us.askAuthority(ev.Unit, fx)
			return
		case !us.inspector.willInspect(p):
			us.inspector.markDirty(p, now)
		}
	}
	if ev.Is == Author {
		us.recorder.retryRejected(now, ev.Unit)
	}
}
