package e2e

import (
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/clsync/clsync/test/cluster"
	"github.com/clsync/clsync/test/compare"
)

// TestLanes has one batch of files of many sizes travel inline, through rsync, and by both.
func TestLanes(t *testing.T) {
	t.Parallel()
	for config, rsync := range map[string]bool{`inline_max = "1MiB"`: false, "inline_max = 0": true, `inline_max = "4KiB"`: true, "inline_files = 0": true} {
		t.Run(config, func(t *testing.T) {
			c := connected(t, cluster.Options{Nodes: 2, TreeConfig: config + "\n"})
			a, b := c.Nodes[0], c.Nodes[1]
			made := a.Beside() + "/made"
			must(t, os.MkdirAll(made+"/deep/er", 0o755))
			hole := strings.Repeat("\x00", 256<<10)
			must(t, os.WriteFile(made+"/holes", []byte(hole+"x"+hole), 0o644))
			for _, size := range []int{1, 4095, 4096, 4097, 65532, 65533, 1 << 20} {
				must(t, os.WriteFile(fmt.Sprintf("%s/deep/er/#\n%d", made, size), noiseOf(size), 0o640))
				must(t, os.WriteFile(fmt.Sprintf("%s/zeros-%d", made, size), make([]byte, size), 0o640))
			}
			must(t, os.Rename(made, a.Path("made")))
			c.WaitIdenticalBut(wait, compare.Holes) // zeros arrive as holes
			if runs := cluster.Sum(c.Counters(), "rsync_runs"); (runs > 0) != rsync {
				t.Errorf("%d runs of rsync", runs)
			}
			if blocks := statOf(t, b.Path("made", "holes")).Blocks; blocks > 16 {
				t.Errorf("a file of one byte between holes takes %d blocks", blocks)
			}
			c.AssertNoStaging()
		})
	}
}

// A large file keeps its holes, and gets none where it has zeros, both when it is new and when it changes.
func TestHolesOfLargeFiles(t *testing.T) {
	t.Parallel()
	const size = 20 << 20
	c := connected(t, cluster.Options{Nodes: 2, FS: cluster.Ext4})
	a, b := c.Nodes[0], c.Nodes[1]
	for _, end := range []string{"one", "two"} {
		must(t, os.WriteFile(a.Beside()+"/dense", append(make([]byte, size), end...), 0o644))
		f, err := os.Create(a.Beside() + "/sparse")
		must(t, err)
		_, err = f.WriteAt([]byte(end+" after a hole"), size)
		must(t, errors.Join(err, f.Close()))
		for _, name := range []string{"dense", "sparse"} {
			must(t, os.Rename(a.Beside()+"/"+name, a.Path(name)))
		}
		c.WaitIdenticalBut(wait, compare.Holes)
		if dense, sparse := statOf(t, b.Path("dense")).Blocks, statOf(t, b.Path("sparse")).Blocks; dense < size/512 || sparse > 64 {
			t.Errorf("%s: they take %d and %d blocks", end, dense, sparse)
		}
	}
}

func noiseOf(size int) []byte {
	b := make([]byte, size)
	_, _ = rand.Read(b) // never fails
	return b
}

func statOf(t *testing.T, path string) (st syscall.Stat_t) {
	t.Helper()
	must(t, syscall.Lstat(path, &st))
	return st
}

// A large file that is renamed does not travel again, and a change that hides behind the rename
// arrives all the same.
func TestLargeFileIsRenamed_I1(t *testing.T) {
	t.Parallel()
	c := connected(t, cluster.Options{Nodes: 2, FS: cluster.Ext4, TreeConfig: "big_size = \"8MiB\"\nbig_delay = \"1s\"\n"})
	a := c.Nodes[0]
	must(t, os.WriteFile(a.Path("first"), noiseOf(16<<20), 0o644))
	c.WaitIdentical(wait)
	before := c.Counters()
	a.Pause()
	must(t, os.Rename(a.Path("first"), a.Path("second")))
	a.Cont()
	c.WaitIdentical(wait)
	if sent := cluster.Sum(cluster.Since(before, c.Counters()), "contents_sent"); sent > 0 {
		t.Errorf("%d contents were sent", sent)
	}

	was, err := os.Stat(a.Path("second"))
	must(t, err)
	a.Pause()
	must(t, os.WriteFile(a.Path("second"), noiseOf(16<<20), 0o644))
	must(t, os.Chtimes(a.Path("second"), was.ModTime(), was.ModTime()))
	must(t, os.Rename(a.Path("second"), a.Path("third")))
	a.Cont()
	c.WaitIdentical(wait)
}

