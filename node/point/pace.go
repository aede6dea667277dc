package point

import (
	"time"
)

const (
	// A unit is frozen for at most 1/share of the time.
	share = 50
	// maxSaved bounds the running time that quick points save up for a slow one.
	maxSaved = 10 * time.Minute
)

// A Pace says when a unit may be frozen again. Times are counted since boot. The zero Pace is
// that of a unit which was never frozen.
type Pace struct {
	last time.Duration // when the last freeze began
	paid time.Duration // until when the unit must run to make up for all freezes
}

// Froze notes the start and duration of a freeze.
func (p *Pace) Froze(at, frozenFor time.Duration) {
	if p.last == 0 {
		p.paid = at
	}
	p.last, p.paid = at, max(p.paid, at-maxSaved)+share*frozenFor
}

// Earliest is when the unit may be frozen again, if there is a reason to hurry.
func (p Pace) Earliest() time.Duration { return p.paid }

// Interval returns the wanted interval, stretched if freezes take too long for it.
func (p Pace) Interval(wanted time.Duration) time.Duration { return max(wanted, p.paid-p.last) }

// Due is when the next freeze shall begin.
func (p Pace) Due(wanted time.Duration) time.Duration { return p.last + p.Interval(wanted) }
