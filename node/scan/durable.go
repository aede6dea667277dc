package scan

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/node/root"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/inspect"
	"github.com/clsync/clsync/transfer/disk"
)

// syncfsFrom is the number of fsyncs from which one syncfs costs less.
const syncfsFrom = 65

// makeDurable syncs the changes that inspections found, before the core records them. If the sync
// fails, the result becomes an error and the path is inspected again later.
//
// The index is durable, so the disk must not be behind it after a power cut. Otherwise data that a
// program had not synced would look like a change: an empty or absent file would replace the good one
// on the peers. A lost block that does not show in the stat would differ for ever.
func (sc *Scanner) makeDurable(r *inspect.Root, results []replica.InspectResult) {
	h := syncSet{paths: map[signature.Path][]int{}}
	for i, s := range results {
		h.add(i, s)
	}
	switch {
	case len(h.paths) == 0:
	case h.whole || len(h.paths) >= syncfsFrom:
		if err := root.SyncFS(r); err != nil {
			for i := range results {
				if changed(results[i]) {
					h.fail(results, i, err)
				}
			}
		}
	default:
		paths := slices.Collect(maps.Keys(h.paths))
		for i, err := range disk.Overlap(paths, r.Sync) {
			h.synced(results, paths[i], err)
		}
	}
}

// A syncSet collects the paths to sync, each with the indexes of the results that depend on it.
type syncSet struct {
	paths map[signature.Path][]int
	whole bool // something changed that has no descriptor to sync
}

// changed reports whether an inspection differs from the index.
func changed(s replica.InspectResult) bool {
	found := s.Found
	return found.Err == nil && s.Later == 0 && !found.Unchanged && !(found.Sig == s.Task.OnDisk && found.Stat.Same(s.Task.Stat))
}

func (h *syncSet) add(i int, s replica.InspectResult) {
	if !changed(s) {
		return
	}
	p, was, is := s.Task.Path, s.Task.OnDisk, s.Found.Sig
	renamed := was.Type != is.Type || s.Task.Stat.Ino != s.Found.Stat.Ino || s.Task.Stat.Dev != s.Found.Stat.Dev
	switch is.Type {
	case signature.File, signature.Folder:
		h.paths[p] = append(h.paths[p], i)
	case signature.Absent:
		renamed = was.Exists()
	default: // a new name is synced with its folder
		h.whole = h.whole || !renamed
	}
	if renamed {
		parent, _ := p.Parent()
		h.paths[parent] = append(h.paths[parent], i)
	}
}

func (h *syncSet) synced(results []replica.InspectResult, p signature.Path, err error) {
	if err == nil || inspect.IsAbsent(err) || errors.Is(err, inspect.ErrKind) {
		return // synced, or changed again, which the next inspection finds
	}
	for _, i := range h.paths[p] {
		h.fail(results, i, err)
	}
}

func (h *syncSet) fail(results []replica.InspectResult, i int, err error) {
	if isLeased(err) {
		results[i].Found, results[i].Later = signature.Inspection{Path: results[i].Task.Path}, busyRetry
		return
	}
	results[i].Found.Err = fmt.Errorf("make it durable: %w", err)
}
