package disk

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/inspect"
)

// EndSwaps finishes the swaps that a crash interrupted. A displaced folder becomes a proper
// entry of the conflict store; a folder that was only prepared is removed.
func (t *Tree) EndSwaps() error {
	_, err := t.endSwaps(building, placing, ready)
	return err
}

// endSwaps finishes the swaps whose entry has one of the given names, and tells whether there were any.
func (t *Tree) endSwaps(which ...string) (ended bool, err error) {
	err = t.eachEntry(func(id string) error {
		some, err := t.endSwap(id, which)
		ended = ended || some
		return err
	})
	if err != nil {
		return ended, fmt.Errorf("end interrupted exchanges: %w", err)
	}
	return ended, nil
}

// eachEntry calls f for the entries of the conflict store, complete or not. It goes on after an error.
func (t *Tree) eachEntry(f func(id string) error) error {
	cases, err := list(t.dirs[conflicts])
	errs := []error{err}
	for _, kase := range cases {
		dir, err := openFolder(t.dirs[conflicts], kase)
		if err != nil {
			errs = append(errs, err)
			continue
		}
		ids, err := list(dir)
		errs = append(errs, err)
		for _, id := range ids {
			if checkName(id) == nil {
				errs = append(errs, f(kase+"/"+id))
			}
		}
		dir.Close()
	}
	return errors.Join(errs...)
}

func (t *Tree) endSwap(id string, which []string) (ended bool, err error) {
	dir, err := t.openEntry(id)
	if err != nil {
		return false, err
	}
	defer dir.Close()
	names, err := list(dir)
	if err == nil && slices.Contains(which, ready) {
		names, err = t.endSteps(dir, names)
	}
	if err != nil {
		return false, err
	}
	for _, name := range names {
		if !slices.ContainsFunc(which, func(w string) bool { return name == w || w == ready && strings.HasPrefix(name, ready) }) {
			continue
		}
		switch name {
		case building:
			return true, t.RemoveConflict(id)
		case placing:
			return true, t.placeAll(dir)
		}
		pin, err := pinAt(dir, name)
		if err != nil {
			return false, err
		}
		m, err := inspect.Fstat(pin)
		pin.Close()
		if err != nil {
			return false, err
		}
		made := strings.TrimPrefix(name, ready)
		if strconv.FormatUint(m.Ino, 10) == made {
			return true, t.RemoveConflict(id) // ready, and never exchanged
		}
		return true, errors.Join(t.endExchange(dir, name, made), dir.Sync())
	}
	return false, nil
}

// endExchange finishes a swap that was interrupted after the exchange. dir/name is the
// displaced folder, and made is the inode number of the new one.
func (t *Tree) endExchange(dir *os.File, name, made string) error {
	var c Conflict
	err := readMeta(dir, &c)
	if err == nil && c.Path != "" { // else its description was lost
		err = t.endIgnored(dir, name, made, c.Path)
	}
	err = errors.Join(err, rename(dir, name, dir, content, unix.RENAME_NOREPLACE))
	return errors.Join(err, setFolderTimeAt(dir, content, c.Sig))
}

// endIgnored moves the ignored paths into the new folder, if that is still at p.
func (t *Tree) endIgnored(dir *os.File, name, made string, p signature.Path) error {
	parent, base, err := t.root.OpenParent(p)
	if inspect.IsAbsent(err) {
		return nil
	}
	if err != nil {
		return err
	}
	defer parent.Close()
	pin, err := pinAt(parent, base)
	if inspect.IsAbsent(err) {
		return nil
	}
	if err != nil {
		return err
	}
	m, err := inspect.Fstat(pin)
	pin.Close()
	if err != nil || strconv.FormatUint(m.Ino, 10) != made {
		return err
	}
	return t.keepIgnored(dir, name, parent, base, p)
}
