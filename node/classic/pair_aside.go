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

// States of Program.mirror. An instance that may get a partner at first deletes no file that exists
// only at the destination, because it may be the partner's. After a while alone, the instance moves
// such files to awayDir. They are moved back when the two meet.
const (
	mirrorPartial    int32 = iota
	mirrorCompleting       // a full pass moves away what is not in the source
	mirrorComplete
)

// Folders at the destination: awayDir for files that the source lacks, asideDir for overwritten files.
const (
	awayDir  = signature.Private + "/away"
	asideDir = signature.Private + "/aside"
	asideRun = ".run-" // prefix of a folder in asideDir for the files that one run overwrites
)

// completeMirror schedules, once, the full pass that moves extra files away. It tells whether it did.
func (p *Program) completeMirror() bool {
	if p.aside == "" || p.mirror.Load() != mirrorPartial || time.Since(p.began) < destinationPoll {
		return false
	}
	p.mirror.Store(mirrorCompleting)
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

// withAside wraps run so that the backups in dir are merged into the aside folder after each rsync.
// Otherwise the job's next rsync would overwrite them. dir is "" if the backups go elsewhere.
func (p *Program) withAside(c *Config, run runFunc, dir string, changes []handler.Change) runFunc {
	return func(ctx context.Context, cmd handler.Command) (int, error) {
		began := time.Now()
		defer func() {
			if dir != "" {
				if err := mergeAside(dir, p.aside, &p.copies); err != nil {
					p.log.Warn("what was overwritten stays in a folder of its own", "path", dir, "err", err)
				}
				p.warnAside()
			}
			p.copies.record(c.Watch, c.Destination, p.aside, changes, began)
		}()
		return run(ctx, cmd)
	}
}

// mergeAside moves the backups of one run into the aside folder, where the first backup of a path
// always stays. A later backup is dropped if it is one of our own copies; otherwise somebody has
// edited it, and it gets another name. A file that cannot be moved stays behind without stopping the
// others.
func mergeAside(run, aside string, ours *copies) error {
	ours.mu.Lock()
	defer ours.mu.Unlock()
	if _, err := os.Lstat(run); errors.Is(err, fs.ErrNotExist) {
		return nil // rsync makes it again when it needs it
	}
	// The destination's owner could replace our folder with a symlink, so stay beneath the destination.
	top := filepath.Dir(filepath.Dir(aside))
	root, err := os.OpenRoot(top)
	if err != nil {
		return err
	}
	defer root.Close()
	if aside, err = filepath.Rel(top, aside); err != nil {
		return err
	}
	return asideMerge{root, filepath.Join(aside, filepath.Base(run)), aside, ours}.folder("")
}

// mergeLeftovers merges the run folders of a killed instance into the aside folder, the oldest first.
// It tells whether there were any.
func mergeLeftovers(aside string, ours *copies) (left bool, err error) {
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
		errs = append(errs, mergeAside(filepath.Join(aside, r.Name()), aside, ours))
	}
	return len(runs) > 0, errors.Join(errs...)
}

// An asideMerge moves the content of one run's folder into the aside folder.
type asideMerge struct {
	root       *os.Root
	run, aside string // relative to root
	ours       *copies
}

func (m asideMerge) folder(path string) error {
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

func (m asideMerge) entry(path string, folder bool) error {
	from, to := filepath.Join(m.run, path), filepath.Join(m.aside, path)
	switch there, err := m.root.Lstat(to); {
	case errors.Is(err, fs.ErrNotExist):
		return m.root.Rename(from, to)
	case err != nil:
		return err
	case folder && there.IsDir():
		return m.folder(path)
	}
	if !folder { // a folder is always kept: it may contain the destination's own files
		displaced, err := m.root.Lstat(from)
		if err != nil {
			return err
		}
		if m.ours.has(path, displaced) {
			return m.root.Remove(from)
		}
	}
	return m.renameUnique(from, to)
}

// renameUnique renames from to the path to plus the run's name, plus a number if that name is taken.
func (m asideMerge) renameUnique(from, to string) error {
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

// restoreAway moves files from awayDir back to their paths if those are free. The rest goes to asideDir.
func restoreAway(folder string) error {
	root, err := os.OpenRoot(folder)
	if err != nil {
		return err
	}
	defer root.Close()
	if _, err := root.Lstat(awayDir); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err := restoreAwayIn(root, ""); err != nil {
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

func restoreAwayIn(root *os.Root, dir string) error {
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
			if err := restoreAwayIn(root, p); err != nil {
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
