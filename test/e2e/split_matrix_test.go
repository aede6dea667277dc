package e2e

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/test/cluster"
	"github.com/clsync/clsync/test/compare"
	"github.com/clsync/clsync/test/fixture"
)

// A way to decide is a policy, and a tree of that name that goes by it.
type way struct {
	name, policy string
	// wins is the side that it chooses where both changed more than noise, and where b
	// wrote noise alone. Empty: an operator chooses a.
	wins, overNoise string
}

var waysToDecide = []way{
	{"newest", "newest", "b", "a"},
	{"most", "most-changes", "a", "a"},
	{"prefer", "prefer:b", "b", "b"},
	{"manual", "manual", "", ""},
	{"script", "", "b", "b"},
}

// A splitKind is a unit of each tree, and what the sides make of it: a, which comes first
// and does more, and b.
type splitKind struct {
	name, class string
	a, b        func(t *testing.T, dir string)
}

var splitKinds = []splitKind{
	{"one", "", func(t *testing.T, dir string) { appendTo(t, dir, "edited", 3) }, func(*testing.T, string) {}},
	{"noise", "one-sided", func(t *testing.T, dir string) { appendTo(t, dir, "edited", 3) }, func(t *testing.T, dir string) { appendTo(t, dir, "of.log.", 1) }},
	{"facts", "metadata", func(t *testing.T, dir string) { chmod(t, dir, 3, 0o600) }, func(t *testing.T, dir string) { chmod(t, dir, 2, 0o640) }},
	{"apart", "disjoint", func(t *testing.T, dir string) { appendTo(t, dir, "edited", 3) }, func(t *testing.T, dir string) { appendTo(t, dir, "other", 1) }},
	{"both", "overlapping", func(t *testing.T, dir string) { appendTo(t, dir, "edited", 3) }, func(t *testing.T, dir string) { appendTo(t, dir, "edited", 2) }},
	{"gone", "delete-edit", func(t *testing.T, dir string) {
		appendTo(t, dir, "other", 3)
		must(t, os.RemoveAll(filepath.Join(dir, "edited0")))
	}, func(t *testing.T, dir string) { appendTo(t, dir, "edited", 1) }},
	{"type", "type", func(t *testing.T, dir string) {
		appendTo(t, dir, "other", 3)
		must(t, os.Remove(filepath.Join(dir, "edited0")))
		must(t, os.Mkdir(filepath.Join(dir, "edited0"), 0o711))
		write(t, filepath.Join(dir, "edited0", "beneath"), "where a file was\n")
	}, func(t *testing.T, dir string) { appendTo(t, dir, "edited", 1) }},
	{"ran", "both-ran", func(t *testing.T, dir string) { appendTo(t, dir, "edited", 3) }, func(t *testing.T, dir string) { appendTo(t, dir, "edited", 1) }},
}

func appendTo(t *testing.T, dir, name string, files int) {
	t.Helper()
	for i := range files {
		f, err := os.OpenFile(filepath.Join(dir, fmt.Sprint(name, i)), os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o644)
		must(t, err)
		_, err = fmt.Fprintf(f, "%s by process of %s\n", time.Now(), dir)
		must(t, err)
		must(t, f.Close())
	}
}

func chmod(t *testing.T, dir string, files int, mode os.FileMode) {
	t.Helper()
	for i := range files {
		must(t, os.Chmod(filepath.Join(dir, fmt.Sprint("edited", i)), mode))
	}
}

// TestSplitMatrix plays each kind of split brain under each way to decide, on two, three
// and five nodes: the unit becomes one side's variant in every path on every node, the
// other can be restored as it was, and a program is run once. Each pair of a kind, a way
// and a number of nodes is there; with CLSYNC_SOAK=1 all three together are.
func TestSplitMatrix_I8_I9(t *testing.T) {
	t.Parallel()
	for i, nodes := range []int{2, 3, 5} {
		t.Run(fmt.Sprint(nodes, " nodes"), func(t *testing.T) {
			t.Parallel()
			m := &splitMatrix{out: t.TempDir(), won: map[string]string{}}
			for w, way := range waysToDecide {
				for k, kind := range splitKinds {
					if (w+k)%3 == i || os.Getenv("CLSYNC_SOAK") != "" {
						m.cases = append(m.cases, splitCase{way, kind})
					}
				}
			}
			m.play(t, nodes)
		})
	}
}

type splitCase struct {
	way  way
	kind splitKind
}

func (c splitCase) String() string { return c.way.name + "/" + c.kind.name }

