package replica

import (
	"fmt"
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

// held says why nothing may be applied into the unit; empty: it may.
func (u *splitUnit) whyBlocked() string {
	switch {
	case u.hold:
		return "held by an operator"
	case u.undecided() && u.why != "":
		return "split brain, not decided: " + u.why
	case u.undecided():
		return "split brain, not decided yet"
	case u.verdict.Round > 0 && u.verdict.Branch.IsZero() && u.why != "":
		return "split brain, decided; the winner is not ready: " + u.why
	case u.verdict.Round > 0 && u.verdict.Branch.IsZero():
		return "split brain, decided; the winner has not been reached"
	case u.branch != u.verdict.Branch:
		return "split brain, decided; the winner's variant has not come yet"
	case u.swap && u.why != "":
		return "split brain, decided; the winner's variant cannot take its place: " + u.why
	case u.swap:
		return "split brain, decided; the winner's variant is being made ready"
	}
	return ""
}

// heldUnit tells whether p lies in a unit that is held. While it waits for a verdict or
// its line, what it lists need not explain all that is known of it: the line will.
func (us *unitSet) splitBlocked(p signature.Path) bool {
	u := us.at(p)
	return u != nil && u.whyBlocked() != ""
}

// comes tells whether contents may come for p though nothing may be applied there.
func (us *unitSet) fetchesAhead(p signature.Path) bool {
	return us.awaitsSwap(p) && !us.at(p).hold || us.points.stages(p)
}

// setGates takes in which units are shut now; what waited for one goes on.
func (us *unitSet) setBlocked(reasons map[string]string) {
	us.blockedByOwner = reasons
	us.pending.requeueUnblocked()
}

// HoldUnit: an operator wants nothing to be applied into a unit here, or no longer.
type HoldUnit struct {
	Unit string
	On   bool
}

func (HoldUnit) event() {}

// holdUnit holds a unit by an operator's word, or lets it go on.
func (us *unitSet) hold(ev HoldUnit, fx *Effects) {
	if name, ok := us.cfg.Unit(unitFolder(ev.Unit)); !ok || name != ev.Unit {
		return
	}
	if us.splits[ev.Unit] == nil && len(us.splits) >= maxUnits && !us.evictOne() {
		fx.Notices = append(fx.Notices, Notice{Kind: NoticeTooManyUnits, Text: fmt.Sprintf("%q is not held: %d units are split or held already", ev.Unit, maxUnits)})
		return
	}
	u := us.ensure(ev.Unit)
	before := u.whyBlocked()
	u.hold, fx.Save = ev.On, true
	us.pending.requeueUnblocked()    // also where it waits for another variant's contents
	u.retry, u.rest = time.Time{}, 0 // who lets it go on wants it tried at once
	us.noticeBlocked(u, before, fx)
}

// noticeHold says that a unit has come to be held, or no longer is.
func (us *unitSet) noticeBlocked(u *splitUnit, before string, fx *Effects) {
	if why := u.whyBlocked(); why != before {
		if why == "" {
			why = "goes on"
			us.pending.requeueUnblocked()
		}
		fx.Notices = append(fx.Notices, Notice{Kind: NoticeUnit, Path: unitFolder(u.name), Text: why})
	}
}

// SplitBlocks says why nothing is applied into a unit, where that is because of a split or
// an operator's word; empty: it is not.
func (c *Core) SplitBlocks(name string) string {
	if u := c.units.splits[name]; u != nil {
		return u.whyBlocked()
	}
	return ""
}

// SplitWaits says what the split of a unit still waits for on this node, whatever an
// operator holds; undecided: for a verdict.
func (c *Core) SplitWaits(name string) (why string, undecided bool) {
	if u := c.units.splits[name]; u != nil {
		s := *u
		s.hold = false
		return s.whyBlocked(), s.undecided()
	}
	return "", false
}

// Settles tells whether a split keeps a unit held, and nothing stands in the way of its end.
func (c *Core) Settles(name string) bool {
	u := c.units.splits[name]
	return u != nil && !u.hold && u.why == "" && u.whyBlocked() != ""
}
