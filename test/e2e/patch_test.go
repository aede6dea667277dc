package e2e

import (
	"errors"
	"os"
	"slices"
	"strconv"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/test/cluster"
	"github.com/clsync/clsync/test/compare"
)

// traffic makes a change, and returns the runs of rsync and the bytes of content that it takes.
func traffic(c *cluster.Cluster, n *cluster.Node, change func()) (runs, sent int64) {
	before := c.Counters()
	n.Pause()
	change()
	n.Cont()
	c.WaitIdentical(wait)
	more := cluster.Since(before, c.Counters())
	return cluster.Sum(more, "rsync_runs"), cluster.Sum(more, "bytes_sent")
}

// Of a large file only the changed blocks travel, whichever node has changed it. rsync carries the other changes.
func TestLargeFileIsPatched_I1(t *testing.T) {
	t.Parallel()
	for _, fs := range []cluster.FS{cluster.Ext4, cluster.XFS} {
		t.Run(string(fs), func(t *testing.T) {
			const byRsync = -1
			c := connected(t, cluster.Options{Nodes: 2, FS: fs, TreeConfig: "inline_max = \"1MiB\"\nscrub_rate = 0\n"})
			a, b := c.Nodes[0], c.Nodes[1]
			content := noiseOf(9<<20 + 1)
			grow := func() { content = append(content, noiseOf(1000)...) }
			restart := func() { a.Stop(); a.Start(); c.WaitIdentical(wait) }
			for _, step := range []struct {
				name   string
				on     *cluster.Node
				change func()
				sent   int64
			}{
				{"new", a, func() {}, byRsync},
				{"edited where rsync brought it", b, func() { content[5<<20]++ }, 4096},
				{"edited where a patch brought it", a, func() { content[0]++; content[1<<20]++ }, 8192},
				{"appended to", a, grow, 1000},
				{"edited and appended to", a, func() { content[77]++; grow() }, 4096 + 1000},
				{"cut", a, func() { content = content[:8<<20+5] }, 5},
				{"shifted", a, func() { content = content[1:] }, byRsync},
				{"a right guess", a, func() { restart(); grow() }, 1000},
				{"a wrong guess", a, func() { restart(); content[77]++; grow() }, byRsync},
			} {
				step.change()
				runs, sent := traffic(c, step.on, func() { must(t, os.WriteFile(step.on.Path("db"), content, 0o644)) })
				if step.sent == byRsync && runs != 2 || step.sent != byRsync && (runs > 0 || sent != step.sent) {
					t.Errorf("%s: %d runs of rsync and %d bytes", step.name, runs, sent)
				}
			}
			if problems := b.Status().Problems; len(problems) > 0 {
				t.Error(problems)
			}
			c.AssertNoStaging()
		})
	}
}

// rsync carries the data of a large patch, and then reads neither file. Moved bytes are left to its search.
func TestPatchFile_I1(t *testing.T) {
	t.Parallel()
	for _, fs := range []cluster.FS{cluster.Ext4, cluster.XFS} {
		t.Run(string(fs), func(t *testing.T) {
			const size, part, searched = 12 << 20, 2 << 20, -1
			c := connected(t, cluster.Options{FS: fs, TreeConfig: "inline_max = \"1MiB\"\nscrub_rate = 0\n"})
			a, b := c.Nodes[0], c.Nodes[1]
			content := noiseOf(size)
			save := func() { must(t, os.WriteFile(a.Path("db"), content, 0o644)) }
			traffic(c, a, save)
			for _, step := range []struct {
				name   string
				change func()
				sent   int64
			}{
				{"pages all over it", func() {
					for at := 0; at < size; at += size / part * 4096 {
						content[at]++
					}
				}, part},
				{"appended to", func() { content = append(content, noiseOf(part)...) }, part},
				{"half rewritten", func() { copy(content[part:], noiseOf(size/2)) }, size / 2},
				{"a byte inserted", func() { content = slices.Insert(content, size/2, 1) }, searched},
			} {
				step.change()
				before := bytesReceived(t, b)
				runs, sent := traffic(c, a, save)
				wire := bytesReceived(t, b) - before
				if runs != 2 || step.sent == searched && wire > part/4 || step.sent != searched && sent != step.sent {
					t.Errorf("%s: %d runs of rsync, %d bytes of content and %d on the wire", step.name, runs, sent, wire)
				}
			}
			c.AssertNoStaging()
		})
	}
}

