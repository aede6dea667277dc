package clock

import (
	"sync/atomic"
	"time"
)

// Beat is how far the moments are apart at which a process at rest wakes. What need not be
// done at an exact time is done then, so that it wakes once for all of it.
const Beat = 2 * time.Second

var first atomic.Pointer[time.Time]

func init() { Align() }

// Align counts the beats from now on. It is for timers that cannot be moved: all others
// then fall together with them.
func Align() {
	now := time.Now()
	first.Store(&now)
}

// FirstBeat is what the beats are counted from.
func FirstBeat() time.Time { return *first.Load() }

// OnBeat shortens d so that it ends on a beat. Less than two beats are left as they are.
func OnBeat(d time.Duration) time.Duration {
	if d < 2*Beat {
		return d
	}
	over := (time.Since(FirstBeat()) + d) % Beat
	if over < 0 { // virtual time may lie before the first beat
		over += Beat
	}
	return d - over
}
