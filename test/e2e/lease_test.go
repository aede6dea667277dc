package e2e

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/clsync/clsync/test/cluster"
)

const leaseTTL = 4 * time.Second

// Layouts other than the usual one, in which each top folder is a unit.
const (
	wholeTree = `unit = "."`
	nested    = `unit = "lxc/*"`
)

// A leased cluster has one unit, c1, with hooks that keep in a folder what "runs".
type leased struct {
	*cluster.Cluster
	t     *testing.T
	state string // folder of what "runs", and of what the hooks were told
	name  string // of the unit
	dir   string // in which its first file lies
}

func newLeased(t *testing.T, nodes, observers int, tree string) *leased {
	t.Helper()
	var voters []string
	for i := range nodes {
		voters = append(voters, string(rune('a'+i)))
	}
	l := newLeasedOf(t, cluster.Options{Nodes: nodes, Observers: observers}, voters, "lease = true\n"+tree)
	l.begin(l.Nodes[:nodes-observers]...)
	l.vote()
	return l
}

func newLeasedOf(t *testing.T, o cluster.Options, voters []string, tree string) *leased {
	t.Helper()
	dir := t.TempDir()
	l := &leased{t: t, state: filepath.Join(dir, "state"), name: "c1", dir: "c1"}
	switch {
	case strings.Contains(tree, wholeTree):
		l.name = "."
	case strings.Contains(tree, nested):
		l.name, l.dir = "lxc/c1", "lxc/c1"
	default:
		tree += "\nunit = \"*\""
	}
	hooks := filepath.Join(dir, "hooks")
	must(t, errors.Join(os.Mkdir(l.state, 0o700), os.Mkdir(hooks, 0o700)))
	at := l.state + "/$CLSYNC_NODE"
	for name, text := range map[string]string{
		"running":        "cat " + at + ".runs 2>/dev/null || { [ -e " + at + ".serves ] && " + at + ".serves && touch " + at + ".runs; }",
		"freeze":         "[ ! -e " + at + ".dies ] || kill -9 $PPID",
		"thaw":           "[ ! -e " + at + ".sticks ] && touch " + at + ".thawed",
		"start":          "[ ! -e " + at + ".hangs ] || { touch " + at + ".begun; exec sleep 60; }\nwhile [ -e " + at + ".slow ]; do touch " + at + ".begun; sleep 0.1; done\n[ ! -e " + at + ".refuses ] && touch " + at + ".runs",
		"stop":           "touch " + at + ".killed; rm -f " + at + ".runs && [ ! -e " + at + ".stumbles ]",
		"lease-lost":     "cat >" + at + ".lost && rm -f " + at + ".runs && touch " + at + ".ended",
		"on-quorum-lost": "cat >" + at + ".quorum",
	} {
		must(t, os.WriteFile(filepath.Join(hooks, name), []byte("#!/bin/sh\n"+text+"\n"), 0o755))
	}
	names, err := json.Marshal(voters)
	must(t, err)
	if !strings.Contains(o.Config, "lease_ttl") {
		o.Config += fmt.Sprintf("lease_ttl = %q\n", leaseTTL)
	}
	o.Config += fmt.Sprintf("voters = %s\n", names)
	if !strings.Contains(tree, "point_interval") && !o.Stopped { // which may be started as the first release
		tree += "\npoint_interval = \"500ms\""
	}
	o.TreeConfig = fmt.Sprintf("\nhooks = %q\n%s\n", hooks, tree)
	o.Shipped = true // terms of seconds
	l.Cluster = cluster.New(t, o)
	return l
}

// vote waits until all nodes that run vote: one that is cut off before can learn from nobody.
func (l *leased) vote() {
	l.t.Helper()
	l.Until("all vote", wait, func() string {
		for _, n := range l.Nodes {
			if !n.Running() {
				continue
			}
			if out, err := n.Clsync("status", "--json"); err != nil || strings.Contains(out, "does not vote") {
				return fmt.Sprintf("%s: %s, %v", n.Name, out, err)
			}
		}
		return ""
	})
}

