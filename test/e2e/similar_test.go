package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/clsync/clsync/test/cluster"
	"github.com/clsync/clsync/test/compare"
)

// bytesReceived returns how much has reached a node over the network.
func bytesReceived(t *testing.T, n *cluster.Node) (bytes int) {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/net/dev", n.PID()))
	must(t, err)
	_, counters, _ := strings.Cut(string(text), "eth0:")
	_, err = fmt.Sscan(counters, &bytes)
	must(t, err)
	return bytes
}

// A large file does not travel again if it changes as it gets another name. Each step goes on from the one before.
func TestChangedAndRenamed_I1(t *testing.T) {
	t.Parallel()
	const size = 16 << 20
	for _, fs := range []cluster.FS{cluster.Tmpfs, cluster.XFS} {
		t.Run(string(fs), func(t *testing.T) {
			c := connected(t, cluster.Options{Nodes: 2, FS: fs, TreeConfig: "big_size = \"16MiB\"\nbig_delay = \"200ms\"\n", Prepare: func(n *cluster.Node) error {
				if n.Name != "a" {
					return nil
				}
				return os.WriteFile(n.Path("log"), noiseOf(size), 0o644)
			}})
			a, b := c.Nodes[0], c.Nodes[1]
			must(t, os.WriteFile(a.Beside()+"/other", noiseOf(size), 0o644))
			for _, step := range []struct {
				script string
				whole  bool
			}{
				{"echo 1 >>log; mv log log.1; echo new >log", false},
				{"echo 2 >>log.1; cp log.1 copy; : >log.1", false},
				{"echo 3 >>copy; mkdir d; mv copy 'd/#\n1'", false},
				{"cp $1/other log.1; mv d/* log", true},
				{"mv log.1 log.2; mv log log.1; echo new >log", false},
				{"cp log.2 .log.2.tmp; truncate -s +8M .log.2.tmp", false},
			} {
				before := bytesReceived(t, b)
				a.Pause()
				sh := exec.Command("sh", "-ec", step.script, "sh", a.Beside())
				sh.Dir = a.Tree()
				must(t, sh.Run())
				a.Cont()
				c.WaitIdenticalBut(wait, compare.Holes)
				if got := bytesReceived(t, b) - before; got > size/8 != step.whole {
					t.Errorf("%q: %d bytes have travelled", step.script, got)
				}
			}
			if blocks := statOf(t, b.Path(".log.2.tmp")).Blocks; blocks*512 > size+1<<20 {
				t.Errorf("the hole at the end was filled: %d blocks", blocks)
			}
			if problems := b.Status().Problems; len(problems) > 0 {
				t.Error(problems)
			}
			c.AssertNoStaging()
		})
	}
}

// A file that only shares the sample with the wanted one is a poor basis, but no wrong one. Others of its batch come whole.
func TestMisleadingSample_I1(t *testing.T) {
	t.Parallel()
	const size = 16 << 20
	c := connected(t, cluster.Options{Nodes: 2})
	a, b := c.Nodes[0], c.Nodes[1]
	first, second := noiseOf(size+size/2), noiseOf(size)
	copy(second[size/2-4096:size/2], first[size/2-4096:])
	must(t, os.WriteFile(a.Path("first"), first, 0o644))
	c.WaitIdentical(wait)
	b.Stop()
	must(t, os.WriteFile(a.Path("first.1"), second, 0o600))
	must(t, os.WriteFile(a.Path("first.2"), noiseOf(size), 0o640))
	must(t, os.WriteFile(a.Path("first.3"), append(first, 'x'), 0o644))
	b.Start()
	c.WaitIdentical(wait)
	if problems := b.Status().Problems; len(problems) > 0 {
		t.Error(problems)
	}
	c.AssertNoStaging()
}