// in says where the case's tree is on a node.
func (c splitCase) in(n *cluster.Node) string { return filepath.Join(n.Beside(), c.way.name) }

func (c splitCase) dir(n *cluster.Node) string { return filepath.Join(c.in(n), c.kind.name) }

// A splitMatrix is a cluster that has a tree for each way, and in it a unit for each kind.
type splitMatrix struct {
	cases []splitCase
	out   string // what programs write down
	c     *cluster.Cluster
	sides [2][]*cluster.Node

	won map[string]string // by case
}

func (m *splitMatrix) play(t *testing.T, nodes int) {
	m.start(t, nodes)
	var groups [2][]int
	for i, n := range m.c.Nodes {
		groups[i%2] = append(groups[i%2], i)
		m.sides[i%2] = append(m.sides[i%2], n)
	}
	m.c.Partition(groups[0], groups[1])
	m.waitLost(t)
	for side, nodes := range m.sides {
		if side == 1 {
			time.Sleep(time.Second) // by so much b is the later one
		}
		for _, c := range m.cases {
			[]func(*testing.T, string){c.kind.a, c.kind.b}[side](t, c.dir(nodes[0]))
			if c.kind.name == "ran" {
				write(t, filepath.Join(m.out, "runs-"+nodes[0].Name+"-"+c.way.name+"-ran"), "")
			}
		}
		m.same(t, "the side is one", nodes)
	}
	var variants [2]map[string]compare.Tree
	for side, nodes := range m.sides {
		variants[side] = m.scan(t, nodes[0])
	}
	m.c.Heal()
	m.c.WaitConnected(longWait)
	for _, c := range m.cases {
		t.Run(c.String(), func(t *testing.T) { m.judge(t, c, variants) })
	}
	m.histories(t)
	m.programsRan(t)
}

// start makes the cluster, with the same content everywhere.
func (m *splitMatrix) start(t *testing.T, nodes int) {
	t.Helper()
	hooks := t.TempDir()
	program(t, hooks, "running", fmt.Sprintf("test -e %s/runs-$CLSYNC_NODE-$CLSYNC_TREE-$CLSYNC_UNIT\n", m.out))
	program(t, hooks, "stop", fmt.Sprintf("rm %s/runs-$CLSYNC_NODE-$CLSYNC_TREE-$CLSYNC_UNIT\n", m.out))
	program(t, hooks, "decide", fmt.Sprintf("echo $CLSYNC_UNIT $CLSYNC_CLASS $CLSYNC_ATTEMPT $CLSYNC_NODE $CLSYNC_CASE >>%s/decided\necho b\n", m.out))
	m.c = cluster.New(t, cluster.Options{Nodes: nodes, Prepare: func(n *cluster.Node) error {
		config := filepath.Join(n.Dir, "clsync.toml")
		text, err := os.ReadFile(config)
		if err != nil {
			return err
		}
		for _, w := range waysToDecide {
			c := splitCase{way: w}
			if err := os.Mkdir(c.in(n), 0o755); err != nil {
				return err
			}
			policy := w.policy
			if policy == "" {
				policy = filepath.Join(hooks, "decide")
			}
			text = fmt.Appendf(text, "\n[[tree]]\nname = %q\npath = %q\nunit = \"*\"\non_split_brain = %q\nhooks = %q\n", w.name, c.in(n), policy, hooks)
		}
		return os.WriteFile(config, text, 0o600)
	}})
	m.c.WaitConnected(longWait)
	for _, c := range m.cases {
		dir := c.dir(m.c.Nodes[0])
		must(t, os.Mkdir(dir, 0o750))
		appendTo(t, dir, "edited", 4)
		appendTo(t, dir, "other", 1)
		for _, name := range []string{"edited0", "edited1", "edited2", "edited3", "other0"} { // from long before the parting
			old := time.Now().Add(-time.Hour)
			must(t, os.Chtimes(filepath.Join(dir, name), old, old))
		}
		if os.Getenv("CLSYNC_SOAK") != "" && c.kind.name == "both" {
			must(t, os.Mkdir(filepath.Join(dir, "all"), 0o755))
			_, err := fixture.Make(filepath.Join(dir, "all"), fixture.Options{})
			must(t, err)
		}
		must(t, os.Link(filepath.Join(dir, "other0"), filepath.Join(dir, "linked")))
		must(t, os.Symlink("edited0", filepath.Join(dir, "link")))
		must(t, unix.Mkfifo(filepath.Join(dir, "fifo"), 0o604))
		must(t, os.Lchown(filepath.Join(dir, "edited1"), 12, 34))
		must(t, unix.Lsetxattr(filepath.Join(dir, "edited2"), "trusted.kept", []byte("as it was"), 0))
	}
	m.same(t, "all begin alike", m.c.Nodes)
}

