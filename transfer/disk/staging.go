package disk

import (
	"bytes"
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

// Write stages a content. Nothing of it stays if that fails.
func (s *Staging) Write(batch string, p signature.Path, content []byte) error {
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
	if err := errors.Join(writeSparse(f, content), f.Close()); err != nil {
		return fmt.Errorf("stage %s: %w", p.Quote(), errors.Join(err, unlink(dir, base)))
	}
	return nil
}

// writeSparse fills an empty file, and leaves holes for blocks of zeros as rsync --sparse does.
func writeSparse(f *os.File, content []byte) error {
	var zeros [4096]byte
	from := 0 // what comes before is written
	for at := 0; at+len(zeros) <= len(content); at += len(zeros) {
		if bytes.HasPrefix(content[at:], zeros[:]) {
			if _, err := f.WriteAt(content[from:at], int64(from)); err != nil {
				return err
			}
			from = at + len(zeros)
		}
	}
	if rest := content[from:]; !bytes.HasPrefix(zeros[:], rest) {
		_, err := f.WriteAt(rest, int64(from))
		return err
	}
	return f.Truncate(int64(len(content)))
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
