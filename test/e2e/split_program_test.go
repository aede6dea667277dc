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

	"github.com/clsync/clsync/test/cluster"
)

// splitFacts is what the program is given, as far as these tests look at it.
type splitFacts struct {
	Schema, Case, Node, Tree, Unit, Path, Class string
	Attempt                                     int
	Sides                                       []struct {
		Name, ID, Ran string
		Nodes         []string
		Since         string
		Clock         *struct{ Ahead, Error float64 }
		Count         struct{ Created, Edited, Deleted, Real int }
		Changes       []struct{ Path, Kind, Seen string }
	}
}

// splitUnits has both nodes change these units while they are apart: each writes a file
// of its own into each, and b deletes another.
func splitUnits(t *testing.T, c *cluster.Cluster, units []string) {
	t.Helper()
	a, b := c.Nodes[0], c.Nodes[1]
	for _, u := range units {
		must(t, os.Mkdir(a.Path(u), 0o755))
		write(t, a.Path(u, "common"), "of both\n")
		write(t, a.Path(u, "gone"), "of both\n")
	}
	c.WaitIdentical(wait)
	c.Partition([]int{0}, []int{1})
	waitLost(t, c, a, b)
	for _, u := range units {
		write(t, a.Path(u, "who"), "a\n")
	}
	wrote := time.Now()
	c.WaitQuiet(wait) // a folder's change is of the time at which it was seen
	c.Until("later by more than the error of clocks that were compared", wait, func() string {
		if d := time.Since(wrote); d < 2*time.Second {
			return d.String()
		}
		return ""
	})
	for _, u := range units {
		write(t, b.Path(u, "who"), "b, and longer\n")
		must(t, os.Remove(b.Path(u, "gone")))
	}
	c.WaitAtRest(wait) // a change splits a unit only if it is recorded while the other node is lost
	c.Heal()
	c.WaitConnected(longWait)
}

