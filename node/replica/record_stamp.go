package replica

import (
	"time"

	"github.com/clsync/clsync/signature"
)

// A change is stamped with when it was made, not when it was found. One that was made while the
// node was stopped, or without an event, must not win over later changes elsewhere. An inode's
// ctime is the latest time at which its metadata can have changed, and a folder's the latest at
// which a name can have left it. Users can set neither.

// stampStep is the least distance, in nanoseconds, between a stamp and the one it replaces. The gap
// is for versions that change only links: nobody edited the file, so an edit elsewhere must win
// whatever its author's clock said.
const stampStep = 1000

// emptyBackdate is how much earlier an empty file is stamped. A program that recreates its log on
// every node must not wipe out what was just written on another.
const emptyBackdate = 2 * time.Second

// stampOf returns the stamp for a change made at the given time. A new content takes its mtime if
// that is earlier. The stamp is always above that of the applied version.
func stampOf(r signature.Record, sig signature.Signature, at int64) int64 {
	if sig.Exists() && !(r.OnDisk.Exists() && sig.SameContent(r.OnDisk)) && sig.MTime < at {
		at = sig.MTime
	}
	at -= backdateOf(sig)
	applied := r.Applied.Version
	switch {
	case applied.Dot.IsZero() && applied.Stamp == 0:
	case r.Applied.Form == signature.Plain && sig.Linkable() && sig.Bare() == applied.Sig.Bare():
		at = applied.Stamp + 1
	case at < applied.Stamp+stampStep:
		at = applied.Stamp + stampStep
	}
	return at
}

// backdateOf returns how much earlier a version is stamped than it was made.
func backdateOf(sig signature.Signature) int64 {
	if sig.Type == signature.File && sig.Size == 0 {
		return int64(emptyBackdate)
	}
	return 0
}

// changedAt returns when the inspected path was changed. If it was removed while we applied in the
// same folder, only the time of the hint tells.
func (in *inspector) changedAt(now time.Time, s InspectResult) int64 {
	at := s.Changed.From
	if h, ok := in.hints[s.Task.Path]; ok && s.Found.Sig.Type == signature.Absent {
		at = max(at, min(h.last, s.Changed.Until))
	}
	if s.Changed.Until == 0 { // a clone of a changing file has no ctime
		return now.UnixNano()
	}
	return min(at, now.UnixNano())
}

// A Span bounds the time of a change, in nanoseconds since 1970. 0 is unknown.
type Span struct {
	From  int64 // the last known change that was not our own apply
	Until int64 // its ctime
}

// OwnCTimes remembers the ctimes that folders had before our own applies changed them. The owner
// shares it between inspecting and applying. The zero value is ready.
type OwnCTimes struct{ folders map[signature.Path]ownCTime }

type ownCTime struct {
	was, is int64
	busy    bool // an apply is under way there
}

// maxOwnCTimes bounds the folders remembered. In a forgotten folder, a removal without an event is
// stamped too late.
const maxOwnCTimes = 1 << 16

// Begin notes that a batch is about to be applied; call end afterwards. ctime returns a folder's
// ctime, or 0 if it does not exist.
func (h *OwnCTimes) Begin(batch []ApplyTask, ctime func(signature.Path) int64) (end func()) {
	if len(h.folders) > maxOwnCTimes || h.folders == nil {
		h.folders = map[signature.Path]ownCTime{}
	}
	var changed []signature.Path
	begin := func(p signature.Path) {
		if f, ok := h.folders[p]; !ok || !f.busy {
			now := ctime(p)
			if up, _ := p.Parent(); now == 0 {
				f.was = h.folders[up].was // if we make it anew, what it had has gone by then
			} else if !ok || f.is != now {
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
		if t.Expect.Type == signature.Folder || t.Target.Type == signature.Folder {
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
			f.was = min(f.was, f.is) // if the clock was set back, each later apply would move the date
			h.folders[p] = f
		}
	}
}

// BeginRename is Begin for the rename of a folder. What is known of it and of the folders in it goes along.
func (h *OwnCTimes) BeginRename(t RenameTask, ctime func(signature.Path) int64) (end func()) {
	endParents := h.Begin([]ApplyTask{{Path: t.To, Source: FromMove, Name: t.From}}, ctime)
	m, was := signature.Rename{From: t.From, To: t.To}, h.Changed(t.From, ctime(t.From)).From
	for p, f := range h.folders {
		if p.In(t.From) {
			h.folders[m.NewName(p)] = f // it counts only while that folder has the same ctime
		}
	}
	h.folders[t.To] = ownCTime{was: was, busy: true}
	return func() {
		if is := ctime(t.To); is != 0 && was != 0 && ctime(t.From) == 0 {
			h.folders[t.To] = ownCTime{was: min(was, is), is: is}
		} else {
			delete(h.folders, t.To)
		}
		endParents()
	}
}

// Changed says when a folder with that ctime was changed.
func (h *OwnCTimes) Changed(p signature.Path, ctime int64) Span {
	if f, ok := h.folders[p]; ok && (f.busy || f.is == ctime) {
		return Span{min(f.was, ctime), ctime} // the clock may have been set back
	}
	return Span{ctime, ctime}
}

// Removed says when p was removed: no later than the last change of the nearest folder above it
// that still exists.
func (h *OwnCTimes) Removed(p signature.Path, ctime func(signature.Path) int64) Span {
	for below := true; below; {
		p, below = p.Parent()
		if at := ctime(p); at != 0 {
			return h.Changed(p, at)
		}
	}
	return Span{}
}
