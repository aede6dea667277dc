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

// A basis is a file that rsync turns into a wanted content, so that only the difference travels.

// LeastBasis is the size from which a file is worth keeping or searching as the basis for another path.
const LeastBasis = 8 << 20

// sampleSize is fixed by the protocol.
const sampleSize = 4096

// ErrBlank says that a sample has only zeros, as unrelated files have too.
var ErrBlank = errors.New("the sample has only zeros")

// Sample hashes the bytes of f that come before the middle of a content of that size. If they equal those
// of the content, then probably so does its first half.
func Sample(f *os.File, size int64) (signature.Hash, error) {
	var b [sampleSize]byte
	if _, err := f.ReadAt(b[:], max(0, size/2-sampleSize)); err != nil {
		return signature.Hash{}, err
	}
	if b == [sampleSize]byte{} {
		return signature.Hash{}, ErrBlank
	}
	return signature.HashOf(b[:]), nil
}

// Displaced tells OpenDisplaced where the object is that was at the path. It is empty if that is gone, and
// may be for one below blocks.LeastSize.
func (a Applied) Displaced() string {
	if a.Kept != "" {
		return conflicts + "/" + a.Kept + "/" + content
	}
	return a.spared
}

// OpenDisplaced opens a displaced file for reading, unless it has expired.
func (t *Tree) OpenDisplaced(at string) (*os.File, error) {
	pin, err := pinAt(t.private, at)
	if err != nil {
		return nil, err
	}
	defer pin.Close()
	return inspect.Reopen(pin, unix.O_RDONLY)
}

// Seed clones a basis to p in the folder that a batch has for rsync,
// to be patched in place. Up to the wanted size it is extended by a hole, since rsync makes none there.
func (t *Tree) Seed(batch string, p signature.Path, basis Content, size int64) error {
	staged := t.Staging()
	defer staged.Close()
	src, err := staged.Open(basis)
	if err != nil {
		return fmt.Errorf("seed %s: %w", p.Quote(), err)
	}
	defer src.Close()
	return t.seed(batch, p, func(dst *os.File) error {
		if err := clone(dst, src); err != nil {
			return err
		}
		m, err := inspect.Fstat(dst)
		if err != nil || m.Size >= size {
			return err
		}
		return dst.Truncate(size)
	})
}

// SeedFrom is Seed with a clone or copy of any file. That is cut or extended to the size of the wanted
// content, so that a hole at its end stays one.
func (t *Tree) SeedFrom(ctx context.Context, batch string, p signature.Path, src *os.File, size int64) error {
	return t.seed(batch, p, func(dst *os.File) error {
		m, err := inspect.Fstat(src)
		if err == nil {
			_, err = copyContent(ctx, dst, src, min(size, m.Size))
		}
		if err != nil {
			return err
		}
		return dst.Truncate(size)
	})
}

func (t *Tree) seed(batch string, p signature.Path, fill func(*os.File) error) error {
	dir, err := t.stagedFolder(batch, p)
	if err != nil {
		return fmt.Errorf("seed %s: %w", p.Quote(), err)
	}
	defer dir.Close()
	var dst *os.File
	if err = unlink(dir, p.Base()); err == nil { // an earlier want of the batch may have left one
		dst, err = create(dir, p.Base())
	}
	if err != nil {
		return fmt.Errorf("seed %s: %w", p.Quote(), err)
	}
	defer dst.Close()
	if err = fill(dst); err == nil {
		return nil
	}
	return fmt.Errorf("seed %s: %w", p.Quote(), errors.Join(err, unlink(dir, p.Base())))
}

// LinkBasis links a staged content to p in the folder that a batch has for rsync, unless something is there. An rsync that
// does not work in place reads it instead of the live file. Since rsync could also write to it, it must never be applied.
// The inode is for UnlinkBasis.
func (s *Staging) LinkBasis(batch string, p signature.Path, basis Content) (inode uint64, err error) {
	from, name, err := s.parent(basis)
	if err != nil {
		return 0, err
	}
	m, err := inspect.StatAt(from, name)
	if err != nil {
		return 0, err
	}
	if m.Links != 1 { // an apply that failed halfway may have given it a name in the tree
		return 0, unix.EMLINK
	}
	to, err := s.t.stagedFolder(batch, p)
	if err != nil {
		return 0, err
	}
	defer to.Close()
	return m.Ino, unix.Linkat(int(from.Fd()), name, int(to.Fd()), p.Base(), 0)
}

// UnlinkBasis removes that link, unless rsync has replaced it. It would be taken for what rsync has brought.
func (s *Staging) UnlinkBasis(batch string, p signature.Path, inode uint64) error {
	dir, err := s.rsyncFolder(batch, p)
	if err != nil {
		return ignoreAbsent(err)
	}
	defer dir.Close()
	if m, err := inspect.StatAt(dir, p.Base()); err != nil || m.Ino != inode {
		return ignoreAbsent(err)
	}
	return unlink(dir, p.Base())
}
