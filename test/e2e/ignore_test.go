package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/clsync/clsync/test/cluster"
)

// TestNoLongerIgnored: an ignored folder has no watch of inotify, and a busy one is muted by fanotify. After a
// reload its changes must not wait for the next scan.
func TestNoLongerIgnored(t *testing.T) {
	backends(t, func(t *testing.T, monitor string) {
		c := connected(t, cluster.Options{Nodes: 2, Monitor: monitor, TreeConfig: "ignore = [\"/log\"]\n"})
		a := c.Nodes[0]
		must(t, os.MkdirAll(a.Path("log", "app"), 0o755))
		for i := range 100 {
			write(t, a.Path("log", "app", name(i)), "busy\n")
		}
		write(t, a.Path("after"), "those events\n")
		c.Until("they are read", wait, func() string { return missingAt(c.Nodes[1].Path("after")) })
		for _, n := range c.Nodes {
			reload(t, c, n, "clsync.toml", func(s string) string { return strings.Replace(s, `"/log"`, "", 1) })
		}
		c.WaitIdentical(wait)
		arrives(t, c, a, "log/app/new")
	})
}

// Files were replicated before a pattern was added for them. They do not bring back a folder that is deleted, nor keep it from going.
func TestFolderGoesWithWhatIsIgnoredByNow_I1_I2_I4(t *testing.T) {
	t.Parallel()
	c := cluster.New(t, cluster.Options{Nodes: 3, Stopped: true})
	a, b, newcomer := c.Nodes[0], c.Nodes[1], c.Nodes[2]
	folders := []string{"early", "deleted", "replaced", "renamed", "elsewhere"}
	for _, f := range folders {
		inTree(t, a, `mkdir -p `+f+`/sub/cache; cd `+f+`; echo `+f+` >sub/cache/x; echo log >a.log; echo >file`)
	}
	a.Start()
	b.Start()
	c.Until("replicated", wait, func() string { return missingAt(b.Path("replaced/sub/cache/x")) })
	c.WaitAtRest(wait)

	b.Stop()
	inTree(t, a, `rm -r early; echo >after`)
	c.WaitAtRest(wait)
	const rule = "ignore = [\"*.log\", \"cache/\"]\n"
	reload(t, c, a, "clsync.toml", func(s string) string { return s + rule })
	for _, n := range []*cluster.Node{b, newcomer} {
		config := filepath.Join(n.Dir, "clsync.toml")
		write(t, config, read(t, config)+rule)
		n.Start()
	}
	c.WaitConnected(wait)
	c.WaitAtRest(wait)

	inTree(t, a, `rm -r deleted replaced; echo new >replaced; mv renamed new`)
	inTree(t, newcomer, `rm -r elsewhere`)
	for restarted := range 2 {
		c.WaitAtRest(wait)
		for _, n := range c.Nodes {
			if got := inTree(t, n, `ls -F`); got != "after\nnew/\nreplaced\n" {
				t.Errorf("after %d restarts %s has %q", restarted, n.Name, got)
			}
		}
		a.Stop()
		a.Start()
		c.WaitConnected(wait)
	}
	for _, f := range folders {
		keeps(t, c, b, f+"\n")
	}
}

// A node that ignores more than the others cannot take that from them.
func TestIgnoredOnOneNodeStaysOnTheOthers_I2(t *testing.T) {
	t.Parallel()
	c := connected(t, cluster.Options{})
	a, b := c.Nodes[0], c.Nodes[1]
	inTree(t, b, `mkdir -p site/video; echo film >site/video/f; echo >site/page`)
	c.WaitIdentical(wait)
	const rule = "ignore = [\"video\"]\n"
	reload(t, c, a, "clsync.toml", func(s string) string { return s + rule })
	c.WaitAtRest(wait)
	inTree(t, a, `rm -r site`)
	c.WaitAtRest(wait)
	if got := inTree(t, b, `find site -type f`); got != "site/video/f\n" {
		t.Errorf("b has %q", got)
	}
	reload(t, c, a, "clsync.toml", func(s string) string { return strings.TrimSuffix(s, rule) })
	c.WaitIdentical(wait)
	if got := read(t, a.Path("site/video/f")); got != "film\n" {
		t.Errorf("a has %q", got)
	}
}

// A pattern for folders lets a symlink of that name pass, and the peer has such a folder.
func TestIgnoredFolderIsInTheWay_I2(t *testing.T) {
	t.Parallel()
	c := connected(t, cluster.Options{TreeConfig: "ignore = [\"cache/\"]\n"})
	a, b := c.Nodes[0], c.Nodes[1]
	inTree(t, b, `mkdir cache; echo own >cache/x`)
	inTree(t, a, `ln -s /var/cache cache`)
	c.Until("status says why", wait, func() string {
		if got := fmt.Sprint(b.TreeStatus().Blocked); !strings.Contains(got, "an ignored folder of that name is in the way") {
			return got
		}
		return ""
	})
	inTree(t, b, `grep own cache/x; rm -r cache`)
	c.WaitIdentical(wait)
}

