package monitor

import "time"

// fanotify reports a whole file system. Deletions, renames and new folders cannot be muted, so a mail queue or a build
// outside the tree would wake the reader for each. While such events keep coming, the reader pauses between reads.
// A change in the tree waits for the end of that pause, so it is short unless the tree has long been at rest.
const (
	backoffShare = 100                    // the time without a hint, divided by the pause
	backoffGap   = 500 * time.Millisecond // reads that are further apart cost next to nothing
)

// A backoff says how long to pause after a read that gave no hint.
type backoff struct {
	least, most time.Duration
	since, last time.Time // the first and the latest of such reads in a row
}

// next counts such a read, and returns the pause.
func (b *backoff) next(now time.Time) time.Duration {
	if b.last.IsZero() || now.Sub(b.last) > backoffGap {
		b.since = now
	}
	b.last = now
	return max(b.least, min(now.Sub(b.since)/backoffShare, b.most))
}

// reset begins anew with the least pause.
func (b *backoff) reset() { b.last = time.Time{} }
