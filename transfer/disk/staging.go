package disk

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/blocks"
	"github.com/clsync/clsync/signature/inspect"
)

// A batch has two folders in staging. rsync writes into the one with the batch's name, each file at its path.
// Contents wait for their apply in the other one, which has this suffix and no subfolders. That keeps them out of
// rsync's reach, spares making and removing folders, and lets fanotify mute them all at once.
const contentsSuffix = ".contents"

// stagedName is the name of a path's content among those of its batch.
func stagedName(p string) string {
	sum := sha256.Sum256([]byte(p))
	return hex.EncodeToString(sum[:stagedNameLen/2])
}

// stagedNameLen is enough to rule out collisions, even by design.
const stagedNameLen = 48

// A Staging reaches staged contents. The folder of the last batch stays open until Close. It is for one goroutine.
type Staging struct {
	t     *Tree
	batch string
	dir   *os.File

	syncsEach bool  // its user syncs each file by itself
	fsType    int64 // 0 until it is needed
}

// Staging is to be closed before the Tree is.
func (t *Tree) Staging() *Staging { return &Staging{t: t} }

// Close closes the folder.
func (s *Staging) Close() error {
	if s.dir == nil {
		return nil
	}
	dir := s.dir
	s.dir = nil
	return dir.Close()
}

// parent returns the folder and the name of a staged content.
func (s *Staging) parent(c Content) (*os.File, string, error) {
	err := s.enter(c.Batch, openFolder)
	return s.dir, stagedName(c.Staged), err
}

// place is parent for a content that is about to be staged.
func (s *Staging) place(batch string, p signature.Path) (*os.File, string, error) {
	err := s.enter(batch, makeFolder)
	return s.dir, stagedName(string(p)), err
}

func (s *Staging) enter(batch string, open func(*os.File, string) (*os.File, error)) (err error) {
	if s.dir != nil && s.batch == batch {
		return nil
	}
	if err := cmp.Or(checkName(batch), s.Close()); err != nil {
		return err
	}
	s.batch = batch
	s.dir, err = open(s.t.dirs[staging], batch+contentsSuffix)
	return err
}

// Collect stages what rsync has put at p, whatever that is, and returns its hash and size. It is called after
// rsync has ended.
func (s *Staging) Collect(ctx context.Context, batch string, p signature.Path) (signature.Hash, int64, error) {
	if err := s.collect(batch, p); err != nil {
		return signature.Hash{}, 0, fmt.Errorf("stage %s: %w", p.Quote(), err)
	}
	return s.Hash(ctx, batch, p)
}

func (s *Staging) collect(batch string, p signature.Path) error {
	to, name, err := s.place(batch, p)
	if err != nil {
		return err
	}
	from, err := s.rsyncFolder(batch, p)
	if err != nil {
		return err
	}
	defer from.Close()
	return rename(from, p.Base(), to, name, 0)
}

// rsyncFolder opens the folder into which rsync puts p.
func (s *Staging) rsyncFolder(batch string, p signature.Path) (*os.File, error) {
	top, err := openFolder(s.t.dirs[staging], batch)
	if up, ok := p.Parent(); ok && err == nil { // the path may be as long as any, so it is resolved from there
		defer top.Close()
		return openFolder(top, string(up))
	}
	return top, err
}

// Hash reads a staged file and returns its hash and size.
func (s *Staging) Hash(ctx context.Context, batch string, p signature.Path) (signature.Hash, int64, error) {
	dir, base, err := s.parent(Content{Batch: batch, Staged: string(p)})
	var h signature.Hash
	var size int64
	if err == nil {
		h, size, err = s.t.root.HashAt(ctx, dir, base)
	}
	if err != nil {
		return signature.Hash{}, 0, fmt.Errorf("read staged %s: %w", p.Quote(), err)
	}
	return h, size, nil
}

// syncPiece is how much of a large file is given to the disk at once. Other syncs wait for no more than that.
const syncPiece = 8 << 20

// Sync makes the content of a staged file of that size durable. If that fails, the file must not be used.
func (s *Staging) Sync(ctx context.Context, batch string, p signature.Path, size int64) error {
	dir, base, err := s.parent(Content{Batch: batch, Staged: string(p)})
	if err != nil {
		return err
	}
	pin, err := pinAt(dir, base)
	if err != nil {
		return err
	}
	defer pin.Close()
	f, err := inspect.Reopen(pin, unix.O_RDONLY)
	if err != nil {
		return err
	}
	defer f.Close()
	for at := int64(0); at < size; at += syncPiece {
		if err := cmp.Or(ctx.Err(), unix.SyncFileRange(int(f.Fd()), at, syncPiece, unix.SYNC_FILE_RANGE_WRITE_AND_WAIT)); err != nil {
			return fmt.Errorf("sync: %w", err)
		}
	}
	return fsync(f)
}

