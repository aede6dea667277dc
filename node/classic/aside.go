package classic

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/clsync/clsync/node/classic/handler"
	"github.com/clsync/clsync/signature"
)

// An instance that may have a mirror image deletes nothing of the destination's own at
// first: it may be the other's. Alone for a while it makes the mirror complete, and moves
// that away. It comes back when the two meet.
const (
	waiting  int32 = iota
	clearing       // a full pass moves away what is not in the source
	cleared
)

// awayDir is where that goes, beside the folder for what was overwritten.
const (
	awayDir  = signature.Private + "/away"
	asideDir = signature.Private + "/aside"
	asideRun = ".run-" // begins the name of a folder in it, for what one run overwrites
)

// clear begins the pass that completes the mirror, once, and tells whether it did.
func (p *Program) clear() bool {
	if p.aside == "" || p.mirror.Load() != waiting || time.Since(p.began) < lookAround {
		return false
	}
	p.mirror.Store(clearing)
	p.log.Info("alone: what the source does not have is moved away at the destination, and comes back if the mirror image of this instance is started",
		"path", filepath.Join(p.cfg.Load().Destination, awayDir))
	p.full = true
	return true
}

// newRunFolder makes the folder for what one run overwrites, through no link out of the destination.
//
// WINDOW: rsync gets it by its path. Before 3.5.0 it follows a link that is planted during its
// run, here as anywhere else in the destination.
func newRunFolder(destination string) (string, error) {
	root, err := os.OpenRoot(destination)
	if err != nil {
		return "", err
	}
	defer root.Close()
	dir := filepath.Join(asideDir, fmt.Sprint(asideRun, rand.Uint32()))
	return filepath.Join(destination, dir), root.Mkdir(dir, 0o700)
}

// keeping has what each rsync puts into dir join the rest at once: another one of the same job
// would overwrite it there. "" is for one that puts things elsewhere.
func (p *Program) keeping(c *Config, run runs, dir string, changes []handler.Change) runs {
	return func(ctx context.Context, cmd handler.Command) (int, error) {
		began := time.Now()
		defer func() {
			if dir != "" {
				if err := keepFirst(dir, p.aside, &p.copies); err != nil {
					p.log.Warn("what was overwritten stays in a folder of its own", "path", dir, "err", err)
				}
				p.tellAside()
			}
			p.copies.note(c.Watch, c.Destination, p.aside, changes, began)
		}()
		return run(ctx, cmd)
	}
}

// keepFirst moves what one run has put aside to what all have. Where something stands there
// already, what the run found in its place goes if it is one of our copies; else somebody has
// changed it, and it gets a name of its own. What cannot be moved stays where it is, and keeps
// nothing else there.
func keepFirst(run, aside string, ours *copies) error {
	ours.mu.Lock()
	defer ours.mu.Unlock()
	if _, err := os.Lstat(run); errors.Is(err, fs.ErrNotExist) {
		return nil // rsync makes it again when it needs it
	}
	// Who owns the destination can put a link in the place of our folder in it.
	top := filepath.Dir(filepath.Dir(aside))
	root, err := os.OpenRoot(top)
	if err != nil {
		return err
	}
	defer root.Close()
	if aside, err = filepath.Rel(top, aside); err != nil {
		return err
	}
	return merging{root, filepath.Join(aside, filepath.Base(run)), aside, ours}.folder("")
}

// keepLeft does so for the runs that a killed instance left, the oldest first, and tells whether
// there were any.
func keepLeft(aside string, ours *copies) (left bool, err error) {
	entries, err := os.ReadDir(aside)
	errs := []error{err}
	var runs []fs.FileInfo
	for _, e := range entries {
		if e.IsDir() && strings.HasPrefix(e.Name(), asideRun) {
			fi, err := e.Info()
			if err != nil {
				errs = append(errs, err)
				continue
			}
			runs = append(runs, fi)
		}
	}
	slices.SortFunc(runs, func(a, b fs.FileInfo) int { return a.ModTime().Compare(b.ModTime()) })
	for _, r := range runs {
		errs = append(errs, keepFirst(filepath.Join(aside, r.Name()), aside, ours))
	}
	return len(runs) > 0, errors.Join(errs...)
}

// merging moves what is in the folder of a run into the one of all.
type merging struct {
	root       *os.Root
	run, aside string // beneath it
	ours       *copies
}

func (m merging) folder(path string) error {
	from := filepath.Join(m.run, path)
	entries, err := readDir(m.root, from)
	errs := []error{err}
	for _, e := range entries {
		errs = append(errs, m.entry(filepath.Join(path, e.Name()), e.IsDir()))
	}
	if err := errors.Join(errs...); err != nil {
		return err
	}
	return m.root.Remove(from)
}

func (m merging) entry(path string, folder bool) error {
	from, to := filepath.Join(m.run, path), filepath.Join(m.aside, path)
	switch there, err := m.root.Lstat(to); {
	case errors.Is(err, fs.ErrNotExist):
		return m.root.Rename(from, to)
	case err != nil:
		return err
	case folder && there.IsDir():
		return m.folder(path)
	}
	if !folder { // some of what is in one may be the destination's own
		displaced, err := m.root.Lstat(from)
		if err != nil {
			return err
		}
		if m.ours.has(path, displaced) {
			return m.root.Remove(from)
		}
	}
	return m.beside(from, to)
}

// beside gives from a name of its own next to to: that of the run is added, and a number if
// the run has put something there before.
func (m merging) beside(from, to string) error {
	to += filepath.Base(m.run)
	name := to
	for n := 2; ; n++ {
		if _, err := m.root.Lstat(name); errors.Is(err, fs.ErrNotExist) {
			return m.root.Rename(from, name)
		} else if err != nil {
			return err
		}
		name = fmt.Sprint(to, "-", n)
	}
}

// bringBack puts what was moved away in a folder back where nothing stands now. The rest
// joins what was overwritten.
func bringBack(folder string) error {
	root, err := os.OpenRoot(folder)
	if err != nil {
		return err
	}
	defer root.Close()
	if _, err := root.Lstat(awayDir); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err := bringBackIn(root, ""); err != nil {
		return err
	}
	if root.Remove(awayDir) == nil { // it was empty
		return nil
	}
	if err := root.MkdirAll(asideDir, 0o700); err != nil {
		return err
	}
	return root.Rename(awayDir, filepath.Join(asideDir, "away-"+time.Now().Format("20060102-150405.000")))
}

func bringBackIn(root *os.Root, dir string) error {
	entries, err := readDir(root, filepath.Join(awayDir, dir))
	if err != nil {
		return err
	}
	for _, e := range entries {
		p := filepath.Join(dir, e.Name())
		away := filepath.Join(awayDir, p)
		switch there, err := root.Lstat(p); {
		case errors.Is(err, fs.ErrNotExist):
			if err := root.Rename(away, p); err != nil {
				return err
			}
		case err != nil:
			return err
		case e.IsDir() && there.IsDir():
			if err := bringBackIn(root, p); err != nil {
				return err
			}
			_ = root.Remove(away) // something may be left in it
		}
	}
	return nil
}

func readDir(root *os.Root, dir string) ([]os.DirEntry, error) {
	f, err := root.Open(dir)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return f.ReadDir(-1)
}