// begin makes c1 on the first of these nodes, and waits until all have it.
func (l *leased) begin(nodes ...*cluster.Node) {
	l.t.Helper()
	must(l.t, os.MkdirAll(nodes[0].Path(l.dir), 0o755))
	write(l.t, nodes[0].Path(l.dir, "file"), "1\n")
	for _, n := range nodes {
		l.appears(n, "file", "1\n")
	}
}

// appears waits until a file of the unit has this content on a node.
func (l *leased) appears(n *cluster.Node, name, content string) {
	l.t.Helper()
	l.Until(name+" on "+n.Name, wait, func() string {
		b, err := os.ReadFile(n.Path(l.dir, name))
		if err != nil || string(b) != content {
			return fmt.Sprintf("%q, %v", b, err)
		}
		return ""
	})
}

func (l *leased) kept(n *cluster.Node, content string) {
	l.t.Helper()
	keeps(l.t, l.Cluster, n, content)
}

// claim claims c1, and starts what "runs" in it.
func (l *leased) claim(n *cluster.Node, args ...string) {
	l.t.Helper()
	out, err := n.Clsync(append([]string{"units", "claim", "c1"}, args...)...)
	must(l.t, err)
	if !strings.Contains(out, "c1 is held here") {
		l.t.Errorf("claim printed %q", out)
	}
	must(l.t, os.WriteFile(l.note(n, "runs"), nil, 0o600))
}

// refuses claims c1, which must be refused in these words.
func (l *leased) refuses(n *cluster.Node, words ...string) {
	l.t.Helper()
	var err error
	// A node that has lost the unit asks no voter until its stop has ended, which is after the hook's note.
	l.Until("the stop has ended", wait, func() string {
		if _, err = n.Clsync("units", "claim", "c1"); err == nil {
			l.t.Fatalf("%s was granted to %s", "c1", n.Name)
		}
		if strings.Contains(err.Error(), "is being stopped") {
			return err.Error()
		}
		return ""
	})
	for _, w := range words {
		if !strings.Contains(err.Error(), w) {
			l.t.Errorf("refused without %q: %v", w, err)
		}
	}
}

func (l *leased) note(n *cluster.Node, what string) string {
	return filepath.Join(l.state, n.Name+"."+what)
}

func (l *leased) noted(n *cluster.Node, what string) time.Time {
	fi, err := os.Stat(l.note(n, what))
	if err != nil {
		return time.Time{}
	}
	return fi.ModTime()
}

type leaseState struct {
	Here   bool    `json:"here"`
	Holder string  `json:"holder"`
	Epoch  uint64  `json:"epoch"`
	Alone  bool    `json:"alone"`
	Rival  string  `json:"rival"`
	Left   float64 `json:"seconds"`
}

func (l *leased) lease(n *cluster.Node) leaseState {
	l.t.Helper()
	out, err := n.Clsync("units", "show", l.name, "--json")
	must(l.t, err)
	var u struct {
		Lease leaseState `json:"lease"`
	}
	must(l.t, json.Unmarshal([]byte(out), &u))
	return u.Lease
}

