package replica

// A decline is the time in which the tree shrinks by more than BrakeRule.Paths in each brakeWindow, through
// the deletions of peers. All its losses count, however long it lasts. Otherwise a large tree would have no
// brake: neither rm nor this node can delete half of it within one window.
type decline struct {
	sizes   [brakeSlots]int // the entries that no deletion was pending for as each slot began, the latest first
	from    int             // the tree's entries before the decline
	earlier int             // its losses that have left the window; 0: there is no decline
}

// roll begins a slot. The loss within the window thereby goes from was to is. Pending deletions keep a
// decline going too, since they may wait for a whole window.
func (d *decline) roll(rule BrakeRule, entries, pending, was, is int) {
	shrunk := d.sizes[brakeSlots-1] - (entries - pending)
	copy(d.sizes[1:], d.sizes[:])
	d.sizes[0] = entries - pending
	switch {
	case rule.off() || min(shrunk, is+pending) <= rule.Paths:
		d.earlier = 0
	case d.earlier == 0:
		d.from, d.earlier = entries+was, was-is
	default:
		d.earlier += was - is
	}
}

// loss adds the earlier losses to those within the window, as far as the tree still lacks them. Users
// here may have filled it up again.
func (d *decline) loss(entries, inWindow int) int {
	return max(inWindow, min(inWindow+d.earlier, d.from-entries))
}

// MayUndo reports whether the deletions that were applied lately may be part of a mistake that is still going on, or
// has pulled the brake. They should be spared until that is over.
func (c *Core) MayUndo() bool { return c.brake.pulled() || c.brake.decline.earlier > 0 }
