package scan

import (
	"context"
	"slices"

	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/inspect"
)

// A new or removed hard link changes the ctime under all names of its file. Backups that link each generation to the
// last would then be read once for each generation. So a file is read under one name, and the others take that hash.

// linkedFrom is the size from which that costs less than reading.
const linkedFrom = 64 << 10

// mayShareHash reports whether a file with that fresh stat needs a hash, and may take that of another of its names.
func mayShareHash(task replica.InspectTask, fresh signature.Stat) bool {
	if fresh.Links < 2 || fresh.Size < linkedFrom || signature.TypeOf(fresh.Mode) != signature.File {
		return false
	}
	// The core clears Inspected where the file itself must be read again, as after a power cut.
	return !fresh.Same(task.Stat) || !task.Stat.Settled() && task.Stat.Inspected != 0
}

// linkHashes has the hashes of files with several names, by the settled stats with which they were read.
type linkHashes map[signature.Stat]signature.Hash

// note takes the hash of an inspection, if other names can use it.
func (l linkHashes) note(found signature.Inspection) {
	if l != nil && found.Sig.Type == signature.File && found.Stat.Links > 1 && found.Stat.Settled() {
		l[found.Stat.State()] = found.Sig.Hash
	}
}

// has reports whether the hash for a stat is known.
func (l linkHashes) has(m signature.Stat) bool { return l[m.State()] != signature.Hash{} }

// inspect inspects a file without reading it. l must have its stat.
func (l linkHashes) inspect(ctx context.Context, r *inspect.Root, p signature.Path, m signature.Stat) signature.Inspection {
	found := r.InspectKnowing(ctx, p, func(signature.Stat) inspect.Known { return inspect.Known{Hash: l[m.State()]} })
	if found.Err == nil && !found.Stat.Same(m) {
		return signature.Inspection{Path: p, Err: inspect.ErrChanging}
	}
	return found
}

// lookupsAtOnce keeps each call of the loop short.
const lookupsAtOnce = 256

// lookUp adds the hashes that the index has for these stats.
func (sc *Scanner) lookUp(ctx context.Context, l linkHashes, stats []signature.Stat) {
	for some := range slices.Chunk(stats, lookupsAtOnce) {
		hashes := make([]signature.Hash, len(some))
		if sc.tree.Call(ctx, func() {
			for i, m := range some {
				hashes[i] = sc.tree.Core().FileByStat(m).OnDisk.Hash
			}
		}) != nil {
			return
		}
		for i, h := range hashes {
			if h != (signature.Hash{}) {
				l[some[i].State()] = h
			}
		}
	}
}