// One of three holds a unit: nobody else gets it before it has run out, nothing is
// applied into it meanwhile, and who comes back late stops what it still runs.
func TestLeaseOfThree(t *testing.T) {
	t.Parallel()
	l := newLeased(t, 3, 0, "")
	a, b, c := l.Nodes[0], l.Nodes[1], l.Nodes[2]
	l.claim(a, "--wait", "60s")
	first := l.lease(a)
	if !first.Here || first.Alone || first.Epoch == 0 {
		t.Errorf("a: %+v", first)
	}
	l.refuses(b, "has granted it to a")

	// What others change there has lost, and goes nowhere, as long as the unit is held.
	write(t, b.Path("c1", "foreign"), "b\n")
	must(t, put(b, "c1/file", "of b\n"))
	must(t, os.WriteFile(a.Path("c1", "own"), []byte("a\n"), 0o644))
	l.appears(b, "own", "a\n")
	l.appears(c, "own", "a\n")
	l.appears(b, "file", "1\n")
	l.kept(b, "of b\n")
	for _, n := range []*cluster.Node{a, c} {
		if _, err := os.Stat(n.Path("c1", "foreign")); err == nil {
			t.Errorf("%s has a change that was made where the unit is not held", n.Name)
		}
	}
	if got := read(t, b.Path("c1", "foreign")); got != "b\n" {
		t.Errorf("b's new file holds %q", got)
	}

	a.Kill9()
	killed := time.Now()
	l.refuses(b, "has granted it to a")
	l.claim(b, "--wait", "60s")
	if took := time.Since(killed); took < leaseTTL*5/6-200*time.Millisecond {
		t.Errorf("b had the unit %v after a was killed", took)
	} else {
		t.Logf("b has the unit %v after a was killed", took)
	}
	if s := l.lease(b); !s.Here || s.Epoch <= first.Epoch {
		t.Errorf("epoch %d after %d: %+v", s.Epoch, first.Epoch, s)
	}

	l.appears(c, "foreign", "b\n") // it may author there now
	must(t, put(b, "c1/file", "2\n"))
	l.appears(c, "file", "2\n")

	// What ran on a has gone on, and written: only the daemon was killed.
	must(t, put(a, "c1/file", "late\n"))
	a.Start()
	l.Until("a has stopped what it ran", wait, func() string {
		if l.noted(a, "ended").IsZero() || !l.noted(a, "runs").IsZero() {
			return "it runs"
		}
		return ""
	})
	l.refuses(a, "has granted it to b")
	l.appears(a, "file", "2\n")
	l.kept(a, "late\n")

	// Released, it is open, and granted at once.
	must(t, os.Remove(l.note(b, "runs")))
	if _, err := b.Clsync("units", "yield", "c1"); err != nil {
		t.Fatal(err)
	}
	l.claim(c)
	must(t, put(c, "c1/file", "3\n"))
	l.appears(a, "file", "3\n")
	l.appears(b, "file", "3\n")
}

// A holder that is cut off has stopped what it runs before anybody else gets the unit.
func TestLeaseLostInTime(t *testing.T) {
	t.Parallel()
	l := newLeased(t, 3, 0, "minority = \"hold\"")
	a, b := l.Nodes[0], l.Nodes[1]
	l.claim(a, "--wait", "60s")
	l.Partition([]int{0}, []int{1, 2})
	l.claim(b, "--wait", "60s")
	if ended := l.noted(a, "ended"); ended.IsZero() {
		t.Error("b has the unit, and a has not stopped what it ran")
	} else if d := time.Since(ended); d <= 0 || !l.noted(a, "killed").IsZero() {
		t.Errorf("a stopped %v before, and killed at %v", d, l.noted(a, "killed"))
	}
	facts := read(t, l.note(a, "lost"))
	for _, want := range []string{`"hook":"lease-lost"`, `"unit":"c1"`, `"epoch":`, `"seconds":`} {
		if !strings.Contains(facts, want) {
			t.Errorf("lease-lost got %s, without %s", facts, want)
		}
	}
	l.refuses(a, "it takes 2 of the 3 voters", "no answer from")
	l.Until("a says that it has no majority", wait, func() string {
		if facts, err := os.ReadFile(l.note(a, "quorum")); err != nil || !strings.Contains(string(facts), `"present":["a"]`) {
			return fmt.Sprintf("%s, %v", facts, err)
		}
		out, err := a.Clsync("units", "show", "c1")
		if err != nil || !strings.Contains(out, `minority = "hold"`) {
			return fmt.Sprintf("%s, %v", out, err)
		}
		return ""
	})
	l.Heal()
	l.Until("a sees that b holds it", wait, func() string {
		if s := l.lease(a); s.Holder != "b" {
			return fmt.Sprintf("%+v", s)
		}
		return ""
	})
	l.refuses(a, "has granted it to b")
}

