package disk

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/inspect"
)

// A besideDir is a private folder beside a target that no rename from .clsync can reach, because a
// btrfs subvolume, a project quota or an encrypted folder begins between the two. The prepared
// object is copied into it and renamed into place from there. The displaced object goes into it.
type besideDir struct {
	dir  *os.File
	up   signature.Path // the folder that it is in
	note string         // a symlink in the run's folder, which leads the sweep to up
}

const besideNote = "side."

// errLinkAcross is returned for a hard link across the boundary that a besideDir bridges.
var errLinkAcross = errors.New("other nodes have it as a hard link, and here a subvolume, a project quota or an encrypted folder lies between its names: make them two files there")

// besideDir returns the run's besideDir in the folder up, which is open as parent.
func (r *run) besideDir(up signature.Path, parent *os.File) (*besideDir, error) {
	if s := r.besides[up]; s != nil {
		return s, nil
	}
	if err := r.open(); err != nil {
		return nil, err
	}
	s := &besideDir{up: up, note: besideNote + strconv.Itoa(r.made)}
	r.made++
	err := writeNote(r.dir, s.note, up)
	if err != nil {
		return nil, err
	}
	err = r.t.whileWritable(func() (err error) {
		s.dir, err = makeFolder(parent, signature.Beside+r.id)
		return err
	}, spot{parent, "."})
	if err != nil {
		return nil, errors.Join(err, unlink(r.dir, s.note))
	}
	r.besides[up] = s
	return s, checkPrivate(s.dir)
}

// checkPrivate returns inspect.ErrPrivate unless a besideDir is ours alone. The owner of the folder above may have planted it.
func checkPrivate(dir *os.File) error {
	_, st, err := inspect.FstatRaw(dir)
	if err == nil && (int(st.Uid) != os.Geteuid() || st.Mode&0o077 != 0) {
		err = fmt.Errorf("%s: %w", dir.Name(), inspect.ErrPrivate)
	}
	return err
}

// put renames the prepared object to its place in parent. If no rename reaches there, it
// goes through a copy in a besideDir.
func (r *run) put(ctx context.Context, it *item, parent *os.File, base string, flags uint) error {
	from, name := it.dir, it.name
	if it.inStaging {
		var err error
		if from, name, err = r.staged.parent(it.Content); err != nil {
			return err
		}
	}
	err := r.t.move(from, name, parent, base, flags)
	if !errors.Is(err, unix.EXDEV) {
		return err
	}
	if it.Content.LinkTo != "" {
		return errLinkAcross
	}
	up, _ := it.Path.Parent()
	s, err := r.besideDir(up, parent)
	if err != nil {
		return err
	}
	if err = r.copyReady(ctx, it, from, name, s.dir); err == nil {
		failpoint("copied", it.Path)
		err = r.t.checkParent(parent, it.Path) // the copy and its sync may have taken long
	}
	if err == nil {
		err = r.t.move(s.dir, it.name, parent, base, flags)
	}
	if err != nil {
		return errors.Join(err, removeAll(s.dir, it.name)) // the prepared object stays for another attempt
	}
	it.dir = s.dir
	if err := removeAll(from, name); err != nil {
		r.errs = append(r.errs, err)
	}
	return nil
}

// copyReady copies the prepared object from/name to to/it.name.
func (r *run) copyReady(ctx context.Context, it *item, from *os.File, name string, to *os.File) error {
	ordered := r.whole // an object without content, or a clone of a synced one, survives a crash whole
	var pin *os.File
	var err error
	if it.Target.Type == signature.File {
		var cloned bool
		cloned, err = copyPrivate(ctx, from, name, to, it.name)
		ordered = ordered && cloned
		if err == nil {
			pin, err = pinAt(to, it.name)
		}
	} else {
		pin, err = r.t.makeBare(ctx, to, it.name, it.Target, Content{}, r.staged)
	}
	if err != nil {
		return err
	}
	defer pin.Close()
	d, err := setMetadata(r.t.root, pin, it.Target.Metadata)
	if err != nil {
		return err
	}
	it.markReady(d)
	if ordered {
		return nil
	}
	return syncPin(pin)
}

// copyPrivate copies the content of a file that nobody writes to, and tells whether the
// copy is a clone.
func copyPrivate(ctx context.Context, from *os.File, name string, to *os.File, as string) (cloned bool, err error) {
	fd, err := inspect.Openat2(from, name, unix.O_RDONLY)
	if err != nil {
		return false, &os.PathError{Op: "open", Path: name, Err: err}
	}
	src := os.NewFile(uintptr(fd), name)
	defer src.Close()
	st, err := src.Stat()
	if err != nil {
		return false, err
	}
	dst, err := create(to, as+part)
	if err != nil {
		return false, err
	}
	defer dst.Close()
	if cloned, err = copyContent(ctx, dst, src, st.Size()); err == nil {
		err = rename(to, as+part, to, as, unix.RENAME_NOREPLACE)
	}
	if err != nil {
		err = errors.Join(err, unlink(to, as+part))
	}
	return cloned, err
}

