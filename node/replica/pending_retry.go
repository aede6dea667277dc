package replica

import (
	"time"

	"github.com/clsync/clsync/signature"
)

type retryState struct {
	why        string
	since      time.Time
	tries      int
	at         time.Time
	err        error
	kind       Outcome
	inspection bool // it was a look that failed, not an apply
}

// own tells that a path cannot be looked at since it is this machine's own: something is
// mounted there, or it is a read-only snapshot.
func (s retryState) isMount() bool { return s.inspection && signature.IsMount(s.err) }

func (s retryState) stuck() bool { return (s.tries > 1 || s.kind == Blocked) && !s.isMount() }

// setRetry notes why a path cannot land and when it is tried again: after wait, or
// after a time that doubles with every try.
func (pe *pendingSet) setRetry(now time.Time, p signature.Path, kind Outcome, why string, err error, wait time.Duration) {
	s := pe.retry[p]
	if s.kind != kind || s.since.IsZero() {
		s = retryState{since: now}
	}
	s.tries++
	if wait == 0 {
		wait = min(200*time.Millisecond<<min(s.tries, 8), 20*time.Second)
	} else if s.tries > 3 {
		wait = min(wait<<min(s.tries-3, 8), 10*time.Second)
	}
	s.why, s.err, s.kind, s.at, s.inspection = why, err, kind, now.Add(wait), false
	pe.retry[p] = s
}

// forget forgets why a path could not land.
func (pe *pendingSet) forgetFailures(p signature.Path) {
	delete(pe.retry, p)
	delete(pe.noLocalSource, p)
	delete(pe.fetcher.refusals, p)
}

// stuck tells whether this disk does not take a path, or a folder above it: that may never
// end. What else keeps a path from landing does, and then it lands.
func (pe *pendingSet) diskRefuses(p signature.Path) bool {
	for more := true; more; p, more = p.Parent() {
		if pe.retry[p].kind == Blocked {
			return true
		}
	}
	return false
}
