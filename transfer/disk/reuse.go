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

// prepareLate prepares an object that depends on earlier items: a link to a name that was
// just put in place, or a content whose old path this run deletes or replaces. It is the last
// step that can take long, so it ends with a check that parent is still in its place.
func (r *run) prepareLate(ctx context.Context, it *item, parent *os.File) error {
	var err error
	switch {
	case it.Content.LinkTo != "":
		err = r.link(ctx, it, parent)
	case it.Content.MoveFrom != "":
		err = r.moveLive(ctx, it, parent)
	case it.from != nil:
		err = r.takeOver(ctx, it, parent)
	case it.step == stepCreate: // parent has only just been opened
		return nil
	}
	if errors.Is(err, ErrUnexpected) || inspect.IsAbsent(err) { // of the source, not of the path
		err = fmt.Errorf("%w: %s: %v", ErrSource, it.Content.source().Quote(), err)
	}
	if err != nil || it.taken { // moveLive has checked while it could still return the file
		return err
	}
	return r.t.checkParent(parent, it.Path)
}

func (c Content) source() signature.Path { return c.LinkTo + c.MoveFrom + c.CopyFrom }

// link makes a hard link to a live name. That name must match the target, except for
// metadata that the disk does not keep.
func (r *run) link(ctx context.Context, it *item, parent *os.File) error {
	if it.Target.Type == signature.Folder {
		return fmt.Errorf("%w: no folder is linked", ErrSource)
	}
	pin, err := r.t.root.OpenBeneath(it.Content.LinkTo, oPath)
	if err != nil {
		return err
	}
	defer pin.Close()
	expect, stat := it.Content.Sig.Bare(), it.Content.Stat
	kept := signature.Inspection{Sig: expect, Dropped: r.t.root.Dropped()}.Stored(it.Target.Bare())
	kept.Metadata = kept.Keeping(expect.Xattrs)
	kept.MTime = expect.MTime
	if kept != expect {
		expect, stat = it.Target, signature.Stat{}
	}
	if expect.Xattrs != it.Target.Xattrs {
		it.out.XattrsDropped = signature.ErrXattrsDropped
	}
	if _, err := r.verify(ctx, pin, expect, stat); err != nil {
		return err
	}
	// By descriptor: the inode verified is the one linked, whatever its name has now.
	link := func() error {
		err := unix.Linkat(unix.AT_FDCWD, inspect.ProcPath(pin), int(it.dir.Fd()), it.name, unix.AT_SYMLINK_FOLLOW)
		if err != nil {
			return &os.LinkError{Op: "link", Old: it.Content.LinkTo.Quote(), New: it.name, Err: err}
		}
		return nil
	}
	if err = link(); errors.Is(err, unix.EXDEV) {
		up, _ := it.Path.Parent()
		s, serr := r.besideDir(up, parent)
		if serr != nil {
			return serr
		}
		it.dir = s.dir
		if err = link(); errors.Is(err, unix.EXDEV) {
			err = errLinkAcross
		}
	}
	if err != nil {
		return err
	}
	fail.Point(fail.Link)
	it.slot = slotPrepared
	it.ready, err = inspect.Fstat(pin)
	return err
}

// moveLive reuses a live file that this run will delete or has deleted.
func (r *run) moveLive(ctx context.Context, it *item, to *os.File) error {
	c := it.Content
	if c.Sig.Hash != it.Target.Hash || c.Sig.Size != it.Target.Size {
		return unexpected("another content")
	}
	if gone := r.removed[c.MoveFrom]; gone != nil && gone.slot == slotDisplaced {
		return r.moveDisplaced(ctx, it, gone, to)
	}
	parent, base, done, err := r.parent(c.MoveFrom)
	if err != nil {
		return err
	}
	defer done()
	pin, err := r.t.pinLive(parent, c.MoveFrom)
	if err != nil {
		return err
	}
	defer pin.Close()
	l, err := r.leaseUnused(pin, c.Sig.Type)
	used := errors.Is(err, errInUse)
	if used {
		l, err = r.t.leaseIfFile(pin, c.Sig.Type)
	}
	if err != nil {
		return leaseError(err)
	}
	defer l.release()
	before, err := r.verify(ctx, pin, c.Sig, c.Stat)
	if err != nil {
		return err
	}
	if before.Links > 1 || used { // its other names must not change
		return r.copyPin(ctx, it, pin)
	}
	failpoint("move", c.MoveFrom)
	fail.Point(fail.Move)
	err = r.take(it, parent, base, to)
	if errors.Is(err, unix.EXDEV) { // from one subvolume to another
		return r.copyPin(ctx, it, pin)
	}
	if err != nil {
		return err
	}
	fail.Point(fail.Moved)
	it.slot, it.taken = slotPrepared, true
	now, err := inspect.StatAt(it.dir, it.name)
	if err != nil {
		return err
	}
	if !sameButCTime(now, before) {
		err = unexpected("another file")
	}
	if err := errors.Join(err, r.t.checkParent(parent, c.MoveFrom), r.t.checkParent(to, it.Path)); err != nil {
		it.slot, it.taken = slotDisplaced, false
		return errors.Join(err, r.restore(ctx, it, parent, base))
	}
	r.took[c.MoveFrom] = true
	return r.finishPrepared(it, pin, before.Same(c.Stat))
}

