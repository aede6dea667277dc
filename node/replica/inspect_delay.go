package replica

import (
	"time"

	"github.com/clsync/clsync/signature"
)

// heat is the back-off of a path that changes often.
type heat struct {
	last  time.Time // when it was last recorded
	delay time.Duration
	hits  int           // how often it was marked dirty since
	cost  time.Duration // of its last version: at steadyRate, or the gap of its unit
	row   int           // how many versions before that one came in close succession, by their costs
}

// Each version of a file is read whole on all nodes, and written whole on most. A large log that gets a few lines a second
// would keep their disks busy. So after freeVersions in a row, a file makes no more than steadyRate bytes of versions a
// second. It never waits longer than MaxChanging for that.
const (
	freeVersions = 4
	steadyRate   = 16 << 20
)

// coolsAt returns the earliest time for the next inspection.
func (h heat) coolsAt() time.Time {
	if h.row+1 >= freeVersions {
		return h.last.Add(max(h.delay, h.cost))
	}
	return h.last.Add(h.delay)
}

// soon reports whether a change comes soon after the last one, compared with a delay.
func (h heat) soon(now time.Time, delay time.Duration) bool {
	return !h.last.IsZero() && now.Sub(h.last) < 2*delay+100*time.Millisecond
}

// warm notes a change of p. If p changes again and again, its next inspection waits longer.
func (in *inspector) warm(now time.Time, p signature.Path, found signature.Inspection) {
	h := in.hot[p]
	if h.row++; !h.soon(now, h.cost) {
		h.row = 0
	}
	h.cost = time.Duration(min(float64(MaxChanging), float64(found.Sig.Size)/steadyRate*float64(time.Second)))
	if found.Sig.Type == signature.File {
		h.cost = max(h.cost, in.points.versionGap(p))
	}
	if found.Stat.CTime == 0 {
		h.cost = 0 // a file snapshot, which has waited already
	}
	if h.soon(now, h.delay) {
		// The delay grows beyond hotCalm only if the path changed several times meanwhile, not for
		// a writer that waits for each change to arrive.
		if h.delay < hotCalm || h.hits >= hotHits {
			h.delay = min(max(2*h.delay, 10*time.Millisecond), hotMax)
		}
	} else {
		h.delay = 0
	}
	h.last, h.hits = now, 0
	in.hot[p] = h
	if len(in.hot) > max(1<<14, 2*in.hotKept) {
		for q, h := range in.hot {
			if !h.soon(now, max(h.delay, h.cost)) {
				delete(in.hot, q)
			}
		}
		in.hotKept = len(in.hot)
	}
}

// countHot counts those of some dirty paths that wait because they keep changing.
func (in *inspector) countHot(dirty map[signature.Path]time.Time) (n int) {
	for p, at := range dirty {
		if at.After(in.now) && (in.hot[p].coolsAt().After(in.now) || in.changing[p].until.After(in.now)) {
			n++
		}
	}
	return n
}

// outgrown lets the back-off of files grow whose writers evidently wait for no peer. Their hints do not
// show that: the monitor gathers them into a few.
func (in *inspector) outgrown(ev Outgrown) {
	for _, p := range ev.Paths {
		if h, ok := in.hot[p]; ok {
			h.hits += hotHits
			in.hot[p] = h
		}
	}
}

// coolRenamed ends the back-off of renamed folders. A folder that was just filled is hot, and it is recognised under
// its new name only if the old one is found absent by then.
func (in *inspector) coolRenamed(moved []signature.Path) {
	for _, p := range moved {
		if _, hot := in.hot[p]; hot && folderOnDisk(in.get(p)) {
			delete(in.hot, p)
		}
	}
}

// MaxChanging is how long a file may keep changing before a clone of any moment of it is recorded.
const MaxChanging = 5 * time.Second

// A changingFile is one that changes during every inspection.
type changingFile struct {
	since     time.Time
	until     time.Time // an earlier inspection would be in vain
	truncated time.Time // since when it is truncated and open; zero: it is not
}

// stillChanging notes that an inspection was put off because the file is being written.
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
	if s.Delayed || s.Truncated { // no event may follow, and the peers have the old content until then
		in.markDirty(p, m.until)
	}
	if due.After(now) {
		in.markDirty(p, due)
	}
}

// clockSetBack is how far in the future a ctime must lie to mean that the clock was set back, and
// not that the file changed as the inspection began.
const clockSetBack = 2 * time.Second