// waitLost waits until every tree of every node has lost all of the other side.
func (m *splitMatrix) waitLost(t *testing.T) {
	t.Helper()
	for side, nodes := range m.sides {
		var others []string
		for _, n := range m.sides[1-side] {
			others = append(others, n.Name)
		}
		for _, n := range nodes {
			m.c.Until(n.Name+" has lost the other side", lostBound, func() string {
				lost := map[string]string{}
				for line := range strings.Lines(n.Log()) {
					if _, at, is := strings.Cut(line, "msg=lost tree="); is {
						tree, peers, _ := strings.Cut(strings.TrimSpace(at), " peers=")
						lost[tree] = strings.Trim(peers, `"`)
					}
				}
				for _, w := range waysToDecide {
					got := strings.Fields(lost[w.name])
					slices.Sort(got)
					if !slices.Equal(got, others) {
						return fmt.Sprintf("tree %s has lost %q, not %q", w.name, got, others)
					}
				}
				return ""
			})
		}
	}
}

// scan reads a node's trees, by name.
func (m *splitMatrix) scan(t *testing.T, n *cluster.Node) map[string]compare.Tree {
	t.Helper()
	all := map[string]compare.Tree{}
	for _, w := range waysToDecide {
		tree, err := compare.Scan(splitCase{way: w}.in(n), compare.Contents)
		must(t, err)
		all[w.name] = tree
	}
	return all
}

// same waits until the trees of some nodes are the same, and nothing is left to be looked at.
func (m *splitMatrix) same(t *testing.T, what string, nodes []*cluster.Node) {
	t.Helper()
	m.c.Until(what, longWait, func() string {
		for _, n := range nodes {
			for _, tree := range n.Status().Trees {
				if tree.Queue > 0 || tree.Pending > 0 || tree.State != cluster.Running {
					return fmt.Sprintf("%s: %+v", n.Name, tree)
				}
			}
		}
		first := m.scan(t, nodes[0])
		for _, n := range nodes[1:] {
			for name, tree := range m.scan(t, n) {
				if ds := compare.Diff(first[name], tree); len(ds) > 0 {
					return fmt.Sprintf("%s of %s and %s: %v", name, nodes[0].Name, n.Name, ds[0])
				}
			}
		}
		return ""
	})
}

// of returns what a tree has of a unit.
func (k splitKind) of(tree compare.Tree) compare.Tree {
	part := compare.Tree{}
	for p, e := range tree {
		if p == k.name || strings.HasPrefix(p, k.name+"/") {
			part[p] = e
		}
	}
	return part
}

// kept are the IDs of what a node's conflict store has of the unit.
func (c splitCase) kept(t *testing.T, n *cluster.Node) (ids []string) {
	t.Helper()
	store := filepath.Join(c.in(n), ".clsync", "conflicts")
	all, err := filepath.Glob(filepath.Join(store, "unit-*", "*", "meta.json"))
	must(t, err)
	for _, file := range all {
		var of struct{ Path []byte }
		must(t, json.Unmarshal([]byte(read(t, file)), &of))
		if string(of.Path) == c.kind.name {
			id, err := filepath.Rel(store, filepath.Dir(file))
			must(t, err)
			ids = append(ids, id)
		}
	}
	return ids
}

