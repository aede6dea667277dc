package e2e

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/test/cluster"
	"github.com/clsync/clsync/test/compare"
)

// The unit has all that a root file system has, and exchanges files with a folder outside. The disks may be Btrfs,
// and rsync may carry every file.
func TestRandomContainer_I9_I10(t *testing.T) {
	eachOperatorSeed(t, func(t *testing.T, seed uint64) {
		disk := []cluster.FS{cluster.Ext4, cluster.XFS, cluster.Btrfs}[seed%3]
		tree := nested + []string{"", "\ninline_max = \"0\""}[seed/8%2]
		o := newOperatorOf(t, seed, cluster.Options{Nodes: 3, Observers: int(seed % 2), FS: disk, DiskSize: 1 << 30, StateOnDisk: true}, tree)
		if o.rich = true; disk != cluster.Ext4 { // a clone may keep zeros in the place of a hole: see docs/limits.md
			o.loose = []compare.Kind{compare.Holes}
		}
		o.play(append(o.commonSteps(), o.powerSteps()...)) // a new disk might take the only copy of a file outside
	})
}

func (w *workload) changeRarely(n *cluster.Node, folders, files []string) {
	file, either := pick(w.rnd, files), pick(w.rnd, append(files, folders...))
	fresh := filepath.Join(pick(w.rnd, folders), pick(w.rnd, []string{"t", "u", "odd \n\xff*"}))
	outside := n.Path(fmt.Sprint("outside", w.count))
	at := int64(w.rnd.IntN(6 << 20))
	w.count++
	changes := []struct {
		kind, path string
		do         func(string) error
	}{
		{"chown", either, func(p string) error { return os.Lchown(p, 100000+w.count, 100000) }},
		{"mode", either, func(p string) error { return unix.Chmod(p, pick(w.rnd, []uint32{0, 0o555, 0o1777, 0o2750, 0o4755})) }},
		{"touch", either, func(p string) error { return os.Chtimes(p, time.Time{}, time.Unix(int64(w.count), 0)) }},
		{"attribute", either, func(p string) error { return unix.Setxattr(p, "user.k", fmt.Append(nil, w.count), 0) }},
		{"truncate", file, func(p string) error { return os.Truncate(p, at) }},
		{"page", file, func(p string) error { return writeAt(p, w.content(), at) }},
		{"fifo", fresh, func(p string) error { return errors.Join(os.RemoveAll(p), unix.Mkfifo(p, 0o600)) }},
		{"device", fresh, func(p string) error { return errors.Join(os.RemoveAll(p), unix.Mknod(p, unix.S_IFCHR|0o600, 0x103)) }},
		{"move in", fresh, func(p string) error {
			return errors.Join(os.RemoveAll(p), os.Mkdir(outside, 0o755), os.WriteFile(filepath.Join(outside, "p"), w.content(), 0o644), os.Rename(outside, p))
		}},
		{"move out", file, func(p string) error { return moveOut(p, outside) }},
	}
	c := pick(w.rnd, changes)
	w.log(n, c.kind, strings.TrimPrefix(c.path, n.Tree()))
	must(w.t, c.do(c.path))
}

func writeAt(path string, b []byte, at int64) error {
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	_, err = f.WriteAt(b, at)
	return errors.Join(err, f.Close())
}

// moveOut leaves a file with further names where it is, since those would link the unit with the outside.
func moveOut(file, to string) error {
	var st unix.Stat_t
	if err := unix.Lstat(file, &st); err != nil || st.Nlink > 1 {
		return err
	}
	return os.Rename(file, to)
}
