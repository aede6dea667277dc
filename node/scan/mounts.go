package scan

import (
	"cmp"
	"slices"
	"sync"

	"github.com/clsync/clsync/node/control"
	"github.com/clsync/clsync/signature"
)

// Mounts lists the mount points and snapshots that scans have met. Status shows them, since nothing else
// tells that their contents are not replicated.
type Mounts struct {
	mu    sync.Mutex
	notes []control.PathNote
}

// replace notes what a scan from a path has met.
func (m *Mounts) replace(from signature.Path, met []control.PathNote) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.notes = append(slices.DeleteFunc(m.notes, func(n control.PathNote) bool {
		p := signature.Path(n.Path)
		return from == "" || p == from || p.In(from)
	}), met...)
	slices.SortFunc(m.notes, func(a, b control.PathNote) int { return cmp.Compare(a.Path, b.Path) })
}

// List returns them in order.
func (m *Mounts) List() []control.PathNote {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Clone(m.notes)
}
