package disk

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/inspect"
)

// writeNote stores a path under a name in one of our folders. One leads the sweep of a run to its besideDir.
func writeNote(dir *os.File, note string, up signature.Path) error {
	to := cmp.Or(string(up), ".")
	switch err := unix.Symlinkat(to, int(dir.Fd()), note); err {
	case nil:
		return nil
	case unix.ENAMETOOLONG: // from 1024 bytes on, on xfs
	default:
		return &os.PathError{Op: "create", Path: note, Err: err}
	}
	f, err := create(dir, note)
	if err != nil {
		return err
	}
	_, err = f.WriteString(to)
	return errors.Join(err, f.Sync(), f.Close())
}

func readNote(dir *os.File, note string) (up string, err error) {
	b := make([]byte, signature.MaxPath+1)
	n, err := unix.Readlinkat(int(dir.Fd()), note, b)
	if err == unix.EINVAL { // no symlink
		b, err = readFile(dir, note, signature.MaxPath)
		return string(b), err
	}
	if err != nil {
		return "", &os.PathError{Op: "read", Path: note, Err: err}
	}
	return string(b[:n]), nil
}

// sweepBeside disposes of what rests in a besideDir of the run id, and tells whether that
// folder is removed.
func (t *Tree) sweepBeside(ctx context.Context, dir *os.File, note, id string, items []Apply, out *Swept) (bool, error) {
	up, err := readNote(dir, note)
	if err != nil {
		return false, err
	}
	parent, err := openFolder(t.root.Handle(), up)
	if inspect.IsAbsent(err) {
		return true, unlink(dir, note)
	}
	if err != nil {
		return false, err
	}
	defer parent.Close()
	in, err := openFolder(parent, signature.Beside+id)
	if inspect.IsAbsent(err) {
		return true, unlink(dir, note)
	}
	if err != nil {
		return false, err
	}
	defer in.Close()
	names, err := list(in)
	if err != nil {
		return false, err
	}
	if left, err := t.sweepAll(ctx, in, names, items, out); left > 0 || err != nil {
		return false, err
	}
	before, err := inspect.Fstat(parent)
	if err != nil {
		return false, err
	}
	if err := t.removeEmpty(parent, signature.Beside+id); err != nil {
		return false, err
	}
	return true, errors.Join(setTime(parent, before.MTime), unlink(dir, note))
}

// strayAfter is how long a besideDir of an unknown run is left alone after its last change. It may be
// that of another daemon, such as one in a replicated container.
const strayAfter = time.Hour

// AdoptBeside leads the next SweepGrace to a besideDir that a scan has found at p, and reports whether that was
// needed. A note has a path, so the sweep loses a besideDir whose folder is moved, and never knew one that was copied.
func (t *Tree) AdoptBeside(p signature.Path) (bool, error) {
	id := strings.TrimPrefix(p.Base(), signature.Beside)
	if !isRandomName(id) {
		return false, nil
	}
	dir, err := t.runOf(p, id)
	if inspect.IsAbsent(err) || errors.Is(err, inspect.ErrPrivate) {
		return false, nil
	}
	if err != nil {
		return false, fmt.Errorf("adopt %s: %w", p.Quote(), err)
	}
	defer dir.Close()
	up, _ := p.Parent()
	names, err := list(dir)
	for _, name := range names {
		if strings.HasPrefix(name, besideNote) {
			if to, err := readNote(dir, name); err == nil && to == cmp.Or(string(up), ".") {
				return false, nil
			}
		}
	}
	if err = cmp.Or(err, writeNote(dir, besideNote+randomName(), up)); err != nil {
		return false, fmt.Errorf("adopt %s: %w", p.Quote(), err)
	}
	return true, nil
}

// runOf opens the folder of the run that made the besideDir at p. For a stray one it makes a folder without
// a manifest, so all that rests there will be kept.
func (t *Tree) runOf(p signature.Path, id string) (*os.File, error) {
	in, err := openFolder(t.root.Handle(), string(p))
	if err != nil {
		return nil, err
	}
	defer in.Close()
	m, err := inspect.Fstat(in)
	if err = cmp.Or(err, checkPrivate(in)); err != nil {
		return nil, err
	}
	if time.Duration(m.Inspected-m.MTime).Abs() < strayAfter {
		return openFolder(t.dirs[grace], id)
	}
	return makeFolder(t.dirs[grace], id)
}

// willSweep reports whether a name is that of a besideDir whose run is still in the grace pool.
func (t *Tree) willSweep(name string) bool {
	id, beside := strings.CutPrefix(name, signature.Beside)
	if !beside || !isRandomName(id) {
		return false
	}
	_, err := inspect.StatAt(t.dirs[grace], id)
	return !inspect.IsAbsent(err)
}
