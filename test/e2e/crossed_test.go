package e2e

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/test/cluster"
	"github.com/clsync/clsync/test/compare"
	"github.com/clsync/clsync/test/load"
)

// TestMassDeleteAndOneNewFile_I1_I2 deletes 10 000 files on a while b adds one in the
// same folder: that one stays, and the folder with it.
func TestMassDeleteAndOneNewFile_I1_I2(t *testing.T) {
	t.Parallel()
	const files = 4000
	c := connected(t, cluster.Options{Nodes: 2, TreeConfig: "brake_percent = 100\n"})
	a, b := c.Nodes[0], c.Nodes[1]
	must(t, os.Mkdir(a.Path("d"), 0o755))
	for i := range files {
		write(t, a.Path("d", fmt.Sprintf("f%05d", i)), fmt.Sprintf("%d\n", i))
	}
	c.WaitIdentical(longWait)
	var g errgroup.Group
	g.Go(func() error { // by name: b's file may arrive meanwhile, and a would have deleted it
		for i := range files {
			if err := os.Remove(a.Path("d", fmt.Sprintf("f%05d", i))); err != nil {
				return err
			}
		}
		if err := os.Remove(a.Path("d")); err != nil && !errors.Is(err, unix.ENOTEMPTY) {
			return err
		}
		return nil
	})
	g.Go(func() error {
		c.Until("half deleted on a", wait, func() string {
			left, err := os.ReadDir(a.Path("d"))
			if err == nil && len(left) > files/2 {
				return fmt.Sprintf("%d are left", len(left))
			}
			return ""
		})
		return put(b, "d/new", "b's own\n")
	})
	must(t, g.Wait())
	c.WaitIdentical(longWait)
	for _, n := range c.Nodes {
		left, err := os.ReadDir(n.Path("d"))
		must(t, err)
		if len(left) != 1 || read(t, n.Path("d", "new")) != "b's own\n" {
			t.Errorf("%s shows %d names, the first %v", n.Name, len(left), left[0])
		}
	}
	c.AssertSilent(3 * time.Second)
}

// TestFolderRenamedWhileEdited_I1_I2 renames a folder on a, again and again, while b
// edits, adds and deletes what is in it.
func TestFolderRenamedWhileEdited_I1_I2(t *testing.T) {
	mixed(t, func(t *testing.T, monitor string) {
		const files, renames = 40, 10
		c := connected(t, cluster.Options{Nodes: 2, Monitor: monitor, Race: monitor != "fsnotify"})
		a, b := c.Nodes[0], c.Nodes[1]
		must(t, os.MkdirAll(a.Path("d0", "sub"), 0o755))
		must(t, os.Mkdir(b.Beside()+"/out", 0o755))
		var h load.History
		for i := range files {
			content := fmt.Sprintf("the first, %d\n", i)
			write(t, a.Path("d0", []string{name(i), "sub/" + name(i)}[i%2]), content)
			h.Add(load.Write{Node: "a", Path: name(i), Sum: compare.SumOf([]byte(content))})
		}
		c.WaitIdentical(wait)
		done := make(chan struct{})
		var edits atomic.Int64
		g, ctx := errgroup.WithContext(t.Context())
		g.Go(func() error {
			defer close(done)
			for i := range renames {
				for edits.Load() < int64(12*(i+1)) && ctx.Err() == nil { // the pace of the user on a
					time.Sleep(5 * time.Millisecond)
				}
				if err := os.Rename(a.Path(fmt.Sprintf("d%d", i)), a.Path(fmt.Sprintf("d%d", i+1))); err != nil {
					return err
				}
			}
			return nil
		})
		g.Go(func() error {
			for ; ; edits.Add(1) {
				select {
				case <-done:
					return nil
				case <-time.After(5 * time.Millisecond): // the pace of the one on b
				}
				if err := editSomewhere(&h, b, int(edits.Load())); err != nil {
					return err
				}
			}
		})
		must(t, g.Wait())
		c.WaitIdentical(longWait)
		if _, err := os.Lstat(a.Path(fmt.Sprintf("d%d", renames))); err != nil {
			t.Errorf("the renamed folder: %v", err)
		}
		nothingLost(t, c, &h)
		c.AssertSilent(3 * time.Second)
	})
}