// One batch has a content on each route. The one that has nothing in common with the old file has a run of rsync without a search.
func TestRoutesShareABatch_I1(t *testing.T) {
	t.Parallel()
	const size, part = 5 << 20, 2 << 20
	c := connected(t, cluster.Options{TreeConfig: "inline_max = \"1MiB\"\n"})
	a := c.Nodes[0]
	contents := map[string][]byte{"edited": noiseOf(size), "grown": noiseOf(size), "grown too": noiseOf(size), "shifted": noiseOf(size), "replaced": noiseOf(size)}
	save := func() {
		for name, content := range contents {
			must(t, os.WriteFile(a.Path(name), content, 0o644))
		}
	}
	traffic(c, a, save)
	contents["edited"][77]++
	contents["grown"] = append(contents["grown"], noiseOf(part)...)
	contents["grown too"] = append(contents["grown too"], noiseOf(part)...)
	contents["shifted"], contents["replaced"] = contents["shifted"][1:], noiseOf(size)
	if _, sent := traffic(c, a, save); sent != 4096+2*part+size-1+size {
		t.Errorf("%d bytes of content", sent)
	}
	c.AssertNoStaging()
}

// A new file that is mostly holes or zeros travels as its data. One without holes gets none.
func TestNewSparseFileIsAPatch(t *testing.T) {
	t.Parallel()
	const size = 16 << 20
	c := connected(t, cluster.Options{FS: cluster.Ext4, TreeConfig: "inline_max = \"1MiB\"\nbig_delay = \"0s\"\n"})
	a, b := c.Nodes[0], c.Nodes[1]
	for i, want := range []struct{ zeros, data, runs, room int64 }{
		{0, 0, 0, 0},
		{0, 8192, 0, 8192},
		{0, 2 << 20, 2, 2 << 20},
		{size, 8192, 0, size},
		{size, 2 << 20, 2, size},
	} {
		name := "image" + strconv.Itoa(i)
		runs, sent := traffic(c, a, func() {
			f, err := os.Create(a.Beside() + "/image")
			must(t, err)
			_, err = f.Write(make([]byte, want.zeros))
			must(t, err)
			_, err = f.WriteAt(noiseOf(int(want.data)), size/2)
			must(t, errors.Join(err, f.Truncate(size), f.Close(), os.Rename(f.Name(), a.Path(name))))
		})
		if room := statOf(t, b.Path(name)).Blocks * 512; runs != want.runs || sent != want.data || room != want.room {
			t.Errorf("%+v: %d runs of rsync, %d bytes of content and %d of the disk", want, runs, sent, room)
		}
	}
	c.AssertNoStaging()
}

// An image is resized and trimmed. Its zeros do not travel, and rsync does not search them.
func TestZerosOfAnImageAreNoData(t *testing.T) {
	t.Parallel()
	systems := []cluster.FS{cluster.Ext4}
	if os.Getenv("CLSYNC_SOAK") != "" {
		systems = append(systems, cluster.XFS)
	}
	for _, fs := range systems {
		t.Run(string(fs), func(t *testing.T) {
			const part = 2 << 20
			c := connected(t, cluster.Options{FS: fs, TreeConfig: "inline_max = \"1MiB\"\nbig_delay = \"0s\"\nscrub_rate = 0\n"})
			a, b := c.Nodes[0], c.Nodes[1]
			traffic(c, a, func() { must(t, os.WriteFile(a.Path("image"), noiseOf(3*part), 0o644)) })
			punch := func(f *os.File, at, n int64) error {
				return unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, at, n)
			}
			put := func(f *os.File, data []byte, at int64) error { _, err := f.WriteAt(data, at); return err }
			for _, step := range []struct {
				name       string
				restart    bool
				change     func(*os.File) error
				sent, room int64
			}{
				{"zeros are written", false, func(f *os.File) error { return put(f, make([]byte, part), 3*part) }, 0, 4 * part},
				{"it grows after a restart", true, func(f *os.File) error { return f.Truncate(40 * part) }, 0, 3 * part},
				{"it is trimmed", false, func(f *os.File) error { return punch(f, 8192, 4*part-8192) }, 0, 8192},
				{"it grows to larger blocks", false, func(f *os.File) error { return f.Truncate(129 * part) }, 0, 8192},
				{"it is written to after a restart", true, func(f *os.File) error { return put(f, noiseOf(4096), part) }, 8192 + 4096, 8192 + 4096},
			} {
				if step.restart {
					a.Stop()
					a.Start()
					c.WaitIdenticalBut(wait, compare.Holes)
				}
				before := c.Counters()
				f, err := os.OpenFile(a.Path("image"), os.O_WRONLY, 0)
				must(t, err)
				must(t, errors.Join(step.change(f), f.Close()))
				c.WaitIdenticalBut(longWait, compare.Holes) // both nodes hash up to 258 MiB, beside other tests
				more := cluster.Since(before, c.Counters())
				runs, sent, room := cluster.Sum(more, "rsync_runs"), cluster.Sum(more, "bytes_sent"), statOf(t, b.Path("image")).Blocks*512
				if runs > 0 || sent != step.sent || room < step.room || room > step.room+part { // a clone keeps the zeros that were written
					t.Errorf("%s: %d runs of rsync, %d bytes of content and %d of the disk", step.name, runs, sent, room)
				}
			}
			c.AssertNoStaging()
		})
	}
}

