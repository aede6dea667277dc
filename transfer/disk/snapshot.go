package disk

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"io"
	"os"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/blocks"
	"github.com/clsync/clsync/signature/inspect"
)

// ErrNoRoom is returned where a snapshot would leave too little space.
var ErrNoRoom = errors.New("too little space for a snapshot")

// Snapshot puts a consistent copy of a constantly changing file into staging/<id>, and returns its
// inspection. The copy is a clone if the file system can make one. Otherwise, if the file only grows, it
// is a prefix; any other file gives inspect.ErrChanging. The returned stat is never settled and matches
// no later one. A file with several names is refused, because its other names would not match the copy.
func (t *Tree) Snapshot(ctx context.Context, id string, p signature.Path) (signature.Inspection, error) {
	fail := func(err error) (signature.Inspection, error) {
		return signature.Inspection{}, fmt.Errorf("snapshot of %s: %w", p.Quote(), err)
	}
	if err := checkName(id); err != nil {
		return fail(err)
	}
	pin, err := t.root.OpenBeneath(p, unix.O_PATH)
	if err != nil {
		return fail(err)
	}
	defer pin.Close()
	dir, err := makeFolder(t.dirs[staging], id)
	if err != nil {
		return fail(err)
	}
	defer dir.Close()
	l, err := t.snapshot(ctx, pin, dir)
	if err == nil && !t.stillThere(p, l.Stat) {
		err = inspect.ErrChanging
	}
	if err != nil {
		return fail(errors.Join(err, t.RemoveBatch(id)))
	}
	l.Path, l.Stat.CTime, l.Stat.Inspected = p, 0, 0
	return l, nil
}

// stillThere tells whether p names the inode of m.
func (t *Tree) stillThere(p signature.Path, m signature.Stat) bool {
	pin, err := t.root.OpenBeneath(p, unix.O_PATH)
	if err != nil {
		return false
	}
	defer pin.Close()
	now, err := inspect.Fstat(pin)
	return err == nil && now.Ino == m.Ino && now.Dev == m.Dev
}

func (t *Tree) snapshot(ctx context.Context, pin, dir *os.File) (signature.Inspection, error) {
	l, err := t.readMetadata(pin)
	if err != nil {
		return l, err
	}
	if l.Sig.Type != signature.File || l.Stat.Links != 1 {
		return l, inspect.ErrChanging
	}
	_, st, err := inspect.FstatRaw(pin)
	if err = cmp.Or(err, inspect.CheckHoles(&st), t.roomFor(st.Size-holesIn(&st, st.Size))); err != nil {
		return l, err
	}
	src, err := inspect.Reopen(pin, unix.O_RDONLY|unix.O_NOATIME)
	if os.IsPermission(err) { // only the owner may leave the access time alone
		src, err = inspect.Reopen(pin, unix.O_RDONLY)
	}
	if err != nil {
		return l, err
	}
	defer src.Close()
	dst, err := create(dir, content)
	if err != nil {
		return l, err
	}
	defer dst.Close()
	l, err = t.cloneAndHash(ctx, pin, src, dst)
	if errors.Is(err, ErrNoReflink) {
		l.Sig.Size = l.Stat.Size
		l.Sig.Hash, err = t.copyPrefix(ctx, src, dst, l.Stat.Size)
	}
	return l, err
}

// readMetadata inspects a pinned inode without reading its content.
func (t *Tree) readMetadata(pin *os.File) (l signature.Inspection, err error) {
	if l.Stat, err = inspect.Fstat(pin); err != nil {
		return l, err
	}
	var st unix.Stat_t
	if err := unix.Fstat(int(pin.Fd()), &st); err != nil {
		return l, &os.PathError{Op: "stat", Path: pin.Name(), Err: err}
	}
	l.Sig.Type = signature.TypeOf(l.Stat.Mode)
	l.Sig.UID, l.Sig.GID, l.Sig.Mode, l.Sig.MTime = st.Uid, st.Gid, l.Stat.Mode&0o7777, l.Stat.MTime
	l.Sig.Xattrs, err = t.root.Xattrs(pin)
	return l, err
}

// cloneAndHash clones src, which is atomic with respect to writes, and hashes the clone. It
// tries a few times to get the same stat before and after, then settles for the metadata
// from just before. With ErrNoReflink the inspection has only the metadata.
func (t *Tree) cloneAndHash(ctx context.Context, pin, src, dst *os.File) (l signature.Inspection, err error) {
	for range 4 {
		if l, err = t.readMetadata(pin); err != nil {
			return l, err
		}
		if err := dst.Truncate(0); err != nil {
			return l, err
		}
		if err := clone(dst, src); err != nil {
			return l, err
		}
		after, err := inspect.Fstat(pin)
		if err != nil {
			return l, err
		}
		if after.Same(l.Stat) {
			break
		}
	}
	cloned, err := inspect.Fstat(dst)
	if err != nil {
		return l, err
	}
	l.Sig.Hash, l.Sig.Size, err = t.root.HashContent(ctx, contentOf(dst), cloned.Size)
	return l, err
}

// roomFor checks that, after size more bytes, a tenth of the file system and at least size bytes
// stay free. A clone takes no room at first, but its full size once the live file is rewritten.
func (t *Tree) roomFor(size int64) error {
	var st unix.Statfs_t
	if err := unix.Fstatfs(int(t.dirs[staging].Fd()), &st); err != nil {
		return fmt.Errorf("stat file system: %w", err)
	}
	free, all := int64(st.Bavail)*st.Bsize, int64(st.Blocks)*st.Bsize
	if free-size < max(all/10, size) {
		return fmt.Errorf("%w: %d bytes are free, the file takes %d", ErrNoRoom, free, size)
	}
	return nil
}

// copyPrefix copies the first size bytes of src, provided that they do not change. It reads
// them twice. If both passes agree, the file had exactly these bytes between the passes.
//
// WINDOW: a byte that is changed after the first pass and changed back before the second
// appears unchanged. A file that only grows never does that.
func (t *Tree) copyPrefix(ctx context.Context, src, dst *os.File, size int64) (signature.Hash, error) {
	second := &secondPass{seed: maphash.MakeSeed(), to: &sparseWriter{f: dst}}
	first, buf := contentOf(src), make([]byte, min(size, blocks.Chunk))
	for at := int64(0); at < size; at += blocks.Chunk {
		b := buf[:min(size-at, blocks.Chunk)]
		if _, err := first.ReadAt(b, at); errors.Is(err, io.EOF) {
			return signature.Hash{}, inspect.ErrChanging // it has shrunk
		} else if err := cmp.Or(err, ctx.Err()); err != nil {
			return signature.Hash{}, err
		}
		second.sums = append(second.sums, maphash.Bytes(second.seed, b))
	}
	h, n, err := t.root.HashContent(ctx, io.TeeReader(io.LimitReader(contentOf(src), size), second), size)
	if err == nil && n != size {
		err = inspect.ErrChanging
	}
	return h, err
}

// A secondPass writes each chunk on, unless the first pass has read another.
type secondPass struct {
	seed maphash.Seed
	sums []uint64 // of the chunks that are still to come
	to   io.Writer
}

func (p *secondPass) Write(chunk []byte) (int, error) {
	if len(p.sums) == 0 || maphash.Bytes(p.seed, chunk) != p.sums[0] {
		return 0, inspect.ErrChanging
	}
	p.sums = p.sums[1:]
	return p.to.Write(chunk)
}