// editSomewhere replaces, adds or deletes a file in whichever folder b shows now.
// Each is one call that says what stood there at that instant.
func editSomewhere(h *load.History, n *cluster.Node, i int) error {
	folders, err := filepath.Glob(n.Path("d*"))
	if err != nil || len(folders) == 0 {
		return err
	}
	dir := filepath.Base(folders[len(folders)-1])
	path := dir + "/" + []string{name(i % 40), "sub/" + name(i%40)}[i%2]
	content, fresh := fmt.Sprintf("edit %d\n", i), fmt.Sprintf("%s/out/%d", n.Beside(), i)
	switch i % 5 {
	case 0:
		path = fmt.Sprintf("%s/new%d", dir, i)
		if err := os.WriteFile(fresh, []byte(content), 0o644); err != nil {
			return err
		}
		err = unix.Renameat2(unix.AT_FDCWD, fresh, unix.AT_FDCWD, n.Path(path), unix.RENAME_NOREPLACE)
		if err == nil {
			h.Add(load.Write{Node: n.Name, Path: path, Sum: compare.SumOf([]byte(content))})
		}
	case 1:
		if err = os.Rename(n.Path(path), fresh); err == nil {
			var old []byte
			if old, err = os.ReadFile(fresh); err == nil {
				h.Add(load.Write{Node: n.Name, Path: path, Replaces: []compare.Sum{compare.SumOf(old)}})
			}
		}
	default:
		if err := os.WriteFile(fresh, []byte(content), 0o644); err != nil {
			return err
		}
		err = exchange(h, n, path, fresh, content)
	}
	if errors.Is(err, fs.ErrNotExist) {
		return nil // renamed or deleted by then
	}
	return err
}

// TestFlipsOnBothSides_I1_I2 makes files, folders and symlinks of one another, on both
// nodes at once, under the same names.
func TestFlipsOnBothSides_I1_I2(t *testing.T) {
	mixed(t, func(t *testing.T, monitor string) {
		const paths, flips = 30, 6
		c := connected(t, cluster.Options{Nodes: 2, Monitor: monitor})
		var h load.History
		var g errgroup.Group
		for k, n := range c.Nodes {
			must(t, os.Mkdir(n.Beside()+"/out", 0o755))
			g.Go(func() error {
				for flip := range flips {
					for p := range paths {
						if err := flipTo(&h, n, name(p), flip, (flip+k+p)%3); err != nil {
							return err
						}
					}
					time.Sleep(100 * time.Millisecond) // the pace of the user
				}
				return nil
			})
		}
		must(t, g.Wait())
		c.WaitIdentical(longWait)
		// What was displaced is read now: an apply under way may have gone along with it.
		for _, n := range c.Nodes {
			must(t, filepath.WalkDir(n.Beside()+"/out", func(path string, e fs.DirEntry, err error) error {
				if err != nil || !e.Type().IsRegular() {
					return err
				}
				h.Add(load.Write{Node: n.Name, Path: path, Replaces: []compare.Sum{compare.SumOf([]byte(read(t, path)))}})
				return nil
			}))
		}
		nothingLost(t, c, &h)
		for p := range paths {
			if _, err := os.Lstat(c.Nodes[0].Path(name(p))); err != nil {
				t.Errorf("nothing deleted it: %v", err)
			}
		}
		c.AssertSilent(3 * time.Second)
	})
}

