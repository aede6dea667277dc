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
	retrying   bool // a RetryUnit or Await has come since
}

// isMount reports whether a path cannot be inspected because it belongs to this machine: a mount
// point or a read-only snapshot.
func (s retryState) isMount() bool { return s.inspection && signature.IsMount(s.err) }

// stuck reports whether p has failed in a way that an operator should hear of. A mount is no failure unless a
// peer's change waits for it.
func (pe *pendingSet) stuck(p signature.Path) (Stuck, bool) {
	s := pe.retry[p]
	if s.isMount() {
		return Stuck{Path: p, Why: "cannot be applied; unmount what hides it, or ignore it", Err: s.err, Since: s.since, Refused: true, Retrying: s.retrying}, pe.all[p] != nil
	}
	return Stuck{p, s.why, s.err, s.since, s.kind == Busy, s.inspection, pe.isRefused(p), s.retrying}, s.tries > 1 || s.kind == Blocked
}

// refused reports whether the disk did not take a peer's change.
func (s retryState) refused() bool { return s.kind == Blocked && !s.inspection }

// isRefused is refused, but also true of a change that is not even tried, since a mount hides its path or that cannot be read.
func (pe *pendingSet) isRefused(p signature.Path) bool {
	s := pe.retry[p]
	return s.refused() || pe.all[p] != nil && (s.isMount() || pe.isUnread(p))
}

// RetryUnit has the changes that the disk has refused in a unit tried again now. Somebody waits for them, and may have mended the cause.
type RetryUnit struct{ Unit string }

func (RetryUnit) event() {}

func (pe *pendingSet) retryUnit(now time.Time, name string) {
	for p, s := range pe.retry {
		if pe.byUnit.in(name)[p] == nil || !pe.isRefused(p) {
			continue
		}
		s.at, s.retrying = now, true
		if pe.retry[p] = s; s.inspection {
			pe.inspector.markDirtyNow(p)
		} else {
			pe.fetcher.forgetRefusals(p)
		}
	}
}

// setRetry notes why a path failed. It is tried again after wait, which doubles from the fourth try
// on. If wait is 0, a default doubles with every try.
func (pe *pendingSet) setRetry(now time.Time, p signature.Path, kind Outcome, why string, err error, wait time.Duration) {
	s := pe.retry[p]
	if s.kind != kind || s.since.IsZero() {
		s = retryState{since: now}
	}
	s.tries++
	if wait == 0 {
		wait = retryWait(s.tries)
	} else if s.tries > 3 {
		wait = min(wait<<min(s.tries-3, 8), 10*time.Second)
	}
	if u := pe.points.at(p); u != nil && u.Applying {
		wait = min(wait, pointRetry)
	}
	s.why, s.err, s.kind, s.at, s.inspection, s.retrying = why, err, kind, now.Add(wait), false, false
	pe.retry[p] = s
	pe.endRest(p)
}

// retrySoon shortens the pause of p if it has failed in that way, since the cause may be gone.
func (pe *pendingSet) retrySoon(now time.Time, p signature.Path, kind Outcome) {
	if s, soon := pe.retry[p], now.Add(retryWait(0)); s.kind == kind && s.at.After(soon) {
		s.at = soon
		pe.retry[p] = s
		pe.endRest(p)
	}
}

// retryWait is the default pause after so many failures.
func retryWait(tries int) time.Duration {
	return min(200*time.Millisecond<<min(tries, 8), 20*time.Second)
}

// setInspectRetry is setRetry for a failed inspection.
func (pe *pendingSet) setInspectRetry(now time.Time, p signature.Path, kind Outcome, why string, err error, wait time.Duration) {
	pe.setRetry(now, p, kind, why, err, wait)
	s := pe.retry[p]
	s.inspection = true
	pe.retry[p] = s
}

// backsOff reports whether it is too early to try p again, and if so parks it until then.
func (pe *pendingSet) backsOff(now time.Time, p signature.Path, wake *wakeup) bool {
	if s, ok := pe.retry[p]; ok && s.at.After(now) {
		pe.park(p)
		pe.rest(p, s.at, wake)
		return true
	}
	return false
}

// rest has a pending path requeued at a time. A disk may refuse thousands, which must not burden each step.
func (pe *pendingSet) rest(p signature.Path, until time.Time, wake *wakeup) {
	pe.resting.by(p, until)
	wake.by(until)
}

// endRest requeues p if it rests, because the reason has changed.
func (pe *pendingSet) endRest(p signature.Path) {
	if pe.resting.has(p) {
		pe.resting.drop(p)
		pe.requeue(p)
	}
}

// endRests requeues the paths whose rest is over.
func (pe *pendingSet) endRests(now time.Time, wake *wakeup) {
	var over []signature.Path
	next := pe.resting.due(now, func(p signature.Path) bool {
		over = append(over, p)
		return true
	})
	for _, p := range over {
		pe.endRest(p)
	}
	if !next.IsZero() {
		wake.by(next)
	}
}

func (pe *pendingSet) clearRetry(p signature.Path) {
	delete(pe.retry, p)
	pe.endRest(p)
}

// mustFetch stops taking the content of p from elsewhere on this disk, where it was not found.
func (pe *pendingSet) mustFetch(p signature.Path) { pe.noLocalSource[p] = true }

// mustFetchOwn is mustFetch for a file that could not be copied from its own path. Unless its stat turns out to have changed,
// it has rotted. A swap copies files that are applied too, so the path becomes pending.
func (pe *pendingSet) mustFetchOwn(r signature.Record) {
	pe.mustFetch(r.Path)
	pe.noOwnSource[r.Path] = r.Stat
	if t, ok := pe.targetOf(r); ok && isApplied(r, t) {
		r.Applied.Version = partlyApplied(t.Version)
	}
	pe.put(r)
}

// hasOwnContent reports whether the content of the target can be taken from what is at the path.
func (pe *pendingSet) hasOwnContent(r signature.Record, t target) bool {
	failed, ok := pe.noOwnSource[r.Path]
	return r.OnDisk.SameContent(t.Sig) && !(ok && failed.Same(r.Stat))
}

func (pe *pendingSet) forgetApplyFailures(p signature.Path) {
	pe.clearRetry(p)
	delete(pe.noOwnSource, p)
	delete(pe.noLocalSource, p)
}

// forgetFailures forgets why a path could not be fetched or applied.
func (pe *pendingSet) forgetFailures(p signature.Path) {
	pe.forgetApplyFailures(p)
	pe.fetcher.forgetRefusals(p)
}

// diskRefuses reports whether the disk refuses p or a folder above it. Unlike other delays, that
// may never end. A disk that is full or broken has nothing against that path.
func (pe *pendingSet) diskRefuses(p signature.Path) bool {
	for more := true; more; p, more = p.Parent() {
		if s := pe.retry[p]; s.kind == Blocked && s.why != NotReceived && !signature.IsTransient(s.err) {
			return true
		}
	}
	return false
}