// Of a database that is too large to travel inline, only the changed pages travel. Other files
// of its batch arrive too, whatever had their names before.
func TestRsyncSendsADeltaOfASmallFile_I1(t *testing.T) {
	t.Parallel()
	c := connected(t, cluster.Options{Nodes: 2, TreeConfig: "inline_max = 0\n"})
	a := c.Nodes[0]
	db := noiseOf(3 << 20)
	must(t, os.WriteFile(a.Path("db"), db, 0o600))
	must(t, os.WriteFile(a.Path("same stat"), []byte("one"), 0o644))
	must(t, os.Mkdir(a.Path("was a folder"), 0o755))
	must(t, os.Symlink("db", a.Path("was a link")))
	must(t, os.Symlink("..", a.Path("led out")))
	c.WaitIdentical(wait)
	was, err := os.Stat(a.Path("same stat"))
	must(t, err)
	_, before := ioOf(t, a)

	a.Pause()
	db[1<<20]++
	must(t, os.WriteFile(a.Path("db"), db, 0o600))
	must(t, os.WriteFile(a.Path("same stat"), []byte("two"), 0o644))
	must(t, os.Chtimes(a.Path("same stat"), was.ModTime(), was.ModTime()))
	for _, name := range []string{"was a folder", "was a link", "led out"} {
		must(t, os.Remove(a.Path(name)))
	}
	must(t, os.Mkdir(a.Path("led out"), 0o755))
	for _, name := range []string{"new", "was a folder", "was a link", "led out/db"} {
		must(t, os.WriteFile(a.Path(name), noiseOf(1000), 0o644))
	}
	a.Cont()
	c.WaitIdentical(wait)
	if _, written := ioOf(t, a); written-before > len(db)/2 {
		t.Errorf("the sender has written %d bytes for one that changed", written-before)
	}
	if problems := c.Nodes[1].Status().Problems; len(problems) > 0 {
		t.Error(problems)
	}
	c.AssertNoStaging()
}

// A small change needs no stream. The sender would die at the first want.
func TestSmallContentComesUnasked(t *testing.T) {
	t.Parallel()
	c := connected(t, cluster.Options{Nodes: 2, FailPoints: true, TreeConfig: "inline_max = \"1MiB\"\n"})
	a := c.Nodes[0]
	a.Kill9()
	a.Env = []string{"CLSYNC_FAIL=pushing:1:kill"}
	a.Start()
	c.WaitConnected(wait)
	c.WaitQuiet(wait)
	for _, size := range []int{1, 64 << 10} {
		must(t, os.WriteFile(a.Beside()+"/f", noiseOf(size), 0o644))
		must(t, os.Rename(a.Beside()+"/f", a.Path("f")))
		c.WaitIdentical(wait)
	}
	c.AssertNoStaging()
}

// ioOf returns how much a daemon has read and written, in files and sockets.
func ioOf(t *testing.T, n *cluster.Node) (read, written int) {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/io", n.PID()))
	must(t, err)
	_, err = fmt.Sscanf(string(text), "rchar: %d\nwchar: %d", &read, &written)
	must(t, err)
	return read, written
}