// Patches and whole files share a batch.
func TestSmallFilesArePatched_I1(t *testing.T) {
	t.Parallel()
	c := connected(t, cluster.Options{Nodes: 2, TreeConfig: "inline_max = \"1MiB\"\n"})
	a, b := c.Nodes[0], c.Nodes[1]
	contents := map[string][]byte{"log": noiseOf(100 << 10), "long log": noiseOf(3 << 20), "page": noiseOf(200 << 10)}
	grow := func() {
		for name := range contents {
			contents[name] = append(contents[name], noiseOf(1000)...)
			must(t, os.WriteFile(a.Path(name), contents[name], 0o644))
		}
	}
	traffic(c, a, grow)
	if runs, sent := traffic(c, a, grow); runs > 0 || sent != 3000 {
		t.Errorf("three appends took %d runs of rsync and %d bytes", runs, sent)
	}
	contents["long log"][77]++
	contents["page"] = contents["page"][1:]
	if runs, sent := traffic(c, a, grow); runs > 0 || int(sent) != 2000+4096+len(contents["page"]) {
		t.Errorf("an append, an edit and a shift took %d runs of rsync and %d bytes", runs, sent)
	}
	if problems := b.Status().Problems; len(problems) > 0 {
		t.Error(problems)
	}
	c.AssertNoStaging()
}

// Zeros that are written take room, as in a preallocated log. A hole that is punched takes none.
func TestPatchKeepsHoles(t *testing.T) {
	t.Parallel()
	for _, fs := range []cluster.FS{cluster.Ext4, cluster.XFS} {
		t.Run(string(fs), func(t *testing.T) {
			const size, part = 5 << 20, 512 << 10
			c := connected(t, cluster.Options{Nodes: 2, FS: fs, TreeConfig: "inline_max = \"1MiB\"\n"})
			a, b := c.Nodes[0], c.Nodes[1]
			traffic(c, a, func() {
				must(t, errors.Join(os.WriteFile(a.Path("zeroed"), noiseOf(size), 0o644), os.WriteFile(a.Path("punched"), noiseOf(size), 0o644)))
			})
			runs, _ := traffic(c, a, func() {
				f, err := os.OpenFile(a.Path("zeroed"), os.O_WRONLY, 0)
				must(t, err)
				_, err = f.WriteAt(make([]byte, part), part)
				must(t, errors.Join(err, f.Close()))
				f, err = os.OpenFile(a.Path("punched"), os.O_WRONLY, 0)
				must(t, err)
				must(t, errors.Join(unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, part, part), f.Close()))
			})
			for name, want := range map[string]int64{"zeroed": size, "punched": part} {
				f, err := os.Open(b.Path(name))
				must(t, err)
				hole, err := f.Seek(0, unix.SEEK_HOLE)
				if must(t, errors.Join(err, f.Close())); hole != want || runs > 0 {
					t.Errorf("%s has its first hole at %d, after %d runs of rsync", name, hole, runs)
				}
			}
		})
	}
}

// The node that decides a conflict needs the loser's content. It builds that from its own file. Either node may be the one.
func TestLoserOfALargeFileIsPatched(t *testing.T) {
	t.Parallel()
	const size = 9 << 20
	c := connected(t, cluster.Options{})
	content := noiseOf(size)
	must(t, os.WriteFile(c.Nodes[0].Path("db"), content, 0o644))
	c.WaitIdentical(wait)
	received := func() int { return bytesReceived(t, c.Nodes[0]) + bytesReceived(t, c.Nodes[1]) }
	for i, writer := range c.Nodes {
		other, before, mode := c.Nodes[1-i], received(), os.FileMode(0o600+i)
		writer.Pause()
		other.Pause()
		content[i<<20]++
		must(t, os.WriteFile(writer.Path("db"), content, 0o644))
		time.Sleep(2 * signature.Tick) // ctimes are coarse, and the mode must be the later change; nothing is awaited
		must(t, os.Chmod(other.Path("db"), mode))
		writer.Cont()
		other.Cont()
		c.Until("both changes are merged", wait, func() string {
			if m := statOf(t, writer.Path("db")).Mode & 0o777; m != uint32(mode) || read(t, other.Path("db")) != string(content) {
				return "not yet"
			}
			return ""
		})
		c.WaitIdentical(wait)
		if n := received() - before; n > size/4 {
			t.Errorf("with the write on %s, %d bytes have travelled", writer.Name, n)
		}
	}
}
