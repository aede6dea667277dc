package disk

import (
	"context"
	"errors"
	"os"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/fail"
	"github.com/clsync/clsync/signature/inspect"
)

// touched is a folder in which this run changes something. Its mtime is replicated, so the
// effect of our own apply on it must be undone.
type touched struct {
	ino     uint64
	before  int64 // its mtime before our first change
	last    int64 // its mtime after our last change
	foreign bool  // somebody else changed the mtime meanwhile, so it is not restored
}

// touch is called before a folder is changed; the function that it returns, after.
func (r *run) touch(p signature.Path, dir *os.File) (func(), error) {
	m, err := inspect.Fstat(dir)
	if err != nil {
		return nil, err
	}
	d := r.touched[p]
	switch {
	case d == nil || d.ino != m.Ino:
		d = &touched{ino: m.Ino, before: m.MTime, last: m.MTime} // a move within the folder touches it twice
		r.touched[p] = d
	case d.last != m.MTime:
		d.foreign = true
	}
	return func() {
		m, err := inspect.Fstat(dir)
		if err != nil {
			d.foreign, r.errs = true, append(r.errs, err) // without an error our time would pass for a user's
			return
		}
		d.last = m.MTime
	}, nil
}

// setFolderTimes gives the folders among the targets their time, and all others
// that were touched the time they had.
func (r *run) setFolderTimes() {
	for p, it := range r.folders {
		if it.out.Err == nil {
			it.out.Err = r.setFolderTime(p, func(signature.Stat) (int64, bool) { return it.Target.MTime, true })
		}
	}
	for p, d := range r.touched {
		if it := r.folders[p]; it != nil && it.out.Err == nil {
			continue
		}
		err := r.setFolderTime(p, func(m signature.Stat) (int64, bool) {
			return d.before, m.Ino == d.ino && m.MTime == d.last && !d.foreign
		})
		if err != nil {
			r.errs = append(r.errs, err)
		}
	}
}

// setFolderTime gives a folder the time that choose names, if it names one.
func (r *run) setFolderTime(p signature.Path, choose func(signature.Stat) (int64, bool)) error {
	pin, err := r.pinFolder(p)
	if err != nil {
		return ignoreAbsent(err) // this run or somebody else has removed or replaced it
	}
	defer pin.Close()
	m, st, err := inspect.FstatRaw(pin)
	if mtime, ok := choose(m); err == nil && ok && mtime != m.MTime {
		return setTimes(pin, st.Atim, mtime)
	}
	return err
}

// pinFolder opens the folder at p, the root for the empty path.
func (r *run) pinFolder(p signature.Path) (*os.File, error) {
	if p == "" {
		p = "."
	}
	fd, err := inspect.Openat2(r.t.root.Handle(), string(p), unix.O_PATH|unix.O_DIRECTORY)
	if err != nil {
		return nil, &os.PathError{Op: "open", Path: p.Quote(), Err: err}
	}
	return os.NewFile(uintptr(fd), p.Quote()), nil
}

// errIgnored says that a folder contains only ignored names.
var errIgnored = errors.New("ignored names fill the folder")

// checkEntries returns nil for an empty folder, else errIgnored or errNotEmpty.
func (r *run) checkEntries(pin *os.File, p signature.Path) error {
	names, err := list(pin)
	if err != nil || len(names) == 0 {
		return err
	}
	for _, n := range names {
		if r.t.willSweep(n) || !r.t.ignored(pin, n, p+"/"+signature.Path(n)) {
			return errNotEmpty
		}
	}
	return errIgnored
}

// ignored tells whether dir/name is ignored as the path p. Patterns may depend on whether it is a folder.
func (t *Tree) ignored(dir *os.File, name string, p signature.Path) bool {
	if t.cfg.Ignored == nil {
		return false
	}
	var st unix.Statx_t // from the cache, since it may be a mount that hangs
	err := unix.Statx(int(dir.Fd()), name, unix.AT_SYMLINK_NOFOLLOW|unix.AT_NO_AUTOMOUNT|unix.AT_STATX_DONT_SYNC, unix.STATX_TYPE, &st)
	return t.cfg.Ignored(p, err == nil && st.Mode&unix.S_IFMT == unix.S_IFDIR)
}

// checkEmpty accepts a folder that is empty or has only ignored names. The latter is kept whole.
func (r *run) checkEmpty(pin *os.File, p signature.Path) error {
	if err := r.checkEntries(pin, p); err != nil && !errors.Is(err, errIgnored) {
		return err
	}
	return nil
}

// removeFolder removes an empty folder. Its metadata is not compared: removing its entries
// has changed that, and a folder has no other content. A folder with only ignored names
// goes whole into the conflict store.
func (r *run) removeFolder(ctx context.Context, it *item) error {
	parent, base, done, err := r.parent(it.Path)
	if errors.Is(err, errNoParent) {
		return nil
	}
	if err != nil {
		return err
	}
	defer done()
	if err := r.t.root.CheckSpelling(it.Path); err != nil {
		return ignoreAbsent(err)
	}
	if err := r.clearBeside(ctx, it.Path); err != nil {
		return err
	}
	failpoint("rmdir", it.Path)
	fail.Point(fail.RemoveFolder)
	err = r.t.removeEmpty(parent, base)
	switch {
	case err == nil, errors.Is(err, unix.ENOENT):
		fail.Point(fail.RemovedFolder)
		it.out.Touched = err == nil
		if err == nil && r.t.cfg.Spare { // an empty folder represents it
			it.spared = unix.Mkdirat(int(r.dir.Fd()), it.name, 0o700) == nil
		}
		return nil
	case errors.Is(err, unix.ENOTDIR):
		return unexpected("no folder")
	case !errors.Is(err, unix.ENOTEMPTY) && !errors.Is(err, unix.EEXIST):
		return err
	}
	pin, err := pinAt(parent, base)
	if inspect.IsAbsent(err) {
		return nil
	}
	if err != nil {
		return err
	}
	defer pin.Close()
	if err := r.checkEntries(pin, it.Path); !errors.Is(err, errIgnored) {
		if errors.Is(err, unix.ENOTDIR) {
			return unexpected("no folder")
		}
		if err == nil { // emptied since
			err = errNotEmpty
		}
		if used := r.checkUsedWithin(pin, it.Path); errors.Is(used, errInUse) {
			err = used
		}
		return err
	}
	if err := r.take(it, parent, base, parent); err != nil {
		return err
	}
	it.slot, it.out.Touched = slotDisplaced, true
	failpoint("folder removed", it.Path)
	moved, err := pinAt(it.dir, it.name)
	if err != nil {
		return err
	}
	defer moved.Close()
	if err := r.checkEntries(moved, it.Path); err != nil && !errors.Is(err, errIgnored) {
		return errors.Join(err, r.restore(ctx, it, parent, base))
	}
	it.verified = true
	return nil
}