func TestRenamedFolderIsNotRead(t *testing.T) {
	t.Parallel()
	const files, size = 40, 1 << 20
	c := connected(t, cluster.Options{Nodes: 2, TreeConfig: "scrub_rate = 0\n"})
	a, b := c.Nodes[0], c.Nodes[1]
	must(t, os.MkdirAll(a.Path("old", "sub"), 0o755))
	for i := range files {
		must(t, os.WriteFile(a.Path("old", "sub", name(i)), append(noiseOf(size), byte(i)), 0o644))
	}
	c.WaitIdentical(wait)
	b.Stop() // its next scan settles the stats of what it has applied
	b.Start()
	c.WaitQuiet(wait)
	before := make([]int, len(c.Nodes))
	for i, n := range c.Nodes {
		before[i], _ = ioOf(t, n)
	}
	must(t, os.Rename(a.Path("old"), a.Path("new")))
	c.WaitIdentical(wait)
	for i, n := range c.Nodes {
		if read, _ := ioOf(t, n); read-before[i] > files*size/4 {
			t.Errorf("%s has read %d bytes for files of %d", n.Name, read-before[i], files*size)
		}
	}
}

// A new link changes the stat under all names of a file. It is read under one of them.
func TestHardLinksAreReadOnce(t *testing.T) {
	t.Parallel()
	const generations, small, large = 6, 1 << 20, 9 << 20
	c := connected(t, cluster.Options{TreeConfig: "scrub_rate = 0\n"})
	a := c.Nodes[0]
	must(t, os.Mkdir(a.Path("0"), 0o755))
	write(t, a.Path("0", "large"), string(noiseOf(large)))
	for i := range large / small {
		write(t, a.Path("0", name(i)), string(noiseOf(small)))
	}
	for i := 1; i < generations; i++ {
		command(t, "cp", "-al", a.Path("0"), a.Path(strconv.Itoa(i)))
	}
	c.WaitIdentical(wait)
	a.Stop()
	command(t, "cp", "-al", a.Path("0"), a.Path("last"))
	a.Start()
	c.WaitIdentical(wait)
	c.WaitQuiet(wait)
	if read, _ := ioOf(t, a); read > 2*2*large {
		t.Errorf("%d bytes were read for files of %d", read, 2*large)
	}

	// Only the ctime tells of this change.
	a.Stop()
	for _, file := range []string{"large", name(0)} {
		command(t, "sh", "-ec", `touch -r "$0" "$1"; dd if=/dev/urandom of="$0" count=1 conv=notrunc; touch -r "$1" "$0"`, a.Path("last", file), a.Beside()+"/times")
	}
	a.Start()
	c.WaitIdentical(wait)
}

// A search for blocks is slow where it finds nothing. The sender may have forgotten the old content, and without the
// inline lane a want does not even name that.
func TestRsyncSearchesOnlyRelatedContent(t *testing.T) {
	each(t, []string{"0", "1MiB"}, testRsyncSearchesOnlyRelatedContent)
}

func testRsyncSearchesOnlyRelatedContent(t *testing.T, inlineMax string) {
	c := connected(t, cluster.Options{Config: "log_level = \"debug\"\n", TreeConfig: "inline_max = \"" + inlineMax + "\"\n"})
	a, other := c.Nodes[0], noiseOf(5<<20+100)
	replace := func(content []byte) {
		must(t, os.WriteFile(a.Beside()+"/next", content, 0o644))
		must(t, os.Rename(a.Beside()+"/next", a.Path("dump")))
		c.WaitIdentical(wait)
	}
	replace(noiseOf(100 << 10))
	before := len(a.Log())
	replace(noiseOf(5 << 20))
	replace(noiseOf(5 << 20))
	for _, content := range [][]byte{other, append([]byte("first line\n"), other...)} {
		c.WaitAtRest(wait) // or the start would read the file again
		a.Stop()
		a.Start()
		replace(content)
	}
	var lanes []string
	for _, m := range regexp.MustCompile(`"rsync sends".* lane=(small|large)`).FindAllStringSubmatch(a.Log()[before:], -1) {
		lanes = append(lanes, m[1])
	}
	if !slices.Equal(lanes, []string{"small", "small", "small", "large"}) {
		t.Errorf("rsync ran in %q", lanes)
	}
}
