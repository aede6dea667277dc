package keep

import (
	"sync"
	"time"

	"github.com/clsync/clsync/signature/clock"
	"github.com/clsync/clsync/transfer/disk"
)

// A runClock counts for how long the tree has run. Kept entries age by it, and the index stores it.
type runClock struct {
	began time.Time // when the index was opened

	runMu  sync.Mutex
	before time.Duration // the run time until began
	behind bool          // entries may be ahead of it, and none has been dated by it
}

// StartClock goes on counting from what the index has stored. If that was lost or rolled back, the clock is behind.
func (c *runClock) StartClock(before time.Duration, behind bool) {
	c.began, c.before, c.behind = clock.Now(), before, behind
}

// RunTime returns how long the tree has run in total.
func (c *runClock) RunTime() time.Duration {
	c.runMu.Lock()
	defer c.runMu.Unlock()
	return c.before + time.Since(c.began)
}

// EntryTime is RunTime for a new entry. The clock no longer catches up afterwards, or that entry would expire at once.
func (c *runClock) EntryTime() time.Duration {
	c.runMu.Lock()
	defer c.runMu.Unlock()
	c.behind = false
	return c.before + time.Since(c.began)
}

// catchUp sets a clock that is behind by the entries. Otherwise they would not age until it had run as long again.
func (c *runClock) catchUp(kept []disk.Conflict) {
	c.runMu.Lock()
	defer c.runMu.Unlock()
	if c.behind {
		c.before, c.behind = max(c.before, provenRunTime(kept, clock.Now())), false
	}
}

// provenRunTime returns the run time of the latest entry. Entries may be dated by several earlier indexes,
// so it is limited such that none gets older than its time of day says.
func provenRunTime(kept []disk.Conflict, now time.Time) (ran time.Duration) {
	for _, k := range kept {
		ran = max(ran, k.Note.Ran)
	}
	for _, k := range kept {
		if k.Note.Ran > 0 && k.Note.When != 0 {
			ran = min(ran, k.Note.Ran+max(0, now.Sub(time.Unix(0, k.Note.When))))
		}
	}
	return ran
}
