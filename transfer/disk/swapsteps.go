package disk

import (
	"errors"
	"os"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/inspect"
)

// Where folders cannot be exchanged, a swap takes three renames: the live folder is parked in the entry of the
// conflict store, the new one takes its name, and the parked one goes where an exchange would have put it. Nothing
// runs in the unit meanwhile. After a crash the remaining renames are made.
const (
	parked     = "parked." // in a swap of a folder, followed by the inode number of the new one
	parkedRoot = "parked"  // in a swap of the root, a folder with the parked entries
)

// exchangeInSteps exchanges parent/base with the new folder of an entry, which has the inode number made. displaced
// reports that the entry has the live folder, which may be so after an error too.
func (t *Tree) exchangeInSteps(entry *os.File, made string, parent *os.File, base string) (displaced bool, err error) {
	if err := t.moveOut(parent, base, entry, parked+made); err != nil {
		return false, err
	}
	failpoint("parked", "")
	if err := t.move(entry, ready+made, parent, base, unix.RENAME_NOREPLACE); err != nil {
		back := t.move(entry, parked+made, parent, base, unix.RENAME_NOREPLACE)
		return back != nil, errors.Join(err, back)
	}
	failpoint("placed", "")
	return true, rename(entry, parked+made, entry, ready+made, unix.RENAME_NOREPLACE)
}

// endSteps finishes an interrupted exchangeInSteps, if an entry with those names has one, and returns its names afterwards.
func (t *Tree) endSteps(entry *os.File, names []string) ([]string, error) {
	i := slices.IndexFunc(names, func(name string) bool { return strings.HasPrefix(name, parked) })
	if i < 0 {
		return names, nil
	}
	made := strings.TrimPrefix(names[i], parked)
	var c Conflict
	if err := readMeta(entry, &c); err != nil {
		return nil, err
	}
	if slices.Contains(names, ready+made) && c.Path != "" { // else it is in place, or its description was lost
		parent, base, err := t.root.OpenParent(c.Path)
		if err == nil {
			err = errors.Join(t.move(entry, ready+made, parent, base, unix.RENAME_NOREPLACE), syncPin(parent), parent.Close())
		}
		if err != nil && !inspect.IsAbsent(err) && !errors.Is(err, unix.EEXIST) {
			return nil, err
		}
	}
	if err := removeAll(entry, ready+made); err != nil { // still there if its place is taken or gone
		return nil, err
	}
	if err := rename(entry, parked+made, entry, ready+made, unix.RENAME_NOREPLACE); err != nil {
		return nil, err
	}
	return list(entry)
}

// exchangeEntry exchanges root/name with aside/name in a swap of the root. If it has to park the old one, unpark finishes that.
func (t *Tree) exchangeEntry(entry, aside, root *os.File, name string) error {
	coming, _ := inspect.StatAt(aside, name) // if one is absent, the exchange says so
	going, _ := inspect.StatAt(root, name)
	// Not by renameOver: after a crash, its temporary link would be in the way.
	err := t.whileWritable(func() error {
		return renameat2(int(aside.Fd()), name, int(root.Fd()), name, unix.RENAME_EXCHANGE)
	}, spot{aside, "."}, spot{root, "."}, spot{aside, name}, spot{root, name})
	if err == nil {
		return errors.Join(keepFolderTime(root, name, coming), keepFolderTime(aside, name, going))
	} else if !lacksFlags(err) {
		return &os.PathError{Op: "exchange", Path: signature.Quote(name), Err: err}
	}
	dir, err := makeFolder(entry, parkedRoot)
	if err != nil {
		return err
	}
	defer dir.Close()
	if err := t.moveAside(root, name, dir); err != nil {
		return err
	}
	failpoint("parked", "")
	return t.move(aside, name, root, name, unix.RENAME_NOREPLACE)
}

// keepFolderTime gives an exchanged folder its mtime back, which XFS changes.
func keepFolderTime(dir *os.File, name string, was signature.Stat) error {
	now, err := inspect.StatAt(dir, name)
	if err != nil || now.Ino != was.Ino || now.MTime == was.MTime {
		return err
	}
	return setFolderTimeAt(dir, name, signature.Signature{Type: signature.TypeOf(was.Mode), MTime: was.MTime})
}

// unpark moves the parked entries of the root to the others that were displaced.
func (t *Tree) unpark(entry, aside *os.File) error {
	dir, err := openFolder(entry, parkedRoot)
	if err != nil {
		return ignoreAbsent(err)
	}
	defer dir.Close()
	names, err := list(dir)
	for _, name := range names {
		err = errors.Join(err, t.moveAside(dir, name, aside))
	}
	if err != nil {
		return err
	}
	return rmdir(entry, parkedRoot)
}

// moveAside moves from/name into a folder of displaced entries. If a user has made the name anew during the swap,
// it is displaced twice, and one gets a random name.
func (t *Tree) moveAside(from *os.File, name string, to *os.File) error {
	err := t.moveOut(from, name, to, name)
	if errors.Is(err, unix.EEXIST) {
		err = t.moveOut(from, name, to, randomName())
	}
	return err
}