// A split's loser had replicated a file that is ignored by the time of the verdict. So it is not kept with the losing variant.
func TestLosersIgnoredFileIsKept_I2(t *testing.T) {
	t.Parallel()
	c := parted(t, cluster.Options{}, []int{0}, []int{1})
	a, b := c.Nodes[0], c.Nodes[1]
	waitLost(t, c, a, b)
	before := a.TreeStatus().Counters["versions_made"]
	changeOn(t, a, 0)
	noted(t, c, a, before)
	const rule = "ignore = [\"only-*\"]\n"
	reload(t, c, a, "clsync.toml", func(s string) string { return s + rule })
	changeOn(t, b, 3)
	c.Heal()
	c.Until("a has lost", 2*wait, func() string {
		if len(keptUnits(t, a)) == 0 {
			return "it keeps no variant"
		}
		return ""
	})
	c.WaitAtRest(wait)
	inTree(t, a, `test -f c1/rootfs/only-`+a.Name)
	reload(t, c, a, "clsync.toml", func(s string) string { return strings.TrimSuffix(s, rule) })
	c.WaitIdentical(wait)
	keeps(t, c, a, "made on "+a.Name+"\n")
}

// A folder was replicated before a pattern for folders was added. What takes its place is not ignored.
func TestIgnoredFolderBecomesASymlink_I1(t *testing.T) {
	t.Parallel()
	c := connected(t, cluster.Options{})
	a, b := c.Nodes[0], c.Nodes[1]
	inTree(t, b, `mkdir -p site/cache/x; echo old >site/cache/x/f`)
	c.WaitIdentical(wait)
	for _, n := range c.Nodes {
		reload(t, c, n, "clsync.toml", func(s string) string { return s + "ignore = [\"cache/\"]\n" })
	}
	inTree(t, a, `rm -r site/cache; ln -s /var/cache site/cache; echo >after`)
	c.Until("b has heard of it", wait, func() string { return missingAt(b.Path("after")) })
	c.WaitAtRest(wait)
	inTree(t, b, `grep old site/cache/x/f; rm -r site/cache`)
	c.WaitIdentical(wait)
	inTree(t, b, `test -L site/cache`)
}

// A path that a pattern for folders ignores is still inspected. What is found there deletes nothing on the other nodes.
func TestIgnoredFolderGoesOnOneNodeAlone_I2(t *testing.T) {
	t.Parallel()
	c := connected(t, cluster.Options{})
	a, b := c.Nodes[0], c.Nodes[1]
	inTree(t, b, `for d in removed renamed linked stopped; do mkdir -p $d/video/sub; echo $d >$d/video/sub/f; done`)
	c.WaitIdentical(wait)
	reload(t, c, a, "clsync.toml", func(s string) string { return s + "ignore = [\"video/\"]\n" })
	inTree(t, a, `rm -r removed/video linked/video; ln -s /srv linked/video; mv renamed/video renamed/film`)
	c.Until("b has the new name", wait, func() string { return missingAt(b.Path("renamed/film/sub/f")) })
	a.Stop()
	inTree(t, a, `rm -r stopped/video; echo >after`)
	a.Start()
	c.Until("a is back", wait, func() string { return missingAt(b.Path("after")) })
	c.WaitAtRest(wait)
	if got := inTree(t, b, `cat */video/sub/f`); got != "linked\nremoved\nrenamed\nstopped\n" {
		t.Errorf("b has %q", got)
	}
}

// "only" lets the folders pass that lead to its names, and ignores a file in such a place. That is no deletion of a peer's folder.
func TestFileInPlaceOfALeadingFolder_I2_I3(t *testing.T) {
	t.Parallel()
	c := connected(t, cluster.Options{})
	a, b := c.Nodes[0], c.Nodes[1]
	inTree(t, b, `echo old >edited; echo old >untouched`)
	c.WaitIdentical(wait)
	for _, n := range c.Nodes {
		reload(t, c, n, "clsync.toml", func(s string) string { return s + "only = [\"edited/app\", \"untouched/app\"]\n" })
	}
	inTree(t, a, `echo own >edited`)
	c.WaitAtRest(wait)
	before := a.TreeStatus().Counters["versions_made"]
	inTree(t, b, `rm edited untouched; mkdir edited untouched; echo >untouched/app`)
	c.Until("status says why", wait, func() string {
		if got := fmt.Sprint(a.TreeStatus().Blocked); !strings.Contains(got, "an ignored file of that name is in the way") {
			return got
		}
		return missingAt(a.Path("untouched/app"))
	})
	inTree(t, a, `grep own edited; rm edited`)
	c.WaitIdentical(wait)
	inTree(t, a, `test -d edited`)
	if made := a.TreeStatus().Counters["versions_made"] - before; made != 0 {
		t.Errorf("a has made %d versions", made)
	}
}
