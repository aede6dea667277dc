package e2e

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/clsync/clsync/test/cluster"
	"github.com/clsync/clsync/test/compare"
)

// leaveFree fills a node's disk up to so many bytes before its end.
func leaveFree(t *testing.T, n *cluster.Node, bytes int) {
	command(t, "sh", "-ec", fmt.Sprintf(`fallocate -l $(($(stat -f -c '%%a*%%S' "$0") - %d)) "$0/ballast"`, bytes), n.Beside())
}

// Anybody can make a file that takes hours to hash. It holds up no other, and an operator can get rid of it.
func TestVastSparseFile_I12(t *testing.T) {
	t.Parallel()
	c := connected(t, cluster.Options{TreeConfig: "big_delay = \"0s\"\n"})
	a, b := c.Nodes[0], c.Nodes[1]
	says := func(words string) {
		t.Helper()
		c.Until("a says: "+words, wait, func() string {
			if out, _ := a.Clsync("status"); !strings.Contains(out, words) {
				return out
			}
			return ""
		})
	}
	arrives := func(n *cluster.Node, name string) {
		t.Helper()
		c.Until(name+" arrives", longWait, func() string {
			if _, err := os.Stat(n.Path(name)); err != nil {
				return err.Error()
			}
			return ""
		})
	}
	inTree(t, a, "echo 1 >lastlog")
	c.WaitIdentical(wait)
	inTree(t, a, "truncate -s 10T lastlog")
	says("being read:\n  lastlog: 10240.0 GiB")
	inTree(t, b, "echo 2 >lastlog")
	says("changed here meanwhile")
	inTree(t, b, "echo 2 >small")
	arrives(a, "small")
	inTree(t, a, "truncate -s 512M ../image; mv ../image .")
	arrives(b, "image")

	reload(t, c, a, "clsync.toml", func(s string) string { return s + "ignore = [\"lastlog\"]\n" })
	c.WaitQuiet(wait)
	inTree(t, a, "truncate -s 17T vaster")
	says("more than 16 TiB of holes")
}

// A thin disk image is longer than the room on any node. It is made, written to, grown, trimmed and copied, and only its data takes space.
// What does not fit even without its holes waits.
func TestSparseFilesLargerThanTheRoom_I12(t *testing.T) {
	t.Parallel()
	const size, data, left = 64 << 20, 6 << 20, 60 << 20
	for _, fs := range []cluster.FS{cluster.Ext4, cluster.XFS} {
		t.Run(string(fs), func(t *testing.T) {
			t.Parallel()
			c := connected(t, cluster.Options{FS: fs, DiskSize: 400 << 20, TreeConfig: "big_delay = \"0s\"\n"})
			a, b := c.Nodes[0], c.Nodes[1]
			leaveFree(t, b, left)
			writeAt := func(name string, n int, at int64) {
				f, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE, 0o644)
				must(t, err)
				_, err = f.WriteAt(noiseOf(n), at)
				must(t, errors.Join(err, f.Close()))
			}
			image := a.Path("image")
			for _, change := range []func(){
				func() { writeAt(image, data, size) },
				func() { writeAt(image, data, size/2) },
				func() { must(t, os.Truncate(image, size*3/2)) },
				func() { command(t, "fallocate", "--punch-hole", "-o", fmt.Sprint(size), "-l", fmt.Sprint(data), image) },
				func() { command(t, "cp", "--sparse=always", image, a.Path("copy")) },
			} {
				change()
				c.WaitIdenticalBut(wait, compare.Holes)
				if took := statOf(t, b.Path("image")).Blocks * 512; took > statOf(t, image).Blocks*512*7/4 { // XFS allocates ahead
					t.Fatalf("the image takes %d MiB", took>>20)
				}
			}
			writeAt(a.Beside()+"/full", left, size)
			must(t, os.Rename(a.Beside()+"/full", a.Path("full")))
			c.Until("reported as waiting", wait, func() string {
				if s := b.TreeStatus().Blocked; len(s) != 1 || s[0].Path != "full" || !strings.Contains(s[0].Reason, "it has 60 MiB") {
					return fmt.Sprintf("blocked %q", s)
				}
				return ""
			})
		})
	}
}

// rsync patches a clone in place, and makes no holes there.
func TestCloneGrowsByAHole(t *testing.T) {
	t.Parallel()
	const data = 6 << 20
	c := connected(t, cluster.Options{FS: cluster.XFS, DiskSize: 400 << 20})
	a, b := c.Nodes[0], c.Nodes[1]
	write(t, a.Path("image"), string(noiseOf(data)))
	c.WaitIdentical(wait)
	must(t, os.Truncate(a.Path("image"), 10*data))
	c.WaitIdenticalBut(wait, compare.Holes)
	if took := statOf(t, b.Path("image")).Blocks * 512; took > 2*data {
		t.Errorf("the image takes %d MiB", took>>20)
	}
}
