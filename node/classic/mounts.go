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

// A mountings knows what is mounted beneath the watched folder, and what was. The
// mount point of what was unmounted looks like an emptied folder: its copy stays.
type mountings struct {
	root    string
	mounted map[string]bool // relative paths
	missing map[string]bool // were mounted, and are not
}

// survey reads what is mounted, and returns what is missing since the last time.
func (m *mountings) survey() (lost []string, err error) {
	now, err := monitor.MountsBeneath(m.root)
	if err != nil {
		return nil, err
	}
	before := m.mounted
	m.mounted = map[string]bool{}
	for _, p := range now {
		m.mounted[p] = true
		delete(m.missing, p)
	}
	for p := range before {
		if !m.mounted[p] {
			if m.missing == nil {
				m.missing = map[string]bool{}
			}
			m.missing[p] = true
			lost = append(lost, p)
		}
	}
	slices.Sort(lost)
	return lost, nil
}

// lacks tells whether p lies at or beneath the mount point of what is missing.
func (m *mountings) lacks(p string) bool {
	if len(m.missing) == 0 {
		return false
	}
	for ; p != ""; p, _ = split(p) {
		if m.missing[p] {
			return true
		}
	}
	return false
}

// hold opens what is mounted: what is open cannot be unmounted.
func (m *mountings) hold() (held folders) {
	for p := range m.mounted {
		abs := filepath.Join(m.root, p)
		if fi, err := os.Lstat(abs); err != nil || !fi.IsDir() { // of a device nobody knows what opening it does
			continue
		}
		if f, err := os.Open(abs); err == nil { // the handler cannot read it either
			held = append(held, f)
		}
	}
	return held
}

// folders are open ones.
type folders []io.Closer

// Close closes them. They were only read from.
func (fs folders) Close() error {
	for _, f := range fs {
		f.Close()
	}
	return nil
}

// spare leaves what is missing out of a batch: it is neither copied nor deleted.
func spare(b handler.Batch, missing []string, rsync bool) handler.Batch {
	if len(missing) == 0 {
		return b
	}
	left := func(cs []handler.Change) (out []handler.Change) {
		for _, c := range cs {
			above := slices.ContainsFunc(missing, func(m string) bool { return strings.HasPrefix(m, c.Path+"/") })
			switch {
			case slices.ContainsFunc(missing, func(m string) bool { return within(c.Path, m) }):
				continue
			case c.Gone && above && !rsync: // a handler may take that for all that was in it
				continue
			case c.Gone && above: // patterns leave out what is excluded; a path does not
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
		for _, m := range missing {
			b.Exclude = append(b.Exclude, handler.Pattern(m, ""))
		}
	}
	return b
}
