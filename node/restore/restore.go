package restore

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/clock"
	"github.com/clsync/clsync/transfer/disk"
)

// ErrInTheWay is returned if the target exists and must not be replaced.
var ErrInTheWay = errors.New("something stands there already")

const elsewhere = "choose another place with --as or --to"

// maxDepth bounds how deep a kept folder may go, since two descriptors are open for each level. No replicated path is deeper.
const maxDepth = signature.MaxPath/2 + 1

// A Target is where an object goes.
type Target struct {
	Root    string // a folder; the way to it is trusted, what is in it is not
	Path    string // beneath Root; its parent must exist
	Staging string // where the copy is made; if it is empty, or no rename leads from there, the parent itself
	// Keep is given the object that was replaced, as a name in dir. If it is nil, nothing is replaced. A
	// folder that is not empty never is.
	Keep func(dir *os.File, name string) error
	// Rename is disk.Rename if it is nil.
	Rename func(from *os.File, name string, to *os.File, as string, flags uint) error
}

// Object copies the object at from, and all beneath it, to t.
func Object(ctx context.Context, from string, t Target) (err error) {
	if t.Rename == nil {
		t.Rename = disk.Rename
	}
	dir, base := path.Split(t.Path)
	if base == "" || base == "." || base == ".." {
		return fmt.Errorf("restore: %q names nothing", t.Path)
	}
	root, err := open(unix.AT_FDCWD, t.Root, unix.O_PATH|unix.O_DIRECTORY)
	if err != nil {
		return fmt.Errorf("restore: %w", err)
	}
	defer func() { err = errors.Join(err, root.Close()) }()
	parent, err := beneath(root, dir)
	if err != nil {
		return fmt.Errorf("restore into %q: %w", dir, err)
	}
	defer func() { err = errors.Join(err, parent.Close()) }()
	if err := inTheWay(parent, base, t.Keep != nil); err != nil { // before the copy, which may take long
		return fmt.Errorf("restore to %q: %w", t.Path, err)
	}
	if t.Staging != "" {
		aside, err := open(unix.AT_FDCWD, t.Staging, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW)
		if err != nil {
			return fmt.Errorf("restore: %w", err)
		}
		defer aside.Close()
		// EXDEV says that a subvolume, a project quota or an encrypted folder lies between.
		if err := t.copyAndPlace(ctx, from, aside, parent, base); !errors.Is(err, unix.EXDEV) {
			return err
		}
	}
	return t.copyAndPlace(ctx, from, parent, parent, base)
}

// copyAndPlace makes the copy in a private folder in aside, and renames it to parent/base.
func (t Target) copyAndPlace(ctx context.Context, from string, aside, parent *os.File, base string) (err error) {
	srcDir, err := open(unix.AT_FDCWD, path.Dir(from), unix.O_RDONLY|unix.O_DIRECTORY)
	if err != nil {
		return fmt.Errorf("restore: %w", err)
	}
	defer func() { err = errors.Join(err, srcDir.Close()) }()

	tmp := disk.TemporaryName()
	own, err := privateFolder(aside, tmp)
	if err != nil {
		return fmt.Errorf("restore: %w", err)
	}
	defer func() { err = errors.Join(err, own.Close(), unix.Unlinkat(int(aside.Fd()), tmp, unix.AT_REMOVEDIR)) }()
	defer func() {
		if !errors.Is(err, errLeft) { // leave no temporary copy behind
			err = errors.Join(err, disk.RemoveAll(own, tmp))
		}
	}()
	c := copying{own, map[inode]string{}}
	if err := c.clone(ctx, srcDir, path.Base(from), own, tmp, tmp, maxDepth); err != nil {
		return fmt.Errorf("restore %q: %w", from, err)
	}
	if err := t.place(own, tmp, parent, base); err != nil {
		return fmt.Errorf("restore to %q: %w", t.Path, err)
	}
	return parent.Sync()
}

// privateFolder makes a folder in which nobody else can swap a name between its creation and its
// chown. The owner of dir could swap the folder itself, so it is checked after opening.
func privateFolder(dir *os.File, name string) (*os.File, error) {
	if err := unix.Mkdirat(int(dir.Fd()), name, 0o700); err != nil {
		return nil, &os.PathError{Op: "mkdir", Path: name, Err: err}
	}
	f, err := open(int(dir.Fd()), name, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW)
	if err != nil {
		return nil, err
	}
	var st unix.Stat_t
	if err = unix.Fstat(int(f.Fd()), &st); err == nil && (int(st.Uid) != os.Geteuid() || st.Mode&0o022 != 0) {
		err = errors.New("others can write to the folder that was just made there; choose another place")
	}
	if err != nil {
		return nil, errors.Join(err, f.Close(), unix.Unlinkat(int(dir.Fd()), name, unix.AT_REMOVEDIR))
	}
	return f, nil
}

