package replica

import (
	"slices"

	"github.com/clsync/clsync/signature"
)

// A path that is too long never gets a record, so it would stay in memory for as long as it exists. It takes some 20 KB there,
// and anybody can make millions. A few are enough to report it and to fail a handover. When those are gone, a scan finds the next.

// maxTooLong is how many are followed in each unit, and how many outside units.
const maxTooLong = 16

type tooLongPaths struct {
	followed []signature.Path
	dropped  bool // there were more
}

// limitTooLong returns a hint without the paths that are too long and not followed.
func (in *inspector) limitTooLong(ev Hinted) Hinted {
	if !slices.ContainsFunc(ev.Paths, signature.Path.IsTooLong) {
		return ev
	}
	dropped := map[signature.Path]bool{}
	for _, p := range ev.Paths {
		if p.IsTooLong() && !in.followTooLong(p) {
			dropped[p] = true
		}
	}
	rest := func(paths []signature.Path) []signature.Path {
		return slices.DeleteFunc(slices.Clone(paths), func(p signature.Path) bool { return dropped[p] })
	}
	ev.Paths, ev.Unlinked, ev.Moved = rest(ev.Paths), rest(ev.Unlinked), rest(ev.Moved)
	ev.Renamed = slices.DeleteFunc(slices.Clone(ev.Renamed), func(m Renamed) bool { return dropped[m.From] || dropped[m.To] })
	return ev
}

// followTooLong reports whether there is room for p.
func (in *inspector) followTooLong(p signature.Path) bool {
	if in.skipsInspection(signature.Record{Path: p}) { // it must not count as dropped, or scans would never end
		return false
	}
	var dir signature.Path
	if name, ok := in.cfg.Unit(p); ok {
		dir = unitFolder(name)
	}
	l := in.tooLong[dir]
	known, room := slices.Contains(l.followed, p), len(l.followed) < maxTooLong
	if !known && room {
		l.followed = append(l.followed, p)
	}
	l.dropped = l.dropped || !known && !room
	in.tooLong[dir] = l
	return known || room
}

// reviewTooLong forgets the followed paths that are gone or ignored. One that is still there waits for its next inspection.
func (in *inspector) reviewTooLong() {
	var again []signature.Path
	for dir, l := range in.tooLong {
		l.followed = slices.DeleteFunc(l.followed, func(p signature.Path) bool { return !in.dirty.has(p) && in.running[p] == 0 })
		if in.tooLong[dir] = l; len(l.followed) == 0 {
			if delete(in.tooLong, dir); l.dropped {
				again = append(again, dir)
			}
		}
	}
	slices.Sort(again) // the simulator needs one order
	for _, dir := range again {
		in.scan(dir)
	}
}
