package e2e

import (
	"errors"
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

// An upload grows under a temporary name, and gets its own with the last bytes. Only those travel then.
func TestUploadTravelsOnce_I1(t *testing.T) {
	t.Parallel()
	c := connected(t, cluster.Options{Nodes: 2, TreeConfig: "inline_max = \"1MiB\"\nbig_delay = \"200ms\"\n"})
	a, b := c.Nodes[0], c.Nodes[1]
	for _, k := range []struct {
		name        string
		first, last int
		unrelated   bool // the first part is another, so the peer's guess is wrong
		restart     bool // the sender forgets its block sums
		stays       bool // the temporary name is not deleted yet
	}{
		{name: "before the deletion", first: 500 << 10, last: 100 << 10, stays: true},
		{name: "inline", first: 300 << 10, last: 100 << 10},
		{name: "a patch file", first: 1 << 20, last: 2 << 20},
		{name: "a patch file", first: 1100 << 10, last: 1100 << 10}, // it replaces that one
		{name: "hashed beside the others", first: 6 << 20, last: 3 << 20},
		{name: "another file", first: 300 << 10, last: 100 << 10, unrelated: true},
		{name: "another file, without sums", first: 400 << 10, last: 100 << 10, unrelated: true, restart: true},
	} {
		content, temporary := noiseOf(k.first+k.last), a.Path(".tmp\n"+fmt.Sprint(k.first))
		begun := content[:k.first]
		if k.unrelated {
			begun = noiseOf(k.first)
		}
		if k.stays { // it must have been seen to grow
			must(t, os.WriteFile(temporary, begun[:k.first/2], 0o600))
			c.WaitIdentical(wait)
		}
		must(t, os.WriteFile(temporary, begun, 0o600))
		c.WaitIdentical(wait)
		before, stop, resume := bytesReceived(t, b), a.Pause, a.Cont
		if k.restart {
			stop, resume = a.Stop, a.Start
		}
		stop()
		if k.stays {
			must(t, os.WriteFile(a.Path(k.name), content, 0o600))
		} else {
			must(t, errors.Join(os.WriteFile(temporary, content, 0o600), os.Rename(temporary, a.Path(k.name))))
		}
		resume()
		c.WaitIdentical(wait)
		if got := bytesReceived(t, b) - before; got > k.last+k.first/2 != k.unrelated {
			t.Errorf("%s: %d bytes have travelled", k.name, got)
		}
	}
	if problems := b.Status().Problems; len(problems) > 0 {
		t.Error(problems)
	}
	c.AssertNoStaging()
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
