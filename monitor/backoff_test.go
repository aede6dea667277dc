//go:build linux

package monitor

import (
	"strconv"
	"testing"
	"time"
)

func TestBackoff(t *testing.T) {
	const least, most = 3 * time.Millisecond, 100 * time.Millisecond
	b, now := backoff{least: least, most: most}, time.Unix(1, 0)
	// busy returns the last pause of a reader that finds an event of no interest each time.
	busy := func(d time.Duration) (pause time.Duration) {
		for end := now.Add(d); now.Before(end); now = now.Add(pause) {
			pause = b.next(now)
		}
		return pause
	}
	if got := busy(200 * time.Millisecond); got != least {
		t.Errorf("a short burst: pauses of %v", got)
	}
	if got := busy(1800 * time.Millisecond); got < 19*time.Millisecond || got > 21*time.Millisecond {
		t.Errorf("2 s without a hint: pauses of %v", got)
	}
	if got := busy(time.Hour); got != most {
		t.Errorf("an hour without a hint: pauses of %v", got)
	}
	if b.reset(); b.next(now) != least {
		t.Error("the pause stays long after a hint")
	}
	busy(time.Hour)
	if got := b.next(now.Add(time.Second)); got != least {
		t.Errorf("an event after a calm second: a pause of %v", got)
	}
}

// backedOff starts a monitor that has been hearing of other folders for so long that its next pause takes an hour.
func backedOff(t *testing.T, before func(outside string)) (r *reader, root string) {
	needRoot(t, "for fanotify")
	top := fileSystem(t)
	root, outside := mkdir(t, top, "root"), mkdir(t, top, "outside")
	m := open(t, Config{Root: root, Backend: Fanotify})
	m.backend.(*fanotify).backoff = backoff{least: gatherFor, most: time.Hour, since: time.Unix(0, 0), last: time.Now().Add(time.Hour)}
	before(outside)
	return read(t, m, root), root
}

func TestHurryEndsAPause(t *testing.T) {
	r, root := backedOff(t, func(outside string) { mkdir(t, outside, "new") })
	r.await("the event outside", func() bool { return r.m.Stats().Events > 0 })
	put(t, root+"/f", "x")
	r.m.Hurry()
	r.awaitHint("f")

	mkdir(t, root, "../outside/more")
	r.fence() // the pause is short again
}

// Otherwise the kernel's queue would grow faster than it is read.
func TestNoLongPauseWhileMuchWaits(t *testing.T) {
	r, _ := backedOff(t, func(outside string) {
		for i := range 10_000 { // they take three reads
			mkdir(t, outside, strconv.Itoa(i))
		}
		put(t, outside+"/../root/f", "x")
	})
	r.awaitHint("f")
}
