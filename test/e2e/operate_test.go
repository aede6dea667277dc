package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/clsync/clsync/test/cluster"
)

// Tests of what operators do while a cluster runs.

// reload changes a node's file and lets the daemon take it over.
func reload(t *testing.T, c *cluster.Cluster, n *cluster.Node, file string, change func(string) string) {
	t.Helper()
	path := filepath.Join(n.Dir, file)
	must(t, os.WriteFile(path, []byte(change(read(t, path))), 0o600))
	before := strings.Count(n.Log(), "msg=reloaded")
	n.Reload()
	c.Until(n.Name+" has reloaded", wait, func() string {
		if strings.Count(n.Log(), "msg=reloaded") == before {
			return n.LogTail(3)
		}
		return ""
	})
}

// arrives writes a file on a node and wants it on all.
func arrives(t *testing.T, c *cluster.Cluster, on *cluster.Node, path string) {
	t.Helper()
	write(t, on.Path(path), "of "+on.Name+"\n")
	c.WaitIdentical(wait)
	for _, n := range c.Nodes {
		read(t, n.Path(path))
	}
}

// TestSinceWhenANodeIsAway: also a node that was restarted meanwhile says since when another
// one is not connected: since that has gone, not since it had come.
func TestSinceWhenANodeIsAway(t *testing.T) {
	t.Parallel()
	c := connected(t, cluster.Options{Nodes: 2})
	a, b := c.Nodes[0], c.Nodes[1]
	arrives(t, c, a, "some time passes")
	there := time.Now()
	b.Stop()
	a.Stop()
	a.Start()
	peers := a.Status().Peers
	if len(peers) != 1 || peers[0].Connected || peers[0].Since.Before(there.Truncate(time.Millisecond)) {
		t.Errorf("b was there until %v; a says %+v", there, peers)
	}
}

// TestKeyIsChangedWhileAllRuns takes the cluster key through the three rounds of the
// manual, with changes under way. Who has the old key alone is a stranger afterwards.
func TestKeyIsChangedWhileAllRuns(t *testing.T) {
	t.Parallel()
	c := connected(t, cluster.Options{Nodes: 3})
	left := c.Nodes[2]
	left.Stop()
	both := c.Nodes[:2]
	fresh, err := both[0].Clsync("keygen")
	must(t, err)
	old := read(t, filepath.Join(both[0].Dir, "cluster.key"))
	for round, keys := range []string{old + fresh, fresh + old, fresh} {
		for _, n := range both {
			reload(t, c, n, "cluster.key", func(string) string { return keys })
			write(t, n.Path(fmt.Sprintf("%s-%d", n.Name, round)), "made in between\n")
		}
	}
	c.Until("identical", wait, func() string {
		for _, n := range both {
			for _, o := range both {
				for round := range 3 {
					if _, err := os.Lstat(n.Path(fmt.Sprintf("%s-%d", o.Name, round))); err != nil {
						return err.Error()
					}
				}
			}
		}
		return ""
	})
	must(t, os.WriteFile(filepath.Join(left.Dir, "cluster.key"), []byte(old), 0o600))
	left.Launch()
	says := func(text string, yes bool) func() string {
		return func() string {
			out, _ := both[0].Clsync("status") // its exit status tells of problems
			if strings.Contains(out, text) == yes {
				return ""
			}
			return out
		}
	}
	c.Until("turned away", wait, says("was refused", true))

	// With the right key it is let in, and nobody complains any more.
	must(t, os.WriteFile(filepath.Join(left.Dir, "cluster.key"), []byte(fresh), 0o600))
	left.Stop()
	left.Start()
	c.WaitConnected(wait)
	c.WaitIdentical(wait)
	c.Until("forgiven", wait, says("was refused", false))
}

// TestNodeIsRenamed: a node keeps its key and takes another name.
func TestNodeIsRenamed(t *testing.T) {
	t.Parallel()
	c := connected(t, cluster.Options{})
	a, b := c.Nodes[0], c.Nodes[1]
	b.Stop()
	config := filepath.Join(b.Dir, "clsync.toml")
	must(t, os.WriteFile(config, []byte(strings.Replace(read(t, config), `name = "b"`, `name = "beta"`, 1)), 0o600))
	b.Launch()
	c.Until("known as beta", wait, func() string {
		out, err := a.Clsync("nodes", "list")
		must(t, err)
		if strings.Contains(out, "beta") && !strings.Contains(out, "\nb ") {
			return ""
		}
		return out
	})
	arrives(t, c, b, "of-beta")
}

// TestTreesComeAndGo adds a tree to running nodes and takes it out again.
func TestTreesComeAndGo(t *testing.T) {
	t.Parallel()
	c := connected(t, cluster.Options{})
	second := func(n *cluster.Node) string { return filepath.Join(n.Dir, "fs", "second") }
	for _, n := range c.Nodes {
		must(t, os.Mkdir(second(n), 0o755))
		reload(t, c, n, "clsync.toml", func(s string) string {
			return s + fmt.Sprintf("\n[[tree]]\nname = \"second\"\npath = %q\n", second(n))
		})
	}
	from, to := second(c.Nodes[0]), second(c.Nodes[1])
	write(t, from+"/p", "of the second tree\n")
	c.Until("arrived", wait, func() string {
		if _, err := os.Lstat(to + "/p"); err != nil {
			return err.Error()
		}
		return ""
	})
	for _, n := range c.Nodes {
		reload(t, c, n, "clsync.toml", func(s string) string { return s[:strings.LastIndex(s, "\n[[tree]]")] })
	}
	must(t, os.Remove(from+"/p"))
	arrives(t, c, c.Nodes[0], "the first tree goes on")
	if read(t, to+"/p") != "of the second tree\n" {
		t.Error("a tree that is taken out is still replicated")
	}
}
