package replica

import (
	"time"

	"github.com/clsync/clsync/signature"
)

// A change is dated by when it was made, not by when it was found: made while the node was
// stopped, or where no event told of it, it must not win over what others have changed since.
// The ctime of an inode is the latest moment at which its facts can have changed, and that of a
// folder the latest at which a name can have gone from it. Neither can be set.

// lift is how far a change stands above what it replaces at least, in nanoseconds. Between
// the two is room for versions that say no more than with what a name is linked: nobody has
// changed the file, so an edit made elsewhere is newer, whatever its author's clock said.
const stampStep = 1000

// emptyLag is by how much an empty file is dated earlier: a program that makes a log anew on
// each node must not take from one what was written to it on the other just then.
const emptyBackdate = 2 * time.Second

// stampOf dates a version of what a look has found to be changed at a time. It stands above
// the version that it replaces.
func stampOf(r signature.Record, sig signature.Signature, at int64) int64 {
	if sig.Exists() && !(r.OnDisk.Exists() && sig.SameContent(r.OnDisk)) && (sig.MTime < at || withoutCutStamps) {
		at = sig.MTime
	}
	at -= backdateOf(sig)
	applied := r.Applied.Version
	switch {
	case applied.Dot.IsZero() && applied.Stamp == 0:
	case r.Applied.Form == signature.Plain && sig.Linkable() && sig.Bare() == applied.Sig.Bare() && !withoutLinkStamps:
		at = applied.Stamp + 1
	case at < applied.Stamp+stampStep && !withoutRaisedStamps:
		at = applied.Stamp + stampStep
	}
	return at
}

// lagOf is by how much a version is dated earlier than it was made.
func backdateOf(sig signature.Signature) int64 {
	if sig.Type == signature.File && sig.Size == 0 {
		return int64(emptyBackdate)
	}
	return 0
}

// changed says when what a look has found was changed. Of a removal during an apply in the same
// folder an event tells.
func (in *inspector) changedAt(now time.Time, s InspectResult) int64 {
	at := s.Changed.From
	if told, ok := in.hintedAt[s.Task.Path]; ok && s.Found.Sig.Type == signature.Absent {
		at = max(at, min(told, s.Changed.Until))
	}
	if s.Changed.Until == 0 || withoutCTimes { // a moment of a file that moves has none
		return now.UnixNano()
	}
	return min(at, now.UnixNano())
}

// A Span is in which a change was made, in nanoseconds since 1970; 0: not known.
type Span struct {
	From  int64 // when others than our own hand are known to have changed it last
	Until int64 // its ctime
}

// OwnCTimes remember the folders whose ctimes our own hand has moved, and what these were before.
// Whoever looks shares them with whoever applies. The zero value is ready.
type OwnCTimes struct{ folders map[signature.Path]ownCTime }

type ownCTime struct {
	was, is int64
	busy    bool // an apply is under way there
}

// maxHands bounds how many folders are remembered: a removal in one that is forgotten, and of
// which no event tells, is dated too late.
const maxOwnCTimes = 1 << 16

// Begin notes that a batch is about to change folders, of which ctime tells the ctimes (0: none
// stands there). The function returned notes that it has.
func (h *OwnCTimes) Begin(batch []ApplyTask, ctime func(signature.Path) int64) (end func()) {
	if len(h.folders) > maxOwnCTimes || h.folders == nil {
		h.folders = map[signature.Path]ownCTime{}
	}
	var changed []signature.Path
	begin := func(p signature.Path) {
		if f, ok := h.folders[p]; !ok || !f.busy {
			now := ctime(p)
			if !ok || f.is != now {
				f.was = now
			}
			f.busy = true
			h.folders[p] = f
			changed = append(changed, p)
		}
	}
	for _, t := range batch {
		up, _ := t.Path.Parent()
		begin(up)
		if t.Expect.Type == signature.Folder {
			begin(t.Path)
		}
		if t.Source == FromMove {
			up, _ = t.Name.Parent()
			begin(up)
		}
	}
	return func() {
		for _, p := range changed {
			f := h.folders[p]
			if f.is, f.busy = ctime(p), false; f.is == 0 || f.was == 0 {
				delete(h.folders, p)
				continue
			}
			h.folders[p] = f
		}
	}
}

// Changed says when a folder with that ctime was changed.
func (h *OwnCTimes) Changed(p signature.Path, ctime int64) Span {
	if f, ok := h.folders[p]; ok && (f.busy || f.is == ctime) {
		return Span{f.was, ctime}
	}
	return Span{ctime, ctime}
}

// Removed says when what stood at p was removed: before the nearest folder that still stands
// above it was changed last.
func (h *OwnCTimes) Removed(p signature.Path, ctime func(signature.Path) int64) Span {
	for below := true; below; {
		p, below = p.Parent()
		if at := ctime(p); at != 0 {
			return h.Changed(p, at)
		}
	}
	return Span{}
}
