package clock

import (
	"sync/atomic"
	"time"
)

// Beat is the interval at which an idle process wakes. Work that needs no exact time is
// done on a beat, so that the process wakes once for all of it.
const Beat = 2 * time.Second

var first atomic.Pointer[time.Time]

func init() { Align() }

// Align counts the beats from now on, so that they coincide with timers that cannot be moved.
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
