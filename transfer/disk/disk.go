// Package disk applies what peers have sent: it is the only writer of the live tree.
//
// An apply is a compare-and-swap. The new object is prepared in the private folder, complete with its
// metadata, and exchanged with the one at the path. The displaced object is then inspected. If it is not
// the expected one, it is a local change that was not recorded yet: it is returned to its path or kept in
// the conflict store, never dropped. A reader sees the old or the new state of a path.
//
// Every path is opened beneath the root by openat2, through no symlink and across no mount.
// A path that cannot be applied harms no other path. A "pin" is an O_PATH descriptor, and a
// "lease" in this package is the kernel's read lease on a file.
//
// The private folder <root>/.clsync has staging/ (contents being received, by batch), grace/
// (prepared and displaced objects, by run), conflicts/, deleted/ (recent deletions, by run) and
// writable/ (notes of read-only folders that are being changed).
package disk

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/inspect"
)

const (
	staging   = "staging"
	grace     = "grace"
	conflicts = "conflicts"
)

// IsScratch tells whether a folder, given by its path from the root, is one that never gets into the tree:
// anything in staging, and the folder of a run. The folders in a run's do.
func IsScratch(folder string) bool {
	run, isRun := strings.CutPrefix(folder, signature.Private+"/"+grace+"/")
	return isRun && !strings.Contains(run, "/") || strings.HasPrefix(folder, signature.Private+"/"+staging+"/")
}

// ErrName is returned for a batch or case name that is not a plain file name.
var ErrName = errors.New("not a plain name")

// Config is what a Tree is opened with.
type Config struct {
	// Ignored tells whether a path is excluded from replication. A folder that contains
	// only ignored names can be removed: it goes whole into the conflict store.
	Ignored func(p signature.Path, folder bool) bool
	Node    string // for the notes of what is kept
	// Spare keeps deleted objects until DropSpared, so that Undelete can restore them. It also keeps
	// a large file that a much smaller one replaces, as a basis.
	Spare bool
	// SparedSize is kept from one opening of the tree to the next. May be nil.
	SparedSize *SparedSize
	// RefuseSpecial refuses to apply anything that grants privileges; see Signature.CarriesRights.
	RefuseSpecial bool
}

// checkSpecial enforces Config.RefuseSpecial.
func (t *Tree) checkSpecial(s signature.Signature) error {
	if t.cfg.RefuseSpecial && s.CarriesRights() {
		return errors.New(`it is setuid or setgid, has capabilities or is a device, and special = "refuse": change it where it was made, or set special = "keep"`)
	}
	return nil
}

// A Tree is a root with its private folders. Like the Root it is opened for a batch of work
// and closed after it: it keeps four folders open. Methods may be called from several
// goroutines, but two Applies must not share a path.
type Tree struct {
	root    *inspect.Root
	cfg     Config
	private *os.File
	dirs    map[string]*os.File
}

// Open opens the private folders of a root, and creates them if needed. The root must stay
// open for as long as the Tree is.
func Open(root *inspect.Root, cfg Config) (*Tree, error) {
	private, err := root.OpenPrivate()
	if err != nil {
		return nil, fmt.Errorf("open tree %s: %w", signature.Quote(root.Dir()), err)
	}
	t := &Tree{root: root, cfg: cfg, private: private, dirs: map[string]*os.File{}}
	for _, name := range []string{staging, grace, conflicts} {
		d, err := openFolder(private, name)
		if err != nil {
			d, err = makeFolder(private, name)
		}
		if err != nil {
			t.Close()
			return nil, fmt.Errorf("open tree %s: %w", signature.Quote(root.Dir()), err)
		}
		t.dirs[name] = d
	}
	return t, nil
}

// Close closes the private folders.
func (t *Tree) Close() error {
	errs := []error{t.private.Close()}
	for _, d := range t.dirs {
		errs = append(errs, d.Close())
	}
	return errors.Join(errs...)
}

// Batch makes the folder that a batch has for rsync, or finds it, and returns its absolute path.
func (t *Tree) Batch(id string) (string, error) {
	if err := checkName(id); err != nil {
		return "", fmt.Errorf("stage batch: %w", err)
	}
	d, err := makeFolder(t.dirs[staging], id)
	if err != nil {
		return "", fmt.Errorf("stage batch: %w", err)
	}
	return filepath.Join(t.root.Dir(), signature.Private, staging, id), d.Close()
}

// RemoveBatch removes a batch with everything in it.
func (t *Tree) RemoveBatch(id string) error {
	if err := checkName(id); err != nil {
		return fmt.Errorf("remove batch: %w", err)
	}
	if err := errors.Join(removeAll(t.dirs[staging], id), removeAll(t.dirs[staging], id+contentsSuffix)); err != nil {
		return fmt.Errorf("remove batch %s: %w", id, err)
	}
	return nil
}

// RemoveUncollected removes what rsync has left in a batch. Its staged contents stay.
func (t *Tree) RemoveUncollected(id string) error {
	if err := checkName(id); err != nil {
		return err
	}
	return removeAll(t.dirs[staging], id)
}

