package classic

import (
	"io/fs"
	"math"
	"path/filepath"
	"sync"
	"time"

	"github.com/clsync/clsync/node/classic/handler"
	"github.com/clsync/clsync/node/classic/sent"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/inspect"
)

// copies distinguishes our copies at the destination from later edits, by their state when rsync wrote
// them. It tracks only paths that have a backup in the aside folder, because the first backup of a
// path is always kept.
type copies struct {
	mu     sync.Mutex // also serialises the jobs' merges into the aside folder
	states map[string]fileState
}

// A fileState is the part of a stat that changes with the content.
type fileState struct{ size, mtime int64 }

func stateOf(s sent.Stat) fileState { return fileState{s.Size, s.MTime} }

// copyOf tells whether s may be a copy of o. Some file systems keep only whole seconds.
func (s fileState) copyOf(o fileState) bool {
	const second = int64(time.Second)
	return s.size == o.size && (s.mtime == o.mtime || s.mtime%second == 0 && s.mtime/second == o.mtime/second)
}

// has tells whether the file displaced at path is our unchanged copy. The caller has locked c.mu.
func (c *copies) has(path string, displaced fs.FileInfo) bool {
	was, known := c.states[path]
	return known && fileState{displaced.Size(), displaced.ModTime().UnixNano()}.copyOf(was)
}

// record stores the state of the copies made by the run that started at began. It skips unreadable paths.
func (c *copies) record(from, to, aside string, changes []handler.Change, began time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, ch := range changes {
		// The walk cannot fail: unreadable paths are skipped, and every p lies in aside.
		_ = filepath.WalkDir(filepath.Join(aside, ch.Path), func(p string, e fs.DirEntry, err error) error {
			if err != nil {
				return nil // usually the path has no backup
			}
			path, err := filepath.Rel(aside, p)
			if err != nil {
				return err
			}
			if there, err := statPath(filepath.Join(to, path)); err == nil && isOurCopy(there, filepath.Join(from, path), began) {
				if c.states == nil || len(c.states) >= maxRemembered {
					c.states = map[string]fileState{}
				}
				c.states[path] = stateOf(there)
			}
			if e.IsDir() && !ch.Deep {
				return fs.SkipDir
			}
			return nil
		})
	}
}

// isOurCopy tells whether the file at the destination is rsync's copy of source, from the run that
// started at began.
//
// WINDOW: if the source has changed since, as a log always does, rsync's copy is recognised by an
// mtime no later than its birth time. That also matches a file which somebody put there during the run
// with an old mtime, or within one clock tick. On a file system without birth times, it also matches a
// copy that somebody edited, and then renamed or gave a new mode, before the run ended.
func isOurCopy(there sent.Stat, source string, began time.Time) bool {
	now, err := statPath(source)
	switch {
	case signature.TypeOf(there.Mode) == signature.Folder:
		return false
	case inspect.IsAbsent(err):
		now.MTime = math.MaxInt64
	case err != nil:
		return false
	case stateOf(there).copyOf(stateOf(now)):
		return true
	}
	born, tick := there.BTime, signature.Tick
	if born == 0 { // no birth time (some NFS, ext3): use the ctime, since rsync sets the mtime and then renames
		stat := signature.Stat{CTime: there.CTime}
		born, tick = there.CTime, stat.Tick()
		if there.MTime == born && tick == signature.Tick {
			return false // edited in place
		}
	}
	return there.MTime < now.MTime && there.MTime <= born && born >= began.Add(-tick).UnixNano()
}

// statPath stats a path on any file system.
func statPath(path string) (sent.Stat, error) {
	root, err := inspect.OpenRoot(filepath.Dir(path), inspect.RootConfig{})
	if err != nil {
		return sent.Stat{}, err
	}
	defer root.Close()
	return sent.Inspect(root, filepath.Base(path))
}
