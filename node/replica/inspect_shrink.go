package replica

import (
	"maps"
	"slices"
)

// shrinkFrom is the backlog after which memory is given back.
const shrinkFrom = 1 << 14

// shrink gives back the memory of a large backlog once most of it is gone. A map keeps the room of all the
// entries that it ever had, so one chmod -R would cost some 200 bytes for each path until the daemon ends.
func (in *inspector) shrink() {
	n := in.dirty.len() + len(in.vanished) + in.scans.len() + len(in.renames.held)
	if in.peak = max(in.peak, n); in.peak < shrinkFrom || n > in.peak/64 {
		return
	}
	in.peak = n
	in.dirty.at, in.dirty.rest = copied(in.dirty.at), slices.Clone(in.dirty.rest)
	in.hints, in.otherNames, in.replaced = copied(in.hints), copied(in.otherNames), copied(in.replaced)
	in.vanished, in.vanishedFolders = copied(in.vanished), copied(in.vanishedFolders)
	in.scans.has, in.renames.held = copied(in.scans.has), copied(in.renames.held)
	in.listed, in.scans.unlisted = copied(in.listed), copied(in.scans.unlisted)
}

// copied returns a map that is no larger than its entries need. maps.Clone would keep the room.
func copied[K comparable, V any](m map[K]V) map[K]V { return maps.Collect(maps.All(m)) }