// Write stages a content. Nothing of it stays if that fails. It returns a stat for Content.Stat, or zero.
//
// Unless likely.Mode is 0, the file gets that owner, mtime and permissions at once, as from rsync. That costs
// less while it is open, and shortens the apply, which checks all three.
func (s *Staging) Write(batch string, p signature.Path, content []byte, likely signature.Metadata) (bare signature.Stat, err error) {
	dir, base, err := s.place(batch, p)
	mode := likely.Mode&0o777 | 0o600 // only root could set attributes of a read-only file
	var f *os.File
	if err == nil {
		f, err = createMode(dir, base, mode)
	}
	if err != nil {
		return bare, fmt.Errorf("stage %s: %w", p.Quote(), err)
	}
	_, err = (&sparseWriter{f: f}).Write(content)
	if err == nil && likely.Mode != 0 {
		likely.Mode = mode
		bare = s.presetMetadata(f, likely)
	}
	if err := errors.Join(err, f.Close()); err != nil {
		return signature.Stat{}, fmt.Errorf("stage %s: %w", p.Quote(), errors.Join(err, unlink(dir, base)))
	}
	return bare, nil
}

// presetMetadata returns the file's stat if it has no attributes. What fails here, the apply tries again and reports.
func (s *Staging) presetMetadata(f *os.File, want signature.Metadata) signature.Stat {
	_ = setTimes(f, unix.Timespec{Nsec: unix.UTIME_NOW}, want.MTime)
	m, st, err := inspect.FstatRaw(f)
	owned, moded := st.Uid != want.UID || st.Gid != want.GID, st.Mode&0o7777 != want.Mode
	if moded { // by the umask
		_ = unix.Fchmod(int(f.Fd()), want.Mode)
	}
	if owned {
		_ = unix.Fchown(int(f.Fd()), int(want.UID), int(want.GID))
	}
	if owned || moded {
		m, err = inspect.Fstat(f)
	}
	if err != nil || !s.t.root.Bare(f) {
		return signature.Stat{}
	}
	return m
}

// Patch stages a basis for p as a patch changes it. It returns the hash of
// that, or the zero hash if the basis is gone.
func (s *Staging) Patch(ctx context.Context, batch string, p signature.Path, basis Content, patch blocks.Patch) (h signature.Hash, err error) {
	if patch.Blank {
		return s.PatchOpen(ctx, batch, p, nil, patch)
	}
	src, err := s.Open(basis)
	if err != nil {
		return h, nil
	}
	defer src.Close()
	return s.PatchOpen(ctx, batch, p, src, patch)
}

// PatchOpen is Patch for a basis that is open.
func (s *Staging) PatchOpen(ctx context.Context, batch string, p signature.Path, src *os.File, patch blocks.Patch) (h signature.Hash, err error) {
	dir, base, err := s.place(batch, p)
	var dst *os.File
	if err == nil {
		dst, err = create(dir, base)
	}
	if err == nil {
		h, err = s.t.copyHashed(ctx, dst, src, patch)
		err = errors.Join(err, dst.Close())
	}
	if err != nil {
		return signature.Hash{}, fmt.Errorf("stage %s: %w", p.Quote(), err)
	}
	return h, nil
}

// move moves a staged file to dir/name. The caller has verified its content; type and size are
// checked again because that costs nothing. If the file has vanished, it must be fetched again.
func (s *Staging) move(dir *os.File, name string, target signature.Signature, c Content) error {
	from, base, err := s.parent(c)
	var m signature.Stat
	if err == nil {
		m, err = inspect.StatAt(from, base)
	}
	if err != nil {
		return notStaged(err)
	}
	if err := checkStaged(m, target); err != nil {
		return err
	}
	if err := s.checkWritten(from, base); err != nil {
		return err
	}
	return rename(from, base, dir, name, unix.RENAME_NOREPLACE)
}

func notStaged(err error) error {
	if inspect.IsAbsent(err) {
		err = fmt.Errorf("%w: nothing is staged: %w", ErrContent, err)
	}
	return err
}

func checkStaged(m signature.Stat, target signature.Signature) error {
	if t := signature.TypeOf(m.Mode); t != signature.File || m.Size != target.Size {
		return fmt.Errorf("%w: %s of %d bytes is staged", ErrContent, t, m.Size)
	}
	return nil
}

// giveBack puts a staged file back for a later attempt.
func (s *Staging) giveBack(dir *os.File, name string, c Content) error {
	to, base, err := s.parent(c)
	if err != nil {
		return err
	}
	return rename(dir, name, to, base, unix.RENAME_NOREPLACE)
}
