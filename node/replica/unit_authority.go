package replica

import (
	"time"

	"github.com/clsync/clsync/signature"
)

// Where a tree has leases, what is changed in a unit becomes a version only on the node
// that holds the unit, or while nobody does. Where that is not known the change waits:
// nothing lands on it. Where another holds the unit the change has lost: it goes into
// the conflict store as soon as what it differs from is there, and what nobody else
// lists stays, and is a version once this node may author in the unit.

// An Authority says whether versions may be made in a unit here.
type Authority uint8

const (
	AuthorityUnknown Authority = iota // not known
	Author                            // it is held here, or by nobody
	Foreign                           // it is held by another
)

// Authorities: so it is with a unit of a tree that has leases.
type Authorities struct {
	Unit string
	Is   Authority
	// Held, of Author: by this node, in the term of that epoch. 0: a term that no
	// majority has granted.
	Held  bool
	Epoch uint64
	// Alone: without a majority. Where Epoch is not 0, an operator's word stands for it.
	Alone bool
}

func (Authorities) event() {}

// authority says whether versions may be made at p. All that lies in no unit is free.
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

// setAuthority takes in whether versions may be made in a unit, and looks again at what
// waited for that.
func (us *unitSet) setAuthority(now time.Time, ev Authorities, fx *Effects) {
	us.authorities[ev.Unit] = ev.Is
	was, held := us.terms[ev.Unit]
	if delete(us.terms, ev.Unit); ev.Held {
		us.terms[ev.Unit] = us.termOf(ev, was, held)
		if ev.Epoch > 0 && (!held || was.epoch == 0) && !us.begun(ev.Unit, ev.Epoch) { // also where a crash has cut a claim short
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