// flipTo puts a file, a folder with a file in it, or a symlink at the path by one
// exchange; what stood there is in the node's folder for that.
func flipTo(h *load.History, n *cluster.Node, path string, flip, kind int) error {
	fresh := fmt.Sprintf("%s/out/%s-%d", n.Beside(), path, flip)
	content := fmt.Sprintf("%s, flip %d of %s\n", path, flip, n.Name)
	w := load.Write{Node: n.Name, Path: path, Sum: compare.SumOf([]byte(content))}
	var err error
	switch kind {
	case 0:
		err = os.WriteFile(fresh, []byte(content), 0o644)
	case 1:
		err = errors.Join(os.Mkdir(fresh, 0o755), os.WriteFile(fresh+"/in", []byte(content), 0o600))
	default:
		w.Sum = 0
		err = os.Symlink(strings.TrimSpace(content), fresh)
	}
	if err != nil {
		return err
	}
	err = unix.Renameat2(unix.AT_FDCWD, fresh, unix.AT_FDCWD, n.Path(path), unix.RENAME_EXCHANGE)
	if errors.Is(err, fs.ErrNotExist) {
		err = unix.Renameat2(unix.AT_FDCWD, fresh, unix.AT_FDCWD, n.Path(path), unix.RENAME_NOREPLACE)
	}
	if errors.Is(err, fs.ErrExist) || errors.Is(err, fs.ErrNotExist) {
		return os.RemoveAll(fresh) // an apply came between: not this time
	}
	if err == nil {
		h.Add(w)
	}
	return err
}

// TestLinksSplitAndJoinedOnBothSides_I1_I2 splits a group of hard links on a and joins
// another to it on b, at the same time.
func TestLinksSplitAndJoinedOnBothSides_I1_I2(t *testing.T) {
	mixed(t, func(t *testing.T, monitor string) {
		const groups = 10
		c := connected(t, cluster.Options{Nodes: 2, Monitor: monitor})
		a, b := c.Nodes[0], c.Nodes[1]
		var h load.History
		for g := range groups {
			for _, first := range []string{"l", "r"} {
				content := fmt.Sprintf("%s of group %d\n", first, g)
				write(t, a.Path(fmt.Sprintf("%s%d-0", first, g)), content)
				h.Add(load.Write{Node: "a", Path: first, Sum: compare.SumOf([]byte(content))})
				for i := range 3 {
					must(t, os.Link(a.Path(fmt.Sprintf("%s%d-0", first, g)), a.Path(fmt.Sprintf("%s%d-%d", first, g, i+1))))
				}
			}
		}
		c.WaitIdentical(wait)
		relink := func(n *cluster.Node, to, name string) error {
			tmp := n.Path(".tmp-" + n.Name + "-" + name)
			return errors.Join(os.Link(n.Path(to), tmp), os.Rename(tmp, n.Path(name)))
		}
		var g errgroup.Group
		g.Go(func() error { // a splits: two names of l go to an inode of their own, with an edit
			for g := range groups {
				l := fmt.Sprintf("l%d-", g)
				content := fmt.Sprintf("l of group %d, split off on a\n", g)
				if err := put(a, l+"2", content); err != nil {
					return err
				}
				h.Add(load.Write{Node: "a", Path: l + "2", Sum: compare.SumOf([]byte(content))})
				if err := relink(a, l+"2", l+"3"); err != nil {
					return err
				}
			}
			return nil
		})
		g.Go(func() error { // b joins: names of r become links of l, one of l leaves for r
			for g := range groups {
				l, r := fmt.Sprintf("l%d-", g), fmt.Sprintf("r%d-", g)
				if err := errors.Join(relink(b, l+"0", r+"2"), relink(b, l+"0", r+"3"), relink(b, r+"0", l+"3")); err != nil {
					return err
				}
			}
			return nil
		})
		must(t, g.Wait())
		c.WaitIdentical(longWait)
		nothingLost(t, c, &h)
		// A group that was joined still is one: an edit of one name is all names'.
		for g := range groups {
			l := fmt.Sprintf("l%d-", g)
			onA, err := os.Stat(a.Path(l + "0"))
			must(t, err)
			again, err := os.Stat(a.Path(l + "1"))
			must(t, err)
			if !os.SameFile(onA, again) {
				t.Errorf("%s0 and %s1 were never parted and are two files", l, l)
			}
		}
		c.AssertSilent(3 * time.Second)
	})
}
