package replica

import (
	"time"

	"github.com/clsync/clsync/signature"
)

// What a program here works with by its name (a socket that it listens on, a file that it has
// locked) stays when others delete or replace it. Meanwhile the path is left out of
// replication: nobody waits for it to land, and what happens to it here is no version.

// A use is when it is next tried whether it has ended.
type use struct {
	at    time.Time
	tries int
}

const (
	useRest = 2 * time.Second // after the first try
	useMax  = time.Minute
)

func (ap *applier) isUsed(p signature.Path) bool { return !ap.uses[p].at.IsZero() }

// used takes in that a path could not be applied since it is in use here.
func (ap *applier) used(now time.Time, p signature.Path) {
	u := ap.uses[p]
	ap.uses[p] = use{at: now.Add(min(useRest<<min(u.tries, 8), useMax)), tries: u.tries + 1}
	ap.markIgnored(p)
}

// planUses has paths land again of which the use may have ended.
func (ap *applier) planUses(now time.Time, wake *wakeup) {
	for p, u := range ap.uses {
		switch {
		case u.at.After(now):
			wake.by(u.at)
		case !u.at.IsZero():
			ap.uses[p] = use{tries: u.tries}
			ap.pending.review(p)
		case ap.pending.all[p] == nil && !ap.active[p]: // it has landed
			delete(ap.uses, p)
		}
	}
}