// ClearUncollected gives a batch an empty folder for rsync.
func (t *Tree) ClearUncollected(id string) error {
	err := t.RemoveUncollected(id)
	if err == nil {
		_, err = t.Batch(id)
	}
	return err
}

// Sweep removes the batches left from before a restart, except those that keep accepts.
func (t *Tree) Sweep(keep func(id string) bool) error {
	names, err := list(t.dirs[staging])
	if err != nil {
		return fmt.Errorf("sweep staging: %w", err)
	}
	var errs []error
	for _, name := range names {
		if !keep(strings.TrimSuffix(name, contentsSuffix)) {
			errs = append(errs, removeAll(t.dirs[staging], name))
		}
	}
	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("sweep staging: %w", err)
	}
	return nil
}

// checkName accepts only names that are safe for our folders. They come from identifiers
// that a peer may have chosen.
func checkName(s string) error {
	ok := s != "" && len(s) <= 128 && s[0] != '.'
	for i := 0; ok && i < len(s); i++ {
		c := s[i]
		ok = c >= 'a' && c <= 'z' || c >= 'A' && c <= 'Z' || c >= '0' && c <= '9' || c == '-' || c == '_' || c == '.'
	}
	if !ok {
		return fmt.Errorf("%w: %s", ErrName, signature.Quote(s))
	}
	return nil
}

// makeFolder opens the folder name in dir, ours and private, or makes it.
func makeFolder(dir *os.File, name string) (*os.File, error) {
	if err := unix.Mkdirat(int(dir.Fd()), name, 0o700); err != nil && err != unix.EEXIST {
		return nil, &os.PathError{Op: "mkdir", Path: name, Err: err}
	}
	return openFolder(dir, name)
}

func openFolder(dir *os.File, name string) (*os.File, error) {
	fd, err := inspect.Openat2(dir, name, unix.O_RDONLY|unix.O_DIRECTORY)
	if err != nil {
		return nil, &os.PathError{Op: "open", Path: signature.Quote(name), Err: err}
	}
	return os.NewFile(uintptr(fd), name), nil
}

// pinAt opens a name or path beneath dir with O_PATH. It follows no symlink.
func pinAt(dir *os.File, name string) (*os.File, error) {
	fd, err := inspect.Openat2(dir, name, unix.O_PATH)
	if err != nil {
		return nil, &os.PathError{Op: "open", Path: signature.Quote(name), Err: err}
	}
	return os.NewFile(uintptr(fd), signature.Quote(name)), nil
}

// errNotOurs is returned for what cannot be a file that this package has written.
var errNotOurs = errors.New("not a file, or too large")

// readFile reads one of our own files. Root of a container that has the tree's top may have put
// anything in its place.
func readFile(dir *os.File, name string, limit int64) ([]byte, error) {
	m, err := inspect.StatAt(dir, name)
	if err != nil {
		return nil, err
	}
	if signature.TypeOf(m.Mode) != signature.File || m.Size > limit {
		return nil, &os.PathError{Op: "read", Path: name, Err: errNotOurs}
	}
	b := make([]byte, m.Size)
	if _, err := inspect.ReadAt(dir, name, b); errors.Is(err, inspect.ErrChanging) {
		return nil, nil // it is being written: treat it as truncated
	} else if err != nil {
		return nil, &os.PathError{Op: "read", Path: name, Err: err}
	}
	return b, nil
}

// list returns the names in a folder without changing the position of dir.
func list(dir *os.File) ([]string, error) {
	f, err := openFolder(dir, ".")
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return f.Readdirnames(-1)
}

// removeAll removes name and everything beneath it, following no link. Nothing
// there is no error.
func removeAll(top *os.File, name string) error {
	err := unix.Unlinkat(int(top.Fd()), name, 0)
	if err == nil || err == unix.ENOENT {
		return nil
	}
	if err != unix.EISDIR && err != unix.EPERM {
		return &os.PathError{Op: "unlink", Path: signature.Quote(name), Err: err}
	}
	if unix.Unlinkat(int(top.Fd()), name, unix.AT_REMOVEDIR) == nil { // most batches are empty by now
		return nil
	}
	return walk(top, name, func(dir *os.File, name string, st *unix.Stat_t) error {
		remove := unlink
		if st.Mode&unix.S_IFMT == unix.S_IFDIR {
			remove = rmdir
		}
		err := remove(dir, name)
		if errors.Is(err, unix.EACCES) && dir != top && inspect.SetMode(dir, 0o700) == nil { // a read-only folder, without root
			err = remove(dir, name)
		}
		return ignoreAbsent(err)
	})
}

func unlink(dir *os.File, name string) error {
	if err := unix.Unlinkat(int(dir.Fd()), name, 0); err != nil && err != unix.ENOENT {
		return &os.PathError{Op: "unlink", Path: signature.Quote(name), Err: err}
	}
	return nil
}

func rmdir(dir *os.File, name string) error {
	if err := unix.Unlinkat(int(dir.Fd()), name, unix.AT_REMOVEDIR); err != nil {
		return &os.PathError{Op: "rmdir", Path: signature.Quote(name), Err: err}
	}
	return nil
}