// recheckUnsettled inspects p again if it was inspected within a clock tick of its change: a second
// change in the same tick would not alter ctime. If ctime lies in the future, any change alters it
// and no inspection would settle it, so the path is left to scans.
func (in *inspector) recheckUnsettled(now time.Time, p signature.Path, stat signature.Stat) {
	if !stat.Settled() && stat.CTime < stat.Inspected+int64(clockSetBack) {
		rest := 2 * stat.Tick()
		if in.Backlog() > longBacklog {
			rest = max(rest, time.Second) // new changes go first
		}
		in.markDirty(p, in.nextRecheck(now.Add(rest)))
	}
}

// recheckEvery is the least time between two rounds of such inspections. They seldom find anything, since a
// second change makes an event, and waking up for one costs more than it does.
const recheckEvery = 500 * time.Millisecond

// nextRecheck returns the time of the first round from a time on.
func (in *inspector) nextRecheck(from time.Time) time.Time {
	switch ahead := in.recheckAt.Sub(from); {
	case ahead < -recheckEvery || ahead > recheckEvery:
		in.recheckAt = from
	case ahead < 0:
		in.recheckAt = in.recheckAt.Add(recheckEvery)
	}
	return in.recheckAt
}

// quiesce notes whether a folder is free of writers. While it is, dirty paths beneath it are
// inspected without delay.
func (in *inspector) quiesce(ev Quiesce) {
	if !ev.On {
		delete(in.quiesced, ev.Folder)
		return
	}
	in.quiesced[ev.Folder] = true
	for p, at := range in.dirty.laterWithin(ev.Folder) {
		in.markDirty(p, at)
	}
}

// isQuiesced reports whether p lies in a quiesced folder.
func (in *inspector) isQuiesced(p signature.Path) bool {
	_, is := folderAbove(in.quiesced, p)
	return is
}

// Most programs save by truncating a file and writing it anew. The truncated state is no change
// yet. If it were sent, the peers would lose the old content before the new one exists, and for
// good if that never comes.

// TruncatedFor is how long a file may be truncated and open before that counts as a change. A log
// that is rotated by copytruncate is never closed.
const TruncatedFor = 30 * time.Second

// Rewritten reports whether the file may be between its truncation and its close. If so, the
// inspection counts only if nobody has the file open for writing. With an empty sig, before the
// inspection, it reports whether the file was found truncated earlier.
func (t InspectTask) Rewritten(sig signature.Signature) bool {
	if t.Quiet || t.Truncated >= TruncatedFor {
		return false
	}
	return t.Truncated > 0 || t.OnDisk.Type == signature.File && sig.Type == signature.File && sig.Size < t.OnDisk.Size
}

// missedTruncation reports whether an inspection could not tell that its file has shrunk. A folder is inspected with each
// child, so two inspections may run when a file takes its place, and the second was asked for without the result of the first.
func (in *inspector) missedTruncation(s InspectResult) bool {
	if s.Task.OnDisk.Type == signature.File || s.Found.Sig.Type != signature.File {
		return false
	}
	s.Task.OnDisk = in.get(s.Task.Path).OnDisk
	return s.Task.OnDisk.Type == signature.File && s.Task.Rewritten(s.Found.Sig)
}

// copyRate is how fast a copy is expected to be inspected, in bytes a second. At the default big_size that outlasts big_delay.
const copyRate = 8 << 20

// precedesItsCopy reports whether a large file has become a small one while others are still being read. One of them may
// have its old content, as after copytruncate. It then counts as open for a while, so that the peers can make that copy themselves.
func (in *inspector) precedesItsCopy(s InspectResult) bool {
	was, is := s.Task.OnDisk.Size, s.Found.Sig
	if was < largeFile || is.Type != signature.File || is.Size >= largeFile/2 || !s.Task.Rewritten(is) || s.Task.Truncated.Seconds() >= float64(was)/copyRate {
		return false
	}
	if s.Task.Truncated == 0 || in.hasNewFolders() { // the event of the copy may be still to come, or the scan that finds it
		return true
	}
	for _, m := range in.changing {
		if m.truncated.IsZero() {
			return true
		}
	}
	return len(in.running) > 0
}

// RewriteRest is how long to wait before the next inspection, since the close may cause no event.
func (t InspectTask) RewriteRest() time.Duration {
	return min(max(20*time.Millisecond, t.Truncated/8), time.Second, max(TruncatedFor-t.Truncated, 1))
}
