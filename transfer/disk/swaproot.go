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

// ErrSwapResumed is returned by an Exchange of the root that finished an interrupted one instead.
// The caller must scan the tree before it tries again.
var ErrSwapResumed = errors.New("another exchange had to be brought to its end")

// isPlacing reports whether an exchange of the root was interrupted.
func (t *Tree) isPlacing() (found bool, err error) {
	err = t.eachEntry(func(id string) error {
		pin, err := pinAt(t.dirs[conflicts], id+"/"+placing)
		if err != nil {
			return ignoreAbsent(err)
		}
		found = true
		return pin.Close()
	})
	return found, err
}

// buildRoot is buildAll for the whole tree.
func (t *Tree) buildRoot(ctx context.Context, entry *os.File, p *PreparedSwap) error {
	made, err := makeFolder(entry, building)
	if err != nil {
		return err
	}
	defer made.Close()
	if err := t.buildAll(ctx, entry, p); err != nil || len(p.NoContent) > 0 {
		return err
	}
	return writeNewOnes(entry, made)
}

// exchangeRoot is Exchange for the whole tree.
func (t *Tree) exchangeRoot(p *PreparedSwap, note Note) (kept string, err error) {
	if ended, err := t.endSwaps(placing); ended || err != nil {
		return "", errors.Join(ErrSwapResumed, err)
	}
	stat, st, err := inspect.FstatRaw(t.root.Handle())
	if err != nil {
		return "", err
	}
	live := signature.Signature{Type: signature.Folder, Mode: st.Mode & 0o7777, UID: st.Uid, GID: st.Gid, MTime: stat.MTime}
	e, err := t.describeEntry(p.id, wholeTree, live, note)
	if err != nil {
		return "", err
	}
	defer e.dir.Close()
	if err := e.sync(t); err != nil {
		return "", err
	}
	fail.Point(fail.SwapReady)
	if err := rename(e.dir, building, e.dir, placing, unix.RENAME_NOREPLACE); err != nil {
		return "", err
	}
	p.id = "" // it is committed, and must not be discarded
	if err := errors.Join(e.dir.Sync(), t.placeAll(e.dir)); err != nil {
		return "", err
	}
	return e.id, nil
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
