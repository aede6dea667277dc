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

// prepareLate makes ready what depends on what this run has done before: links to
// names just put in place, and contents whose own delete is in the run.
func (r *run) prepareLate(ctx context.Context, it *item, parent *os.File) error {
	var err error
	switch {
	case it.Content.LinkTo != "":
		err = r.link(ctx, it, parent)
	case it.Content.MoveFrom != "":
		err = r.moveLive(ctx, it, parent)
	default:
		return nil
	}
	if errors.Is(err, ErrUnexpected) || inspect.IsAbsent(err) { // of the source, not of the path
		err = fmt.Errorf("%w: %s: %v", ErrSource, it.Content.source().Quote(), err)
	}
	return err
}

func (c Content) source() signature.Path { return c.LinkTo + c.MoveFrom }

// link makes another link to a live name that shows the target, as far as the disk keeps
// its times and attributes.
func (r *run) link(ctx context.Context, it *item, parent *os.File) error {
	if it.Target.Type == signature.Folder {
		return fmt.Errorf("%w: no folder is linked", ErrSource)
	}
	pin, err := r.t.root.OpenBeneath(it.Content.LinkTo, oPath)
	if err != nil {
		return err
	}
	defer pin.Close()
	expect, mark := it.Content.Sig.Bare(), it.Content.Mark
	kept := it.Target.Bare()
	kept.Metadata = kept.Keeping(expect.Xattrs)
	kept.MTime = expect.MTime
	if kept != expect {
		expect, mark = it.Target, signature.Stat{}
	}
	if expect.Xattrs != it.Target.Xattrs {
		it.out.Unkept = signature.ErrXattrsDropped
	}
	if _, err := r.verify(ctx, pin, expect, mark); err != nil {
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
		s, serr := r.side(up, parent)
		if serr != nil {
			return serr
		}
		it.dir = s.dir
		if err = link(); errors.Is(err, unix.EXDEV) {
			err = errApart
		}
	}
	if err != nil {
		return err
	}
	fail.Point(fail.Link)
	it.holds = holdsOurs
	it.ready, err = inspect.Fstat(pin)
	return err
}

// moveLive takes a live file whose own delete is in this run, or has been.
func (r *run) moveLive(ctx context.Context, it *item, to *os.File) error {
	c := it.Content
	if c.Sig.Hash != it.Target.Hash || c.Sig.Size != it.Target.Size {
		return unexpected("another content")
	}
	if gone := r.removed[c.MoveFrom]; gone != nil && gone.holds == holdsTheirs {
		return r.moveRemoved(ctx, it, gone, to)
	}
	parent, base, done, err := r.parent(c.MoveFrom)
	if err != nil {
		return err
	}
	defer done()
	pin, err := pinAt(parent, base)
	if err != nil {
		return err
	}
	defer pin.Close()
	l, err := hold(pin, c.Sig.Type)
	if err != nil {
		return leaseError(err)
	}
	defer l.release()
	before, err := r.verify(ctx, pin, c.Sig, c.Mark)
	if err != nil {
		return err
	}
	if before.Links > 1 || checkUse(pin) != nil { // its other names stay what they are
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
	it.holds, it.taken = holdsOurs, true
	now, err := inspect.StatAt(it.dir, it.name)
	if err != nil {
		return err
	}
	if !alike(now, before) {
		it.holds, it.taken = holdsTheirs, false
		return errors.Join(unexpected("another file"), r.restore(ctx, it, parent, base))
	}
	r.took[c.MoveFrom] = true
	return r.dress(it, pin)
}

// moveRemoved takes what an earlier path of this run has displaced.
func (r *run) moveRemoved(ctx context.Context, it, gone *item, to *os.File) error {
	pin, err := pinAt(gone.dir, gone.name)
	if err != nil {
		return err
	}
	defer pin.Close()
	l, err := hold(pin, signature.File)
	if err != nil {
		return err
	}
	defer l.release()
	now, err := r.verify(ctx, pin, gone.Expect, signature.Stat{})
	if err != nil {
		return err
	}
	if now.Links > 1 || gone.Keep != "" {
		return r.copyPin(ctx, it, pin)
	}
	err = r.take(it, gone.dir, gone.name, to)
	if errors.Is(err, unix.EXDEV) {
		return r.copyPin(ctx, it, pin)
	}
	if err != nil {
		return err
	}
	// If it is then not wanted, it is as deleted as it was before.
	it.holds, gone.holds = holdsOurs, holdsNothing
	return r.dress(it, pin)
}

func (r *run) copyPin(ctx context.Context, it *item, pin *os.File) error {
	src, err := inspect.Reopen(pin, unix.O_RDONLY)
	if err != nil {
		return err
	}
	defer src.Close()
	it.holds = holdsOurs
	if err := copyVerified(ctx, src, it.dir, it.name, it.Target); err != nil {
		return err
	}
	made, err := pinAt(it.dir, it.name)
	if err != nil {
		return err
	}
	defer made.Close()
	return r.dress(it, made)
}

func (r *run) dress(it *item, pin *os.File) error {
	d, err := setFacts(r.t.root, pin, it.Target.Metadata)
	if err != nil {
		return err
	}
	return r.markReady(it, pin, d)
}

// giveBack undoes moveLive.
func (r *run) giveBack(ctx context.Context, it *item) error {
	it.holds = holdsTheirs
	pin, err := pinAt(it.dir, it.name)
	if err != nil {
		return err
	}
	defer pin.Close()
	if _, err := setFacts(r.t.root, pin, it.Content.Sig.Metadata); err != nil {
		return errors.Join(err, r.keepTheirs(ctx, it, "could not be given back"))
	}
	parent, base, done, err := r.parent(it.Content.MoveFrom)
	if err != nil {
		return errors.Join(err, r.keepTheirs(ctx, it, "could not be given back"))
	}
	defer done()
	delete(r.took, it.Content.MoveFrom)
	return r.restore(ctx, it, parent, base)
}
