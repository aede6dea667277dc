package replica

import (
	"time"

	"github.com/clsync/clsync/signature"
)

// A path may never become readable: it is too long, or its inode is damaged. Whoever waits for all changes of a unit
// gives it a moment, and then goes on or fails. Otherwise one such path would keep a stopped unit's lease for ever.

const (
	unreadAfter   = 2 * time.Second       // of failed inspections
	quiescedRetry = 10 * time.Millisecond // until then, since a workload may stand frozen
)

// isUnread reports whether the inspections of p have failed for too long to wait for, or those of the folder that it waits for.
func (c *Core) isUnread(p signature.Path) bool {
	s := c.pending.retry[p]
	if up, ok := p.Parent(); ok && s.inspection && s.kind == NoParent {
		return c.isUnread(up)
	}
	return s.inspection && s.kind == Blocked && !s.isMount() && c.now.Sub(s.since) >= unreadAfter
}

// retryInspection schedules the next try of a path whose inspection has just failed.
func (in *inspector) retryInspection(now time.Time, p signature.Path) {
	switch s := in.pending.retry[p]; {
	case s.isMount(), in.isUnread(p):
		in.dirty.by(p, s.at) // no sooner in a quiesced folder, which would then never come to rest
	case s.kind != Busy && in.isQuiesced(p):
		in.dirty.by(p, now.Add(quiescedRetry))
	default:
		in.markDirty(p, s.at)
	}
}

// retryUnread has the unread paths of a folder inspected now. Somebody waits for them, and may have mended the cause.
func (in *inspector) retryUnread(dir signature.Path) {
	for p, s := range in.pending.retry {
		if within(p, dir) && in.isUnread(p) {
			s.retrying = true
			in.pending.retry[p] = s
			in.markDirtyNow(p)
		}
	}
}

// countRetries counts the paths within dir that wait for their next try after such a failure.
func (c *Core) countRetries(dir signature.Path, such func(signature.Path) bool) (n int) {
	for p := range c.pending.retry {
		if within(p, dir) && such(p) && c.inspector.dirty.at[p].After(c.now) {
			n++
		}
	}
	return n
}

// FirstUnread returns the first path of a unit whose changes cannot be found: its scan has failed, or its inspections keep failing.
// Those whose fault may pass come first.
func (c *Core) FirstUnread(name string) (first Stuck, found bool) {
	for p := range c.failedPaths() {
		if _, unlisted := c.inspector.failedScans.all[p]; !within(p, unitFolder(name)) || !unlisted && !c.isUnread(p) {
			continue
		}
		s, _ := c.stuck(p)
		passes, firstPasses := signature.IsTransient(s.Err), signature.IsTransient(first.Err)
		if !found || passes && !firstPasses || passes == firstPasses && s.Path < first.Path {
			first, found = s, true
		}
	}
	return first, found
}
