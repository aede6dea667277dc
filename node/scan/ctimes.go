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
	return h.locked(func() func() { return h.of.Begin(batch, ctimes(r)) })
}

// BeginRename is BeginApply for the rename of a folder.
func (h *CTimes) BeginRename(r *inspect.Root, task replica.RenameTask) func() {
	return h.locked(func() func() { return h.of.BeginRename(task, ctimes(r)) })
}

// locked calls begin under the lock, and returns a function that calls its result likewise.
func (h *CTimes) locked(begin func() (end func())) func() {
	h.mu.Lock()
	defer h.mu.Unlock()
	end := begin()
	return func() {
		h.mu.Lock()
		defer h.mu.Unlock()
		end()
	}
}

// changed returns the span in which an existing path was changed. See dateRemovals for the others.
func (h *CTimes) changed(found signature.Inspection) replica.Span {
	if found.Sig.Type != signature.Folder {
		return replica.Span{From: found.Stat.CTime, Until: found.Stat.CTime}
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.of.Changed(found.Path, found.Stat.CTime)
}

// dateRemovals dates the paths that were found absent. It follows all inspections of a batch, so that it
// need read each folder's ctime only once.
func (h *CTimes) dateRemovals(r *inspect.Root, results []replica.InspectResult) {
	h.mu.Lock()
	defer h.mu.Unlock()
	read, known := ctimes(r), map[signature.Path]int64{}
	once := func(folder signature.Path) int64 {
		if _, ok := known[folder]; !ok {
			known[folder] = read(folder)
		}
		return known[folder]
	}
	for i := range results {
		if s := &results[i]; s.Found.Sig.Type == signature.Absent {
			s.Changed = h.of.Removed(s.Task.Path, once)
		}
	}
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
