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

// copies tells our copies at the destination from what somebody made of them: it knows what they
// were like when rsync had written them. It knows only those of which something stands aside
// already: of any other, what is overwritten is put there whatever it is.
type copies struct {
	mu   sync.Mutex // jobs may run side by side, but put aside what they overwrote one after the other
	like map[string]state
}

// A state is what a change of content does not leave as it was.
type state struct{ size, mtime int64 }

func stateOf(s sent.Stat) state { return state{s.Size, s.MTime} }

// copyOf tells whether s may be a copy of what is like o. Some file systems keep whole seconds.
func (s state) copyOf(o state) bool {
	const second = int64(time.Second)
	return s.size == o.size && (s.mtime == o.mtime || s.mtime%second == 0 && s.mtime/second == o.mtime/second)
}

// has tells whether what was displaced at path is our copy as it was written. c.mu is held.
func (c *copies) has(path string, displaced fs.FileInfo) bool {
	was, known := c.like[path]
	return known && state{displaced.Size(), displaced.ModTime().UnixNano()}.copyOf(was)
}

// note looks at what a run that began at began has copied. What cannot be looked at is not known.
func (c *copies) note(from, to, aside string, changes []handler.Change, began time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, ch := range changes {
		// It has no error to return: what cannot be read is passed over, and every p lies in aside.
		_ = filepath.WalkDir(filepath.Join(aside, ch.Path), func(p string, e fs.DirEntry, err error) error {
			if err != nil {
				return nil // nothing is there, most often
			}
			path, err := filepath.Rel(aside, p)
			if err != nil {
				return err
			}
			if there, err := lookAt(filepath.Join(to, path)); err == nil && written(there, filepath.Join(from, path), began) {
				if c.like == nil || len(c.like) >= maxRemembered {
					c.like = map[string]state{}
				}
				c.like[path] = stateOf(there)
			}
			if e.IsDir() && !ch.Deep {
				return fs.SkipDir
			}
			return nil
		})
	}
}

// written tells whether what stands at the destination is what rsync made of source, in a run
// that began at began.
//
// WINDOW: if the source has changed since, as a log does all the time, what rsync made is told by
// its time, which is older than the file itself. So is what somebody has just put there with its
// old time, or within one tick of the clock, while that run went on. Where the file system does not
// tell when a file was born, so is all that somebody has made of a copy between its arrival and the
// run's end and that has changed again since it was written, by a new mode or name.
func written(there sent.Stat, source string, began time.Time) bool {
	now, err := lookAt(source)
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
	if born == 0 { // some NFS, ext3: rsync gives a file its time, and then its name
		mark := signature.Stat{CTime: there.CTime}
		born, tick = there.CTime, mark.Tick()
		if there.MTime == born && tick == signature.Tick {
			return false // written where it lies
		}
	}
	return there.MTime < now.MTime && there.MTime <= born && born >= began.Add(-tick).UnixNano()
}

// lookAt looks at a path in whatever file system it lies.
func lookAt(path string) (sent.Stat, error) {
	root, err := inspect.OpenRoot(filepath.Dir(path), inspect.RootConfig{})
	if err != nil {
		return sent.Stat{}, err
	}
	defer root.Close()
	return sent.Look(root, filepath.Base(path))
}
