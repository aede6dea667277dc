package inspect

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"runtime"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/clsync/clsync/signature"
)

// An Entry is one path that a walk visited, or a folder that it could not read.
type Entry struct {
	Path signature.Path
	Type signature.Type // Unknown if Err is set
	Stat signature.Stat // zero if Err is set
	// Flags are told to people only: they are not replicated.
	Flags signature.Flags
	// Err is set if the path, or the entries of the folder, could not be read. A mount
	// point gives signature.ErrMount. Nothing beneath such a path is visited.
	Err error
}

// Walk calls fn for from and everything beneath it, or for everything beneath the root if
// from is empty: a folder before its entries, names in byte order. It follows no symlink,
// crosses no mount and skips signature.Private. fn may return fs.SkipDir for a folder,
// which is then not read; any other error ends the walk.
//
// A path that is not visited need not be absent: it may have been created or renamed
// meanwhile, or lie beneath a folder that gave an error. Only an inspection says Absent.
//
// One folder is open at a time, whatever the depth. Of the folders above, only the entry
// names are kept in memory.
func (r *Root) Walk(ctx context.Context, from signature.Path, fn func(Entry) error) error {
	w := walk{ctx: ctx, r: r, fn: fn}
	defer w.close()
	var err error
	if from == "" {
		err = w.enter("")
	} else {
		err = w.start(from)
	}
	for err == nil && len(w.levels) > 0 {
		err = w.step()
	}
	if err != nil {
		return fmt.Errorf("walk: %w", err)
	}
	return nil
}

// Walkers is how many goroutines a walk should use at most. It leaves the other cores of a large machine to its own work.
func Walkers() int { return min(runtime.GOMAXPROCS(0), 8) }

// WalkParallel is Walk on several cores. It calls fn from several goroutines, and for a folder before its entries.
func (r *Root) WalkParallel(ctx context.Context, from signature.Path, fn func(Entry) error) error {
	walkers, ctx := errgroup.WithContext(ctx)
	walkers.SetLimit(Walkers())
	var walkFrom func(signature.Path) error
	walkFrom = func(from signature.Path) error {
		return r.Walk(ctx, from, func(e Entry) error {
			if p := e.Path; e.Type == signature.Folder && p != from && walkers.TryGo(func() error { return walkFrom(p) }) {
				return fs.SkipDir
			}
			return fn(e)
		})
	}
	walkers.Go(func() error { return walkFrom(from) })
	return walkers.Wait()
}

type level struct {
	path  signature.Path
	names []string // still to come
}

type walk struct {
	ctx    context.Context
	r      *Root
	fn     func(Entry) error
	levels []level
	open   *os.File // the folder of the last level, or nil
}

func (w *walk) close() {
	if w.open != nil {
		w.open.Close()
		w.open = nil
	}
}

// start visits the path at which a walk begins.
func (w *walk) start(from signature.Path) error {
	dir, name, err := w.r.OpenParent(from)
	if err == nil {
		defer dir.Close()
		err = w.r.CheckSpelling(from)
	}
	if IsAbsent(err) {
		return nil
	}
	if err != nil {
		return w.fn(Entry{Path: from, Err: err})
	}
	return w.visit(dir, from, name)
}

// step takes the next name of the last level.
func (w *walk) step() error {
	if err := w.ctx.Err(); err != nil {
		return err
	}
	l := &w.levels[len(w.levels)-1]
	if len(l.names) == 0 {
		w.close()
		w.levels = w.levels[:len(w.levels)-1]
		return nil
	}
	if w.open == nil { // back from a folder below
		f, err := w.folder(l.path)
		if err != nil {
			l.names = nil
			return w.unreadable(l.path, err)
		}
		w.open = f
	}
	name := l.names[0]
	l.names = l.names[1:]
	return w.visit(w.open, within(l.path, name), name)
}

// within returns the path of a name in a folder, which may be the root.
func within(dir signature.Path, name string) signature.Path {
	if dir == "" {
		return signature.Path(name)
	}
	return dir + "/" + signature.Path(name)
}

// visit calls fn for p and enters it if it is a folder.
func (w *walk) visit(dir *os.File, p signature.Path, name string) error {
	if p.IsTooLong() {
		return w.fn(Entry{Path: p, Err: signature.ErrTooLong})
	}
	stat, flags, err := w.r.statAt(dir, name)
	if IsAbsent(err) {
		return nil // gone since its folder was read
	}
	if err != nil {
		return w.fn(Entry{Path: p, Err: err})
	}
	t := signature.TypeOf(stat.Mode)
	err = w.fn(Entry{Path: p, Type: t, Stat: stat, Flags: flags})
	if t == signature.Folder && err == nil {
		return w.enter(p)
	}
	if t == signature.Folder && errors.Is(err, fs.SkipDir) {
		return nil
	}
	return err
}

// enter reads the names of a folder and makes it the last level.
func (w *walk) enter(p signature.Path) error {
	w.close()
	f, err := w.folder(p)
	if err != nil {
		return w.unreadable(p, err)
	}
	names, err := f.Readdirnames(-1)
	if err == nil {
		err = lockedFd(int(f.Fd()))
	}
	if err != nil {
		f.Close()
		return w.unreadable(p, err)
	}
	slices.Sort(names)
	if p == "" {
		names = slices.DeleteFunc(names, func(n string) bool { return n == signature.Private })
	}
	w.open = f
	w.levels = append(w.levels, level{p, names})
	return nil
}

func (w *walk) folder(p signature.Path) (*os.File, error) {
	if p == "" {
		p = "."
	}
	fd, err := w.r.openFolder(string(p), true)
	if err != nil {
		return nil, &os.PathError{Op: "open", Path: p.Quote(), Err: err}
	}
	return os.NewFile(uintptr(fd), p.Quote()), nil
}

// unreadable reports a folder that could not be listed. The root has no path, so its error ends the walk.
func (w *walk) unreadable(p signature.Path, err error) error {
	if IsAbsent(err) && p != "" {
		return nil
	}
	if p == "" {
		return err
	}
	return w.fn(Entry{Path: p, Err: err})
}
