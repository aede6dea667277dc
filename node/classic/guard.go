package classic

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/inspect"
)

// A folderID identifies a folder independently of its path.
type folderID struct{ dev, ino, mount uint64 }

func folderIDOf(r *inspect.Root) (folderID, error) {
	id, err := r.Identity()
	return folderID{id.Dev, id.Ino, id.Mount}, err
}

func folderIDAt(dir string) (folderID, error) {
	r, err := inspect.OpenRoot(dir, inspect.RootConfig{})
	if err != nil {
		return folderID{}, err
	}
	defer r.Close()
	return folderIDOf(r)
}

var (
	// errSource: the source folder was unmounted, replaced or deleted.
	errSource = errors.New("another folder stands at the watched path, or none: unmounted, moved or deleted; nothing is handed over until it is back")
	// errUnreadable: the source cannot be read, so its state is unknown.
	errUnreadable = errors.New("the watched folder may not be read; nothing is handed over until it may")
	// errEmpty: a full pass of an empty source would empty the destination.
	errEmpty = errors.New("the watched folder is empty, and so would be the destination; if that is meant: --allow-empty-source")
	// errDestination: the destination's file system was unmounted or replaced.
	errDestination = errors.New("another file system stands at the destination's path: unmounted; nothing is handed over until it is back")
	// errNewDestination: the destination was replaced or deleted, and needs a full pass.
	errNewDestination = errors.New("the destination is another folder than before, or missing: all is handed over again")
)

// A guard checks that source and destination are still the same folders, so that an unmount deletes nothing.
type guard struct {
	source      string
	destination string // "" if it is remote or the mode is not rsyncdirect
	allowEmpty  bool

	log *slog.Logger

	mu       sync.Mutex // jobs may run side by side
	from, to folderID
	mounts   mountTable

	mounted atomic.Pointer[map[string]bool] // mounts.mounted, readable without mu
}

// isGuardError tells whether err means that syncing is unsafe now.
func isGuardError(err error) bool {
	return errors.Is(err, errSource) || errors.Is(err, errUnreadable) || errors.Is(err, errEmpty) || errors.Is(err, errDestination)
}

// sourceError turns an error of opening the source into a guard error.
func sourceError(err error) error {
	if errors.Is(err, os.ErrPermission) {
		return fmt.Errorf("%w: %w", errUnreadable, err)
	}
	return fmt.Errorf("%w: %w", errSource, err)
}

// isGuardReason tells whether the reason of a hold is the text of a guard error.
func isGuardReason(why string) bool {
	return why == errSource.Error() || why == errUnreadable.Error() || why == errEmpty.Error() || why == errDestination.Error()
}

func newGuard(c *Config, log *slog.Logger) (*guard, error) {
	g := &guard{source: c.Watch, allowEmpty: c.AllowEmpty, log: log, mounts: mountTable{root: c.Watch}}
	_, err := g.mounts.refresh()
	if err != nil {
		return nil, err
	}
	g.publish()
	if g.from, err = folderIDAt(g.source); err != nil {
		return nil, err
	}
	if c.Mode == RsyncDirect && !c.Remote {
		g.destination = c.Destination
	}
	if g.destination != "" {
		if g.to, err = folderIDAt(g.destination); err != nil {
			return nil, err
		}
	}
	return g, nil
}

// open checks both folders and keeps the source open while a handler runs, so that it cannot be
// unmounted. deleting means that the handler deletes what is not in the source.
func (g *guard) open(whole, deleting bool) (io.Closer, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	r, err := inspect.OpenRoot(g.source, inspect.RootConfig{})
	if err != nil {
		return nil, sourceError(err)
	}
	now, err := folderIDOf(r)
	if err == nil && now != g.from {
		err = errSource
	}
	if err == nil {
		err = g.checkDestination(whole)
	}
	if err == nil && whole && deleting && !g.allowEmpty {
		err = g.checkEmpty(r.Handle())
	}
	if err != nil {
		return nil, errors.Join(err, r.Close())
	}
	pinned := append(g.mounts.pin(), r)
	g.refreshMountsLocked()
	return pinned, nil
}

// refreshMounts reads the mounts beneath the source.
func (g *guard) refreshMounts() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.refreshMountsLocked()
}