var errFullFolder = fmt.Errorf("%w: a folder that is not empty; move it away, or %s", ErrInTheWay, elsewhere)

// inTheWay checks early for what place would refuse.
func inTheWay(parent *os.File, base string, keeps bool) error {
	if unix.Fstatat(int(parent.Fd()), base, &unix.Stat_t{}, unix.AT_SYMLINK_NOFOLLOW) == nil && !keeps {
		return ErrInTheWay
	}
	dir, err := open(int(parent.Fd()), base, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW)
	if err != nil {
		return nil
	}
	defer dir.Close()
	if _, err := dir.Readdirnames(1); err == nil {
		return errFullFolder
	}
	return nil
}

// place renames the copy to its target. An existing target is exchanged with it and passed to Keep.
func (t Target) place(aside *os.File, tmp string, parent *os.File, base string) error {
	err := t.Rename(aside, tmp, parent, base, unix.RENAME_NOREPLACE)
	if !errors.Is(err, unix.EEXIST) {
		return err
	}
	if t.Keep == nil {
		return ErrInTheWay
	}
	var ours unix.Stat_t
	if err := unix.Fstatat(int(aside.Fd()), tmp, &ours, unix.AT_SYMLINK_NOFOLLOW); err != nil {
		return err
	}
	if err := t.Rename(aside, tmp, parent, base, unix.RENAME_EXCHANGE); err != nil {
		return err
	}
	err = unix.Unlinkat(int(aside.Fd()), tmp, unix.AT_REMOVEDIR)
	if errors.Is(err, unix.ENOTDIR) {
		err = t.Keep(aside, tmp)
	}
	if err == nil {
		return nil
	}
	if errors.Is(err, unix.ENOTEMPTY) {
		err = errFullFolder
	}
	// Undo the exchange. The caller removes our copy, but a user may have changed or replaced that meanwhile.
	if t.Rename(aside, tmp, parent, base, unix.RENAME_EXCHANGE) == nil && isUnchanged(aside, tmp, ours) {
		return err
	}
	name := fmt.Sprintf("displaced-%d", clock.Now().UnixNano())
	if t.Rename(aside, tmp, parent, name, unix.RENAME_NOREPLACE) != nil {
		return fmt.Errorf("%w; %w %s: move it away", err, errLeft, tmp)
	}
	return fmt.Errorf("%w; %w, as %s", err, ErrLeftBeside, name)
}

// ErrLeftBeside says that a restore which failed has left a new name in the target's folder.
var ErrLeftBeside = errors.New("somebody has changed the path meanwhile, and its other state is beside it")

var errLeft = errors.New("what was there is left in the folder")

// isUnchanged reports whether dir/name still is the object of a stat.
//
// WINDOW: changes within a folder are not seen, and on XFS an exchange changes the folder's own time.
func isUnchanged(dir *os.File, name string, was unix.Stat_t) bool {
	var is unix.Stat_t
	if unix.Fstatat(int(dir.Fd()), name, &is, unix.AT_SYMLINK_NOFOLLOW) != nil || is.Ino != was.Ino || is.Mode != was.Mode {
		return false
	}
	return is.Mode&unix.S_IFMT == unix.S_IFDIR || is.Size == was.Size && is.Mtim == was.Mtim
}

// open opens one name; the descriptor is closed on exec.
func open(dir int, name string, flags int) (*os.File, error) {
	fd, err := unix.Openat(dir, name, flags|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, &os.PathError{Op: "open", Path: name, Err: err}
	}
	return os.NewFile(uintptr(fd), name), nil
}

// beneath opens a folder beneath root, through no symlink and across no mount.
func beneath(root *os.File, dir string) (*os.File, error) {
	if dir == "" {
		dir = "."
	}
	fd, err := unix.Openat2(int(root.Fd()), dir, &unix.OpenHow{
		Flags:   unix.O_RDONLY | unix.O_DIRECTORY | unix.O_CLOEXEC,
		Resolve: unix.RESOLVE_BENEATH | unix.RESOLVE_NO_SYMLINKS | unix.RESOLVE_NO_MAGICLINKS | unix.RESOLVE_NO_XDEV,
	})
	switch err {
	case nil:
		return os.NewFile(uintptr(fd), dir), nil
	case unix.EXDEV:
		return nil, errors.New("the way there leaves the folder or crosses a mount; " + elsewhere)
	case unix.ENOENT: // only the user knows who may read that folder
		return nil, errors.New("there is no such folder; make it, or " + elsewhere)
	case unix.ENOTDIR, unix.ELOOP:
		return nil, errors.New("a file or symlink is in the way; " + elsewhere)
	}
	return nil, &os.PathError{Op: "open", Path: dir, Err: err}
}
