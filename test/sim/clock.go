package sim

import (
	"time"
	"unsafe"
)

var epoch = time.Unix(1_700_000_000, 0)

// moment makes a time as time.Now gives it: with what the wall clock shows and what
// the monotonic clock does. Timers go by the second, stamps by the first, so that a
// clock that is put back stops no timer. Only time.Now makes such times; this relies
// on how they are laid out, which TestMoment holds against what package time says.
func moment(wall time.Time, monotonic time.Duration) time.Time {
	const (
		flag   = 1 << 63
		origin = -2682288000 // 1885-01-01, from where such times count, up to 2157
	)
	var t time.Time
	raw := (*struct {
		wall uint64
		ext  int64
		loc  *time.Location
	})(unsafe.Pointer(&t))
	raw.wall = flag | uint64(wall.Unix()-origin)<<30 | uint64(wall.Nanosecond())
	raw.ext = int64(monotonic) + 1
	return t
}

// A clock is a node's wall clock.
type clock struct {
	skew   time.Duration
	frozen time.Time // it stands still there, unless zero
	steps  int64     // how often it was set
}

func (c *clock) wall(now time.Time) time.Time {
	if !c.frozen.IsZero() {
		return c.frozen
	}
	return now.Add(c.skew)
}

// step puts the clock forward or back.
func (c *clock) step(d time.Duration) {
	c.skew += d
	c.steps++
	if !c.frozen.IsZero() {
		c.frozen = c.frozen.Add(d)
	}
}

// thaw lets a frozen clock go on from where it stands.
func (c *clock) thaw(now time.Time) {
	if !c.frozen.IsZero() {
		c.skew, c.frozen = c.frozen.Sub(now), time.Time{}
	}
}
