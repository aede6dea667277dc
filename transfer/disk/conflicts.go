package disk

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/fail"
	"github.com/clsync/clsync/signature/inspect"
)

// Cases for entries that no verdict has displaced.
const (
	unrecorded = "unseen"  // local changes that were not recorded yet
	ignored    = "ignored" // folders that were removed with the ignored names in them

	// Replaced is the case of objects that were displaced by restoring a kept state.
	Replaced = "replaced"
)

const content = "content" // the kept object in an entry's folder

// ErrNoConflict is returned for an ID that the conflict store does not have.
var ErrNoConflict = errors.New("no such entry in the conflict store")

// keep moves an object out of a private folder into the conflict store. A file that has
// other names is copied instead, if it can be read, because it could be written to through them. If sig is
// zero, the signature is read from the object. The caller must sync the entry.
func (t *Tree) keep(ctx context.Context, dir *os.File, name string, sig signature.Signature, kase string, p signature.Path, note Note) (string, error) {
	pin, err := pinAt(dir, name)
	if err != nil {
		return "", fmt.Errorf("keep: %w", err)
	}
	defer pin.Close()
	stat, err := inspect.Fstat(pin)
	if err == nil && !sig.Exists() {
		sig, stat, err = t.root.Read(ctx, pin)
	}
	if errors.Is(err, inspect.ErrChanging) {
		err = errBusy
	}
	if err != nil {
		return "", fmt.Errorf("keep: %w", err)
	}
	e, err := t.newEntry(kase, p, sig, note)
	if err != nil {
		return "", fmt.Errorf("keep: %w", err)
	}
	defer e.dir.Close()
	fail.Point(fail.KeepMade)
	if sig.Type == signature.File && stat.Links > 1 && sig.Hash != signature.Unreadable {
		if err := t.keepCopy(ctx, e, pin, sig); err != nil { // the copy may not be durable, and must not stand in for the object
			return "", errors.Join(fmt.Errorf("keep: %w", err), t.RemoveConflict(e.id))
		}
		err = unlink(dir, name)
	} else {
		err = t.moveAll(ctx, p, dir, name, e.dir, content)
	}
	fail.Point(fail.KeepHeld)
	if err != nil {
		return "", errors.Join(fmt.Errorf("keep: %w", err), e.dropEmpty(t))
	}
	return e.id, nil
}

func (t *Tree) keepCopy(ctx context.Context, e *entry, pin *os.File, sig signature.Signature) error {
	src, err := inspect.Reopen(pin, unix.O_RDONLY)
	if err != nil {
		return err
	}
	defer src.Close()
	if err := t.copyVerified(ctx, src, e.dir, content, sig); err != nil {
		return err
	}
	made, err := pinAt(e.dir, content)
	if err != nil {
		return err
	}
	defer made.Close()
	// Attributes that the disk drops are still in the entry's description.
	_, err = setMetadata(t.root, made, sig.Metadata)
	return errors.Join(err, syncPin(made))
}

// KeepReplaced moves dir/name into the conflict store. It is the object that was at p
// before a kept state was restored there.
func (t *Tree) KeepReplaced(ctx context.Context, dir *os.File, name string, p signature.Path, note Note) (Conflict, error) {
	id, err := t.keep(ctx, dir, name, signature.Signature{}, Replaced, p, note)
	if err == nil {
		err = t.syncEntry(id)
	}
	if err != nil {
		return Conflict{}, fmt.Errorf("keep %s: %w", p.Quote(), err)
	}
	return t.Conflict(id)
}

// KeepCopy builds an object with signature sig in the conflict store, from a staged content
// or a live path (CopyFrom). It does not change the live tree.
func (t *Tree) KeepCopy(ctx context.Context, p signature.Path, sig signature.Signature, c Content, kase string, note Note) (Conflict, error) {
	fail := func(err error) (Conflict, error) {
		return Conflict{}, fmt.Errorf("keep a copy of %s: %w", p.Quote(), err)
	}
	e, err := t.newEntry(kase, p, sig, note)
	if err != nil {
		return fail(err)
	}
	defer e.dir.Close()
	staged := t.Staging()
	defer staged.Close()
	made, _, err := t.build(ctx, e.dir, content, sig, c, staged)
	if err == nil {
		err = errors.Join(syncPin(made), made.Close(), e.sync(t))
	}
	if err != nil {
		return fail(errors.Join(err, t.RemoveConflict(e.id)))
	}
	return t.Conflict(e.id)
}

// Conflicts lists the entries whose IDs begin with prefix, by case. Only these are read. An entry whose
// description was lost in a crash has no path. Nor has one that cannot be read, which must not hide the others.
func (t *Tree) Conflicts(prefix string) ([]Conflict, error) {
	cases, err := list(t.dirs[conflicts])
	if err != nil {
		return nil, fmt.Errorf("list conflicts: %w", err)
	}
	cases = slices.DeleteFunc(cases, func(kase string) bool {
		return !strings.HasPrefix(kase, prefix) && !strings.HasPrefix(prefix, kase+"/")
	})
	slices.Sort(cases)
	var out []Conflict
	for _, kase := range cases {
		of, err := t.conflictsOf(kase, prefix)
		if err != nil {
			of = []Conflict{t.unreadableEntry(kase+"/", err)}
		}
		out = append(out, of...)
	}
	return out, nil
}

