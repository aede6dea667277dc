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

// Staging for the points of a unit, on the node that runs it and on those that follow it.

// CopyFrozen clones or copies a file of a frozen unit into a batch, under a name. The inspection
// that it returns has no hash: the caller hashes the copy once the unit runs again.
func (t *Tree) CopyFrozen(ctx context.Context, p signature.Path, batch, name string) (signature.Inspection, error) {
	src, err := t.root.OpenBeneath(p, unix.O_RDONLY)
	if err != nil {
		return signature.Inspection{}, err
	}
	defer src.Close()
	l, err := t.readMetadata(src)
	if err != nil {
		return l, err
	}
	if l.Sig.Type != signature.File {
		return l, inspect.ErrChanging
	}
	l.Path, l.Sig.Size = p, l.Stat.Size
	staged := t.Staging()
	defer staged.Close()
	if err := staged.copyInto(ctx, src, l.Stat.Size, batch, signature.Path(name)); err != nil {
		return l, err
	}
	after, err := inspect.Fstat(src)
	if err == nil && !after.Same(l.Stat) {
		err = inspect.ErrChanging
	}
	return l, err
}

// copyInto clones or copies src into a batch. It leaves nothing behind if it fails.
func (s *Staging) copyInto(ctx context.Context, src *os.File, size int64, batch string, p signature.Path) error {
	dir, base, err := s.place(batch, p)
	if err != nil {
		return err
	}
	dst, err := create(dir, base)
	if err != nil {
		return err
	}
	defer dst.Close()
	if err = clone(dst, src); errors.Is(err, ErrNoReflink) {
		err = copyData(ctx, dst, src, 0, size)
	}
	if err != nil {
		return errors.Join(err, unlink(dir, base))
	}
	return nil
}

// A StagedFile is a verified content in staging.
type StagedFile struct {
	Batch string
	Path  signature.Path
	Hash  signature.Hash
}

func (f StagedFile) content() Content { return Content{Batch: f.Batch, Staged: string(f.Path)} }

// Copy stages a content that this disk has already, in staging or in the live tree.
func (s *Staging) Copy(ctx context.Context, from Content, to StagedFile, size int64) error {
	src, err := s.Open(from)
	if err != nil {
		return err
	}
	defer src.Close()
	if h, err := s.PatchOpen(ctx, to.Batch, to.Path, src, unpatched(src, size)); err != nil || h != to.Hash {
		return errors.Join(ErrSource, err, s.Remove(to))
	}
	return nil
}

// Open opens a live or staged file for reading.
func (s *Staging) Open(c Content) (*os.File, error) {
	if c.CopyFrom != "" {
		return s.t.root.OpenBeneath(c.CopyFrom, unix.O_RDONLY)
	}
	dir, base, err := s.parent(c)
	if err != nil {
		return nil, err
	}
	pin, err := pinAt(dir, base)
	if err != nil {
		return nil, err
	}
	defer pin.Close()
	return inspect.Reopen(pin, unix.O_RDONLY)
}

// Remove removes one file of a batch.
func (s *Staging) Remove(f StagedFile) error {
	dir, base, err := s.parent(f.content())
	if err != nil {
		return ignoreAbsent(err)
	}
	return removeAll(dir, base) // rsync brings a folder if the file has become one at the sender
}

// Restage returns files to staging that an interrupted apply had taken out but not put in
// place. They are found by content, because a power cut may have lost the run's manifest.
func (t *Tree) Restage(ctx context.Context, files []StagedFile) error {
	staged := t.Staging()
	defer staged.Close()
	lacking := map[signature.Hash][]StagedFile{}
	for _, f := range files {
		if dir, base, err := staged.parent(f.content()); err == nil {
			if _, err := inspect.StatAt(dir, base); inspect.IsAbsent(err) {
				lacking[f.Hash] = append(lacking[f.Hash], f)
			}
		}
	}
	if len(lacking) == 0 {
		return nil
	}
	runs, err := list(t.dirs[grace])
	for _, id := range runs {
		err = errors.Join(err, staged.takeBack(ctx, id, lacking))
	}
	if err = errors.Join(err, syncWhole(t.private)); err != nil {
		return fmt.Errorf("find the staged contents of a point: %w", err)
	}
	return nil
}

func (s *Staging) takeBack(ctx context.Context, run string, lacking map[signature.Hash][]StagedFile) error {
	dir, err := openFolder(s.t.dirs[grace], run)
	if err != nil {
		return err
	}
	defer dir.Close()
	names, err := list(dir)
	for _, name := range names {
		h, size, hashErr := s.t.root.HashAt(ctx, dir, name)
		m, statErr := inspect.StatAt(dir, name)
		// A file with other names was displaced, and is still part of the live tree.
		if hashErr != nil || statErr != nil || m.Links > 1 || len(lacking[h]) == 0 {
			continue
		}
		first := lacking[h][0].content()
		err = errors.Join(err, s.giveBack(dir, name, first))
		for _, f := range lacking[h][1:] { // we do not know which of them were applied
			err = errors.Join(err, s.Copy(ctx, first, f, size))
		}
		delete(lacking, h)
	}
	return err
}
