package disk

import (
	"context"
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/fail"
	"github.com/clsync/clsync/signature/inspect"
)

const oPath = unix.O_PATH

// parent opens the folder above p and notes its mtime, which our own apply is about to
// change. Call done after the change; it closes the folder.
func (r *run) parent(p signature.Path) (dir *os.File, base string, done func(), err error) {
	dir, base, err = r.t.root.OpenParent(p)
	if inspect.IsAbsent(err) {
		return nil, "", nil, fmt.Errorf("%w: %w", errNoParent, err)
	}
	if err != nil {
		return nil, "", nil, err
	}
	up, _ := p.Parent()
	over, err := r.touch(up, dir)
	if err != nil {
		dir.Close()
		return nil, "", nil, err
	}
	return dir, base, func() { over(); dir.Close() }, nil
}

func (r *run) checkVacant(it *item) error {
	pin, err := r.t.root.OpenBeneath(it.Path, oPath)
	if inspect.IsAbsent(err) {
		return nil
	}
	if err != nil {
		return err
	}
	pin.Close()
	return unexpected("something where nothing was")
}

func (r *run) create(ctx context.Context, it *item) error {
	parent, base, done, err := r.parent(it.Path)
	if err != nil {
		return err
	}
	defer done()
	if err := r.prepareLate(ctx, it, parent); err != nil {
		return err
	}
	failpoint("create", it.Path)
	fail.Point(fail.Create)
	err = r.put(ctx, it, parent, base, unix.RENAME_NOREPLACE)
	switch {
	case errors.Is(err, unix.EEXIST) && r.t.isAlias(parent, it.Path):
		return errAlias
	case errors.Is(err, unix.EEXIST):
		return unexpected("something where nothing was")
	case errors.Is(err, unix.ENOENT): // the folder has been removed since it was opened
		return fmt.Errorf("%w: %w", errNoParent, err)
	case err != nil:
		return err
	}
	fail.Point(fail.Created)
	it.slot, it.inStaging, it.out.Touched = slotEmpty, false, true
	return r.notePlacedAt(it, parent, base)
}

// notePlaced remembers the signature of an inode that was just put in place, and that a
// folder's time is still to be set.
func (r *run) notePlaced(it *item, m signature.Stat) {
	if it.Target.Type == signature.Folder {
		r.folders[it.Path] = it
	}
	if sameButCTime(m, it.ready) {
		r.known[inode{m.Dev, m.Ino}] = knownInode{m, it.Target.Bare(), it.exact}
	}
}

func (r *run) notePlacedAt(it *item, parent *os.File, base string) error {
	m, err := inspect.StatAt(parent, base)
	if inspect.IsAbsent(err) { // a user has renamed or removed it already
		err = nil
	}
	if err != nil {
		return err
	}
	r.notePlaced(it, m)
	return nil
}

// replace exchanges the prepared object with the one at the path. Types may differ; a
// folder must be empty.
func (r *run) replace(ctx context.Context, it *item) error {
	parent, base, done, err := r.parent(it.Path)
	if err != nil {
		return err
	}
	defer done()
	old, err := r.t.pinLive(parent, it.Path)
	if inspect.IsAbsent(err) {
		return unexpected("nothing")
	}
	if err != nil {
		return err
	}
	var before signature.Stat
	defer func() {
		old.Close()
		r.awaitUnhidden(it, before.Links)
	}()
	l, err := r.leaseUnused(old, it.Expect.Type)
	if err != nil {
		return leaseError(err)
	}
	defer func() { it.broken = r.endLease(ctx, it, l) }()
	if before, err = r.verify(ctx, old, it.Expect, it.Stat); err != nil {
		return err
	}
	if it.Expect.Type == signature.Folder {
		if err := r.checkEmpty(old, it.Path); err != nil {
			return err
		}
	}
	if err := r.prepareLate(ctx, it, parent); err != nil {
		return err
	}
	if it.ready.Ino == before.Ino && it.ready.Dev == before.Dev {
		// Already a link to it: a rename of two links of one inode does nothing.
		it.slot = slotEmpty
		return errors.Join(unlink(it.dir, it.name), r.notePlacedAt(it, parent, base))
	}
	failpoint("exchange", it.Path)
	fail.Point(fail.Exchange)
	err = r.put(ctx, it, parent, base, unix.RENAME_EXCHANGE)
	if errors.Is(err, unix.ENOENT) {
		return unexpected("nothing")
	}
	if err != nil {
		return err
	}
	it.slot, it.out.Touched = slotDisplaced, true
	failpoint("exchanged", it.Path)
	fail.Point(fail.Exchanged)
	if err := r.accept(ctx, it, parent, base, before); err != nil {
		return err
	}
	return r.notePlacedAt(it, parent, base)
}