// handOn finds the large files that need not be copied, because an earlier item displaces them. So a row of
// rotated logs is only renamed.
func handOn(items []*item) {
	displacing := map[signature.Path]*item{}
	for _, it := range items {
		if from := displacing[it.Content.CopyFrom]; from != nil && from.Expect.SameContent(it.Target) {
			it.from = from
			delete(displacing, from.Path)
		}
		if it.step == stepReplace && it.Expect.Size >= LeastBasis && it.Keep == "" && it.Stat.Links == 1 {
			displacing[it.Path] = it
		}
	}
}

// takeOver reuses the file that it.from has displaced. If that has failed, the file is still at its path.
func (r *run) takeOver(ctx context.Context, it *item, to *os.File) error {
	if it.from.slot == slotDisplaced {
		return r.moveDisplaced(ctx, it, it.from, to)
	}
	pin, err := r.t.root.OpenBeneath(it.from.Path, oPath)
	if err != nil {
		return err
	}
	defer pin.Close()
	return r.copyPin(ctx, it, pin)
}

// moveDisplaced reuses a file that an earlier item of this run deleted or replaced.
func (r *run) moveDisplaced(ctx context.Context, it, gone *item, to *os.File) error {
	pin, err := pinAt(gone.dir, gone.name)
	if err != nil {
		return err
	}
	defer pin.Close()
	l, err := r.t.leaseIfFile(pin, signature.File)
	if err != nil {
		return err
	}
	defer l.release()
	now, err := r.verify(ctx, pin, gone.Expect, signature.Stat{})
	if err != nil {
		return err
	}
	if now.Links > 1 || gone.Keep != "" || gone.broken {
		return r.copyPin(ctx, it, pin)
	}
	err = r.take(it, gone.dir, gone.name, to)
	if errors.Is(err, unix.EXDEV) {
		return r.copyPin(ctx, it, pin)
	}
	if err != nil {
		return err
	}
	// If this item fails, the file is simply deleted, as the earlier item wanted.
	it.slot, gone.slot = slotPrepared, slotEmpty
	return r.finishPrepared(it, pin, false)
}

func (r *run) copyPin(ctx context.Context, it *item, pin *os.File) error {
	src, err := inspect.Reopen(pin, unix.O_RDONLY)
	if err != nil {
		return err
	}
	defer src.Close()
	it.slot = slotPrepared
	if err := r.t.copyVerified(ctx, src, it.dir, it.name, it.Target); err != nil {
		return err
	}
	made, err := pinAt(it.dir, it.name)
	if err != nil {
		return err
	}
	defer made.Close()
	if err := r.finishPrepared(it, made, false); err != nil || !r.whole {
		return err
	}
	return syncPin(made) // the file system was synced before this copy was made
}

// finishPrepared gives an object of prepareLate its metadata, and syncs it. One that is still as it was recorded
// was synced then.
func (r *run) finishPrepared(it *item, pin *os.File, recorded bool) error {
	d, err := setMetadata(r.t.root, pin, it.Target.Metadata)
	if err != nil {
		return err
	}
	if it.markReady(d); r.whole || recorded && !d.changed {
		return nil
	}
	return syncPin(pin)
}

// giveBack undoes moveLive.
func (r *run) giveBack(ctx context.Context, it *item) error {
	it.slot = slotDisplaced
	pin, err := pinAt(it.dir, it.name)
	if err != nil {
		return err
	}
	defer pin.Close()
	if _, err := setMetadata(r.t.root, pin, it.Content.Sig.Metadata); err != nil {
		return errors.Join(err, r.keepUnrecorded(ctx, it, "could not be given back"))
	}
	parent, base, done, err := r.parent(it.Content.MoveFrom)
	if err != nil {
		return errors.Join(err, r.keepUnrecorded(ctx, it, "could not be given back"))
	}
	defer done()
	delete(r.took, it.Content.MoveFrom)
	return r.restore(ctx, it, parent, base)
}