func (m *splitMatrix) judge(t *testing.T, c splitCase, variants [2]map[string]compare.Tree) {
	sides := [2]compare.Tree{c.kind.of(variants[0][c.way.name]), c.kind.of(variants[1][c.way.name])}
	wins := c.way.wins
	switch c.kind.name {
	case "one":
		wins = "a"
	case "noise":
		wins = c.way.overNoise
	}
	if wins == "" {
		m.byHand(t, c, sides)
		wins = "a"
	}
	m.won[c.String()] = wins
	winner := slices.Index([]string{"a", "b"}, wins)
	for side, nodes := range m.sides {
		for _, n := range nodes {
			m.c.Until(fmt.Sprintf("%s is %s's variant on %s", c, wins, n.Name), longWait, func() string {
				is, err := compare.Scan(c.in(n), compare.Contents)
				must(t, err)
				if ds := compare.Diff(sides[winner], c.kind.of(is)); len(ds) > 0 {
					return fmt.Sprintf("%d differences, such as %v", len(ds), ds[0])
				}
				// The old variant is listed only once its ignored paths have been moved to the new one.
				if text, err := n.Clsync("units", "show", c.kind.name, "--tree", c.way.name); err != nil || strings.Contains(text, "split brain, decided") {
					return fmt.Sprint(text, err)
				}
				return ""
			})
			ids := c.kept(t, n)
			if c.kind.name == "one" || side == winner {
				if len(ids) > 0 {
					t.Errorf("%s keeps %q, and had the variant that stays", n.Name, ids)
				}
				continue
			}
			if len(ids) != 1 {
				t.Errorf("%s keeps %q, and should keep its variant", n.Name, ids)
				continue
			}
			to := t.TempDir()
			if _, err := n.Clsync("conflicts", "restore", ids[0], "--to", to); err != nil {
				t.Error(err)
			}
			is, err := compare.Scan(to, compare.Contents)
			must(t, err)
			if ds := compare.Diff(sides[side], is); len(ds) > 0 {
				t.Errorf("what %s gives back is not what it had: %v", n.Name, ds)
			}
		}
	}
}

// histories: every node tells of the one decision about each case, or of none, in the
// same words.
func (m *splitMatrix) histories(t *testing.T) {
	t.Helper()
	first := map[string]string{}
	for _, n := range m.c.Nodes {
		m.c.Until(n.Name+" tells of all decisions", longWait, func() string { // they may come after the content
			var all struct {
				Units []struct {
					Tree, Unit, Held string
					Decisions        []struct{ Case, By, Winner, Why string }
				}
			}
			text, err := n.Clsync("units", "list", "--json")
			must(t, err)
			must(t, json.Unmarshal([]byte(text), &all))
			if len(all.Units) != len(m.cases) {
				return fmt.Sprintf("%d units, want %d", len(all.Units), len(m.cases))
			}
			for _, u := range all.Units {
				name, is := u.Tree+"/"+u.Unit, fmt.Sprint(u.Decisions)
				switch was, known := first[name]; {
				case u.Held != "":
					return name + ": " + u.Held
				case u.Unit == "one" && len(u.Decisions) > 0, u.Unit != "one" && (len(u.Decisions) != 1 || u.Decisions[0].Winner != m.won[name]), known && was != is:
					return fmt.Sprintf("%s: %s, and %s has won; %s said %s", name, is, m.won[name], m.c.Nodes[0].Name, was)
				}
				first[name] = is
			}
			return ""
		})
	}
}

// byHand finds a unit held on all nodes, each side as it was, and lets a win.
func (m *splitMatrix) byHand(t *testing.T, c splitCase, sides [2]compare.Tree) {
	t.Helper()
	for side, nodes := range m.sides {
		for _, n := range nodes {
			m.c.Until(fmt.Sprintf("%s is held on %s", c, n.Name), longWait, func() string {
				text, err := n.Clsync("units", "show", c.dir(n)) // each tree has a unit of that name
				if err != nil || !strings.Contains(text, "split brain, not decided") {
					return fmt.Sprint(text, err)
				}
				return ""
			})
			is, err := compare.Scan(c.in(n), compare.Contents)
			must(t, err)
			if ds := compare.Diff(sides[side], c.kind.of(is)); len(ds) > 0 {
				t.Errorf("%s was not held on %s: %v", c, n.Name, ds)
			}
		}
	}
	last := m.c.Nodes[len(m.c.Nodes)-1]
	if _, err := last.Clsync("units", "resolve", c.dir(last), "--winner", "a"); err != nil {
		t.Fatal(err)
	}
}

// programsRan: once for each split, and with its class.
func (m *splitMatrix) programsRan(t *testing.T) {
	t.Helper()
	ran := map[string][]string{}
	for line := range strings.Lines(read(t, filepath.Join(m.out, "decided"))) {
		unit, rest, _ := strings.Cut(strings.TrimSpace(line), " ")
		ran[unit] = append(ran[unit], rest)
	}
	for _, c := range m.cases {
		runs := ran[c.kind.name]
		switch {
		case c.way.policy != "":
		case c.kind.class == "" && len(runs) > 0:
			t.Errorf("a program was run about %s, which one side has changed: %q", c, runs)
		case c.kind.class != "" && (len(runs) != 1 || !strings.HasPrefix(runs[0], c.kind.class+" 1 ")):
			t.Errorf("the program was run about %s as %q, want once, of class %s", c, runs, c.kind.class)
		}
	}
}
