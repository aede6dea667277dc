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

// A Staging reaches staged files. Most come folder by folder, so the last folder stays
// open until Close. It is for one goroutine.
type Staging struct {
	t     *Tree
	batch string
	path  signature.Path // of dir beneath the batch's folder
	dir   *os.File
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

// Hash reads a staged file and returns its hash and size.
func (s *Staging) Hash(ctx context.Context, batch string, p signature.Path) (signature.Hash, int64, error) {
	dir, base, err := s.parent(Content{Batch: batch, Staged: string(p)})
	var h signature.Hash
	var size int64
	if err == nil {
		h, size, err = inspect.HashAt(ctx, dir, base)
	}
	if err != nil {
		return signature.Hash{}, 0, fmt.Errorf("read staged %s: %w", p.Quote(), err)
	}
	return h, size, nil
}

// Write stages a content. Nothing of it stays if that fails. Unless mode is 0, the file gets its permissions and
// mtime at once, as from rsync. That costs less while it is open, and shortens the apply, which checks both.
func (s *Staging) Write(batch string, p signature.Path, content []byte, mode uint32, mtime int64) error {
	dir, base, err := s.parent(Content{Batch: batch, Staged: string(p)})
	if inspect.IsAbsent(err) {
		if dir, err = s.t.stagedFolder(batch, p); err == nil {
			defer dir.Close()
			base = p.Base()
		}
	}
	var f *os.File
	if err == nil {
		f, err = create(dir, base)
	}
	if err != nil {
		return fmt.Errorf("stage %s: %w", p.Quote(), err)
	}
	_, err = (&sparseWriter{f: f}).Write(content)
	if err == nil && mode != 0 { // if these fail, the apply tries again and reports it
		_ = unix.Fchmod(int(f.Fd()), mode&0o777|0o600) // only root could set attributes of a read-only file
		_ = setTime(f, mtime)
	}
	if err := errors.Join(err, f.Close()); err != nil {
		return fmt.Errorf("stage %s: %w", p.Quote(), errors.Join(err, unlink(dir, base)))
	}
	return nil
}

// Append stages the first size bytes of the live file at p, followed by tail, in place of a seed. It
// returns the hash of that, or the zero hash if there is no such file any more.
func (s *Staging) Append(ctx context.Context, batch string, p signature.Path, size int64, tail []byte) (h signature.Hash, err error) {
	src, err := s.t.root.OpenBeneath(p, unix.O_RDONLY)
	if err != nil {
		return h, nil
	}
	defer src.Close()
	dir, err := s.t.stagedFolder(batch, p)
	if err == nil {
		defer dir.Close()
		err = unlink(dir, p.Base())
	}
	var dst *os.File
	if err == nil {
		dst, err = create(dir, p.Base())
	}
	if err == nil {
		h, err = copyHashed(ctx, dst, src, size, tail)
		err = errors.Join(err, dst.Close())
	}
	if err != nil {
		return signature.Hash{}, fmt.Errorf("stage %s: %w", p.Quote(), err)
	}
	return h, nil
}

// parent opens the folder of a staged path. The path may be as long as any, so it is
// resolved from the batch's folder.
func (s *Staging) parent(c Content) (*os.File, string, error) {
	if err := checkName(c.Batch); err != nil {
		return nil, "", err
	}
	p, err := signature.ParsePath(c.Staged)
	if err != nil {
		return nil, "", err
	}
	up, _ := p.Parent()
	if s.dir != nil && s.batch == c.Batch && s.path == up {
		return s.dir, p.Base(), nil
	}
	dir, err := openFolder(s.t.dirs[staging], c.Batch)
	if err != nil {
		return nil, "", err
	}
	if up != "" {
		batch := dir
		defer batch.Close()
		if dir, err = openFolder(batch, string(up)); err != nil {
			return nil, "", err
		}
	}
	if err := s.Close(); err != nil {
		dir.Close()
		return nil, "", err
	}
	s.batch, s.path, s.dir = c.Batch, up, dir
	return dir, p.Base(), nil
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
