package disk

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/fail"
	"github.com/clsync/clsync/signature/inspect"
)

// The root of a tree cannot be exchanged: it may be a mount point, and it contains the
// private folder. So its entries are exchanged one by one. First the folder with the new
// entries is renamed to placing. That commits the swap: after a crash it is continued. In
// the end that folder contains everything that was displaced.
const (
	placing = "placing"
	newOnes = "new" // lists the inodes of the new entries, one per line
)

// ErrSwapResumed is returned by a Swap of the root that finished an interrupted swap instead.
// The caller must scan the tree before it tries again.
var ErrSwapResumed = errors.New("another exchange had to be brought to its end")

// swapRoot is Swap for the whole tree.
func (t *Tree) swapRoot(ctx context.Context, s Swap) (out Swapped, err error) {
	if ended, err := t.endSwaps(placing); ended || err != nil {
		return out, errors.Join(ErrSwapResumed, err)
	}
	stat, st, err := inspect.FstatRaw(t.root.Handle())
	if err != nil {
		return out, err
	}
	live := signature.Signature{Type: signature.Folder, Mode: st.Mode & 0o7777, UID: st.Uid, GID: st.Gid, MTime: stat.MTime}
	e, err := t.newEntry(s.Keep, wholeTree, live, s.Note)
	if err != nil {
		return out, err
	}
	defer e.dir.Close()
	begun := false
	defer func() {
		if !begun {
			err = errors.Join(err, t.RemoveConflict(e.id))
		}
	}()
	made, err := makeFolder(e.dir, building)
	if err != nil {
		return out, err
	}
	defer made.Close()
	if err := t.buildAll(ctx, e.dir, s, &out); err != nil || len(out.NoContent) > 0 {
		return out, err
	}
	if err := writeNewOnes(e.dir, made); err != nil {
		return out, err
	}
	if err := errors.Join(e.sync(t), syncWhole(e.dir)); err != nil {
		return out, err
	}
	fail.Point(fail.SwapReady)
	if err := rename(e.dir, building, e.dir, placing, unix.RENAME_NOREPLACE); err != nil {
		return out, err
	}
	begun = true
	if err := errors.Join(e.dir.Sync(), t.placeAll(e.dir)); err != nil {
		return out, err
	}
	out.Kept = e.id
	return out, nil
}

// wholeTree is the path of the root in an entry of the conflict store.
const wholeTree = "."

func writeNewOnes(dir, made *os.File) error {
	names, err := list(made)
	if err != nil {
		return err
	}
	var b strings.Builder
	for _, n := range names {
		var st unix.Stat_t
		if err := unix.Fstatat(int(made.Fd()), n, &st, unix.AT_SYMLINK_NOFOLLOW); err != nil {
			return &os.PathError{Op: "stat", Path: n, Err: err}
		}
		fmt.Fprintln(&b, st.Ino)
	}
	f, err := create(dir, newOnes)
	if err != nil {
		return err
	}
	_, err = f.WriteString(b.String())
	return errors.Join(err, f.Close())
}

// An occupant classifies an entry of the root or of the placing folder.
type occupant uint8

const (
	nothing occupant = iota
	old
	fresh   // belongs in the root
	mounted // left alone
)

// occupants classifies the entries of dir.
func occupants(dir *os.File, isNew map[uint64]bool) (map[string]occupant, error) {
	names, err := list(dir)
	if err != nil {
		return nil, err
	}
	all := map[string]occupant{}
	for _, n := range names {
		if inspect.IsMountPoint(dir, n) {
			all[n] = mounted
			continue
		}
		var st unix.Statx_t
		err := unix.Statx(int(dir.Fd()), n, unix.AT_SYMLINK_NOFOLLOW|unix.AT_NO_AUTOMOUNT, unix.STATX_INO, &st)
		switch {
		case errors.Is(err, unix.ENOENT):
		case err != nil:
			return nil, &os.PathError{Op: "stat", Path: n, Err: err}
		case inspect.IsZFSControl(dir, st.Ino):
			all[n] = mounted
		case isNew[st.Ino]:
			all[n] = fresh
		default:
			all[n] = old
		}
	}
	return all, nil
}

// placeAll moves every new name into the root, or the remaining ones after a crash. The
// displaced names become the content of the conflict store's entry.
func (t *Tree) placeAll(entry *os.File) error {
	isNew, err := readNewOnes(entry)
	if err != nil {
		return err
	}
	aside, err := openFolder(entry, placing)
	if err != nil {
		return err
	}
	defer aside.Close()
	root, err := openFolder(t.root.Handle(), ".")
	if err != nil {
		return err
	}
	defer root.Close()
	there, err := occupants(aside, isNew)
	if err != nil {
		return err
	}
	here, err := occupants(root, isNew)
	if err != nil {
		return err
	}
	names := maps.Clone(there)
	maps.Copy(names, here)
	for _, n := range slices.Sorted(maps.Keys(names)) {
		in := root
		if here[n] == nothing {
			in = aside
		}
		if n == signature.Private || t.ignored(in, n, signature.Path(n)) {
			continue
		}
		switch {
		case here[n] == mounted: // what is mounted in a tree is no part of it
		case there[n] == fresh && here[n] == nothing:
			err = t.move(aside, n, root, n, unix.RENAME_NOREPLACE)
			if errors.Is(err, unix.EEXIST) { // a user has just created the name
				err = t.exchangeEntry(entry, aside, root, n)
			}
		case there[n] == fresh:
			err = t.exchangeEntry(entry, aside, root, n)
		case there[n] == nothing && here[n] == old:
			err = t.moveOut(root, n, aside, n)
		default:
			continue // done already, or made again by a user since
		}
		if err != nil && !inspect.IsAbsent(err) { // absent: a user has just removed it
			return err
		}
		fail.Point(fail.SwapPlace)
		failpoint("place", signature.Path(n))
	}
	if err := t.unpark(entry, aside); err != nil {
		return err
	}
	fail.Point(fail.SwapDone)
	if t.cfg.Ignored != nil {
		err = t.moveIgnored(aside, root, "")
	}
	var c Conflict
	err = errors.Join(err, readMeta(entry, &c))
	if c.Sig.Type == signature.Folder { // else its description was lost
		_, ferr := setMetadata(t.root, aside, c.Sig.Metadata)
		err = errors.Join(err, ferr)
	}
	return errors.Join(err, root.Sync(), aside.Sync(), rename(entry, placing, entry, content, unix.RENAME_NOREPLACE), entry.Sync())
}

func readNewOnes(entry *os.File) (map[uint64]bool, error) {
	b, err := readFile(entry, newOnes, maxManifest)
	if err != nil {
		return nil, err
	}
	all := map[uint64]bool{}
	for line := range strings.Lines(string(b)) {
		ino, err := strconv.ParseUint(strings.TrimSpace(line), 10, 64)
		if err != nil {
			return nil, fmt.Errorf("read %s: %w", newOnes, err)
		}
		all[ino] = true
	}
	return all, nil
}
