package replica

import (
	"time"

	"github.com/clsync/clsync/signature"
)

// A retryState says why a path failed and when it is tried again.
type retryState struct {
	why        string
	since      time.Time
	tries      int
	at         time.Time
	err        error
	kind       Outcome
	inspection bool // an inspection failed, not an apply
}

// isMount reports whether a path cannot be inspected because it belongs to this machine: a mount
// point or a read-only snapshot.
func (s retryState) isMount() bool { return s.inspection && signature.IsMount(s.err) }

func (s retryState) stuck() bool { return (s.tries > 1 || s.kind == Blocked) && !s.isMount() }

// setRetry notes why a path failed. It is tried again after wait, which doubles from the fourth try
// on. If wait is 0, a default doubles with every try.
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

// setInspectRetry is setRetry for a failed inspection. It returns the time of the next try.
func (pe *pendingSet) setInspectRetry(now time.Time, p signature.Path, kind Outcome, why string, err error, wait time.Duration) time.Time {
	pe.setRetry(now, p, kind, why, err, wait)
	s := pe.retry[p]
	s.inspection = true
	pe.retry[p] = s
	return s.at
}

// backsOff reports whether it is too early to try p again.
func (pe *pendingSet) backsOff(now time.Time, p signature.Path, wake *wakeup) bool {
	if s, ok := pe.retry[p]; ok && s.at.After(now) {
		wake.by(s.at)
		return true
	}
	return false
}

func (pe *pendingSet) clearRetry(p signature.Path) { delete(pe.retry, p) }

// mustFetch stops taking the content of p from elsewhere on this disk, where it was not found.
func (pe *pendingSet) mustFetch(p signature.Path) { pe.noLocalSource[p] = true }

func (pe *pendingSet) forgetApplyFailures(p signature.Path) {
	delete(pe.retry, p)
	delete(pe.noLocalSource, p)
}

// forgetFailures forgets why a path could not be fetched or applied.
func (pe *pendingSet) forgetFailures(p signature.Path) {
	pe.forgetApplyFailures(p)
	pe.fetcher.forgetRefusals(p)
}

// diskRefuses reports whether the disk refuses p or a folder above it. Unlike other delays, that
// may never end.
func (pe *pendingSet) diskRefuses(p signature.Path) bool {
	for more := true; more; p, more = p.Parent() {
		if pe.retry[p].kind == Blocked {
			return true
		}
	}
	return false
}
