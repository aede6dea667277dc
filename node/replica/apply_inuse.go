package replica

import (
	"time"

	"github.com/clsync/clsync/signature"
)

// A path that a local program uses by name, such as a listening socket or a locked file, stays when
// peers delete or replace it. Meanwhile it is ignored: nobody waits for it to be applied, and local
// changes to it are not recorded.

// A use says when a path that is in use is tried again.
type use struct {
	at    time.Time
	tries int
}

const (
	useRest = 2 * time.Second // after the first try
	useMax  = time.Minute
)

func (ap *applier) isUsed(p signature.Path) bool { return !ap.uses[p].at.IsZero() }

// isMountPoint reports whether err says that a mount stands on p or above, where peers have only an empty folder.
// The mount then uses that name, and no file is missing here.
func (ap *applier) isMountPoint(p signature.Path, err error) bool {
	d := ap.pending.all[p]
	return signature.IsMount(err) && d != nil && d.typ == signature.Folder && ap.live[p] == 0
}

// used notes that p could not be applied because it is in use.
func (ap *applier) used(now time.Time, p signature.Path) {
	u := ap.uses[p]
	ap.uses[p] = use{at: now.Add(min(useRest<<min(u.tries, 8), useMax)), tries: u.tries + 1}
	ap.markIgnored(p)
}

// planUses makes paths pending again whose use may have ended.
func (ap *applier) planUses(now time.Time, wake *wakeup) {
	for p, u := range ap.uses {
		switch {
		case u.at.After(now):
			wake.by(u.at)
		case !u.at.IsZero():
			ap.uses[p] = use{tries: u.tries}
			ap.pending.review(p)
		case ap.pending.all[p] == nil && !ap.reserved(p): // it was applied
			delete(ap.uses, p)
		}
	}
}