// I8, I9: the program is run once for each case, on one node, with the facts of both sides;
// whatever it does but to answer holds its unit and harms nobody, and the other units are
// decided meanwhile.
func TestSplitProgram_I8_I9(t *testing.T) {
	t.Parallel()
	dir, out := t.TempDir(), t.TempDir()
	program(t, dir, "decide", fmt.Sprintf(`cat >%[1]s/$CLSYNC_UNIT.json
echo $CLSYNC_NODE >>%[1]s/$CLSYNC_UNIT
case $CLSYNC_UNIT in
a-wins) echo a ;;
b-wins) sort -n "$CLSYNC_CHANGES" | tail -n 1 | cut -f 3 ;;
note) echo '{"winner": "b", "note": "for a reason"}' ;;
keep) echo '{"winner": "b", "keep_both": true}' ;;
later) if [ $CLSYNC_ATTEMPT = 1 ]; then echo '{"defer": 1}'; else echo b; fi ;;
hang) sleep 1000 ;;
fork) f() { f | f & }; f; sleep 1000 ;;
flood) yes a ;;
crash) echo a; kill -9 -1; exit 3 ;;
other) echo c ;;
delete) rm -rf "$CLSYNC_ROOT"/* "$CLSYNC_PATH"; exit 0 ;;
hold) echo '{"hold": true, "note": "somebody has to look"}' ;;
esac
`, out))
	decided := map[string]string{"a-wins": "a", "b-wins": "b", "note": "b", "keep": "b", "later": "b"}
	held := map[string]string{"hang": "ran out of time", "fork": "ran out of time", "flood": "64 KiB", "crash": "exit status 3", "other": "is on none of the sides",
		"delete": "printed nothing", "hold": "somebody has to look"}
	c := connected(t, cluster.Options{TreeConfig: fmt.Sprintf("unit = \"*\"\non_split_brain = %q\nhook_timeout = \"10s\"\nhooks = %q\n", filepath.Join(dir, "decide"), dir)})
	for _, hook := range []string{"on-held", "on-resolved"} {
		program(t, dir, hook, fmt.Sprintf("cat >>%s/told-$CLSYNC_NODE && echo >>%[1]s/told-$CLSYNC_NODE\n", out))
	}
	var units []string
	for u := range decided {
		units = append(units, u)
	}
	for u := range held {
		units = append(units, u)
	}
	splitUnits(t, c, units)
	a, b := c.Nodes[0], c.Nodes[1]
	content := map[string]string{"a": "a\n", "b": "b, and longer\n"}
	for u, winner := range decided {
		c.Until(u+" is as on "+winner, longWait, func() string {
			for _, n := range c.Nodes {
				if got, err := os.ReadFile(n.Path(u, "who")); err != nil || string(got) != content[winner] {
					return fmt.Sprintf("%s: %q, %v", n.Name, got, err)
				}
				if _, err := os.Stat(n.Path(u, "gone")); (err == nil) != (winner == "a") {
					return fmt.Sprintf("%s: gone: %v", n.Name, err)
				}
			}
			return ""
		})
	}
	for u, why := range held {
		for _, n := range []*cluster.Node{a, b} {
			c.Until(u+" is held on "+n.Name, longWait, func() string {
				text, err := n.Clsync("units", "show", u)
				if err != nil || !strings.Contains(text, "split brain, not decided") {
					return fmt.Sprint(text, err)
				}
				return ""
			})
			if got := read(t, n.Path(u, "who")); got != content[n.Name] {
				t.Errorf("%s: %s has %q", u, n.Name, got)
			}
		}
		c.Until(u+" is held for its reason", wait, func() string {
			if log := a.Log() + b.Log(); !strings.Contains(log, why) {
				return fmt.Sprintf("nothing in the log says %q", why)
			}
			return ""
		})
		if _, err := os.Stat(a.Path(u, "gone")); err != nil {
			t.Errorf("%s: %v", u, err)
		}
	}
	runs := 0
	for _, u := range units {
		ran := strings.Fields(read(t, filepath.Join(out, u)))
		want := 1
		if u == "later" {
			want = 2
		}
		if len(ran) != want || ran[0] != ran[len(ran)-1] {
			t.Errorf("the program was run for %s on %q", u, ran)
		}
		runs += len(ran)
	}
	var f splitFacts
	must(t, json.Unmarshal([]byte(read(t, filepath.Join(out, "hold.json"))), &f))
	if f.Schema != "clsync/split/1" || f.Tree != "data" || f.Unit != "hold" || f.Attempt != 1 || f.Class != "overlapping" || len(f.Sides) != 2 {
		t.Fatalf("facts: %+v", f)
	}
	for _, s := range f.Sides {
		gone := 0
		if s.Name == "b" {
			gone = 1
		}
		if s.Count.Deleted != gone || s.Count.Real != 1+gone || s.Since == "" || s.Clock == nil || s.Clock.Error > 1 || s.Ran != "unknown" {
			t.Errorf("facts of %s: %+v", s.Name, s)
		}
	}
	// What was decided can be looked at, and tried again.
	for _, n := range c.Nodes {
		recorded, err := filepath.Glob(filepath.Join(n.State(), "trees", "data", "cases", "*.json"))
		must(t, err)
		if len(recorded) == 0 {
			continue
		}
		if text, err := n.Clsync("hook", "test", "most-changes", recorded[0]); err != nil || !strings.Contains(text, "winner b") {
			t.Errorf("%v: %s", err, text)
		}
		runs -= 1000
	}
	if runs > 0 {
		t.Error("no case was recorded")
	}
	// What is to be kept for good is known to both before it is displaced.
	for _, n := range c.Nodes {
		pinned, err := filepath.Glob(filepath.Join(n.State(), "trees", "data", "pinned", "unit-*"))
		must(t, err)
		if len(pinned) != 1 {
			t.Errorf("%s keeps for good %q", n.Name, pinned)
		}
		for _, file := range pinned {
			kept, err := filepath.Glob(filepath.Join(n.Store(), filepath.Base(file), "*", "content", "who"))
			must(t, err)
			if (len(kept) == 1) != (n == a) || n == a && read(t, kept[0]) != "a\n" {
				t.Errorf("%s keeps %q", n.Name, kept)
			}
		}
	}
	// An operator decides what is held.
	_, err := a.Clsync("units", "resolve", "hang", "--winner", "a")
	must(t, err)
	c.Until("hang is as on a", longWait, func() string {
		if got, err := os.ReadFile(b.Path("hang", "who")); err != nil || string(got) != "a\n" {
			return fmt.Sprintf("%q, %v", got, err)
		}
		return ""
	})
	for _, n := range c.Nodes {
		for hook, u := range map[string]string{"on-held": "hold", "on-resolved": "hang"} {
			c.Until(hook+" on "+n.Name, wait, func() string {
				all := toldIn(t, filepath.Join(out, "told-"+n.Name), hook)
				for _, o := range all {
					if o.Unit == u && o.Path == n.Path(u) {
						return ""
					}
				}
				return fmt.Sprintf("%+v", all)
			})
		}
	}
}

// heldAs is why a node applies nothing into a unit.
func heldAs(t *testing.T, n *cluster.Node, unit string) string {
	t.Helper()
	out, err := n.Clsync("units", "show", unit, "--json")
	must(t, err)
	var u struct {
		Held string `json:"held"`
	}
	must(t, json.Unmarshal([]byte(out), &u))
	return u.Held
}

