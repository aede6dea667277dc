package replica

import (
	"time"

	"github.com/clsync/clsync/signature"
)

type heat struct {
	last  time.Time // when it was minted
	delay time.Duration
	hits  int // times it was to be looked at since
}

// warm makes a path that changes again and again wait longer for its next look.
func (in *inspector) warm(now time.Time, p signature.Path) {
	h := in.hot[p]
	if !h.last.IsZero() && now.Sub(h.last) < 2*h.delay+100*time.Millisecond {
		// Beyond hotCalm only for one that changed again and again meanwhile: not
		// for somebody who waits for each change to arrive before the next.
		if h.delay < hotCalm || h.hits >= hotHits {
			h.delay = min(max(2*h.delay, 10*time.Millisecond), hotMax)
		}
	} else {
		h.delay = 0
	}
	h.last, h.hits = now, 0
	in.hot[p] = h
	if len(in.hot) > 1<<14 {
		for q, h := range in.hot {
			if now.Sub(h.last) > 2*h.delay+100*time.Millisecond {
				delete(in.hot, q)
			}
		}
	}
}

// MaxChanging is how long a path may move before a moment of it is as good as any.
const MaxChanging = 5 * time.Second

// A motion is that of a path which no look finds at rest.
type changingFile struct {
	since     time.Time
	until     time.Time // no look before could find it at rest
	truncated time.Time // since when its writer has it truncated and open; zero: he has not
}

// stillMoves notes that a look did not find a path at rest.
func (in *inspector) stillChanging(now time.Time, s InspectResult) {
	p, wait := s.Task.Path, s.Later
	m, ok := in.changing[p]
	if !ok {
		m.since = now
	}
	if s.Truncated && m.truncated.IsZero() {
		m.truncated = now
	}
	due := m.since.Add(MaxChanging)
	m.until = now.Add(wait)
	if due.After(now) && due.Before(m.until) {
		m.until = due
	}
	in.changing[p] = m
	in.failed(now, p, Busy, "still being written", nil, wait)
	if s.Truncated {
		in.markDirty(p, m.until) // its peers have the old content until then
	}
	if due.After(now) {
		in.markDirty(p, due)
	}
}

// ahead is how far a ctime lies in the future that a clock gave before it was put
// back, and not a change while the look began.
const clockSetBack = 2 * time.Second

// lookAgain asks for another look at what was seen within a tick of its change: a
// second change within the same tick would not show in ctime. Where ctime lies ahead,
// any change shows, and no number of looks would settle it: scans do what is left.
func (in *inspector) recheckUnsettled(now time.Time, p signature.Path, stat signature.Stat) {
	if !withoutSecondLook && !stat.Settled() && stat.CTime < stat.Inspected+int64(clockSetBack) {
		rest := 2 * stat.Tick()
		if in.Backlog() > longBacklog {
			rest = max(rest, time.Second) // what others wait for goes first
		}
		in.markDirty(p, now.Add(rest))
	}
}

// quiesce notes that nothing beneath a folder changes any more until told otherwise:
// what waits for a look there is looked at now, however hot it was.
func (in *inspector) quiesce(ev Quiesce) {
	if !ev.On {
		delete(in.quiesced, ev.Folder)
		return
	}
	in.quiesced[ev.Folder] = true
	for p, at := range in.dirty.at {
		if in.isQuiesced(p) {
			in.markDirty(p, at)
		}
	}
}

// quiet tells whether p lies in what was quiesced.
func (in *inspector) isQuiesced(p signature.Path) bool {
	for dir := range in.quiesced {
		if dir == "" || p == dir || p.In(dir) {
			return true
		}
	}
	return false
}

// Most programs save by truncating the file and writing it anew. That moment is no change
// yet: sent, it would take the old content from the peers before the new one is there, and
// for good if that never comes.

// TruncatedFor is how long a file whose writer has truncated it, and keeps it open, shows
// no change: a log that is rotated by copytruncate is never closed.
const TruncatedFor = 30 * time.Second

// Rewritten tells whether a look may have met a file between its truncation and its close, so
// that it counts only if nobody has the file open for writing. Before the look, when sig tells
// nothing, it does so of a file that was found truncated before.
func (t InspectTask) Rewritten(sig signature.Signature) bool {
	if t.Quiet || t.Truncated >= TruncatedFor || withoutRewriting {
		return false
	}
	return t.Truncated > 0 || t.OnDisk.Type == signature.File && sig.Type == signature.File && sig.Size < t.OnDisk.Size
}

// RewriteRest is how long to wait before another look: its close need make no event.
func (t InspectTask) RewriteRest() time.Duration {
	return min(max(20*time.Millisecond, t.Truncated/8), time.Second, max(TruncatedFor-t.Truncated, 1))
}
