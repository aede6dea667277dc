package disk

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/inspect"
)

// Mend makes a root's private folder ours alone again, after somebody has changed owner,
// mode or ACL of all that is in the tree. What was staged could be another's by now and
// is to come again. What was displaced or kept stays: it may be the last of its kind.
func Mend(root *inspect.Root) (bool, error) {
	return root.MendPrivate(func(dir *os.File, own func(*os.File) error) error {
		if err := ownFolders(dir, staging, 1, own); err != nil {
			return err
		}
		if err := empty(dir, staging); err != nil {
			return err
		}
		return errors.Join(
			ownFolders(dir, spared, 2, own),    // of the runs
			ownFolders(dir, grace, 2, own),     // of the runs
			ownFolders(dir, conflicts, 3, own), // of the cases, and of their entries
		)
	})
}

// ownFolders makes a folder ours, and those in it, so many levels deep. None is no error.
func ownFolders(dir *os.File, name string, levels int, own func(*os.File) error) error {
	var st unix.Stat_t
	err := unix.Fstatat(int(dir.Fd()), name, &st, unix.AT_SYMLINK_NOFOLLOW)
	if err == unix.ENOENT || err == nil && st.Mode&unix.S_IFMT != unix.S_IFDIR {
		return nil
	}
	if err != nil {
		return &os.PathError{Op: "stat", Path: signature.Quote(name), Err: err}
	}
	f, err := openFolder(dir, name)
	if err != nil {
		return err
	}
	defer f.Close()
	if err := own(f); err != nil || levels == 1 {
		return err
	}
	names, err := f.Readdirnames(-1)
	errs := []error{err}
	for _, n := range names {
		errs = append(errs, ownFolders(f, n, levels-1, own))
	}
	return errors.Join(errs...)
}

func empty(dir *os.File, name string) error {
	f, err := openFolder(dir, name)
	if inspect.IsAbsent(err) {
		return nil
	}
	if err != nil {
		return err
	}
	defer f.Close()
	names, err := f.Readdirnames(-1)
	errs := []error{err}
	for _, n := range names {
		errs = append(errs, removeAll(f, n))
	}
	return errors.Join(errs...)
}