// take renames from/name into the item's slot: in the run's folder, or else in the
// besideDir of parent, the item's folder.
func (r *run) take(it *item, from *os.File, name string, parent *os.File) error {
	err := r.t.moveOut(from, name, it.dir, it.name)
	if !errors.Is(err, unix.EXDEV) {
		return err
	}
	up, _ := it.Path.Parent()
	s, err := r.besideDir(up, parent)
	if err != nil {
		return err
	}
	if err := r.t.moveOut(from, name, s.dir, it.name); err != nil {
		return err
	}
	it.dir = s.dir
	return nil
}

// clearBeside empties and removes the besideDir of a folder that is about to be removed.
func (r *run) clearBeside(ctx context.Context, up signature.Path) error {
	s := r.besides[up]
	if s == nil {
		return nil
	}
	for _, it := range r.items {
		if it.dir == s.dir {
			r.disposeDisplaced(context.WithoutCancel(ctx), it)
		}
	}
	return r.closeBeside(s)
}

// closeBesides removes the besideDirs in which nothing rests.
func (r *run) closeBesides() {
	for _, s := range r.besides {
		if err := r.closeBeside(s); err != nil && !errors.Is(err, errNotEmpty) {
			r.errs = append(r.errs, err)
		}
	}
}

func (r *run) closeBeside(s *besideDir) error {
	for _, it := range r.items {
		if it.dir == s.dir && it.slot != slotEmpty {
			return fmt.Errorf("%w: what was replaced in it is still open", errNotEmpty)
		}
	}
	// Not by its path: a user may have moved the folder, and the besideDir must not stay in it.
	fd, err := unix.Openat(int(s.dir.Fd()), "..", unix.O_PATH|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err == nil {
		parent := os.NewFile(uintptr(fd), s.up.Quote())
		defer parent.Close()
		var over func()
		if over, err = r.touch(s.up, parent); err == nil {
			err = r.t.removeEmpty(parent, signature.Beside+r.id)
			over()
		}
	}
	if err != nil && !inspect.IsAbsent(err) { // absent: a user has removed the folder
		return err
	}
	delete(r.besides, s.up)
	return errors.Join(s.dir.Close(), unlink(r.dir, s.note))
}

// moveAll renames from/name, which was at p, to to/as. If no rename reaches there, it copies and deletes. It then returns
// errBusy while a file that is not ignored is open for writing, since later writes would be lost.
func (t *Tree) moveAll(ctx context.Context, p signature.Path, from *os.File, name string, to *os.File, as string) error {
	err := t.moveOut(from, name, to, as)
	if !errors.Is(err, unix.EXDEV) {
		return err
	}
	if err := t.copyAll(ctx, p, from, name, to, as); err != nil {
		return errors.Join(err, removeAll(to, as))
	}
	return removeAll(from, name)
}

// copyAll copies from/name and everything beneath it.
func (t *Tree) copyAll(ctx context.Context, p signature.Path, from *os.File, name string, to *os.File, as string) error {
	pin, err := pinAt(from, name)
	if err != nil {
		return err
	}
	defer pin.Close()
	sig, _, err := t.root.Read(ctx, pin)
	if err != nil {
		return err
	}
	if !t.ignored(from, name, p) {
		l, err := t.leaseIfFile(pin, sig.Type)
		if err != nil {
			return err
		}
		defer l.release()
	}
	var made *os.File
	if sig.Type == signature.File {
		if _, err = copyPrivate(ctx, from, name, to, as); err == nil {
			made, err = pinAt(to, as)
		}
	} else {
		made, err = t.makeBare(ctx, to, as, sig, Content{}, nil)
	}
	if err != nil {
		return err
	}
	defer made.Close()
	if sig.Type == signature.Folder {
		if err := t.copyFolder(ctx, p, pin, made); err != nil {
			return err
		}
	}
	_, err = setMetadata(t.root, made, sig.Metadata)
	return errors.Join(err, syncPin(made))
}

func (t *Tree) copyFolder(ctx context.Context, p signature.Path, from, to *os.File) error {
	names, err := list(from)
	errs := []error{err}
	for _, n := range names {
		errs = append(errs, t.copyAll(ctx, p+"/"+signature.Path(n), from, n, to, n))
	}
	return errors.Join(errs...)
}
