package disk

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"math"
	"os"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/inspect"
)

// A partial file is what rsync had written of a large content when its transfer failed. It waits in a batch of its own,
// and is the basis of the next transfer for its path. Nothing is assumed about its bytes.
//
// Names in staging are hashes. So a note beside such a content has its path, by which it is found after a restart.

const pathNote = ".path"

// PartialBatch names the batch that has the partial file of p.
func PartialBatch(p signature.Path) string { return "partial-" + stagedName(string(p)) }

func partialOf(p signature.Path) Content { return Content{Batch: PartialBatch(p), Staged: string(p)} }

// NoteResumable marks p in a batch, so that after a restart RecoverPartials keeps what has arrived of it.
func (s *Staging) NoteResumable(batch string, p signature.Path) error {
	dir, name, err := s.place(batch, p)
	if err == nil {
		err = writeNote(dir, name+pathNote, p)
	}
	if errors.Is(err, unix.EEXIST) {
		return nil
	}
	return err
}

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
	partial := s.t.Staging()
	defer partial.Close()
	if err = partial.NoteResumable(PartialBatch(p), p); err == nil {
		err = rename(dir, name, partial.dir, name, 0)
	}
	if err != nil {
		return false, errors.Join(err, s.t.RemovePartial(p))
	}
	return true, nil
}

// RecoverPartials makes partial files of the noted contents from before a restart, and returns the paths of all
// partial files. It leaves the batches alone that are in use. Call it before Sweep.
func (t *Tree) RecoverPartials(inUse func(batch string) bool) ([]signature.Path, error) {
	names, err := list(t.dirs[staging])
	errs, staged := []error{err}, t.Staging()
	defer staged.Close()
	var all []signature.Path
	for _, name := range names {
		batch, ok := strings.CutSuffix(name, contentsSuffix)
		if !ok || inUse(batch) {
			continue
		}
		noted, err := staged.resumable(batch)
		errs = append(errs, err)
		for _, p := range noted {
			kept, err := staged.KeepPartial(batch, p, math.MaxInt64)
			if errs = append(errs, err); kept {
				all = append(all, p)
			}
		}
	}
	slices.Sort(all)
	return slices.Compact(all), errors.Join(errs...)
}