// Two nodes and an observer: the survivor and the observer are a majority. The observer
// may be killed, and if it loses its memory it grants nothing before it has heard the rest.
func TestLeaseWithObserver(t *testing.T) {
	t.Parallel()
	l := newLeased(t, 3, 1, "")
	a, b, o := l.Nodes[0], l.Nodes[1], l.Nodes[2]
	l.claim(a, "--wait", "60s")
	a.Kill9()
	l.claim(b, "--wait", "60s")
	held := l.lease(b)
	o.Kill9()
	o.Start()
	l.Until("the observer renews", wait, func() string {
		if s := l.lease(b); !s.Here || s.Epoch != held.Epoch {
			t.Fatalf("b lost the unit when the observer was started anew: %+v", s)
		} else if s.Left < leaseTTL.Seconds()*0.8 {
			return fmt.Sprintf("%+v", s)
		}
		return ""
	})
	o.Kill9()
	must(t, os.Remove(filepath.Join(o.State(), "leases.json")))
	o.Start()
	l.Until("b has lost the unit: the observer remembers nothing", wait, func() string {
		if l.noted(b, "ended").IsZero() {
			return "it holds it"
		}
		return ""
	})
	l.refuses(b, "lost its disk")
	must(t, os.Remove(l.note(a, "runs")))
	a.Start()
	l.claim(b, "--wait", "60s")
	if s := l.lease(b); s.Epoch <= held.Epoch {
		t.Errorf("epoch %d after %d", s.Epoch, held.Epoch)
	}
}

// Two nodes alone: the survivor is refused, told why, and may be told to do it all the
// same. Once the other is back, it holds the unit as any holder does.
func TestLeaseOfTwo(t *testing.T) {
	t.Parallel()
	l := newLeased(t, 2, 0, "")
	a, b := l.Nodes[0], l.Nodes[1]
	l.claim(a, "--wait", "60s")
	a.Kill9()
	must(t, os.Remove(l.note(a, "runs"))) // the whole machine is gone
	l.Until("a's lease has run out", wait, func() string {
		if s := l.lease(b); s.Holder != "" {
			return s.Holder
		}
		return ""
	})
	l.refuses(b, "it takes 2 of the 2 voters", "no answer from a", "clsync units claim c1 --alone", `alone = "claim"`, "observer")
	if _, err := b.Clsync("units", "claim", "c1", "--dry-run"); err == nil {
		t.Error("b would hold it by one of two")
	}
	if out, err := b.Clsync("units", "claim", "c1", "--dry-run", "--alone"); err != nil || !strings.Contains(out, "There is no majority") {
		t.Errorf("b would not hold it alone: %v: %s", err, out)
	}
	l.claim(b, "--alone")
	if s := l.lease(b); !s.Here || !s.Alone {
		t.Errorf("b: %+v", s)
	}
	a.Start()
	l.Until("b holds the unit by a majority", wait, func() string {
		if s := l.lease(b); !s.Here || s.Alone {
			return fmt.Sprintf("%+v", s)
		}
		return ""
	})
	l.refuses(a, "has granted it to b")
}

// alone = "claim": both may hold the unit while they do not see each other; both say so
// when they do.
func TestLeaseAloneClaim(t *testing.T) {
	t.Parallel()
	l := newLeased(t, 2, 0, "alone = \"claim\"")
	a, b := l.Nodes[0], l.Nodes[1]
	l.claim(a, "--wait", "60s")
	l.Partition([]int{0}, []int{1})
	l.claim(b, "--wait", "60s")
	for _, n := range l.Nodes {
		l.Until(n.Name+" holds the unit alone", wait, func() string {
			if s := l.lease(n); !s.Here || !s.Alone {
				return fmt.Sprintf("%+v", s)
			}
			return ""
		})
	}
	if !l.noted(a, "ended").IsZero() {
		t.Error("a stopped what it ran")
	}
	l.Heal()
	for i, n := range l.Nodes {
		l.Until(n.Name+" sees its rival", wait, func() string {
			if s := l.lease(n); s.Rival != l.Nodes[1-i].Name {
				return fmt.Sprintf("%+v", s)
			}
			return ""
		})
	}
	if all := strings.Join(a.Status().Problems, "; "); !strings.Contains(all, "Unit c1 is held here and by another node too") {
		t.Errorf("a has these problems: %s", all)
	}
	must(t, os.Remove(l.note(b, "runs")))
	_, err := b.Clsync("units", "yield", "c1")
	must(t, err)
	l.Until("a holds it by a majority", wait, func() string {
		if s := l.lease(a); !s.Here || s.Alone || s.Rival != "" {
			return fmt.Sprintf("%+v", s)
		}
		return ""
	})
}