func (g *guard) refreshMountsLocked() {
	former, err := g.mounts.refresh()
	if err != nil {
		g.log.Error("what is mounted beneath the watched folder is not known", "err", err)
		return
	}
	g.publish()
	if g.allowEmpty {
		g.mounts.unmounted = nil
		return
	}
	for _, p := range former {
		g.log.Warn("unmounted: its copy stays as it is until something is mounted there again, or clsync is started anew", "path", signature.Quote(p))
	}
}

// publish shares the map of mounts with lock-free readers. That is safe because each refresh makes a new map.
func (g *guard) publish() {
	mounted := g.mounts.mounted
	g.mounted.Store(&mounted)
}

// beneathMount tells whether p lies in another file system. The mount point itself does not count.
func (g *guard) beneathMount(p string) bool {
	up, _ := split(p)
	return g.covered(up)
}

// covered tells whether something is mounted at p or above it.
func (g *guard) covered(p string) bool {
	mounted := *g.mounted.Load()
	for ; p != ""; p, _ = split(p) {
		if mounted[p] {
			return true
		}
	}
	return false
}

// isUnmounted tells whether p lies at or beneath a former mount point.
func (g *guard) isUnmounted(p string) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.mounts.isUnmounted(p)
}

// unmounted returns the former mount points, sorted.
func (g *guard) unmounted() []string {
	g.mu.Lock()
	defer g.mu.Unlock()
	return slices.Sorted(maps.Keys(g.mounts.unmounted))
}

func (g *guard) checkDestination(whole bool) error {
	if g.destination == "" {
		return nil
	}
	now, err := folderIDAt(g.destination)
	if errors.Is(err, os.ErrNotExist) {
		// If its file system is unmounted, rsync would create the destination on the disk beneath.
		above, err := folderIDAt(filepath.Dir(g.destination))
		switch {
		case err != nil || above.dev != g.to.dev:
			return errDestination
		case whole:
			return nil // rsync makes it
		}
		return errNewDestination
	}
	switch {
	case err != nil:
		return err
	case now == g.to:
		return nil
	case now.dev != g.to.dev:
		return errDestination
	case whole:
		g.to = now
		return nil
	}
	return errNewDestination
}

// destinationError checks the destination between syncs.
func (g *guard) destinationError() error {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.checkDestination(false)
}

// adoptDestination accepts the folder at the destination's path after a full pass, which may have created it.
func (g *guard) adoptDestination() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.destination == "" {
		return
	}
	if now, err := folderIDAt(g.destination); err == nil && now.dev == g.to.dev {
		g.to = now
	}
}

// sourceIsBack tells whether the source can be used again: it is the same folder, possibly remounted,
// or another non-empty folder of the same file system.
func (g *guard) sourceIsBack() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	r, err := inspect.OpenRoot(g.source, inspect.RootConfig{})
	if err != nil {
		return false
	}
	defer r.Close()
	now, err := folderIDOf(r)
	if err != nil || now.dev != g.from.dev {
		return false
	}
	if now.ino != g.from.ino {
		if full, err := hasEntries(r.Handle()); err != nil || !full {
			return false
		}
	}
	g.from = now
	return true
}

// isSource tells whether r is the source.
func (g *guard) isSource(r *inspect.Root) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	now, err := folderIDOf(r)
	return err == nil && now == g.from
}

// checkEmpty refuses an empty source, unless there is nothing to lose.
func (g *guard) checkEmpty(source *os.File) error {
	if full, err := hasEntries(source); err != nil || full {
		return err
	}
	if g.destination == "" {
		return errEmpty
	}
	d, err := os.Open(g.destination)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer d.Close()
	full, err := hasEntries(d)
	if err == nil && full {
		err = errEmpty
	}
	return err
}

// hasEntries tells whether a folder contains anything but our private folder.
func hasEntries(f *os.File) (bool, error) {
	names, err := f.Readdirnames(2)
	if errors.Is(err, io.EOF) {
		err = nil
	}
	return len(names) > 1 || len(names) == 1 && names[0] != signature.Private, err
}

// guardReason returns the text of the guard error that err wraps.
func guardReason(err error) string {
	for _, e := range []error{errSource, errUnreadable, errEmpty, errDestination} {
		if errors.Is(err, e) {
			return e.Error()
		}
	}
	return err.Error()
}