// resumable returns the noted paths of a batch. It skips a note that a power cut has damaged.
func (s *Staging) resumable(batch string) (paths []signature.Path, err error) {
	if err := s.enter(batch, openFolder); err != nil {
		return nil, err
	}
	names, err := list(s.dir)
	for _, name := range names {
		if of, ok := strings.CutSuffix(name, pathNote); ok {
			text, _ := readNote(s.dir, name)
			if p, err := signature.ParsePath(text); err == nil && stagedName(text) == of {
				paths = append(paths, p)
			}
		}
	}
	return paths, err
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
	if m, err := inspect.StatAt(dir, p.Base()); err == nil && m.Links == 1 { // otherwise it may be a linked basis
		return dir, p.Base(), nil
	}
	names, err := list(dir)
	i := slices.IndexFunc(names, func(name string) bool { return isTemporary(name, p.Base()) })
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

// PartialSpace returns the disk space that the partial file of p takes, or 0.
func (s *Staging) PartialSpace(p signature.Path) int64 {
	if dir, name, err := s.parent(partialOf(p)); err == nil {
		if _, st, err := inspect.StatAtRaw(dir, name); err == nil {
			return min(st.Size, st.Blocks*512) // XFS allocates beyond the end, and takes that back
		}
	}
	return 0
}

// SeedPartial is Seed with the partial file of p, which is gone afterwards. It is filled up to the wanted size from the
// live file, or else with a hole. With mayAppend a shorter one is made ready for an append instead, which short reports.
func (t *Tree) SeedPartial(ctx context.Context, batch string, p signature.Path, size int64, mayAppend bool) (short bool, err error) {
	short, err = t.seedPartial(ctx, batch, p, size, mayAppend)
	if err != nil && ctx.Err() != nil {
		return false, err // the next start finds it
	}
	return short, errors.Join(err, t.RemovePartial(p))
}

func (t *Tree) seedPartial(ctx context.Context, batch string, p signature.Path, size int64, mayAppend bool) (short bool, err error) {
	to, err := t.stagedFolder(batch, p)
	if err != nil {
		return false, err
	}
	defer to.Close()
	staged := t.Staging()
	defer staged.Close()
	if err := staged.NoteResumable(batch, p); err != nil {
		return false, err
	}
	from, name, err := staged.parent(partialOf(p))
	if err != nil {
		return false, err
	}
	dst, err := t.openPartial(from, name)
	if err != nil {
		return false, err
	}
	defer dst.Close()
	m, err := inspect.Fstat(dst)
	if err == nil && mayAppend && m.Size < size {
		short, err = cutForAppend(dst, m.Size)
	}
	if err == nil && !short {
		err = t.extendPartial(ctx, dst, p, m.Size, size)
	}
	if err != nil {
		return false, err
	}
	return short, rename(from, name, to, p.Base(), 0)
}

// cutForAppend cuts a file of that size before its last byte that is not zero, or returns false if there is none near
// its end. If the first byte that rsync --append --sparse gets is zero, it takes all before that for a hole, and fails.
func cutForAppend(f *os.File, size int64) (bool, error) {
	from := max(0, size-1<<20)
	end := make([]byte, size-from)
	if _, err := f.ReadAt(end, from); err != nil {
		return false, err
	}
	if end = bytes.TrimRight(end, "\x00"); len(end) == 0 {
		return false, nil
	}
	return true, f.Truncate(from + int64(len(end)) - 1)
}

// openPartial opens a partial file, unless somebody else could write to it.
func (t *Tree) openPartial(dir *os.File, name string) (*os.File, error) {
	pin, err := pinAt(dir, name)
	if err != nil {
		return nil, err
	}
	defer pin.Close()
	if m, err := inspect.Fstat(pin); err != nil || signature.TypeOf(m.Mode) != signature.File || m.Links != 1 {
		return nil, errors.Join(err, errNotOurs)
	}
	if err := unix.Chmod(inspect.ProcPath(pin), 0o600); err != nil { // it may have the mode of a read-only file
		return nil, err
	}
	if t.root.Leasable() { // an rsync without a jail may outlive its daemon
		l, err := takeLease(pin)
		if l.release(); errors.Is(err, errBusy) {
			return nil, err
		}
	}
	return inspect.Reopen(pin, unix.O_RDWR)
}

func (t *Tree) extendPartial(ctx context.Context, dst *os.File, p signature.Path, from, size int64) error {
	live, err := t.root.OpenBeneath(p, unix.O_RDONLY)
	if err != nil {
		return dst.Truncate(size)
	}
	defer live.Close()
	if is, err := live.Stat(); err != nil || is.IsDir() {
		return dst.Truncate(size)
	}
	if err := copyData(ctx, dst, live, from, size); err != nil {
		return errors.Join(err, dst.Truncate(from)) // so that a later attempt fills it up
	}
	return nil
}

// MovePartial makes the partial file of one path that of another. If that fails, both have none.
func (t *Tree) MovePartial(from, to signature.Path) error {
	old, moved := t.Staging(), t.Staging()
	defer old.Close()
	defer moved.Close()
	dir, name, err := old.parent(partialOf(from))
	if err == nil {
		err = moved.NoteResumable(PartialBatch(to), to)
	}
	if err == nil {
		err = rename(dir, name, moved.dir, stagedName(string(to)), 0)
	}
	if err != nil {
		err = errors.Join(err, t.RemovePartial(to))
	}
	return errors.Join(err, t.RemovePartial(from))
}

// RemovePartial removes the partial file of p, if there is one.
func (t *Tree) RemovePartial(p signature.Path) error { return t.RemoveBatch(PartialBatch(p)) }
