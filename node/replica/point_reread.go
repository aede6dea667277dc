package replica

import "github.com/clsync/clsync/signature"

// Before a unit is frozen, the files that the freeze would have to copy or read are inspected while it still runs.

func (pt *pointSet) reread(ev Reread) {
	for _, p := range ev.Among() {
		r := pt.get(p)
		if r.OnDisk.Type != signature.File || r.Stat.CTime < ev.Since || pt.ignored(r) {
			continue
		}
		r.Stat.Inspected = 0
		pt.write(r)
		pt.inspector.markDirtyNow(r.Path)
		pt.rereads[r.Path] = true
	}
}

func (pt *pointSet) readDeferred(ev ReadDeferred) {
	in := pt.inspector
	for p := range in.changing {
		if pt.inUnit(p, ev.Unit) && in.running[p] == 0 {
			in.markDirtyNow(p)
			pt.await(p)
		}
	}
	for p := range in.running {
		if pt.inUnit(p, ev.Unit) {
			pt.await(p)
		}
	}
}

func (pt *pointSet) await(p signature.Path) {
	if !pt.awaits(p) {
		pt.rereads[p] = false
	}
}

func (pt *pointSet) awaits(p signature.Path) bool {
	_, is := pt.rereads[p]
	return is
}

func (pt *pointSet) inspected(p signature.Path) { delete(pt.rereads, p) }

// Rereading reports whether a file of a unit still waits for an inspection that Reread or ReadDeferred asked for.
func (c *Core) Rereading(name string) bool {
	for p := range c.points.rereads {
		if c.inUnit(p, name) && (c.inspector.dirty.has(p) || c.inspector.running[p] > 0) {
			return true
		}
	}
	return false
}