// votersTTL is long enough for daemons to be stopped and started within it.
const votersTTL = 12 * time.Second

// newVoter returns a cluster in which a third voter has just joined two, of which the first
// holds the unit.
func newVoter(t *testing.T) *leased {
	t.Helper()
	l := newLeasedOf(t, cluster.Options{Nodes: 3, Stopped: true, Config: fmt.Sprintf("lease_ttl = %q\n", votersTTL)}, []string{"a", "b"}, "lease = true")
	a, b, c := l.Nodes[0], l.Nodes[1], l.Nodes[2]
	a.Start()
	b.Start()
	l.begin(a, b)
	l.claim(a, "--wait", "60s")
	for _, n := range l.Nodes {
		file := filepath.Join(n.Dir, "clsync.toml")
		write(t, file, strings.Replace(read(t, file), `["a","b"]`, `["a","b","c"]`, 1))
	}
	c.Start()
	for _, n := range []*cluster.Node{b, a} {
		n.Stop()
		n.Start()
	}
	return l
}

// well waits until these nodes go by the new list of voters.
func (l *leased) well(nodes ...*cluster.Node) {
	l.t.Helper()
	l.Until("all go by the new list", 3*wait, func() string {
		for _, n := range nodes {
			if s := n.Status(); len(s.Problems) > 0 {
				return fmt.Sprintf("%s: %v", n.Name, s.Problems)
			}
			out, err := n.Clsync("status", "--json")
			if strings.Contains(out, "does not vote") {
				return fmt.Sprintf("%s: %s, %v", n.Name, out, err)
			}
		}
		return ""
	})
}

// A third voter joins two while one of them holds a unit: the unit is held all the time,
// and in the end by a majority of three.
func TestVotersChange(t *testing.T) {
	t.Parallel()
	l := newVoter(t)
	a, b, c := l.Nodes[0], l.Nodes[1], l.Nodes[2]
	l.well(a, b, c)
	if !l.noted(a, "ended").IsZero() {
		t.Error("a lost the unit meanwhile")
	}
	if s := l.lease(a); !s.Here {
		t.Errorf("a: %+v", s)
	}
	b.Kill9()
	l.Until("a renews without b", wait, func() string {
		if s := l.lease(a); !s.Here || s.Left < votersTTL.Seconds()*0.8 {
			return fmt.Sprintf("%+v", s)
		}
		return ""
	})
	l.refuses(c, "has granted it to a")
}

// minority = "stop-hook": what runs on a side without a majority is ended.
func TestMinorityStops(t *testing.T) {
	t.Parallel()
	l := newLeasedOf(t, cluster.Options{Nodes: 3}, []string{"a", "b", "c"}, "minority = \"stop-hook\"")
	a, b := l.Nodes[0], l.Nodes[1]
	l.begin(l.Nodes...)
	for _, n := range []*cluster.Node{a, b} {
		must(t, os.WriteFile(l.note(n, "runs"), nil, 0o600))
	}
	l.Partition([]int{0}, []int{1, 2})
	l.Until("what runs on a is ended", wait, func() string {
		if l.noted(a, "killed").IsZero() || !l.noted(a, "runs").IsZero() {
			return "it runs"
		}
		return ""
	})
	if l.noted(b, "runs").IsZero() || l.noted(a, "quorum").IsZero() || !l.noted(b, "quorum").IsZero() {
		t.Error("the majority was taken for a minority, or the minority not told")
	}
	l.Until("a complains", wait, func() string {
		all := strings.Join(a.Status().Problems, "; ")
		if strings.Contains(all, "no majority of the voters") {
			return ""
		}
		return all
	})
}