// I8, I9: each built-in policy chooses as it says, on all nodes alike.
func TestSplitPolicies_I8_I9(t *testing.T) {
	t.Parallel()
	for policy, want := range map[string]string{"newest": "b", "most-changes": "b", "prefer:a": "a", "prefer:c": "", "manual": ""} {
		t.Run(policy, func(t *testing.T) {
			t.Parallel()
			c := connected(t, cluster.Options{TreeConfig: fmt.Sprintf("unit = \"*\"\non_split_brain = %q\n", policy)})
			splitUnits(t, c, []string{"c1"})
			content := map[string]string{"a": "a\n", "b": "b, and longer\n"}
			if want == "" {
				c.Until("one says why, and the other who does", longWait, func() string {
					var held [2]string
					for i, n := range c.Nodes[:2] {
						held[i] = heldAs(t, n, "c1")
					}
					for i, n := range c.Nodes[:2] {
						if strings.Contains(held[i], "not decided: ") && strings.Contains(held[1-i], "; "+n.Name+" decides") {
							return ""
						}
					}
					return fmt.Sprintf("%q", held)
				})
			}
			for _, n := range c.Nodes {
				expect := want
				if want == "" {
					expect = n.Name
					c.Until("held on "+n.Name, longWait, func() string {
						text, err := n.Clsync("units", "show", "c1")
						if err != nil || !strings.Contains(text, "split brain, not decided") {
							return fmt.Sprint(text, err)
						}
						return ""
					})
				}
				c.Until("as on "+expect, longWait, func() string {
					if got, err := os.ReadFile(n.Path("c1", "who")); err != nil || string(got) != content[expect] {
						return fmt.Sprintf("%s: %q, %v", n.Name, got, err)
					}
					return ""
				})
			}
		})
	}
}

// I8: the node that decides may die before its program runs, while it does, or once it has
// answered. The others wait for what it knows; the program is run again only if it ran and
// nobody heard of its verdict, with the same case and the attempt counted. One verdict
// stands, and every node tells of it.
func TestSplitDeciderDies_I8(t *testing.T) {
	t.Parallel()
	for when, most := range map[string]int{"before": 1, "during": 2, "after": 2} {
		t.Run(when, func(t *testing.T) {
			t.Parallel()
			deciderDies(t, when, most)
		})
	}
}

func deciderDies(t *testing.T, when string, most int) {
	dir, out := t.TempDir(), t.TempDir()
	program(t, dir, "decide", fmt.Sprintf(`echo "$CLSYNC_NODE $CLSYNC_CASE $CLSYNC_ATTEMPT" >>%[1]s/runs
[ %[2]s != during ] || [ -e %[1]s/go ] || exec sleep 1000
echo b
`, out, when))
	c := connected(t, cluster.Options{Nodes: 3, TreeConfig: fmt.Sprintf("unit = \"*\"\non_split_brain = %q\n", filepath.Join(dir, "decide"))})
	must(t, os.Mkdir(c.Nodes[0].Path("c1"), 0o755))
	write(t, c.Nodes[0].Path("c1", "who"), "nobody\n")
	c.WaitIdentical(wait)
	c.Partition([]int{0}, []int{1, 2})
	waitLost(t, c, c.Nodes[0], c.Nodes[1])
	write(t, c.Nodes[0].Path("c1", "who"), "a\n")
	write(t, c.Nodes[1].Path("c1", "who"), "b\n")
	c.WaitQuiet(wait) // both have noted it
	decides := slices.MinFunc(c.Nodes[:2], func(x, y *cluster.Node) int { return strings.Compare(x.Status().Node.ID, y.Status().Node.ID) })
	c.Heal()
	c.Until("its time to die", longWait, func() string {
		log, runs := decides.Log(), ""
		if b, err := os.ReadFile(filepath.Join(out, "runs")); err == nil {
			runs = string(b)
		}
		if when == "before" && strings.Contains(log, "split brain, not decided yet") || when == "during" && runs != "" || when == "after" && strings.Contains(log, "outcome=winner") {
			return ""
		}
		return "not yet; run " + runs
	})
	decides.Kill9()
	write(t, filepath.Join(out, "go"), "")
	decides.Start()
	for _, n := range c.Nodes {
		c.Until(n.Name+" has b's", longWait, func() string {
			if got, err := os.ReadFile(n.Path("c1", "who")); err != nil || string(got) != "b\n" {
				return fmt.Sprintf("%q, %v", got, err)
			}
			return ""
		})
	}
	c.WaitIdentical(longWait)
	runs := strings.Split(strings.TrimSpace(read(t, filepath.Join(out, "runs"))), "\n")
	if len(runs) > most || when == "during" && len(runs) != most {
		t.Errorf("run %q", runs)
	}
	for i, r := range runs {
		if f, first := strings.Fields(r), strings.Fields(runs[0]); f[0] != decides.Name || f[1] != first[1] || (f[2] == "1") != (i == 0) {
			t.Errorf("run %d is %q, the first was %q; %s decides", i+1, f, first, decides.Name)
		}
	}
	told := ""
	for _, n := range c.Nodes {
		var u struct {
			Decisions []struct{ When, Case, By, Winner string }
		}
		text, err := n.Clsync("units", "show", "c1", "--json")
		must(t, err)
		must(t, json.Unmarshal([]byte(text), &u))
		if is := fmt.Sprint(u.Decisions); len(u.Decisions) != 1 || told != "" && is != told {
			t.Errorf("%s tells of %s, another of %s", n.Name, is, told)
		} else {
			told = is
		}
	}
}
