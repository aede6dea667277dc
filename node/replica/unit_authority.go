package replica

import (
	"time"

	"github.com/clsync/clsync/signature"
)

// In a tree with leases, a change in a unit is recorded only on the node that holds the unit, or
// while nobody does. If the holder is unknown, the change is postponed. If another node holds the
// unit, the change has lost: it goes into the conflict store when the winning version is applied. A
// path without any version stays, and is recorded once this node may author.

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
}

func (Authorities) event() {}

// authority says whether versions may be made at p. Outside of units they always may.
func (us *unitSet) authority(p signature.Path) (unit string, is Authority) {
	if !us.cfg.Leased {
		return "", Author
	}
	unit, ok := us.cfg.Unit(p)
	if !ok {
		return "", Author
	}
	return unit, us.authorities[unit]
}

// doubt asks whether versions may be made in a unit; Authorities answers.
func (us *unitSet) askAuthority(unit string, fx *Effects) {
	if !us.doubts[unit] {
		us.doubts[unit] = true
		fx.FindAuthority = append(fx.FindAuthority, unit)
	}
}

// setAuthority notes who holds a unit, and inspects the changes again that waited for that.
func (us *unitSet) setAuthority(now time.Time, ev Authorities, fx *Effects) {
	us.authorities[ev.Unit] = ev.Is
	was, held := us.terms[ev.Unit]
	if delete(us.terms, ev.Unit); ev.Held {
		us.terms[ev.Unit] = us.termOf(ev, was, held)
		if ev.Epoch > 0 && (!held || was.epoch == 0) && !us.begun(ev.Unit, ev.Epoch) { // also if a crash interrupted the claim
			us.beginTerm(ev.Unit, us.terms[ev.Unit], fx)
			us.splitFromPending(now, ev.Unit, fx)
			us.points.takeRun(now, ev.Unit, fx)
		}
	}
	delete(us.doubts, ev.Unit)
	in := func(p signature.Path) bool {
		u, ok := us.cfg.Unit(p)
		return ok && u == ev.Unit
	}
	for p := range us.recorder.postponed {
		switch {
		case !in(p):
		case ev.Is == AuthorityUnknown:
			us.askAuthority(ev.Unit, fx)
			return
		default:
			us.inspector.markDirty(p, now)
		}
	}
	if ev.Is == Author {
		us.recorder.retryRejected(now, in)
	}
}
