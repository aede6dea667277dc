package disk

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/blocks"
	"github.com/clsync/clsync/signature/clock"
	"github.com/clsync/clsync/signature/inspect"
)

// spared is the folder for objects that other nodes deleted recently. A run's folder is
// moved there with its manifest, so sparing costs one rename per run and no copy.
const spared = "deleted"

// SparedFolder is its path in the tree.
const SparedFolder = signature.Private + "/" + spared

// A Spared is what one run has deleted.
type Spared struct {
	When  time.Time
	Files int // that can be restored
	Bytes int64
	name  string
}

// A SparedSize is an upper bound of the bytes that are spared. It saves listing thousands of runs for each
// new one. Its zero value knows nothing yet.
type SparedSize struct {
	mu    sync.Mutex
	known bool
	bytes int64
}

// add adds n bytes, unless the sum would exceed the limit. Before it refuses, it counts what is left.
func (s *SparedSize) add(n, limit int64, list func() ([]Spared, error)) (bool, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.known || s.bytes+n > limit {
		all, err := list()
		if err != nil {
			return false, err
		}
		s.known, s.bytes = true, 0
		for _, run := range all {
			s.bytes += run.Bytes
		}
	}
	if s.bytes+n > limit {
		return false, nil
	}
	s.bytes += n
	return true, nil
}

// spareAll keeps what the run has deleted, unless all spared objects together would exceed
// half of the free space.
func (r *run) spareAll(rests bool) error {
	s := Spared{When: clock.Now()}
	for _, it := range r.items {
		if it.spared {
			s.Bytes += it.Expect.Size - holesOf(it.dir, it.name, it.Expect.Size)
		}
		if it.spared && !it.Target.Exists() {
			s.Files++
		}
	}
	room, err := freeSpace(r.dir)
	if err != nil {
		return err
	}
	if fits, err := cmp.Or(r.t.cfg.SparedSize, new(SparedSize)).add(s.Bytes, room/2, r.t.Spared); err != nil {
		return err
	} else if !fits {
		return r.spareNothing()
	}
	top, err := makeFolder(r.t.private, spared)
	if err != nil {
		return err
	}
	defer top.Close()
	s.name = fmt.Sprintf("%019d.%d.%d.%s", s.When.UnixNano(), s.Files, s.Bytes, r.id)
	for _, it := range r.items {
		if it.spared && it.Expect.Size >= blocks.LeastSize {
			it.out.spared = spared + "/" + s.name + "/" + it.name
		}
	}
	if !rests {
		return rename(r.t.dirs[grace], r.id, top, s.name, unix.RENAME_NOREPLACE)
	}
	to, err := makeFolder(top, s.name)
	if err != nil {
		return err
	}
	defer to.Close()
	errs := []error{unix.Linkat(int(r.dir.Fd()), manifest, int(to.Fd()), manifest, 0)}
	for _, it := range r.items {
		if it.spared {
			errs = append(errs, rename(r.dir, it.name, to, it.name, unix.RENAME_NOREPLACE))
		}
	}
	return errors.Join(errs...)
}

// spareLeftovers spares what a run had deleted when a crash interrupted it, or had left to rest.
func (t *Tree) spareLeftovers(ctx context.Context, dir *os.File, id string, items []Apply) error {
	r := &run{t: t, dir: dir, id: id}
	for n := range items {
		it := &item{Apply: &items[n], dir: dir, name: strconv.Itoa(n), spared: true}
		if t.cfg.Spare && it.Target.Type == signature.Absent && it.Keep == "" && t.isAsDeleted(ctx, it) {
			r.items = append(r.items, it)
		}
	}
	if len(r.items) == 0 {
		return nil
	}
	return r.spareAll(true)
}

// isAsDeleted reports whether an item's slot has just what was to be deleted, and nobody may still write to it.
func (t *Tree) isAsDeleted(ctx context.Context, it *item) bool {
	pin, err := pinAt(it.dir, it.name)
	if err != nil {
		return false
	}
	defer pin.Close()
	if it.Expect.Type == signature.Folder {
		names, err := list(pin)
		return err == nil && len(names) == 0
	}
	l, err := t.leaseIfFile(pin, it.Expect.Type)
	if err != nil {
		return false
	}
	defer l.release()
	sig, _, err := t.root.Read(ctx, pin)
	return err == nil && sig == it.Expect.Bare()
}

// spareNothing deletes the objects that were to be spared.
func (r *run) spareNothing() error {
	var errs []error
	for _, it := range r.items {
		if it.spared {
			it.spared = false
			errs = append(errs, removeAll(r.dir, it.name))
		}
	}
	return errors.Join(errs...)
}

func (r *run) anySpared() bool {
	return slices.ContainsFunc(r.items, func(it *item) bool { return it.spared })
}

func freeSpace(dir *os.File) (int64, error) {
	var st unix.Statfs_t
	if err := unix.Fstatfs(int(dir.Fd()), &st); err != nil {
		return 0, fmt.Errorf("ask for free space: %w", err)
	}
	return int64(st.Bavail) * int64(st.Bsize), nil
}

// Spared lists the recent deletions that can be undone, the oldest first.
func (t *Tree) Spared() (all []Spared, err error) {
	top, err := openFolder(t.private, spared)
	if inspect.IsAbsent(err) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	defer top.Close()
	names, err := list(top)
	for _, n := range names {
		s := Spared{name: n}
		if f := strings.Split(n, "."); len(f) == 4 { // a name of another form sorts as the oldest
			when, _ := strconv.ParseInt(f[0], 10, 64)
			s.When = time.Unix(0, when)
			s.Files, _ = strconv.Atoi(f[1])
			s.Bytes, _ = strconv.ParseInt(f[2], 10, 64)
		}
		all = append(all, s)
	}
	slices.SortFunc(all, func(a, b Spared) int { return cmp.Or(a.When.Compare(b.When), strings.Compare(a.name, b.name)) })
	return all, err
}

