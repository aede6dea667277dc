package disk

import (
	"errors"
	"fmt"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/fail"
	"github.com/clsync/clsync/signature/inspect"
)

// ErrNotRenamed is among the errors of a RenameFolder that has left the tree as it was.
var ErrNotRenamed = errors.New("not renamed")

// RenameFolder gives a folder, which must have the inode of stat, a name that is free. All in it moves along unseen, and
// both parents keep their times. If it returns no error, that is durable.
func (t *Tree) RenameFolder(from, to signature.Path, stat signature.Stat) error {
	r, err := t.begin(nil, SyncAuto)
	if err != nil {
		return errors.Join(ErrNotRenamed, err)
	}
	defer r.close()
	moved, err := r.renameFolder(from, to, stat)
	fail.Point(fail.FolderRenamed)
	if r.setFolderTimes(); moved {
		r.syncFolders()
	}
	if len(r.errs) == 0 && !moved {
		err = errors.Join(ErrNotRenamed, err)
	}
	if err = errors.Join(err, errors.Join(r.errs...)); err != nil {
		return fmt.Errorf("rename %s to %s: %w", from.Quote(), to.Quote(), err)
	}
	return nil
}

// renameFolder reports whether it has moved anything, even if it has put that back.
func (r *run) renameFolder(from, to signature.Path, stat signature.Stat) (moved bool, err error) {
	pin, err := r.t.root.OpenBeneath(from, oPath)
	if err != nil {
		return false, err
	}
	defer pin.Close()
	if now, err := inspect.Fstat(pin); err != nil || signature.TypeOf(now.Mode) != signature.Folder || now.Dev != stat.Dev || now.Ino != stat.Ino {
		return false, errors.Join(err, unexpected("another folder"))
	}
	oldParent, oldName, leftOld, err := r.parent(from)
	if err != nil {
		return false, err
	}
	defer leftOld()
	newParent, newName, leftNew, err := r.parent(to)
	if err != nil {
		return false, err
	}
	defer leftNew()
	failpoint("rename", from)
	if err := r.t.move(oldParent, oldName, newParent, newName, unix.RENAME_NOREPLACE); err != nil {
		return false, err
	}
	// A user may just have put something else there, or have moved a parent, even out of the tree.
	there, err := inspect.StatAt(newParent, newName)
	if err != nil {
		return true, err
	}
	if there.Dev != stat.Dev || there.Ino != stat.Ino {
		err = unexpected("another folder")
	}
	if err = errors.Join(err, r.t.checkParent(oldParent, from), r.t.checkParent(newParent, to)); err == nil {
		return true, nil
	}
	if undone := r.t.move(newParent, newName, oldParent, oldName, unix.RENAME_NOREPLACE); undone != nil {
		return true, errors.Join(err, undone)
	}
	return true, errors.Join(ErrNotRenamed, err)
}
