package replica

import (
	"maps"
	"slices"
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

// mayMint tells whether a version of what was found may be made now. If not, it has
// done what is to be done instead.
func (rc *recorder) mayRecord(r signature.Record, found signature.Inspection, fx *Effects) bool {
	if !rc.mayAuthor() {
		rc.postpone(r.Path)
		return false
	}
	unit, is := rc.units.authority(r.Path)
	switch is {
	case Author:
		return true
	case Foreign:
		rc.rejectForeign(r, found, fx)
		return false
	}
	rc.postpone(r.Path)
	rc.units.askAuthority(unit, fx)
	return false
}

// doubt asks whether versions may be made in a unit; Authorities answers.
func (us *unitSet) askAuthority(unit string, fx *Effects) {
	if !us.doubts[unit] {
		us.doubts[unit] = true
		fx.FindAuthority = append(fx.FindAuthority, unit)
	}
}

// loses notes a change in a unit that another holds.
func (rc *recorder) rejectForeign(r signature.Record, found signature.Inspection, fx *Effects) {
	r.OnDisk, r.Stat = found.Sig, found.Stat
	t, ok := rc.targetOf(r)
	switch {
	case ok && t.Sig == found.Sig:
		r.Applied = signature.Applied{Version: t.Version, Form: t.Form}
	case !ok && !found.Sig.Exists():
		r.Applied = signature.Applied{}
	default:
		r.Applied = signature.Applied{Form: signature.Local} // of no version: what is listed lands on it
	}
	rc.put(r)
	fx.Save = true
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

// recast looks again at what was changed where no version could be made of it.
func (rc *recorder) retryRejected(now time.Time, in func(signature.Path) bool) {
	for _, p := range slices.Sorted(maps.Keys(rc.pending.local)) {
		r := rc.get(p)
		if r.Applied.Form != signature.Local || !r.Applied.Version.Dot.IsZero() || !in(p) || rc.applier.active[p] {
			continue
		}
		r.Applied = signature.Applied{}
		rc.put(r)
		rc.postpone(p) // or it would be overwritten first
		rc.inspector.markDirty(p, now)
	}
}
