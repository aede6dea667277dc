package disk

import (
	"cmp"
	"context"
	"errors"
	"os"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/inspect"
)

// A partial file is what rsync had written of a large content when its transfer failed. It waits beside the batches,
// and is the basis of the next transfer for its path. Nothing is assumed about its bytes.

func partialName(p signature.Path) string { return "partial-" + stagedName(string(p)) }

// KeepPartial makes what a batch has for p a partial file, unless it is larger than limit. It reports whether it did.
func (s *Staging) KeepPartial(batch string, p signature.Path, limit int64) (bool, error) {
	if err := ignoreAbsent(s.collectUnfinished(batch, p)); err != nil {
		return false, err
	}
	dir, name, err := s.parent(Content{Batch: batch, Staged: string(p)})
	var m signature.Stat
	if err == nil {
		m, err = inspect.StatAt(dir, name)
	}
	// It will be written in place, which must not reach another name.
	if err != nil || signature.TypeOf(m.Mode) != signature.File || m.Links != 1 || m.Size > limit {
		return false, ignoreAbsent(err)
	}
	err = rename(dir, name, s.t.dirs[staging], partialName(p), 0)
	return err == nil, err
}

// collectUnfinished is collect for a file that may still have its temporary name.
func (s *Staging) collectUnfinished(batch string, p signature.Path) error {
	from, unfinished, err := s.findUnfinished(batch, p)
	if err != nil {
		return err
	}
	defer from.Close()
	to, name, err := s.place(batch, p)
	if err != nil {
		return err
	}
	return rename(from, unfinished, to, name, 0)
}

// findUnfinished opens the folder in which rsync writes p, and returns the name that the file has now.
func (s *Staging) findUnfinished(batch string, p signature.Path) (*os.File, string, error) {
	dir, err := s.rsyncFolder(batch, p)
	if err != nil {
		return nil, "", err
	}
	names, err := list(dir)
	i := slices.Index(names, p.Base())
	if i < 0 {
		i = slices.IndexFunc(names, func(name string) bool { return isTemporary(name, p.Base()) })
	}
	if i < 0 {
		return nil, "", errors.Join(cmp.Or(err, error(unix.ENOENT)), dir.Close())
	}
	return dir, names[i], nil
}

// isTemporary reports whether rsync may give that name to a file while it writes it. It puts a dot in front unless
// there is one, shortens a long name, and adds a dot and six letters.
func isTemporary(name, of string) bool {
	const suffix, longFrom = len(".XXXXXX"), 240
	end, hidden := len(name)-suffix, "."+strings.TrimPrefix(of, ".")
	return end > 0 && name[end] == '.' && (name[:end] == hidden || end >= longFrom && strings.HasPrefix(hidden, name[:end]))
}

// SeedPartial is Seed with the partial file of p, which is gone afterwards. Up to the wanted size it is filled up
// from the live file, or else with a hole.
func (t *Tree) SeedPartial(ctx context.Context, batch string, p signature.Path, size int64) error {
	dir, err := t.stagedFolder(batch, p)
	if err == nil {
		defer dir.Close()
		err = t.extendPartial(ctx, p, size)
	}
	if err == nil {
		err = rename(t.dirs[staging], partialName(p), dir, p.Base(), 0)
	}
	return errors.Join(err, t.RemovePartial(p))
}

func (t *Tree) extendPartial(ctx context.Context, p signature.Path, size int64) error {
	pin, err := pinAt(t.dirs[staging], partialName(p))
	if err != nil {
		return err
	}
	defer pin.Close()
	m, err := inspect.Fstat(pin)
	if err != nil || signature.TypeOf(m.Mode) != signature.File || m.Links != 1 {
		return errors.Join(err, errNotOurs)
	}
	var dst *os.File
	if err = unix.Chmod(inspect.ProcPath(pin), 0o600); err == nil { // it may have the mode of a read-only file
		dst, err = inspect.Reopen(pin, unix.O_WRONLY)
	}
	if err != nil {
		return err
	}
	defer dst.Close()
	live, err := t.root.OpenBeneath(p, unix.O_RDONLY)
	if err != nil {
		return dst.Truncate(size)
	}
	defer live.Close()
	if is, err := live.Stat(); err != nil || is.IsDir() {
		return dst.Truncate(size)
	}
	return copyData(ctx, dst, live, m.Size, size)
}

// RemovePartial removes the partial file of p, if there is one.
func (t *Tree) RemovePartial(p signature.Path) error { return unlink(t.dirs[staging], partialName(p)) }
