package replica

import (
	"slices"

	"github.com/clsync/clsync/signature"
)

// chown -R changes files many times faster than they are recorded, and each path takes some 300 bytes until then. So
// beside a large backlog, the bulk of further events becomes scans of their folders. A scan pauses until the backlog has shrunk.

const (
	defaultBacklog = 1 << 16
	smallShare     = defaultBacklog / longBacklog // fewer paths of one Hinted than the backlog divided by this are no bulk
)

// shed asks for scans instead of the bulk of a flat Hinted, and returns the rest.
func (in *inspector) shed(ev Hinted) Hinted {
	if ev.Deep || !ev.Now || in.Backlog() <= in.cfg.Backlog || len(ev.Paths) <= in.cfg.Backlog/smallShare {
		return ev
	}
	// A scan would find the two names of a rename far apart.
	keep := setOf(slices.Concat(ev.Moved, bystanders(ascenderOf(slices.Clone(ev.Paths)))))
	for _, p := range ev.Paths {
		if parent, ok := p.Parent(); keep[p] || !ok || !in.scanWouldFind(p) {
			keep[p] = true
		} else {
			in.scan(parent)
		}
	}
	kept := func(paths []signature.Path) []signature.Path {
		return slices.DeleteFunc(slices.Clone(paths), func(p signature.Path) bool { return !keep[p] })
	}
	ev.Paths, ev.Unlinked = kept(ev.Paths), kept(ev.Unlinked)
	return ev
}

// scanWouldFind reports whether a scan can stand for an event of p. It compares with the index, which a result
// that is under way may change afterwards. A path that waits already keeps its hint true, at no cost.
func (in *inspector) scanWouldFind(p signature.Path) bool {
	_, hinted := in.hints[p]
	return !hinted && !in.dirty.has(p) && !in.unsettled(p) && in.running[p] == 0 && !in.applier.reserved(p)
}
