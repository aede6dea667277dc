package replica

import (
	"strings"
	"time"

	"github.com/clsync/clsync/signature"
)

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

// rotated tells whether the content of a file that is to be emptied stands here under a longer
// name as well, as that of a log does: then it need not be kept. While it is still to come to
// stand there, that is unknown.
func (b *batch) rotated(r signature.Record) tristate {
	c, h := b.c, r.OnDisk.Hash
	for p := range c.pending.wanted[h] {
		if longer(r.Path, p) && c.pending.retry[p].at.IsZero() && !c.pending.noLocalSource[p] {
			if up, ok := p.Parent(); !ok || b.made[p] != signature.Unknown || b.folder(up) {
				return unknown
			}
		}
	}
	there := no
	c.ix.ByHash(h, func(p signature.Path) bool {
		if longer(r.Path, p) && b.made[p] == signature.Unknown {
			q := c.get(p)
			if t, ok := c.targetOf(q); ok && q.OnDisk.SameContent(t.Sig) && q.OnDisk.SameContent(r.OnDisk) {
				there = yes
			}
		}
		return there == no
	})
	return there
}

// longer tells whether the name of q is that of p and something more.
func longer(p, q signature.Path) bool {
	name, other := p.Base(), q.Base()
	return len(other) > len(name) && strings.HasPrefix(other, name)
}

// emptied tells whether an empty file stands in place of one with content.
func emptied(was, is signature.Signature) bool {
	return was.Type == signature.File && was.Size > 0 && is.Type == signature.File && is.Size == 0
}
