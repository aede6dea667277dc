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

// parent opens the folder above p and notes that our hand will move its time.
// done ends that and closes the folder.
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
	case errors.Is(err, unix.EEXIST):
		return unexpected("something where nothing was")
	case errors.Is(err, unix.ENOENT): // the folder has been removed since it was opened
		return fmt.Errorf("%w: %w", errNoParent, err)
	case err != nil:
		return err
	}
	fail.Point(fail.Created)
	it.holds, it.inStaging = holdsNothing, false
	return r.landedAt(it, parent, base)
}

// landed notes what is known of an inode that has just been put in place, and
// that a folder's time is still to be set.
func (r *run) landed(it *item, m signature.Stat) {
	if it.Target.Type == signature.Folder {
		r.folders[it.Path] = it
	}
	if alike(m, it.ready) {
		r.known[inode{m.Dev, m.Ino}] = facts{m, it.Target.Bare(), it.exact}
	}
}

func (r *run) landedAt(it *item, parent *os.File, base string) error {
	m, err := inspect.StatAt(parent, base)
	if inspect.IsAbsent(err) { // moved on by a user already
		err = nil
	}
	if err != nil {
		return err
	}
	r.landed(it, m)
	return nil
}

// replace exchanges what was made ready with what stands at the path. Types may
// differ; a folder must be empty.
func (r *run) replace(ctx context.Context, it *item) error {
	parent, base, done, err := r.parent(it.Path)
	if err != nil {
		return err
	}
	defer done()
	old, err := pinAt(parent, base)
	if inspect.IsAbsent(err) {
		return unexpected("nothing")
	}
	if err != nil {
		return err
	}
	defer old.Close()
	if err := checkUse(old); err != nil {
		return err
	}
	l, err := hold(old, it.Expect.Type)
	if err != nil {
		return leaseError(err)
	}
	defer func() { it.broken = r.letWrite(ctx, it, l) }()
	before, err := r.verify(ctx, old, it.Expect, it.Mark)
	if err != nil {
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
		it.holds = holdsNothing
		return errors.Join(unlink(it.dir, it.name), r.landedAt(it, parent, base))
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
	it.holds = holdsTheirs
	failpoint("exchanged", it.Path)
	fail.Point(fail.Exchanged)
	if err := r.accept(ctx, it, parent, base, before); err != nil {
		return err
	}
	return r.landedAt(it, parent, base)
}

// accept looks at what an exchange has displaced. If it is not what was there
// before, a local user has put it there meanwhile: it goes back.
func (r *run) accept(ctx context.Context, it *item, parent *os.File, base string, before signature.Stat) error {
	pin, err := pinAt(it.dir, it.name)
	if err != nil {
		return err
	}
	defer pin.Close()
	err = r.inspect(ctx, it, pin, before)
	if err == nil {
		return nil
	}
	return errors.Join(err, r.putBack(ctx, it, parent, base))
}

// putBack exchanges back what should not have been displaced. It does so only
// while the name still has what we put there; else what was displaced goes into
// the conflict store.
func (r *run) putBack(ctx context.Context, it *item, parent *os.File, base string) error {
	// WINDOW: between the check of the name and the exchange back, somebody may put
	// yet another object there. It is then displaced itself, and found to be so: the
	// second turn puts it back, and the older one is kept.
	for turn := range 2 {
		m, err := inspect.StatAt(parent, base)
		if err != nil || turn == 0 && m.Ino != it.ready.Ino {
			break
		}
		failpoint("put back", it.Path)
		if err := rename(it.dir, it.name, parent, base, unix.RENAME_EXCHANGE); err != nil {
			break
		}
		if m, err = inspect.StatAt(it.dir, it.name); err == nil && m.Ino == it.ready.Ino && m.Dev == it.ready.Dev {
			it.holds = holdsOurs
			return nil
		}
	}
	return r.keepTheirs(ctx, it, "a local change came in between")
}

// remove moves what stands at the path into the run's folder.
func (r *run) remove(ctx context.Context, it *item) error {
	if r.took[it.Path] {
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
	old, err := pinAt(parent, base)
	if inspect.IsAbsent(err) {
		return nil
	}
	if err != nil {
		return err
	}
	defer old.Close()
	if err := checkUse(old); err != nil {
		return err
	}
	l, err := hold(old, it.Expect.Type)
	if err != nil {
		return leaseError(err)
	}
	defer func() { it.broken = r.letWrite(ctx, it, l) }()
	before, err := r.verify(ctx, old, it.Expect, it.Mark)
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
	it.holds = holdsTheirs
	failpoint("removed", it.Path)
	fail.Point(fail.Removed)
	pin, err := pinAt(it.dir, it.name)
	if err != nil {
		return err
	}
	defer pin.Close()
	if err := r.inspect(ctx, it, pin, before); err != nil {
		return errors.Join(err, r.restore(ctx, it, parent, base))
	}
	r.removed[it.Path] = it
	return nil
}

// restore puts back what should not have been moved away, unless the name has
// been taken meanwhile: then it is kept.
func (r *run) restore(ctx context.Context, it *item, parent *os.File, base string) error {
	if rename(it.dir, it.name, parent, base, unix.RENAME_NOREPLACE) == nil {
		it.holds = holdsNothing
		return nil
	}
	return r.keepTheirs(ctx, it, "a local change came in between")
}