// conflictsOf is Conflicts for one case.
func (t *Tree) conflictsOf(kase, prefix string) (out []Conflict, err error) {
	dir, err := openFolder(t.dirs[conflicts], kase)
	if inspect.IsAbsent(err) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("list conflicts: %w", err)
	}
	ids, err := list(dir)
	dir.Close()
	if err != nil {
		return nil, fmt.Errorf("list conflicts: %w", err)
	}
	slices.Sort(ids)
	for _, id := range ids {
		if id = kase + "/" + id; !strings.HasPrefix(id, prefix) {
			continue
		}
		c, err := t.Conflict(id)
		if errors.Is(err, ErrNoConflict) {
			continue // being made, or left empty by a crash
		}
		if err != nil {
			c = t.unreadableEntry(id, err)
		}
		out = append(out, c)
	}
	return out, nil
}

func (t *Tree) unreadableEntry(id string, err error) Conflict {
	c := t.namedEntry(id)
	c.Err, c.Note.Why = err, "cannot be read: "+err.Error()
	return c
}

// namedEntry has what follows from the ID alone.
func (t *Tree) namedEntry(id string) Conflict {
	kase, _, _ := strings.Cut(id, "/")
	return Conflict{ID: id, Case: kase, File: filepath.Join(t.root.Dir(), signature.Private, conflicts, id, content)}
}

// Conflict returns one entry. A recursive chown or chmod of the tree also reaches the
// conflict store, so the object's recorded metadata is set again.
func (t *Tree) Conflict(id string) (Conflict, error) {
	dir, err := t.openEntry(id)
	if err != nil {
		return Conflict{}, fmt.Errorf("conflict %s: %w", signature.Quote(id), err)
	}
	defer dir.Close()
	pin, err := pinAt(dir, content)
	if inspect.IsAbsent(err) {
		err = ErrNoConflict
	}
	if err != nil {
		return Conflict{}, fmt.Errorf("conflict %s: %w", signature.Quote(id), err)
	}
	defer pin.Close()
	c := t.namedEntry(id)
	if err := readMeta(dir, &c); err != nil {
		return Conflict{}, fmt.Errorf("conflict %s: %w", signature.Quote(id), err)
	}
	if m, err := inspect.Fstat(pin); err == nil && signature.TypeOf(m.Mode) == c.Sig.Type {
		if m.Links == 1 || c.Sig.Type == signature.Folder { // another name of a symlink, fifo or device may be live
			_, _ = setMetadata(t.root, pin, c.Sig.Metadata) // what cannot be set is in the description
		}
		c.Holes = holesOf(dir, content, c.Sig.Size)
	}
	if c.Size = c.Sig.Size; c.Sig.Type == signature.Folder {
		if c.Size, err = sizeOf(dir); err != nil {
			return Conflict{}, fmt.Errorf("measure conflict %s: %w", signature.Quote(id), err)
		}
	}
	return c, nil
}

// OpenConflict opens a kept file or folder for reading.
func (t *Tree) OpenConflict(id string) (*os.File, error) {
	dir, err := t.openEntry(id)
	if err != nil {
		return nil, fmt.Errorf("open conflict %s: %w", signature.Quote(id), err)
	}
	defer dir.Close()
	pin, err := pinAt(dir, content)
	if err != nil {
		return nil, fmt.Errorf("open conflict %s: %w", signature.Quote(id), err)
	}
	defer pin.Close()
	f, err := inspect.Reopen(pin, unix.O_RDONLY)
	if err != nil {
		return nil, fmt.Errorf("open conflict %s: %w", signature.Quote(id), err)
	}
	return f, nil
}

// RemoveKeptFolder removes the folder that an entry keeps, if it does, and leaves the rest to RemoveConflict. The description
// goes first: if this is interrupted, what is left has no path, and so cannot pass for a whole unit.
func (t *Tree) RemoveKeptFolder(id string) error {
	dir, err := t.openEntry(id)
	if err != nil {
		return fmt.Errorf("remove conflict %s: %w", signature.Quote(id), err)
	}
	defer dir.Close()
	m, err := inspect.StatAt(dir, content)
	if err == nil && signature.TypeOf(m.Mode) == signature.Folder {
		if err = unlink(dir, metaName); err == nil {
			err = removeAll(dir, content)
		}
	}
	if ignoreAbsent(err) != nil {
		return fmt.Errorf("remove conflict %s: %w", signature.Quote(id), err)
	}
	return nil
}

// RemoveConflict drops an entry for good.
func (t *Tree) RemoveConflict(id string) error {
	kase, name, err := splitID(id)
	if err != nil {
		return fmt.Errorf("remove conflict %s: %w", signature.Quote(id), err)
	}
	dir, err := openFolder(t.dirs[conflicts], kase)
	if inspect.IsAbsent(err) {
		err = ErrNoConflict
	}
	if err != nil {
		return fmt.Errorf("remove conflict %s: %w", signature.Quote(id), err)
	}
	defer dir.Close()
	if err := removeAll(dir, name); err != nil {
		return fmt.Errorf("remove conflict %s: %w", signature.Quote(id), err)
	}
	if err := rmdir(t.dirs[conflicts], kase); err != nil && !errors.Is(err, unix.ENOTEMPTY) && !errors.Is(err, unix.ENOENT) {
		return fmt.Errorf("remove conflict %s: %w", signature.Quote(id), err)
	}
	return nil
}
