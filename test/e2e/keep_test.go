package e2e

import (
	"encoding/json"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/clsync/clsync/signature/index"
	"github.com/clsync/clsync/test/cluster"
)

// TestKeptIsDropped makes conflicts and throws away what lost: by hand, by a reload that lowers
// keep_size, and by age at a start.
func TestKeptIsDropped(t *testing.T) {
	t.Parallel()
	c := connected(t, cluster.Options{})
	conflict := func(i int) {
		c.Partition([]int{0}, []int{1})
		for _, n := range c.Nodes {
			must(t, put(n, name(i), "of "+n.Name+"\n"))
		}
		c.Heal()
		c.WaitConnected(longWait)
		c.WaitIdentical(longWait)
	}
	conflict(0)
	conflict(1)
	kept := func() (all []string) {
		for _, n := range c.Nodes {
			found, err := filepath.Glob(filepath.Join(n.Store(), "*", "*", "content"))
			must(t, err)
			all = append(all, found...)
		}
		return all
	}
	c.Until("kept", wait, func() string {
		if n := len(kept()); n < 2 {
			return fmt.Sprintf("%d kept", n)
		}
		return ""
	})
	c.WaitDecided(wait)
	before := kept()
	id := strings.TrimPrefix(filepath.Dir(before[0]), filepath.Dir(filepath.Dir(filepath.Dir(before[0])))+"/")
	var of *cluster.Node
	for _, n := range c.Nodes {
		if strings.HasPrefix(before[0], n.Store()) {
			of = n
		}
	}
	out, err := of.Clsync("conflicts", "drop", id)
	if err != nil || !strings.Contains(out, "dropped "+id) {
		t.Errorf("drop %s: %q, %v", id, out, err)
	}
	if now := kept(); len(now) != len(before)-1 {
		t.Errorf("%d are kept, want one less than %d", len(now), len(before))
	}
	if out, err := of.Clsync("conflicts", "drop", id); err == nil {
		t.Errorf("dropped once more: %q", out)
	}

	const tight = "keep_size = \"1KiB\"\n"
	for _, n := range c.Nodes {
		reload(t, c, n, "clsync.toml", func(text string) string { return text + tight })
	}
	c.Until("without what is too much", wait, func() string { return strings.Join(kept(), "\n") })
	for _, n := range c.Nodes {
		reload(t, c, n, "clsync.toml", func(text string) string { return strings.TrimSuffix(text, tight) })
	}

	conflict(2)
	c.WaitDecided(wait)
	if len(kept()) == 0 {
		t.Error("nothing is kept of the last conflict")
	}
	for _, n := range c.Nodes {
		n.Stop()
		file := filepath.Join(n.Dir, "clsync.toml")
		must(t, os.WriteFile(file, []byte(read(t, file)+"keep_for = \"1s\"\n"), 0o600))
		n.Start()
	}
	c.Until("without what is old", wait, func() string { return strings.Join(kept(), "\n") })
	c.WaitConnected(wait)
	c.WaitIdentical(wait)
}

// Entries age by the tree's run time, which the index counts. A new index must not make them wait that long again.
func TestKeptAgesWithoutIndex(t *testing.T) {
	t.Parallel()
	c := connected(t, cluster.Options{})
	a, b := c.Nodes[0], c.Nodes[1]
	for _, n := range c.Nodes {
		n.Stop()
	}
	editIndex(t, a, func(m *index.Meta) { m.Ran = 700 * 24 * time.Hour })
	for _, n := range c.Nodes {
		write(t, n.Path("f"), "of "+n.Name)
	}
	past := time.Now().Add(-time.Hour)
	must(t, os.Chtimes(a.Path("f"), past, past))
	a.Start()
	b.Start()
	keeps(t, c, a, "of a")
	c.WaitDecided(wait)
	a.Stop()
	must(t, os.Remove(indexOf(a)))
	a.Start()
	c.WaitIdentical(wait)
	keeps(t, c, a, "of a")
	reload(t, c, a, "clsync.toml", func(text string) string { return text + "keep_for = \"1s\"\n" })
	c.Until("dropped", wait, func() string {
		if n := a.TreeStatus().Conflicts; n > 0 {
			return fmt.Sprint(n, " kept")
		}
		return ""
	})
}

// keeps waits until a content is in a node's conflict store, as a file or in a folder.
func keeps(t *testing.T, c *cluster.Cluster, n *cluster.Node, content string) {
	t.Helper()
	c.Until(fmt.Sprintf("%q kept on %s", content, n.Name), wait, func() string {
		out, err := n.Clsync("conflicts", "list", "--json")
		if err != nil {
			return err.Error()
		}
		var all struct {
			Conflicts []struct {
				Object string `json:"object"`
			} `json:"conflicts"`
		}
		must(t, json.Unmarshal([]byte(out), &all))
		for _, k := range all.Conflicts {
			found := false
			must(t, filepath.WalkDir(k.Object, func(path string, e fs.DirEntry, err error) error {
				if err == nil && !e.IsDir() {
					b, _ := os.ReadFile(path)
					found = found || string(b) == content
				}
				return err
			}))
			if found {
				return ""
			}
		}
		return out
	})
}
