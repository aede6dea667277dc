package disk

import (
	"context"
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/inspect"
)

func (r *run) prepareAll(ctx context.Context, items []*item) {
	staged := r.t.Staging()
	defer staged.Close()
	staged.syncsEach = !r.whole
	for _, it := range items {
		if it.out.Err == nil {
			it.out.Err = r.t.checkSpecial(it.Target)
		}
		if it.out.Err == nil {
			it.out.Err = r.prepare(ctx, it, staged)
		}
	}
}

// prepare builds an item's new object, unless that depends on earlier items; see prepareLate.
func (r *run) prepare(ctx context.Context, it *item, staged *Staging) error {
	if it.step != stepCreate && it.step != stepReplace || it.Content.MoveFrom != "" || it.Content.LinkTo != "" || it.from != nil {
		return nil
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	if it.step == stepCreate && it.Content.Staged != "" {
		return r.prepareStaged(it, staged)
	}
	it.slot = slotPrepared // also if it fails halfway
	pin, d, err := r.t.build(ctx, r.dir, it.name, it.Target, it.Content, staged)
	if err != nil {
		return err
	}
	defer pin.Close()
	it.markReady(d)
	return r.syncLater(it, pin)
}

// prepareStaged prepares a file in staging. It will displace nothing, so it can be renamed
// from there directly to its path.
func (r *run) prepareStaged(it *item, staged *Staging) error {
	dir, base, err := staged.parent(it.Content)
	if err != nil {
		return notStaged(err)
	}
	if r.whole && isTarget(dir, base, it.Content.Stat, it.Target) { // it need not be pinned
		it.inStaging, it.ready, it.exact = true, it.Content.Stat, true
		return staged.checkWritten(dir, base)
	}
	pin, err := pinAt(dir, base)
	if err != nil {
		return notStaged(err)
	}
	defer pin.Close()
	m, err := inspect.Fstat(pin)
	if err != nil {
		return err
	}
	if err := checkStaged(m, it.Target); err != nil {
		return err
	}
	if err := staged.checkWritten(dir, base); err != nil {
		return err
	}
	d, err := setMetadata(r.t.root, pin, it.Target.Metadata)
	if err != nil {
		return err
	}
	it.inStaging = true
	it.markReady(d)
	return r.syncLater(it, pin)
}

// isTarget reports whether a staged file still has the stat at which it had no attributes, and so the target's metadata.
func isTarget(dir *os.File, name string, bare signature.Stat, target signature.Signature) bool {
	if target.Xattrs != "" || bare.Mode != unix.S_IFREG|target.Mode || bare.MTime != target.MTime || bare.Size != target.Size {
		return false
	}
	m, st, err := inspect.StatAtRaw(dir, name)
	return err == nil && m.Same(bare) && st.Uid == target.UID && st.Gid == target.GID
}

func (it *item) markReady(d metadataResult) {
	it.out.XattrsDropped, it.ready, it.exact = d.dropped, d.stat, d.exact
}

// build makes the target, with its metadata, as dir/name in a private folder, and pins it.
// It does not handle MoveFrom or LinkTo. Dropped attributes are reported in d.
func (t *Tree) build(ctx context.Context, dir *os.File, name string, target signature.Signature, c Content, from *Staging) (pin *os.File, d metadataResult, err error) {
	pin, err = t.makeBare(ctx, dir, name, target, c, from)
	if err != nil {
		return nil, d, err
	}
	if d, err = setMetadata(t.root, pin, target.Metadata); err != nil {
		pin.Close()
		return nil, d, err
	}
	return pin, d, nil
}

func (t *Tree) makeBare(ctx context.Context, dir *os.File, name string, target signature.Signature, c Content, from *Staging) (*os.File, error) {
	fd := int(dir.Fd())
	var err error
	switch target.Type {
	case signature.File:
		switch {
		case c.Staged != "":
			err = from.move(dir, name, target, c)
		case c.CopyFrom != "":
			err = t.copyLive(ctx, dir, name, target, c.CopyFrom)
		case target.Hash == signature.EmptyHash && target.Size == 0:
			err = makeEmpty(dir, name)
		default:
			err = fmt.Errorf("%w: none given", ErrContent)
		}
	case signature.Folder:
		err = unix.Mkdirat(fd, name, 0o700)
	case signature.Symlink:
		err = unix.Symlinkat(target.Target, fd, name)
	case signature.Fifo:
		err = unix.Mknodat(fd, name, unix.S_IFIFO|0o600, 0)
	case signature.Socket:
		err = unix.Mknodat(fd, name, unix.S_IFSOCK|0o600, 0)
	case signature.CharDevice:
		err = unix.Mknodat(fd, name, unix.S_IFCHR|0o600, int(target.Rdev))
	case signature.BlockDevice:
		err = unix.Mknodat(fd, name, unix.S_IFBLK|0o600, int(target.Rdev))
	default:
		err = fmt.Errorf("no path is %s", target.Type)
	}
	if err != nil {
		return nil, fmt.Errorf("make %s: %w", target.Type, err)
	}
	return pinAt(dir, name)
}

func makeEmpty(dir *os.File, name string) error {
	f, err := create(dir, name)
	if err != nil {
		return err
	}
	return f.Close()
}

func create(dir *os.File, name string) (*os.File, error) { return createMode(dir, name, 0o600) }

func createMode(dir *os.File, name string, mode uint32) (*os.File, error) {
	fd, err := unix.Openat(int(dir.Fd()), name, unix.O_RDWR|unix.O_CREAT|unix.O_EXCL|unix.O_NOFOLLOW|unix.O_CLOEXEC, mode)
	if err != nil {
		return nil, &os.PathError{Op: "create", Path: name, Err: err}
	}
	return os.NewFile(uintptr(fd), name), nil
}

// copyLive clones or copies a live file and verifies what it got: the live file
// may be written to meanwhile.
func (t *Tree) copyLive(ctx context.Context, dir *os.File, name string, target signature.Signature, from signature.Path) error {
	src, err := t.root.OpenBeneath(from, unix.O_RDONLY)
	if err != nil {
		return fmt.Errorf("%w: %w", ErrSource, err)
	}
	defer src.Close()
	return t.copyVerified(ctx, src, dir, name, target)
}

func (t *Tree) copyVerified(ctx context.Context, src, dir *os.File, name string, target signature.Signature) error {
	st, err := src.Stat()
	if err != nil {
		return err
	}
	if !st.Mode().IsRegular() || st.Size() != target.Size {
		return fmt.Errorf("%w: %s is of %d bytes", ErrSource, src.Name(), st.Size())
	}
	dst, err := create(dir, name+part)
	if err != nil {
		return err
	}
	defer dst.Close()
	h, err := t.copyHashed(ctx, dst, src, unpatched(src, target.Size))
	if err == nil && h != target.Hash {
		err = fmt.Errorf("%w: it has another content", ErrSource)
	} else if errors.Is(err, unix.EIO) { // if it is the copy that failed, so will a fetch
		err = fmt.Errorf("%w: %w", ErrSource, err)
	}
	if err == nil {
		err = rename(dir, name+part, dir, name, unix.RENAME_NOREPLACE)
	}
	if err != nil {
		return errors.Join(err, unlink(dir, name+part))
	}
	return nil
}

// part is the suffix of an unfinished copy, which is always safe to delete.
const part = ".part"
