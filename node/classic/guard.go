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

// A place is which folder stands at a path.
type place struct{ dev, ino, mount uint64 }

func placeOf(r *inspect.Root) (place, error) {
	id, err := r.Identity()
	return place{id.Dev, id.Ino, id.Mount}, err
}

func placeAt(dir string) (place, error) {
	r, err := inspect.OpenRoot(dir, inspect.RootConfig{})
	if err != nil {
		return place{}, err
	}
	defer r.Close()
	return placeOf(r)
}

var (
	// errSource: what stands at the source's path is not what stood there.
	errSource = errors.New("another folder stands at the watched path, or none: unmounted, moved or deleted; nothing is handed over until it is back")
	// errClosed: nothing is known of the source.
	errClosed = errors.New("the watched folder may not be read; nothing is handed over until it may")
	// errEmpty: a full pass of an empty source would empty the destination.
	errEmpty = errors.New("the watched folder is empty, and so would be the destination; if that is meant: --allow-empty-source")
	// errDestination: what is mounted at the destination's path is not what was.
	errDestination = errors.New("another file system stands at the destination's path: unmounted; nothing is handed over until it is back")
	// errRenewed: the destination is a new folder, or missing, and wants all.
	errRenewed = errors.New("the destination is another folder than before, or missing: all is handed over again")
)

// A guard knows the two folders by more than their names.
type guard struct {
	source      string
	destination string // "" if it is not ours to look at
	allowEmpty  bool

	log *slog.Logger

	mu       sync.Mutex // jobs may run side by side
	from, to place
	mounts   mountings

	mounted atomic.Pointer[map[string]bool] // those of mounts, for who must not wait
}

// guarded tells whether err says that it is not safe to hand anything over now.
func guarded(err error) bool {
	return errors.Is(err, errSource) || errors.Is(err, errClosed) || errors.Is(err, errEmpty) || errors.Is(err, errDestination)
}

// unopened is why the source could not be opened.
func unopened(err error) error {
	if errors.Is(err, os.ErrPermission) {
		return fmt.Errorf("%w: %w", errClosed, err)
	}
	return fmt.Errorf("%w: %w", errSource, err)
}

// guards tells whether a reason to hold is a word of the guard's.
func guards(why string) bool {
	return why == errSource.Error() || why == errClosed.Error() || why == errEmpty.Error() || why == errDestination.Error()
}

func newGuard(c *Config, log *slog.Logger) (*guard, error) {
	g := &guard{source: c.Watch, allowEmpty: c.AllowEmpty, log: log, mounts: mountings{root: c.Watch}}
	_, err := g.mounts.survey()
	if err != nil {
		return nil, err
	}
	g.publish()
	if g.from, err = placeAt(g.source); err != nil {
		return nil, err
	}
	if c.Mode == RsyncDirect && !c.Remote {
		g.destination = c.Destination
	}
	if g.destination != "" {
		if g.to, err = placeAt(g.destination); err != nil {
			return nil, err
		}
	}
	return g, nil
}

// open opens the source for the time of one handler: an open folder cannot be
// unmounted. deleting tells that the handler deletes what is not in the source.
func (g *guard) open(whole, deleting bool) (io.Closer, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	r, err := inspect.OpenRoot(g.source, inspect.RootConfig{})
	if err != nil {
		return nil, unopened(err)
	}
	now, err := placeOf(r)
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
	held := append(g.mounts.hold(), r)
	g.look()
	return held, nil
}

// survey sees what is mounted beneath the source now.
func (g *guard) survey() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.look()
}

func (g *guard) look() {
	lost, err := g.mounts.survey()
	if err != nil {
		g.log.Error("what is mounted beneath the watched folder is not known", "err", err)
		return
	}
	g.publish()
	if g.allowEmpty {
		g.mounts.missing = nil
		return
	}
	for _, p := range lost {
		g.log.Warn("unmounted: its copy stays as it is until something is mounted there again, or clsync is started anew", "path", signature.Quote(p))
	}
}

// publish shows what is mounted. A survey makes a new map.
func (g *guard) publish() {
	mounted := g.mounts.mounted
	g.mounted.Store(&mounted)
}

// beyond tells whether p lies in another file system, of which only the mount point
// belongs to the source's.
func (g *guard) beyond(p string) bool {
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

// lacks tells whether p lies where something was mounted and is not.
func (g *guard) lacks(p string) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.mounts.lacks(p)
}

// missing returns where something was mounted and is not.
func (g *guard) missing() []string {
	g.mu.Lock()
	defer g.mu.Unlock()
	return slices.Sorted(maps.Keys(g.mounts.missing))
}

func (g *guard) checkDestination(whole bool) error {
	if g.destination == "" {
		return nil
	}
	now, err := placeAt(g.destination)
	if errors.Is(err, os.ErrNotExist) {
		// It may lie on a file system that is not mounted, and would be made on the
		// disk beneath.
		above, err := placeAt(filepath.Dir(g.destination))
		switch {
		case err != nil || above.dev != g.to.dev:
			return errDestination
		case whole:
			return nil // rsync makes it
		}
		return errRenewed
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
	return errRenewed
}

// stands returns what is wrong with the destination; nothing is handed over yet.
func (g *guard) stands() error {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.checkDestination(false)
}

// made takes the destination that stands there after a full pass for ours.
func (g *guard) made() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.destination == "" {
		return
	}
	if now, err := placeAt(g.destination); err == nil && now.dev == g.to.dev {
		g.to = now
	}
}

// returned tells whether the source is back: the same folder, perhaps mounted anew,
// or another one of the same file system that is not empty.
func (g *guard) returned() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	r, err := inspect.OpenRoot(g.source, inspect.RootConfig{})
	if err != nil {
		return false
	}
	defer r.Close()
	now, err := placeOf(r)
	if err != nil || now.dev != g.from.dev {
		return false
	}
	if now.ino != g.from.ino {
		if full, err := anything(r.Handle()); err != nil || !full {
			return false
		}
	}
	g.from = now
	return true
}

// same tells whether r is the source.
func (g *guard) same(r *inspect.Root) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	now, err := placeOf(r)
	return err == nil && now == g.from
}

// checkEmpty refuses an empty source, unless there is nothing to lose.
func (g *guard) checkEmpty(source *os.File) error {
	if full, err := anything(source); err != nil || full {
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
	full, err := anything(d)
	if err == nil && full {
		err = errEmpty
	}
	return err
}

// anything tells whether a folder has a name in it that is not our own.
func anything(f *os.File) (bool, error) {
	names, err := f.Readdirnames(2)
	if errors.Is(err, io.EOF) {
		err = nil
	}
	return len(names) > 1 || len(names) == 1 && names[0] != signature.Private, err
}
