package e2e

import (
	"fmt"
	"os"
	"testing"

	"github.com/clsync/clsync/test/cluster"
)

// Two nodes lose their index at once, or get an earlier one, and the third knows the changes of both. Neither can confirm
// its own to the other before it has learned them, so neither may wait for that.
func TestTwoLoseTheirIndex_I1_I11(t *testing.T) {
	twoForget(t, func(index, _ string) error { return os.Remove(index) })
}

func TestTwoGetAnEarlierIndex_I1_I11(t *testing.T) {
	twoForget(t, func(index, earlier string) error { return os.WriteFile(index, []byte(earlier), 0o600) })
}

func twoForget(t *testing.T, forget func(index, earlier string) error) {
	t.Parallel()
	c := cluster.New(t, cluster.Options{Nodes: 3})
	a, b, survivor := c.Nodes[0], c.Nodes[1], c.Nodes[2]
	changeAll := func(content string) {
		for _, n := range c.Nodes {
			write(t, n.Path("of-"+n.Name), content+n.Name)
		}
		c.WaitIdentical(wait)
	}
	changeAll("first")
	earlier := map[*cluster.Node]string{}
	for _, n := range []*cluster.Node{a, b} {
		n.Stop()
		earlier[n] = read(t, indexOf(n))
		n.Start()
	}
	changeAll("second")
	for _, n := range c.Nodes {
		n.Stop()
	}
	for n, index := range earlier {
		must(t, forget(indexOf(n), index))
		n.Start()
	}
	c.Until("a and b have heard each other", wait, func() string {
		for _, n := range []*cluster.Node{a, b} {
			if waits := n.TreeStatus().Joining; len(waits) != 1 {
				return fmt.Sprint(n.Name, " waits for ", waits)
			}
		}
		return ""
	})
	survivor.Start()
	write(t, a.Path("afterwards"), "a")
	c.WaitIdentical(wait)
}

// A path may have a content again that it once lost. Only the latest index can tell that from a newcomer's old copy.
func TestAllLoseTheirIndex_I2(t *testing.T) {
	t.Parallel()
	for name, forget := range map[string]func(index, earlier string) error{
		"removed": func(index, _ string) error { return os.Remove(index) },
		"damaged": func(index, _ string) error { return os.WriteFile(index, []byte("garbage"), 0o600) },
		"earlier": func(index, earlier string) error { return os.WriteFile(index, []byte(earlier), 0o600) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			allForget(t, forget)
		})
	}
}

func allForget(t *testing.T, forget func(index, earlier string) error) {
	c := connected(t, cluster.Options{})
	a := c.Nodes[0]
	deploy := func(release string) {
		for _, name := range []string{"current", "cache1", "cache2"} {
			must(t, os.RemoveAll(a.Path(name)))
		}
		must(t, os.Symlink(release, a.Path("current")))
		write(t, a.Path("settings"), release)
		must(t, os.Mkdir(a.Path("cache"+release), 0o755))
		c.WaitIdentical(wait)
		c.WaitAtRest(wait)
	}
	restart := func(meanwhile func(*cluster.Node)) {
		for _, n := range c.Nodes {
			n.Stop()
		}
		for _, n := range c.Nodes {
			meanwhile(n)
			n.Start()
		}
		c.WaitConnected(wait)
	}
	deploy("1")
	deploy("2")
	earlier := map[*cluster.Node]string{}
	restart(func(n *cluster.Node) { earlier[n] = read(t, indexOf(n)) })
	deploy("1")
	restart(func(n *cluster.Node) { must(t, forget(indexOf(n), earlier[n])) })
	arrives(t, c, a, "afterwards")
	c.WaitAtRest(wait)
	for _, n := range c.Nodes {
		current, err := os.Readlink(n.Path("current"))
		must(t, err)
		_, err = os.Lstat(n.Path("cache1"))
		must(t, err)
		if settings := read(t, n.Path("settings")); current != "1" || settings != "1" {
			t.Errorf("%s is at release %s, with the settings of %s", n.Name, current, settings)
		}
	}
}
