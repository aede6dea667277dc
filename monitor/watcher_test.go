//go:build linux

package monitor

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
)

// What is made in a folder between its opening and its watch makes no event: the folder is read
// after that, also what the file system counts in it.
func TestFolderMadeBeforeTheWatch(t *testing.T) {
	root := mkdir(t, fileSystem(t), "tree")
	m := open(t, Config{Root: root, Backend: Fsnotify})
	b := m.backend.(*recursive)
	mkdir(t, root, "new")
	dir, err := openFolder(root, "new", false)
	must(t, err)
	mkdir(t, root, "new/in")
	f := b.folder.root.kid("new")
	must(t, b.watch(f, dir, "new"))
	stack, err := b.list(f, dir, "new", nil)
	must(t, err)
	must(t, dir.close())
	if len(stack) != 1 || stack[0].path() != "new/in" {
		t.Errorf("%d folders are found in it", len(stack))
	}
}

// Watches go with their folders, into whatever they are moved, and none is left behind.
func TestNoWatchIsLeft(t *testing.T) {
	root := mkdir(t, fileSystem(t), "tree")
	outside := mkdir(t, filepath.Dir(root), "outside")
	r := start(t, Config{Root: root, Backend: Fsnotify})
	for n := range 50 {
		d := mkdir(t, root, fmt.Sprint(n), "a/b")
		put(t, d+"/f", "x")
		if n%2 == 0 {
			must(t, os.Rename(filepath.Join(root, fmt.Sprint(n)), filepath.Join(outside, fmt.Sprint(n))))
		} else {
			must(t, os.RemoveAll(filepath.Join(root, fmt.Sprint(n))))
		}
	}
	r.fence()
	w := r.m.backend.(*recursive).watcher
	r.await("only the root's watch", func() bool {
		w.mu.Lock()
		defer w.mu.Unlock()
		return len(w.folders) == 1 && r.m.Stats().Watches == 1
	})
}

// writeMapped changes a file through a memory map, as rrdtool and lmdb do.
func writeMapped(path string) error {
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	b, err := unix.Mmap(int(f.Fd()), 0, 1, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	if err != nil {
		return err
	}
	b[0] = 'X'
	return unix.Munmap(b)
}
