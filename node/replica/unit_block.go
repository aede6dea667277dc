package replica

import (
	"fmt"
	"time"

	"github.com/clsync/clsync/signature"
)

// blocked reports whether the unit of p allows no apply now, and why.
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
	if u != nil && u.Applying { // a hold takes effect only after the point is applied
		why, _ = us.SplitWaits(name)
		return why, why != ""
	}
	if us.splits[name] != nil {
		why = us.splits[name].whyBlocked()
	}
	if why == "" && us.points.hasForgotten(name) {
		why = waitsForCopy
	}
	if why == "" && us.points.mayHaveUnrecordedRun(name) {
		why = endsRun
	}
	if why == "" && us.maySplitByAbsence(name) {
		why = afterAbsence
	}
	if why == "" && u.guarded() {
		why = waitsForPoint
	}
	return why, why != ""
}

// whyBlocked says why a split or a hold blocks the unit, or is empty.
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

// splitBlocked reports whether a split or a hold blocks the unit of p. Until the winning branch
// arrives, the unit's versions need not explain all that is known of it.
func (us *unitSet) splitBlocked(p signature.Path) bool {
	u := us.at(p)
	return u != nil && u.whyBlocked() != ""
}

// fetchesAhead reports whether the content of p is fetched although its unit is blocked.
func (us *unitSet) fetchesAhead(p signature.Path) bool {
	return us.awaitsSwap(p) && !us.at(p).hold || us.points.stages(p)
}

// setBlocked replaces the owner's reasons to block units.
func (us *unitSet) setBlocked(reasons map[string]string) {
	was := us.blockedByOwner
	us.blockedByOwner = reasons
	for name, why := range was {
		if reasons[name] != why {
			us.pending.requeueUnblocked(name)
		}
	}
}

// HoldUnit: an operator blocks a unit on this node, or unblocks it.
type HoldUnit struct {
	Unit string
	On   bool
}

func (HoldUnit) event() {}

func (us *unitSet) hold(ev HoldUnit, fx *Effects) {
	if !us.IsUnit(ev.Unit) {
		return
	}
	if us.noRoomFor(ev.Unit) && !us.evictOne() {
		fx.Notices = append(fx.Notices, Notice{Kind: NoticeTooManyUnits, Text: fmt.Sprintf("%q is not held: %d units are held or have been split", ev.Unit, maxUnits)})
		return
	}
	u := us.ensure(ev.Unit)
	before := u.whyBlocked()
	u.hold, fx.Save = ev.On, true
	us.pending.requeueUnblocked(ev.Unit) // a swap's contents may be fetched again
	u.retry, u.rest = time.Time{}, 0     // the operator expects a try at once
	us.noticeBlocked(u, before, fx)
}

// noticeBlocked tells people if whyBlocked is no longer before, and requeues the paths of a unit
// that is free again.
func (us *unitSet) noticeBlocked(u *splitUnit, before string, fx *Effects) {
	if why := u.whyBlocked(); why != before {
		if why == "" {
			why = "goes on"
			us.pending.requeueUnblocked(u.name)
		}
		fx.Notices = append(fx.Notices, Notice{Kind: NoticeUnit, Path: unitFolder(u.name), Text: why})
	}
}

// SplitBlocks says why a split or a hold blocks a unit, or is empty.
func (c *Core) SplitBlocks(name string) string {
	if u := c.units.splits[name]; u != nil {
		return u.whyBlocked()
	}
	return ""
}

// HasHold reports whether an operator blocks a unit on this node.
func (c *Core) HasHold(name string) bool {
	u := c.units.splits[name]
	return u != nil && u.hold
}

// SplitWaits is SplitBlocks without regard to a hold. undecided means that the split waits for a verdict.
func (c *Core) SplitWaits(name string) (why string, undecided bool) {
	if u := c.units.splits[name]; u != nil {
		s := *u
		s.hold = false
		return s.whyBlocked(), s.undecided()
	}
	return "", false
}

// Settles reports whether a split blocks a unit and nothing prevents it from ending.
func (c *Core) Settles(name string) bool {
	u := c.units.splits[name]
	return u != nil && !u.hold && u.why == "" && u.whyBlocked() != ""
}

// SplitStuck is SplitBlocks, unless the split settles, or a swap that has failed is about to be tried again.
func (c *Core) SplitStuck(now time.Time, name string) string {
	u := c.units.splits[name]
	if u == nil || c.Settles(name) || u.swap && !u.hold && u.retry.Sub(now) <= swapAgain {
		return ""
	}
	return u.whyBlocked()
}
