package replica

import "time"

// A pace limits how often a machine goes through a large set. Each member tends to cause steps of its
// own, so a pass in every step would take quadratic time.
type pace struct {
	last time.Time // when the last pass began
}

// passRest is the pause after a pass, for each member. It is some ten times what a member costs.
const passRest = 40 * time.Microsecond

// A set is large beyond the window divided by largeShare, which is about 100. Tests with a small
// window thus treat small sets as large.
const largeShare = 120

func (c *Core) isLarge(members int) bool { return members > c.cfg.Window/largeShare }

// mayPass reports whether a pass over so many members may begin now, and if so notes it.
func (c *Core) mayPass(p *pace, members int, wake *wakeup) bool {
	if due := p.last.Add(time.Duration(members) * passRest); c.isLarge(members) && due.After(c.now) && !p.last.After(c.now) {
		wake.by(due)
		return false
	}
	p.last = c.now
	return true
}