// accept verifies the object that an exchange displaced. If it is not the expected one, a
// local user put it there meanwhile, and the exchange is undone.
func (r *run) accept(ctx context.Context, it *item, parent *os.File, base string, before signature.Stat) error {
	err := r.verifyDisplaced(ctx, it, before)
	if err == nil {
		return nil
	}
	return errors.Join(err, r.exchangeBack(ctx, it, parent, base))
}

// exchangeBack undoes an exchange, provided that the name still has our object. Otherwise
// the displaced object goes into the conflict store.
func (r *run) exchangeBack(ctx context.Context, it *item, parent *os.File, base string) error {
	// WINDOW: between the check of the name and the exchange back, somebody may change ours or
	// put yet another object there. We then displace that one and notice it: the second turn
	// returns it, and the older one is kept.
	for turn := range 2 {
		if turn == 0 && !r.isUntouched(it, parent, base) {
			break
		}
		failpoint("put back", it.Path)
		if err := r.t.move(it.dir, it.name, parent, base, unix.RENAME_EXCHANGE); err != nil {
			break
		}
		if r.isUntouched(it, it.dir, it.name) {
			it.slot = slotPrepared
			return nil
		}
	}
	return r.keepUnrecorded(ctx, it, "a local change came in between")
}

// isUntouched reports whether dir/name is the prepared object, which has been in the tree for a moment, and no user has
// written to it or is about to. The inode number alone proves nothing: ext4 gives it to the next new file at once.
func (r *run) isUntouched(it *item, dir *os.File, name string) bool {
	pin, err := pinAt(dir, name)
	if err != nil {
		return false
	}
	defer pin.Close()
	l, err := r.t.leaseIfFile(pin, it.Target.Type)
	if errors.Is(err, errBusy) {
		return false
	}
	defer l.release()
	m, err := inspect.Fstat(pin)
	if err != nil || it.Target.Type != signature.Folder {
		return err == nil && sameButCTime(m, it.ready)
	}
	names, err := list(pin) // on XFS an exchange changes a folder's mtime
	return err == nil && len(names) == 0 && m.Dev == it.ready.Dev && m.Ino == it.ready.Ino && m.Mode == it.ready.Mode
}

// remove moves the object at the path into the run's folder.
func (r *run) remove(ctx context.Context, it *item) error {
	if r.took[it.Path] {
		it.out.Touched = true
		return r.checkVacant(it)
	}
	parent, base, done, err := r.parent(it.Path)
	if errors.Is(err, errNoParent) {
		return nil
	}
	if err != nil {
		return err
	}
	defer done()
	old, err := r.t.pinLive(parent, it.Path)
	if inspect.IsAbsent(err) {
		return nil
	}
	if err != nil {
		return err
	}
	defer old.Close()
	l, err := r.leaseUnused(old, it.Expect.Type)
	if err != nil {
		return leaseError(err)
	}
	defer func() { it.broken = r.endLease(ctx, it, l) }()
	before, err := r.verify(ctx, old, it.Expect, it.Stat)
	if err != nil {
		return err
	}
	failpoint("remove", it.Path)
	fail.Point(fail.Remove)
	err = r.take(it, parent, base, parent)
	if errors.Is(err, unix.ENOENT) {
		return nil
	}
	if err != nil {
		return err
	}
	it.slot, it.out.Touched = slotDisplaced, true
	failpoint("removed", it.Path)
	fail.Point(fail.Removed)
	if err := r.t.checkParent(parent, it.Path); err != nil {
		return errors.Join(err, r.restore(ctx, it, parent, base))
	}
	if err := r.verifyDisplaced(ctx, it, before); err != nil {
		return errors.Join(err, r.restore(ctx, it, parent, base))
	}
	r.removed[it.Path] = it
	return nil
}

// restore returns an object that should not have been moved away. If its name was taken
// meanwhile, it goes into the conflict store.
func (r *run) restore(ctx context.Context, it *item, parent *os.File, base string) error {
	if r.t.move(it.dir, it.name, parent, base, unix.RENAME_NOREPLACE) == nil {
		it.slot = slotEmpty
		return nil
	}
	return r.keepUnrecorded(ctx, it, "a local change came in between")
}
