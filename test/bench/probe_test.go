package bench

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/test/compare"
)

// until asks again and again until yes, and returns how long that took. It is the
// same for all that are measured, and its pause is small beside what they take.
func until(b *testing.B, begin time.Time, what string, yes func() bool) time.Duration {
	b.Helper()
	for !yes() {
		if time.Since(begin) > patience(b) {
			giveUp(b, "%s: not in %v", what, patience(b))
		}
		// time.Sleep would round up to a millisecond.
		pause := unix.NsecToTimespec(int64(50*time.Microsecond + min(time.Since(begin)/100, 10*time.Millisecond)))
		_ = unix.Nanosleep(&pause, nil) // a signal only makes it shorter
	}
	return time.Since(begin)
}

// names counts what stands beneath a folder, temporary names of rsync left out.
func names(dir string) (n int) {
	all, err := os.ReadDir(dir)
	if err != nil {
		return 0 // not there yet
	}
	for _, e := range all {
		if strings.HasPrefix(e.Name(), ".") {
			continue
		}
		n++
		if e.IsDir() {
			n += names(filepath.Join(dir, e.Name()))
		}
	}
	return n
}

// A folder is one of the first tree, and how many names are in it.
type folder struct {
	path  string // from the root
	names int
	mtime time.Time
}

// folders lists a tree's, the temporary names of rsync and private ones left out.
func folders(b *testing.B, root, path string) (all []folder) {
	b.Helper()
	st, err := os.Stat(filepath.Join(root, path))
	must(b, err)
	entries, err := os.ReadDir(filepath.Join(root, path))
	must(b, err)
	f := folder{path: path, mtime: st.ModTime()}
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), ".") {
			continue
		}
		f.names++
		if e.IsDir() {
			all = append(all, folders(b, root, filepath.Join(path, e.Name()))...)
		}
	}
	return append(all, f)
}

// arrived tells whether a folder of another tree has as many names, and where exact
// the same time.
func (f folder) arrived(root string, exact bool) bool {
	st, err := os.Stat(filepath.Join(root, f.path))
	if err != nil || exact && f.path != "" && !st.ModTime().Equal(f.mtime) {
		return false
	}
	entries, err := os.ReadDir(filepath.Join(root, f.path))
	n := 0
	for _, e := range entries {
		if !strings.HasPrefix(e.Name(), ".") {
			n++
		}
	}
	return err == nil && n == f.names
}

// same waits until the second tree is as the first, which is at rest, and returns
// how long that took from begin. A folder that has arrived is not asked about again:
// the question must not take a good part of the machine that is measured.
func same(b *testing.B, p pair, begin time.Time) time.Duration {
	b.Helper()
	x, y := p.trees()
	for _, f := range folders(b, x, "") {
		until(b, begin, p.name()+" has "+f.path, func() bool { return f.arrived(y, p.exact()) })
	}
	first := sync.OnceValues(func() (compare.Tree, error) { return compare.Scan(x, compare.Facts) })
	for {
		took := time.Since(begin)
		got, err := compare.Scan(y, compare.Facts) // fails if a name goes meanwhile
		want, unread := first()                    // only now, or its time would be measured too
		must(b, unread)
		left := differences(p, want, got)
		if err == nil && len(left) == 0 {
			took = min(took, lastChange(b, y, begin))
			equal(b, p)
			return took
		}
		if took > patience(b) {
			giveUp(b, "%s: after %v %v differs, and %d more", p.name(), took, left[0], len(left)-1)
		}
		time.Sleep(2 * time.Millisecond)
	}
}

// lastChange returns how long after begin anything in a tree was last changed, by the ctimes. Listing both trees
// takes half as long as renaming a large folder, and must not count.
func lastChange(b *testing.B, tree string, begin time.Time) time.Duration {
	var tick unix.Timespec // a ctime may be that much too early
	must(b, unix.ClockGetres(unix.CLOCK_REALTIME_COARSE, &tick))
	last := begin.UnixNano()
	err := filepath.WalkDir(tree, func(path string, _ fs.DirEntry, err error) error {
		if path == filepath.Join(tree, signature.Private) {
			return fs.SkipDir
		}
		var st unix.Stat_t
		err = errors.Join(err, unix.Lstat(path, &st))
		last = max(last, st.Ctim.Nano())
		return err
	})
	if err != nil { // a temporary name has just gone
		return time.Since(begin)
	}
	return time.Duration(last + tick.Nano() - begin.UnixNano())
}

// differences leaves out what a mirror does not promise.
func differences(p pair, a, b compare.Tree) []compare.Difference {
	ds := compare.Diff(a, b)
	if p.exact() {
		return ds
	}
	kept := ds[:0]
	for _, d := range ds {
		if e := a[d.Path]; d.Kind == compare.MTime && e != nil && e.Type == unix.S_IFDIR {
			continue
		}
		if _, other := p.(*rival); other {
			attribute := a[d.Path] != nil && b[d.Path] != nil && d.Kind != compare.Size && d.Kind != compare.Content
			if attribute || strings.HasPrefix(d.Path, ".stfolder") {
				continue // only names and contents are asked of them, and Syncthing's marker is each side's own
			}
		}
		if d.Kind != compare.Holes {
			kept = append(kept, d)
		}
	}
	return kept
}

// equal fails unless the contents are the same too.
func equal(b *testing.B, p pair) {
	b.Helper()
	x, y := p.trees()
	equalTrees(b, p, x, y)
}

func equalTrees(b *testing.B, p pair, x, y string) {
	b.Helper()
	want, err := compare.Scan(x, compare.Contents)
	must(b, err)
	got, err := compare.Scan(y, compare.Contents)
	must(b, err)
	if left := differences(p, want, got); len(left) > 0 {
		giveUp(b, "%s: %v differs in the end, and %d more", p.name(), left[0], len(left)-1)
	}
}

// fill writes n files of 1 KiB, a hundred to a folder, and returns how many names
// that makes.
func fill(b testing.TB, dir string, n int) (count int) {
	b.Helper()
	content := []byte(strings.Repeat("0123456789abcde\n", 64))
	for i := range n {
		folder := filepath.Join(dir, "d"+strconv.Itoa(i/100))
		if i%100 == 0 {
			must(b, os.MkdirAll(folder, 0o755))
			count++
		}
		copy(content, strconv.Itoa(i)+"#"+filepath.Base(dir)+"#")
		must(b, os.WriteFile(filepath.Join(folder, "f"+strconv.Itoa(i)), content, 0o644))
		count++
	}
	return count
}
