package disk

import (
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/inspect"
)

// errNoExchange is returned where only an exchange would do, and the file system has none.
var errNoExchange = errors.New("this file system cannot exchange a folder with what is to take its place: use ext4, xfs or btrfs")

// renameat2 is replaced by tests: no file system at hand lacks its flags.
var renameat2 = unix.Renameat2

// rename renames from/name to to/as. NFS, most of FUSE and some others lack RENAME_NOREPLACE and
// RENAME_EXCHANGE. There the flags are emulated in a way that preserves the displaced object.
func rename(from *os.File, name string, to *os.File, as string, flags uint) error {
	err := renameat2(int(from.Fd()), name, int(to.Fd()), as, flags)
	if lacksFlags(err) {
		switch flags {
		case unix.RENAME_NOREPLACE:
			err = renameNew(from, name, to, as)
		case unix.RENAME_EXCHANGE:
			err = renameOver(from, name, to, as)
		}
	}
	return renameError(name, as, err)
}

func renameError(name, as string, err error) error {
	if err != nil {
		return &os.LinkError{Op: "rename", Old: signature.Quote(name), New: signature.Quote(as), Err: err}
	}
	return nil
}

func lacksFlags(err error) bool { return err == unix.EINVAL || err == unix.ENOSYS }

// renameNew emulates RENAME_NOREPLACE with a link, which fails if the name exists.
func renameNew(from *os.File, name string, to *os.File, as string) error {
	err := unix.Linkat(int(from.Fd()), name, int(to.Fd()), as, 0)
	if err == nil {
		return unix.Unlinkat(int(from.Fd()), name, 0)
	}
	if err != unix.EPERM && err != unix.EOPNOTSUPP && err != unix.ENOSYS && err != unix.EMLINK {
		return err
	}
	// It is a folder, or the file system has no links.
	//
	// WINDOW: what a user puts there after the stat is replaced. A folder replaces only an empty folder.
	return renameIfVacant(from, name, to, as)
}

// renameOut renames from/name to a vacant name in a private folder. The link of renameNew would not do: its unlink
// might hit what a user has saved since, and NFS and FUSE leave a hidden name in the tree for a file that is open.
func renameOut(from *os.File, name string, to *os.File, as string) error {
	err := renameat2(int(from.Fd()), name, int(to.Fd()), as, unix.RENAME_NOREPLACE)
	if lacksFlags(err) {
		err = renameIfVacant(from, name, to, as)
	}
	return renameError(name, as, err)
}

func renameIfVacant(from *os.File, name string, to *os.File, as string) error {
	var st unix.Stat_t
	err := unix.Fstatat(int(to.Fd()), as, &st, unix.AT_SYMLINK_NOFOLLOW)
	if err == nil {
		return unix.EEXIST
	}
	if err != unix.ENOENT {
		return err
	}
	return unix.Renameat(int(from.Fd()), name, int(to.Fd()), as)
}

// displaced is the suffix of renameOver's temporary link to the old object.
const displaced = ".displaced"

// renameOver emulates RENAME_EXCHANGE. It makes a temporary link to to/as, renames
// from/name over to/as, and renames the link to from/name.
func renameOver(from *os.File, name string, to *os.File, as string) error {
	var ours, theirs unix.Stat_t
	if err := unix.Fstatat(int(from.Fd()), name, &ours, unix.AT_SYMLINK_NOFOLLOW); err != nil {
		return err
	}
	err := unix.Linkat(int(to.Fd()), as, int(from.Fd()), name+displaced, 0)
	if err == unix.EPERM || err == unix.EOPNOTSUPP || err == unix.ENOSYS || err == nil && ours.Mode&unix.S_IFMT == unix.S_IFDIR {
		err = errors.Join(errNoExchange, unlink(from, name+displaced))
	}
	if err != nil {
		return err
	}
	// WINDOW: if a user replaces the file after this stat, the user's file is lost.
	err = unix.Fstatat(int(to.Fd()), as, &theirs, unix.AT_SYMLINK_NOFOLLOW)
	if err == nil {
		var kept unix.Stat_t
		if err = unix.Fstatat(int(from.Fd()), name+displaced, &kept, unix.AT_SYMLINK_NOFOLLOW); err == nil && kept.Ino != theirs.Ino {
			err = fmt.Errorf("%w: replaced meanwhile", ErrUnexpected)
		}
	}
	if err == nil {
		err = unix.Renameat(int(from.Fd()), name, int(to.Fd()), as)
	}
	if err != nil {
		return errors.Join(err, unlink(from, name+displaced))
	}
	return unix.Renameat(int(from.Fd()), name+displaced, int(from.Fd()), name)
}

// hiddenName matches what FUSE and NFS call an unlinked file that is still open. The name goes with the last close.
var hiddenName = regexp.MustCompile(`^\.(fuse_hidden|nfs)[0-9a-f]{8,}$`)

// onlyHidden tells whether one of our own folders has nothing left but hidden names. Their files were disposed of.
func onlyHidden(parent *os.File, name string) bool {
	dir, err := openFolder(parent, name)
	if err != nil {
		return false
	}
	defer dir.Close()
	names, err := list(dir)
	return err == nil && !slices.ContainsFunc(names, func(n string) bool { return !hiddenName.MatchString(n) })
}

// hiddenWait bounds the wait for a hidden name to go. One that lasts longer is held by a user.
const hiddenWait = 100 * time.Millisecond

// awaitUnhidden waits until a file that was displaced, and is closed now, has no more links than before. Since we had it open,
// renameOver on FUSE and NFS leaves it a hidden name in its folder. They remove that in the background, and the folder's
// new time would pass for a user's. After one wait in vain the run waits no more, or each open file would cost another.
func (r *run) awaitUnhidden(it *item, links uint32) {
	if r.hiding || it.slot != slotDisplaced || it.displaced.Links <= links || it.Expect.Type == signature.Folder {
		return
	}
	pin, err := pinAt(it.dir, it.name)
	if err != nil {
		return
	}
	defer pin.Close()
	for range hiddenWait / time.Millisecond {
		if now, err := inspect.Fstat(pin); err != nil || now.Links <= links {
			return
		}
		time.Sleep(time.Millisecond)
	}
	r.hiding = true
}
