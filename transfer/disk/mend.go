package disk

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/inspect"
)

// Mend makes a root's private folder ours alone again after a recursive chown, chmod or
// setfacl of the tree. Staged files may have been tampered with, and are removed. Displaced
// and kept objects stay, because they may be the last copy.
func Mend(root *inspect.Root) (bool, error) {
	return root.MendPrivate(func(dir *os.File, own func(*os.File) error) error {
		if err := ownFolders(dir, staging, 1, own); err != nil {
			return err
		}
		if err := empty(dir, staging); err != nil {
			return err
		}
		return errors.Join(
			ownFolders(dir, writable, 1, own),
			ownFolders(dir, spared, 2, own),    // of the runs
			ownFolders(dir, grace, 2, own),     // of the runs
			ownFolders(dir, conflicts, 3, own), // of the cases, and of their entries
		)
	})
}

// ownFolders calls own on a folder and its subfolders, to the given depth. An absent folder is no error.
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
