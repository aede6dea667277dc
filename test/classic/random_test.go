package classic

import (
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"
)

// TestRandomChanges: whichever way rsync is told, the destination follows random changes of a few names.
// With CLSYNC_SOAK it tries more seeds, and new ones.
func TestRandomChanges(t *testing.T) {
	t.Parallel()
	first, seeds := uint64(1), uint64(1)
	if os.Getenv("CLSYNC_SOAK") != "" {
		first, seeds = uint64(time.Now().Unix()), 30
	}
	for name, options := range map[string]string{
		"files-from":            "-Mrsyncdirect",
		"files-from with rules": "-Mrsyncdirect -R /rules",
		"patterns":              "-Mrsyncshell -S /our/handler -x24",
		"patterns with rules":   "-Mrsyncdirect -R /rules --rsync-inclimit=50 -- --exclude=.git %RSYNC-ARGS% /a/ /b/",
	} {
		for seed := first; seed < first+seeds; seed++ {
			t.Run(fmt.Sprint(name, "/", seed), func(t *testing.T) {
				t.Parallel()
				m := startMirror(newWorld(t), options)
				c := changer{world: m.world, Rand: rand.New(rand.NewPCG(seed, 0))}
				for round := range 10 {
					// Stopped, it gets the changes as one batch. A script's rsync is not guarded against hard links that vanish.
					stopped := round%2 == 0 || strings.Contains(options, "rsyncshell")
					if stopped {
						m.check(m.cmd.Process.Signal(syscall.SIGSTOP))
					}
					for range 1 + c.IntN(6) {
						c.change()
					}
					if stopped {
						m.check(m.cmd.Process.Signal(syscall.SIGCONT))
					}
					m.awaitEqual()
				}
			})
		}
	}
}

// A changer makes random changes beneath /a.
type changer struct {
	*world
	*rand.Rand
	n     int  // makes mtimes and names unique
	plain bool // no hard links are made
}

func (c *changer) change() {
	var folders, others []string
	c.check(filepath.WalkDir(c.path("a"), func(p string, e fs.DirEntry, err error) error {
		if err == nil && e.IsDir() {
			folders = append(folders, p)
		} else {
			others = append(others, p)
		}
		return err
	}))
	pick := func(ps []string) string { return ps[c.IntN(len(ps))] }
	dir := pick(folders[:min(len(folders), 1+c.IntN(6))])
	p := dir + "/" + pick([]string{"0", "1", "2", "*", "[b]", "n\nl"})
	switch from := pick(append(others, folders...)); c.IntN(6) {
	case 0: // enough for a wildcard
		for i := range 110 {
			if c.IntN(10) > 0 || len(folders) > 100 {
				c.put(fmt.Sprint(dir, "/", i), 0, nil)
			} else {
				c.put(fmt.Sprint(dir, "/", i), c.IntN(5), others)
			}
		}
	case 1:
		if !strings.HasPrefix(p+"/", from+"/") && !strings.HasPrefix(from, p+"/") {
			c.remove(p)
			c.check(os.Rename(from, p))
		}
	default:
		c.put(p, c.IntN(5), others)
	}
}

// put replaces p by a file, a folder, a symlink, a hard link of one of others, or nothing.
func (c *changer) put(p string, kind int, others []string) {
	c.remove(p)
	c.n++
	switch kind {
	case 0:
		c.check(os.WriteFile(p, fmt.Append(nil, c.n), 0o644))
		c.check(os.Chtimes(p, time.Time{}, time.Unix(int64(c.n), 0))) // rsync goes by size and mtime
	case 1:
		c.check(os.Mkdir(p, 0o755))
		c.put(fmt.Sprint(p, "/", c.IntN(3)), c.IntN(2), nil)
	case 2:
		c.check(os.Symlink(fmt.Sprint("to", c.n), p))
	case 3:
		if len(others) == 0 || c.plain {
			return
		}
		target := others[c.IntN(len(others))]
		if fi, err := os.Lstat(target); err == nil && !fi.IsDir() { // it may have been replaced since it was listed
			c.check(os.Link(target, p))
		}
	}
}

// remove deletes p, or moves it out of the tree.
func (c *changer) remove(p string) {
	if c.IntN(2) == 0 {
		c.check(os.RemoveAll(p))
		return
	}
	c.n++
	if err := os.Rename(p, c.path(fmt.Sprint("out", c.n))); !errors.Is(err, fs.ErrNotExist) {
		c.check(err)
	}
}
