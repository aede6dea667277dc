package classic

import (
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/clsync/clsync/monitor"
	"github.com/clsync/clsync/node/classic/handler"
)

// A mountTable tracks the present and former mounts beneath the watched folder. A former mount point
// looks like an emptied folder, and its copy must not be deleted.
type mountTable struct {
	root      string
	mounted   map[string]bool // relative paths
	unmounted map[string]bool // former mount points
}

// refresh reads the mounts, and returns those unmounted since the last call.
func (m *mountTable) refresh() (former []string, err error) {
	now, err := monitor.MountsBeneath(m.root)
	if err != nil {
		return nil, err
	}
	before := m.mounted
	m.mounted = map[string]bool{}
	for _, p := range now {
		m.mounted[p] = true
		delete(m.unmounted, p)
	}
	for p := range before {
		if !m.mounted[p] {
			if m.unmounted == nil {
				m.unmounted = map[string]bool{}
			}
			m.unmounted[p] = true
			former = append(former, p)
		}
	}
	slices.Sort(former)
	return former, nil
}

// isUnmounted tells whether p lies at or beneath a former mount point.
func (m *mountTable) isUnmounted(p string) bool {
	if len(m.unmounted) == 0 {
		return false
	}
	for ; p != ""; p, _ = split(p) {
		if m.unmounted[p] {
			return true
		}
	}
	return false
}

// pin opens the mounted folders, so that they cannot be unmounted.
func (m *mountTable) pin() (pinned openFolders) {
	for p := range m.mounted {
		abs := filepath.Join(m.root, p)
		if fi, err := os.Lstat(abs); err != nil || !fi.IsDir() { // opening a device may have side effects
			continue
		}
		if f, err := os.Open(abs); err == nil { // on an error, the handler cannot read it either
			pinned = append(pinned, f)
		}
	}
	return pinned
}

// openFolders are folders that stay open while a handler runs.
type openFolders []io.Closer

// Close closes the folders. They were only read, so errors do not matter.
func (fs openFolders) Close() error {
	for _, f := range fs {
		f.Close()
	}
	return nil
}

// withoutUnmounted removes the former mount points from a batch, so that they are neither copied nor deleted.
func withoutUnmounted(b handler.Batch, points []string, rsync bool) handler.Batch {
	if len(points) == 0 {
		return b
	}
	left := func(cs []handler.Change) (out []handler.Change) {
		for _, c := range cs {
			above := slices.ContainsFunc(points, func(m string) bool { return strings.HasPrefix(m, c.Path+"/") })
			switch {
			case slices.ContainsFunc(points, func(m string) bool { return within(c.Path, m) }):
				continue
			case c.Deleted && above && !rsync: // the handler might delete the whole subtree
				continue
			case c.Deleted && above: // force patterns, which honour exclusions; --files-from does not
				c.Deep = true
			}
			out = append(out, c)
		}
		return out
	}
	b.Changes = left(b.Changes)
	if b.Admitted != nil {
		b.Admitted = append([]handler.Change{}, left(b.Admitted)...)
	}
	if rsync {
		b.Exclude = slices.Clone(b.Exclude)
		for _, m := range points {
			b.Exclude = append(b.Exclude, handler.Pattern(m, ""))
		}
	}
	return b
}
