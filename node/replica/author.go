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
func (c *Core) authority(p signature.Path) (unit string, is Authority) {
	if !c.cfg.Leased {
		return "", Author
	}
	unit, ok := c.cfg.Unit(p)
	if !ok {
		return "", Author
	}
	return unit, c.authorities[unit]
}

// mayMint tells whether a version of what was found may be made now. If not, it has
// done what is to be done instead.
func (c *Core) mayMint(r signature.Record, l signature.Inspection, fx *Effects) bool {
	if !c.mayAuthor() {
		c.unlike(r.Path)
		return false
	}
	unit, is := c.authority(r.Path)
	switch is {
	case Author:
		return true
	case Foreign:
		c.loses(r, l, fx)
		return false
	}
	c.unlike(r.Path)
	c.doubt(unit, fx)
	return false
}

// doubt asks whether versions may be made in a unit; Authorities answers.
func (c *Core) doubt(unit string, fx *Effects) {
	if !c.doubts[unit] {
		c.doubts[unit] = true
		fx.FindAuthority = append(fx.FindAuthority, unit)
	}
}

// loses notes a change in a unit that another holds.
func (c *Core) loses(r signature.Record, l signature.Inspection, fx *Effects) {
	r.OnDisk, r.Stat = l.Sig, l.Stat
	t, ok := c.targetOf(r)
	switch {
	case ok && t.Sig == l.Sig:
		r.Applied = signature.Applied{Version: t.Version, Form: t.Form}
	case !ok && !l.Sig.Exists():
		r.Applied = signature.Applied{}
	default:
		r.Applied = signature.Applied{Form: signature.Local} // of no version: what is listed lands on it
	}
	c.put(r)
	fx.Save = true
}

// setAuthority takes in whether versions may be made in a unit, and looks again at what
// waited for that.
func (c *Core) setAuthority(now time.Time, ev Authorities, fx *Effects) {
	c.authorities[ev.Unit] = ev.Is
	was, held := c.terms[ev.Unit]
	if delete(c.terms, ev.Unit); ev.Held {
		c.terms[ev.Unit] = c.termOf(ev, was, held)
		if ev.Epoch > 0 && (!held || was.epoch == 0) && !c.begun(ev.Unit, ev.Epoch) { // also where a crash has cut a claim short
			c.beginTerm(ev.Unit, c.terms[ev.Unit], fx)
			c.partUnlanded(now, ev.Unit, fx)
			c.takeRun(now, ev.Unit, fx)
		}
	}
	delete(c.doubts, ev.Unit)
	in := func(p signature.Path) bool {
		u, ok := c.cfg.Unit(p)
		return ok && u == ev.Unit
	}
	for p := range c.unborn {
		switch {
		case !in(p):
		case ev.Is == AuthorityUnknown:
			c.doubt(ev.Unit, fx)
			return
		default:
			c.soil(p, now)
		}
	}
	if ev.Is == Author {
		c.recast(now, in)
	}
}

// recast looks again at what was changed where no version could be made of it.
func (c *Core) recast(now time.Time, in func(signature.Path) bool) {
	for _, p := range slices.Sorted(maps.Keys(c.local)) {
		r := c.get(p)
		if r.Applied.Form != signature.Local || !r.Applied.Version.Dot.IsZero() || !in(p) || c.applying[p] {
			continue
		}
		r.Applied = signature.Applied{}
		c.put(r)
		c.unlike(p) // or it would be overwritten first
		c.soil(p, now)
	}
}
