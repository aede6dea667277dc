package disk

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/inspect"
)

// From overlapFrom syncs on, up to maxOverlap wait at a time, each in a thread. A single change has fewer,
// and is not worth waking one.
const (
	overlapFrom = 3
	maxOverlap  = 16
)

// Overlap calls a function that syncs for all items side by side, and returns the result of each. Syncs that wait together
// share a commit of the file system's journal and a flush of the disk. One after the other, each would wait for its own.
func Overlap[T, R any](items []T, f func(T) R) []R {
	results, workers := make([]R, len(items)), 1
	if len(items) >= overlapFrom {
		workers = min(len(items), maxOverlap)
	}
	SideBySide(len(items), workers, func(i int) { results[i] = f(items[i]) })
	return results
}

// SideBySide calls f for each index below n, in that many goroutines. The caller's is always one of them.
func SideBySide(n, workers int, f func(i int)) {
	work := func(first int) {
		for i := first; i < n; i += max(1, workers) {
			f(i)
		}
	}
	var others sync.WaitGroup
	for first := 1; first < workers; first++ {
		others.Go(func() { work(first) })
	}
	work(0)
	others.Wait()
}

// syncLater leaves the inode of an item to the next syncItems, unless the whole file system will be synced.
func (r *run) syncLater(it *item, pin *os.File) (err error) {
	if !r.whole {
		it.unsynced, err = openToSync(pin)
	}
	return err
}

// syncItems syncs what syncLater has left.
func (r *run) syncItems() {
	r.syncEach(func(it *item) bool { return it.unsynced != nil }, func(it *item) error {
		f := it.unsynced
		it.unsynced = nil
		return syncAndClose(f)
	})
}

// syncKept syncs the entries that the run has added to the conflict store.
func (r *run) syncKept() {
	r.syncEach(func(it *item) bool { return it.out.Kept != "" }, func(it *item) error { return r.t.syncEntry(it.out.Kept) })
}

// syncEach syncs the items that are due, and fails those for which that does not work.
func (r *run) syncEach(isDue func(*item) bool, sync func(*item) error) {
	due := slices.DeleteFunc(slices.Clone(r.items), func(it *item) bool { return !isDue(it) })
	for i, err := range Overlap(due, sync) {
		due[i].out.Err = cmp.Or(due[i].out.Err, err)
	}
}

// syncFolders syncs the folders that the run has changed. A failure concerns the whole run only if entries have changed.
func (r *run) syncFolders() {
	due := slices.AppendSeq(slices.Collect(maps.Keys(r.folders)), maps.Keys(r.touched))
	slices.Sort(due)
	due = slices.Compact(due)
	for i, err := range Overlap(due, r.syncFolder) {
		if it := r.folders[due[i]]; r.touched[due[i]] == nil {
			it.out.Err = cmp.Or(it.out.Err, err)
		} else if err != nil {
			r.errs = append(r.errs, err)
		}
	}
}

// syncFolder does nothing if this run or somebody else has removed or replaced the folder at p.
func (r *run) syncFolder(p signature.Path) error {
	dir, err := openFolder(r.t.root.Handle(), cmp.Or(string(p), "."))
	if err != nil {
		return ignoreAbsent(err)
	}
	return syncAndClose(dir)
}

// syncPin makes a file or folder durable. Other types become durable with their folder.
func syncPin(pin *os.File) error {
	f, err := openToSync(pin)
	if f == nil {
		return err
	}
	return syncAndClose(f)
}

// openToSync returns nil for a type that cannot be synced.
func openToSync(pin *os.File) (*os.File, error) {
	m, err := inspect.Fstat(pin)
	if t := signature.TypeOf(m.Mode); err != nil || t != signature.File && t != signature.Folder {
		return nil, err
	}
	return inspect.Reopen(pin, unix.O_RDONLY)
}

func syncAndClose(f *os.File) error {
	defer f.Close()
	if err := fsync(f); err != nil {
		return fmt.Errorf("sync: %w: %w", signature.ErrWriteback, err)
	}
	return nil
}

// checkWritten fails, and removes a staged file, if the kernel could not write it to the disk. A later syncfs would not
// tell: it reports an error only if nobody has been told before, and that may have been another batch, tree or program.
//
// WINDOW: the kernel forgets the error if it drops the file from its cache. The scrub then finds the content wrong.
func (s *Staging) checkWritten(dir *os.File, name string) error {
	if s.syncsEach || s.isInMemory() {
		return nil
	}
	fd, err := unix.Openat(int(dir.Fd()), name, unix.O_RDONLY|unix.O_NOFOLLOW|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if err == unix.EACCES { // without root, an earlier try may have set a mode that forbids it; that try has checked it
		return nil
	}
	if err != nil {
		return notStaged(&os.PathError{Op: "open", Path: name, Err: err})
	}
	defer unix.Close(fd)
	if err := unix.SyncFileRange(fd, 0, 0, unix.SYNC_FILE_RANGE_WAIT_BEFORE); err != nil && err != unix.ENOSYS {
		return errors.Join(fmt.Errorf("%w: %w: %w", ErrContent, signature.ErrWriteback, err), unlink(dir, name))
	}
	return nil
}

func (s *Staging) isInMemory() bool {
	if s.fsType == 0 {
		var st unix.Statfs_t
		if unix.Fstatfs(int(s.t.private.Fd()), &st) == nil {
			s.fsType = int64(st.Type)
		}
	}
	return s.fsType == unix.TMPFS_MAGIC
}

// CheckWritten is checkWritten for a content that stays in staging. One that is gone is left to its apply.
func (s *Staging) CheckWritten(f StagedFile) error {
	dir, base, err := s.parent(f.content())
	if err == nil {
		err = s.checkWritten(dir, base)
	}
	return ignoreAbsent(err)
}

// fsync and syncfs are replaced by tests: no disk can be asked to fail once.
var (
	fsync  = (*os.File).Sync
	syncfs = func(f *os.File) error { return unix.Syncfs(int(f.Fd())) }
)

func syncWhole(f *os.File) error {
	if err := syncfs(f); err != nil {
		return fmt.Errorf("sync file system: %w: %w", signature.ErrWriteback, err)
	}
	return nil
}
