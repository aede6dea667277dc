package clock

import (
	"testing"
	"testing/synctest"
	"time"
)

// TestOnBeat has waits of all lengths begin at all moments: they end on a beat, and none late.
func TestOnBeat(t *testing.T) {
	t.Cleanup(Align)
	synctest.Test(t, func(t *testing.T) {
		Align()
		for range 50 {
			time.Sleep(270 * time.Millisecond) // of the bubble's own clock: it takes no time
			for _, d := range []time.Duration{0, time.Second, 2*Beat - 1} {
				if got := OnBeat(d); got != d {
					t.Errorf("a wait of %v became one of %v", d, got)
				}
			}
			for _, d := range []time.Duration{2 * Beat, 10 * time.Second, 31 * time.Second} {
				got := OnBeat(d)
				if got > d || got <= d-Beat || (time.Since(FirstBeat())+got)%Beat != 0 {
					t.Errorf("after %v, %v became %v", time.Since(FirstBeat()), d, got)
				}
			}
		}
	})
}

// The clock of a bubble begins in the year 2000, long before the first beat of the process.
func TestOnBeatBeforeTheFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const d = 17 * time.Second
		if got := OnBeat(d); got > d || got <= d-Beat {
			t.Errorf("a wait of %v became one of %v", d, got)
		}
	})
}
