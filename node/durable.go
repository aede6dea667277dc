package node

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/google/renameio/v2"
	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/inspect"
)

// wholeFrom is the number of fsyncs from which one syncfs costs less.
const wholeFrom = 65

// harden makes what looks have found durable, before a version is made of it. The
// index is; were the disk behind it after a power cut, what a user's program had
// not synced would be taken for a change: a file of no bytes, or none at all, would
// replace the one that peers have meanwhile, and a block that was lost without a
// trace in the stat mark would stay another one for ever. What cannot be made durable
// is not looked at, so to speak: it is tried again.
func (t *tree) harden(r *inspect.Root, seen []replica.InspectResult) {
	h := hardening{root: r, files: map[signature.Path][]int{}, folders: map[signature.Path][]int{}}
	for i, s := range seen {
		h.add(i, s)
	}
	switch {
	case len(h.files)+len(h.folders) == 0:
	case h.whole || len(h.files)+len(h.folders) >= wholeFrom:
		if err := syncRoot(r); err != nil {
			for i := range seen {
				if changed(seen[i]) {
					h.fail(seen, i, err)
				}
			}
		}
	default:
		for p, of := range h.files {
			h.sync(seen, p, of)
		}
		for p, of := range h.folders {
			h.sync(seen, p, of)
		}
	}
}

// A hardening collects what is to be synced, and for which looks.
type hardening struct {
	root           *inspect.Root
	files, folders map[signature.Path][]int
	whole          bool // something changed that has no descriptor to sync
}

// changed tells whether a look found what the index does not have.
func changed(s replica.InspectResult) bool {
	l := s.Found
	return l.Err == nil && s.Later == 0 && !l.Unchanged && !(l.Sig == s.Task.OnDisk && l.Stat.Same(s.Task.Stat))
}

func (h *hardening) add(i int, s replica.InspectResult) {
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

func (h *hardening) sync(seen []replica.InspectResult, p signature.Path, of []int) {
	err := syncPath(h.root, p)
	if err == nil || inspect.IsAbsent(err) || errors.Is(err, inspect.ErrKind) {
		return // or it has changed since, and the next look will show it
	}
	for _, i := range of {
		h.fail(seen, i, err)
	}
}

func (h *hardening) fail(seen []replica.InspectResult, i int, err error) {
	seen[i].Found.Err = fmt.Errorf("make it durable: %w", err)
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

func syncRoot(r *inspect.Root) error {
	if err := unix.Syncfs(int(r.Handle().Fd())); err != nil {
		return &os.PathError{Op: "sync file system of", Path: signature.Quote(r.Dir()), Err: err}
	}
	return nil
}

// syncDisk syncs the file system of the tree.
func (t *tree) syncDisk(ctx context.Context) (err error) {
	if !t.root.with(ctx, func(r *inspect.Root) { err = syncRoot(r) }) {
		return context.Cause(ctx)
	}
	return err
}

// writeDurably replaces a file of the state folder, so that a power cut leaves the new one.
func writeDurably(path string, b []byte) error {
	if err := renameio.WriteFile(path, b, 0o600, renameio.WithTempDir(filepath.Dir(path))); err != nil {
		return err
	}
	dir, err := os.Open(filepath.Dir(path))
	if err != nil {
		return err
	}
	return errors.Join(dir.Sync(), dir.Close())
}
