package disk

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/inspect"
)

// Without root, nothing can be put into a read-only folder or taken out of it, and the folder itself cannot
// get another parent. So it is made writable for one system call. An inspection would take that
// for a user's change (I3): the mode is hidden meanwhile, and a note restores it after a crash.
const (
	writable     = "writable" // the private folder of those notes
	writableNote = "%d.%o.%d" // the folder's inode, its own mode, and a serial number
)

// A spot is a name in an open folder; "." is that folder.
type spot struct {
	dir  *os.File
	name string
}

// move is rename for what may be a read-only folder, or may lie in one.
func (t *Tree) move(from *os.File, name string, to *os.File, as string, flags uint) error {
	return t.whileWritable(func() error { return rename(from, name, to, as, flags) },
		spot{from, "."}, spot{to, "."}, spot{from, name}, spot{to, as})
}

// moveOut is renameOut for what may be a read-only folder, or may lie in one.
func (t *Tree) moveOut(from *os.File, name string, to *os.File, as string) error {
	return t.whileWritable(func() error { return renameOut(from, name, to, as) },
		spot{from, "."}, spot{to, "."}, spot{from, name}, spot{to, as})
}

// removeEmpty is rmdir for a folder that may lie in a read-only one.
func (t *Tree) removeEmpty(dir *os.File, name string) error {
	return t.whileWritable(func() error { return rmdir(dir, name) }, spot{dir, "."})
}

// whileWritable calls change. If permission is denied, it calls it again while those of the spots
// that are read-only folders of ours are writable. An error always means that the change was not made.
func (t *Tree) whileWritable(change func() error, spots ...spot) error {
	denied := change()
	if !errors.Is(denied, unix.EACCES) {
		return denied
	}
	return inspect.HideModes(func() (err error) {
		var opened []*readOnlyFolder
		defer func() {
			for _, f := range opened {
				// Callers undo what has failed, which would destroy an object that was exchanged after all.
				// If a folder cannot be restored, its note stays for the next start.
				if unrestored := f.restore(); err != nil {
					err = errors.Join(err, unrestored)
				}
			}
		}()
		for _, s := range spots {
			f := pinReadOnly(s)
			if f == nil {
				continue
			}
			opened = append(opened, f)
			where := []spot{s}
			if s.name != "." { // it may be moved to the other name
				where = slices.DeleteFunc(slices.Clone(spots), func(s spot) bool { return s.name == "." })
			}
			if err := t.makeWritable(f, where); err != nil {
				return fmt.Errorf("make a read-only folder writable: %w", err)
			}
		}
		if len(opened) == 0 {
			return denied
		}
		failpoint("writable", "")
		defer failpoint("written", "")
		return change()
	})
}

// A readOnlyFolder is a folder of ours without the owner's permission to write.
type readOnlyFolder struct {
	pin   *os.File
	ino   uint64
	mode  uint32
	notes []string
	in    *os.File // the folder of the notes
}

// pinReadOnly returns nil for anything else, and for a folder that a chmod would cost its setgid bit.
func pinReadOnly(s spot) *readOnlyFolder {
	pin, err := pinAt(s.dir, s.name)
	if err != nil {
		return nil
	}
	var st unix.Stat_t
	err = unix.Fstat(int(pin.Fd()), &st)
	if err != nil || st.Mode&(unix.S_IFMT|unix.S_IWUSR) != unix.S_IFDIR || int(st.Uid) != os.Geteuid() || st.Mode&unix.S_ISGID != 0 && !inGroup(st.Gid) {
		pin.Close()
		return nil
	}
	return &readOnlyFolder{pin: pin, ino: st.Ino, mode: st.Mode & 0o7777}
}

func inGroup(gid uint32) bool {
	groups, _ := os.Getgroups()
	return int(gid) == os.Getegid() || slices.Contains(groups, int(gid))
}

// makeWritable first notes each spot at which a crash may leave the folder.
func (t *Tree) makeWritable(f *readOnlyFolder, where []spot) (err error) {
	if f.in, err = makeFolder(t.private, writable); err != nil {
		return err
	}
	for i, s := range where {
		p, err := t.pathOf(s)
		if err != nil {
			return err
		}
		note := fmt.Sprintf(writableNote, f.ino, f.mode, i)
		f.notes = append(f.notes, note)
		if err := writeNote(f.in, note, p); err != nil {
			return err
		}
	}
	return unix.Chmod(inspect.ProcPath(f.pin), f.mode|unix.S_IWUSR)
}

// pathOf returns the path of a spot from the root.
func (t *Tree) pathOf(s spot) (signature.Path, error) {
	root, err := os.Readlink(inspect.ProcPath(t.root.Handle()))
	if err != nil {
		return "", err
	}
	dir, err := os.Readlink(inspect.ProcPath(s.dir))
	if err != nil {
		return "", err
	}
	p, err := filepath.Rel(root, filepath.Join(dir, s.name))
	return signature.Path(p), err
}

// restore gives the folder its own mode again, and closes it.
func (f *readOnlyFolder) restore() error {
	defer f.pin.Close()
	if f.in == nil {
		return nil
	}
	defer f.in.Close()
	err := restoreMode(f.pin, f.ino, f.mode)
	for _, note := range f.notes {
		if err == nil {
			err = unlink(f.in, note)
		}
	}
	return err
}

// restoreMode takes the permission to write back, unless a user has set another mode.
//
// WINDOW: a user's own chmod u+w, made while the folder is writable, is taken back too.
func restoreMode(pin *os.File, ino uint64, mode uint32) error {
	var st unix.Stat_t
	err := unix.Fstat(int(pin.Fd()), &st)
	if err == nil && st.Ino == ino && st.Mode == unix.S_IFDIR|mode|unix.S_IWUSR {
		err = unix.Chmod(inspect.ProcPath(pin), mode)
	}
	if err != nil {
		return fmt.Errorf("make a folder read-only again: %w", err)
	}
	return nil
}

// RestoreModes makes the folders read-only again that a crash has left writable. Call it before the first inspection.
func (t *Tree) RestoreModes() error {
	dir, err := openFolder(t.private, writable)
	if err != nil {
		return ignoreAbsent(err)
	}
	defer dir.Close()
	notes, err := list(dir)
	errs := []error{err}
	for _, note := range notes {
		errs = append(errs, t.restoreNoted(dir, note), removeAll(dir, note))
	}
	return errors.Join(errs...)
}

func (t *Tree) restoreNoted(dir *os.File, note string) error {
	var ino, serial uint64
	var mode uint32
	if _, err := fmt.Sscanf(note, writableNote, &ino, &mode, &serial); err != nil {
		return fmt.Errorf("note %s: %w", signature.Quote(note), err)
	}
	p, err := readNote(dir, note)
	if err != nil {
		return err
	}
	pin, err := pinAt(t.root.Handle(), p)
	if err != nil {
		return ignoreAbsent(err)
	}
	defer pin.Close()
	return restoreMode(pin, ino, mode)
}
