package scan

import (
	"cmp"
	"sync"

	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/inspect"
)

// CTimes dates the changes that inspections find, discounting what our own applies did to folders' ctimes.
type CTimes struct {
	mu sync.Mutex
	of replica.OwnCTimes
}

// BeginApply is called before a batch is applied; the function that it returns, after.
func (h *CTimes) BeginApply(r *inspect.Root, batch []replica.ApplyTask) func() {
	h.mu.Lock()
	defer h.mu.Unlock()
	end := h.of.Begin(batch, ctimes(r))
	return func() {
		h.mu.Lock()
		defer h.mu.Unlock()
		end()
	}
}

// changed returns the span in which an inspected path was changed.
func (h *CTimes) changed(r *inspect.Root, found signature.Inspection) replica.Span {
	h.mu.Lock()
	defer h.mu.Unlock()
	switch found.Sig.Type {
	case signature.Absent:
		return h.of.Removed(found.Path, ctimes(r))
	case signature.Folder:
		return h.of.Changed(found.Path, found.Stat.CTime)
	}
	return replica.Span{From: found.Stat.CTime, Until: found.Stat.CTime}
}

// ctimes returns a function that reads a folder's ctime, or 0 if there is no such folder.
func ctimes(r *inspect.Root) func(signature.Path) int64 {
	return func(p signature.Path) int64 {
		m, err := r.Stat(cmp.Or(p, "."))
		if err != nil || signature.TypeOf(m.Mode) != signature.Folder {
			return 0
		}
		return m.CTime
	}
}
