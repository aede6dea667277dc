package disk

import (
	"context"
	"errors"
	"os"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/fail"
	"github.com/clsync/clsync/signature/inspect"
)

// amend sets the metadata of the path in place. It keeps the inode, because a program may
// have the file open and be writing to it.
func (r *run) amend(ctx context.Context, it *item) error {
	pin, err := r.t.root.OpenBeneath(it.Path, oPath)
	if inspect.IsAbsent(err) {
		return unexpected("nothing")
	}
	if err != nil {
		return err
	}
	defer pin.Close()
	now, err := inspect.Fstat(pin)
	if err != nil {
		return err
	}
	if k, ok := r.known[inode{now.Dev, now.Ino}]; ok && k.stat.Same(now) && k.sig == it.Target.Bare() {
		return nil // another name of the same inode was amended before
	}
	// A file that is open for writing, such as a log, is amended too. But only a lease
	// proves that nothing was written between verifying the file and setting its time.
	l, err := r.t.leaseIfFile(pin, it.Expect.Type)
	if err != nil && !errors.Is(err, errBusy) {
		return leaseError(err)
	}
	defer l.release()
	before, err := r.verify(ctx, pin, it.Expect, it.Stat)
	if err != nil {
		return err
	}
	if before.Links > 1 && it.Expect.Type != signature.Folder && (inode{before.Dev, before.Ino} != inode{it.Stat.Dev, it.Stat.Ino}) {
		// Somebody has linked another file here since. Its other names would change with
		// it, and inspections would take that for a user's change.
		return unexpected("another file, which has other names")
	}
	if err := r.t.checkAt(pin, it.Path); err != nil {
		return err
	}
	failpoint("amend", it.Path)
	fail.Point(fail.Amend)
	d, err := setMetadata(r.t.root, pin, it.Target.Metadata)
	it.out.XattrsDropped = d.dropped
	if err != nil {
		return errors.Join(err, r.unamend(pin, it, before))
	}
	it.out.Touched = true
	fail.Point(fail.Amended)
	switch it.Expect.Type {
	case signature.Folder:
		r.folders[it.Path] = it // syncFolders will sync it
		return nil
	case signature.File:
		if l != nil && l.unbroken() {
			if now, err = inspect.Fstat(pin); err != nil {
				return err
			}
			r.known[inode{now.Dev, now.Ino}] = knownInode{stat: now, sig: it.Target.Bare()}
		} else {
			delete(r.known, inode{now.Dev, now.Ino})
		}
	default:
		r.resync = true
		return nil
	}
	return r.syncLater(it, pin)
}

// unamend restores the old metadata after only a part of the new could be set. An
// inspection would take the mixture for a user's change.
func (r *run) unamend(pin *os.File, it *item, before signature.Stat) error {
	if now, err := inspect.Fstat(pin); err == nil && now.Same(before) {
		return nil
	}
	_, err := setMetadata(r.t.root, pin, it.Expect.Metadata)
	it.out.Touched = err != nil
	return err
}
