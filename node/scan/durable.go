package scan

import (
	"errors"
	"fmt"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/node/root"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/inspect"
)

// syncfsFrom is the number of fsyncs from which one syncfs costs less.
const syncfsFrom = 65

// makeDurable makes what looks have found durable, before a version is made of it. The
// index is; were the disk behind it after a power cut, what a user's program had
// not synced would be taken for a change: a file of no bytes, or none at all, would
// replace the one that peers have meanwhile, and a block that was lost without a
// trace in the stat mark would stay another one for ever. What cannot be made durable
// is not looked at, so to speak: it is tried again.
func (sc *Scanner) makeDurable(r *inspect.Root, results []replica.InspectResult) {
	h := syncSet{root: r, files: map[signature.Path][]int{}, folders: map[signature.Path][]int{}}
	for i, s := range results {
		h.add(i, s)
	}
	switch {
	case len(h.files)+len(h.folders) == 0:
	case h.whole || len(h.files)+len(h.folders) >= syncfsFrom:
		if err := root.SyncFS(r); err != nil {
			for i := range results {
				if changed(results[i]) {
					h.fail(results, i, err)
				}
			}
		}
	default:
		for p, of := range h.files {
			h.sync(results, p, of)
		}
		for p, of := range h.folders {
			h.sync(results, p, of)
		}
	}
}

// A syncSet collects what is to be synced, and for which looks.
type syncSet struct {
	root           *inspect.Root
	files, folders map[signature.Path][]int
	whole          bool // something changed that has no descriptor to sync
}

// changed tells whether a look found what the index does not have.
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
	case signature.File:
		h.files[p] = append(h.files[p], i)
	case signature.Folder:
		h.folders[p] = append(h.folders[p], i)
	case signature.Absent:
		renamed = was.Exists()
	default: // goes with the folder it is in
		h.whole = h.whole || !renamed
	}
	if renamed {
		parent, _ := p.Parent()
		h.folders[parent] = append(h.folders[parent], i)
	}
}

func (h *syncSet) sync(results []replica.InspectResult, p signature.Path, of []int) {
	err := syncPath(h.root, p)
	if err == nil || inspect.IsAbsent(err) || errors.Is(err, inspect.ErrKind) {
		return // or it has changed since, and the next look will show it
	}
	for _, i := range of {
		h.fail(results, i, err)
	}
}

func (h *syncSet) fail(results []replica.InspectResult, i int, err error) {
	results[i].Found.Err = fmt.Errorf("make it durable: %w", err)
}

func syncPath(r *inspect.Root, p signature.Path) error {
	if p == "" {
		return r.Handle().Sync()
	}
	pin, err := r.OpenBeneath(p, unix.O_PATH)
	if err != nil {
		return err
	}
	defer pin.Close()
	f, err := inspect.Reopen(pin, unix.O_RDONLY)
	if err != nil {
		return err
	}
	defer f.Close()
	return f.Sync()
}