// DropSpared removes the spared objects of one run for good. If a program still reads one on FUSE or NFS, the run stays listed.
func (t *Tree) DropSpared(s Spared) error {
	top, err := openFolder(t.private, spared)
	if err != nil {
		return err
	}
	defer top.Close()
	err = removeAll(top, s.name)
	if (errors.Is(err, unix.ENOTEMPTY) || errors.Is(err, unix.EBUSY)) && onlyHidden(top, s.name) {
		return nil
	}
	return err
}

// Undelete restores the recently deleted paths that want accepts, and returns them. If something
// else exists at a path by now, or the path is unknown, the deleted object goes into the conflict store. It stops at the
// first error, or the entries of a folder that could not be made would go there too. Another call does the rest.
func (t *Tree) Undelete(ctx context.Context, want func(signature.Path) bool) (back []signature.Path, err error) {
	all, err := t.Spared()
	if err != nil || len(all) == 0 {
		return nil, err
	}
	top, err := openFolder(t.private, spared)
	if err != nil {
		return nil, err
	}
	defer top.Close()
	var folders []Apply
	for _, s := range slices.Backward(all) { // folders were deleted after their entries
		err = t.undeleteRun(ctx, top, s, want, func(a Apply) {
			if back = append(back, a.Path); a.Expect.Type == signature.Folder {
				folders = append(folders, a)
			}
		})
		if err != nil {
			break
		}
	}
	errs := []error{err}
	for _, a := range folders { // restoring their entries has changed their times
		errs = append(errs, t.restoreFolderMetadata(a))
	}
	if err := errors.Join(append(errs, syncWhole(t.private))...); err != nil {
		return back, fmt.Errorf("take back deletions: %w", err)
	}
	return back, nil
}

func (t *Tree) undeleteRun(ctx context.Context, top *os.File, s Spared, want func(signature.Path) bool, restored func(Apply)) error {
	dir, err := openFolder(top, s.name)
	if errors.Is(err, unix.ENOTDIR) {
		return nil // somebody else's file
	}
	if err != nil {
		return err
	}
	defer dir.Close()
	items, err := readManifest(dir)
	if err != nil {
		return err
	}
	if items == nil {
		return t.keepUnexplained(ctx, dir)
	}
	for n, a := range slices.Backward(items) {
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if a.Target.Exists() || !want(a.Path) {
			continue
		}
		done, err := t.undelete(ctx, dir, strconv.Itoa(n), a)
		if done {
			if restored(a); a.Expect.Type == signature.Folder {
				err = t.restoreFolderMetadata(a) // after a crash, the next try takes the folder for a user's
			}
		}
		if err != nil {
			return fmt.Errorf("%s: %w", a.Path.Quote(), err)
		}
	}
	return nil
}

// keepUnexplained moves the objects of a run into the conflict store, since their paths were lost with its manifest.
func (t *Tree) keepUnexplained(ctx context.Context, dir *os.File) error {
	names, err := list(dir)
	for _, name := range names {
		if err == nil && name != manifest {
			_, err = t.keep(ctx, dir, name, signature.Signature{}, unrecorded, "", Note{Why: "deleted elsewhere, and taken back after a crash, without its path"})
		}
	}
	return err
}

func (t *Tree) undelete(ctx context.Context, dir *os.File, name string, a Apply) (bool, error) {
	pin, err := pinAt(dir, name)
	if inspect.IsAbsent(err) {
		return false, nil // it was not spared, or it is back already
	}
	if err != nil {
		return false, err
	}
	defer pin.Close()
	if m, err := inspect.Fstat(pin); err != nil || m.Links == 1 { // with other names, it may have been changed on purpose
		_, err2 := setMetadata(t.root, pin, a.Expect.Metadata) // undo a recursive chown or chmod of the tree
		if err := errors.Join(err, err2); err != nil {
			return false, err
		}
	}
	parent, base, err := t.root.OpenParent(a.Path)
	if err == nil {
		defer parent.Close()
		if a.Expect.Type == signature.Folder { // a rename may not reach there
			err = t.whileWritable(func() error { return unix.Mkdirat(int(parent.Fd()), base, 0o700) }, spot{parent, "."})
		} else {
			err = t.move(dir, name, parent, base, unix.RENAME_NOREPLACE)
		}
		if err == nil {
			t.root.NoteEntry(a.Path, true)
			return true, nil
		}
	}
	if !errors.Is(err, unix.EEXIST) && !inspect.IsAbsent(err) {
		return false, err
	}
	if a.Expect.Type == signature.Folder {
		return false, nil
	}
	note := Note{Why: "deleted elsewhere, and taken back when something else stood there"}
	_, err = t.keep(ctx, dir, name, a.Expect.Bare(), unrecorded, a.Path, note)
	return false, err
}

func (t *Tree) restoreFolderMetadata(a Apply) error {
	pin, err := t.root.OpenBeneath(a.Path, oPath)
	if inspect.IsAbsent(err) {
		return nil
	}
	if err != nil {
		return err
	}
	defer pin.Close()
	_, err = setMetadata(t.root, pin, a.Expect.Metadata)
	return err
}
