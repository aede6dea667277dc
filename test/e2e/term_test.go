package e2e

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/clsync/clsync/test/cluster"
)

// absent waits until a file of the unit stands on none of the nodes.
func (l *leased) absent(name string, nodes ...*cluster.Node) {
	l.t.Helper()
	l.Until("no "+name, wait, func() string {
		for _, n := range nodes {
			if _, err := os.Lstat(n.Path("c1", name)); !errors.Is(err, os.ErrNotExist) {
				return fmt.Sprintf("it is on %s: %v", n.Name, err)
			}
		}
		return ""
	})
}

// I2: what is written last before an orderly stop is there when the next holder begins,
// though that waits for the lease already.
func TestYieldCarriesAll(t *testing.T) {
	t.Parallel()
	l := newLeased(t, 3, 0, "")
	a, b := l.Nodes[0], l.Nodes[1]
	l.claim(a, "--wait", "60s")
	claimed := make(chan error, 1)
	go func() {
		_, err := b.Clsync("units", "claim", "c1", "--wait", "60s")
		claimed <- err
	}()
	const files = 1000
	must(t, os.Mkdir(a.Path("c1", "d"), 0o755))
	for i := range files {
		must(t, os.WriteFile(a.Path("c1", "d", name(i)), []byte(fmt.Sprint("flushed at shutdown ", i)), 0o644))
	}
	must(t, os.Remove(l.note(a, "runs")))
	out, err := a.Clsync("units", "yield", "c1", "--stopped")
	if err != nil || !strings.Contains(out, "all of it is on ") {
		t.Errorf("yield printed %q, %v", out, err)
	}
	must(t, <-claimed)
	if all, err := os.ReadDir(b.Path("c1", "d")); err != nil || len(all) != files {
		t.Errorf("b begins with %d of %d files, %v", len(all), files, err)
	}
}

// I9: what a holder that died had not told of is never mixed with what the next one made,
// neither when it returns nor later, also where it was never looked at. It is kept whole.
func TestFormerHolderIsNotMixed_I9(t *testing.T) {
	t.Parallel()
	l := newLeased(t, 3, 0, "")
	a, b := l.Nodes[0], l.Nodes[1]
	l.claim(a, "--wait", "60s")
	must(t, put(a, "c1/file", "generation 1\n"))
	l.appears(b, "file", "generation 1\n")
	must(t, l.Net.Unplug(0))
	must(t, put(a, "c1/file", "generation 2 of a\n"))
	must(t, put(a, "c1/wal-2", "of a's generation 2\n"))
	a.Kill9()
	must(t, put(a, "c1/unseen", "written last\n"))
	must(t, os.Remove(l.note(a, "runs")))
	out, err := b.Clsync("units", "claim", "c1", "--wait", "60s")
	if err != nil || !strings.Contains(out, "a has not been connected since") {
		t.Fatalf("claim printed %q, %v", out, err)
	}
	l.Heal()
	a.Start()
	l.kept(a, "written last\n")
	l.kept(a, "of a's generation 2\n")
	must(t, put(b, "c1/file", "generation 2 of b\n"))
	for _, n := range l.Nodes {
		l.appears(n, "file", "generation 2 of b\n")
	}
	_, err = b.Clsync("units", "yield", "c1")
	must(t, err)
	l.claim(a, "--wait", "60s")
	must(t, put(a, "c1/next", "3\n"))
	for _, n := range l.Nodes {
		l.appears(n, "next", "3\n")
	}
	l.absent("wal-2", l.Nodes...)
	l.absent("unseen", l.Nodes...)
}

// I8: who holds the lease has won, also where the one that was cut off made the latest change
// that is no noise.
func TestHolderHasWon_I8(t *testing.T) {
	t.Parallel()
	l := newLeased(t, 3, 0, "")
	a, b := l.Nodes[0], l.Nodes[1]
	l.claim(a, "--wait", "60s")
	l.Partition([]int{0}, []int{1, 2})
	must(t, put(a, "c1/file", "last edit on a\n"))
	l.claim(b, "--wait", "60s")
	write(t, b.Path("c1", "app.log"), "b serves\n")
	l.Heal()
	l.kept(a, "last edit on a\n")
	write(t, b.Path("c1", "order"), "taken on b\n")
	for _, n := range l.Nodes {
		l.appears(n, "order", "taken on b\n")
		l.appears(n, "file", "1\n")
	}
}

// A unit goes to the node that it is handed to, though a third one waits for it, as
// lxc@.service does.
func TestHandoverWhileAnotherWaits(t *testing.T) {
	t.Parallel()
	l := newLeased(t, 3, 0, "")
	from, to, c := l.Nodes[0], l.Nodes[1], l.Nodes[2]
	l.claim(from, "--wait", "60s")
	claimed := make(chan error, 1)
	go func() {
		_, err := c.Clsync("units", "claim", "c1", "--wait", "10m")
		claimed <- err
	}()
	for i := range 10 {
		if out, err := from.Clsync("units", "handover", "c1", to.Name); err != nil {
			t.Fatalf("handover %d to %s: %s%v", i, to.Name, out, err)
		}
		from, to = to, from
	}
	must(t, os.Remove(l.note(from, "runs")))
	_, err := from.Clsync("units", "yield", "c1")
	must(t, err)
	must(t, <-claimed)
}

// A daemon that is started anew while its node is cut off stops what runs as early as if it
// had gone on.
func TestRestartWhileCutOff(t *testing.T) {
	t.Parallel()
	l := newLeasedOf(t, cluster.Options{Nodes: 3, Config: "lease_ttl = \"10s\"\n"}, []string{"a", "b", "c"}, "lease = true\n")
	l.begin(l.Nodes...)
	l.vote()
	a, b := l.Nodes[0], l.Nodes[1]
	l.claim(a, "--wait", "60s")
	if ends := read(t, filepath.Join(a.Dir, "run", "lease-ends.json")); !strings.Contains(ends, "end_ms") {
		t.Errorf("a daemon that is started anew would not know when the lease ends: %s", ends)
	}
	l.Partition([]int{0}, []int{1, 2})
	cut := time.Now()
	a.Stop()
	l.Until("the lease of a is half over", wait, func() string {
		if since := time.Since(cut); since < 4*time.Second {
			return since.String()
		}
		return ""
	})
	a.Start()
	l.claim(b, "--wait", "60s")
	held := time.Now()
	if ended := l.noted(a, "ended"); ended.IsZero() || ended.After(held) {
		t.Errorf("b has had the unit since %v, and a stopped what it ran at %v", held, ended)
	}
}

// A daemon that is started anew while its node is cut off tries to have the lease again that it
// held, and shows it as held until then. What an operator has let go meanwhile, and runs there alone, it does not stop.
func TestClaimedAloneAfterARestart(t *testing.T) {
	t.Parallel()
	const ttl = 20 * time.Second
	l := newLeasedOf(t, cluster.Options{Nodes: 3, Config: fmt.Sprintf("lease_ttl = %q\n", ttl)}, []string{"a", "b", "c"}, "lease = true\n")
	l.begin(l.Nodes...)
	l.vote()
	a := l.Nodes[0]
	l.claim(a, "--wait", "60s")
	l.Partition([]int{0}, []int{1, 2})
	cut := time.Now()
	before := l.lease(a)
	a.Stop()
	a.Start()
	if s := l.lease(a); !s.Here || s.Holder != "a" || s.Epoch != before.Epoch || s.Left <= 0 || s.Left >= ttl.Seconds() {
		t.Errorf("the lease was %+v before the restart, and is %+v", before, s)
	}
	must(t, os.Remove(l.note(a, "runs")))
	_, err := a.Clsync("units", "yield", "c1")
	must(t, err)
	if s := l.lease(a); s.Here {
		t.Errorf("after the yield: %+v", s)
	}
	l.claim(a, "--alone")
	l.Until("the lease that a held has run out", wait, func() string {
		if since := time.Since(cut); since < ttl {
			return since.String()
		}
		return ""
	})
	if s := l.lease(a); !s.Here || !s.Alone || !l.noted(a, "ended").IsZero() || !l.noted(a, "killed").IsZero() {
		t.Errorf("a holds %+v, and ended what it runs at %v, or killed it at %v", s, l.noted(a, "ended"), l.noted(a, "killed"))
	}
}

// From when the freeze program begins until the last changes have landed no more than
// freeze_max passes; then the unit goes on.
func TestFreezeMaxCountsTheProgram(t *testing.T) {
	t.Parallel()
	l := newLeased(t, 2, 0, "freeze_max = \"500ms\"\n")
	a := l.Nodes[0]
	hooks := filepath.Join(filepath.Dir(l.state), "hooks")
	must(t, errors.Join(
		os.WriteFile(filepath.Join(hooks, "freeze"), []byte("#!/bin/sh\nsleep 60\n"), 0o755),
		os.WriteFile(filepath.Join(hooks, "thaw"), []byte("#!/bin/sh\ntouch "+l.state+"/$CLSYNC_NODE.thawed\n"), 0o755),
	))
	l.claim(a, "--wait", "60s")
	out, err := a.Clsync("units", "handover", "c1", "b")
	if err == nil || !strings.Contains(err.Error(), "frozen for more than freeze_max") || l.noted(a, "thawed").IsZero() {
		t.Errorf("printed %q, error %v, thawed at %v", out, err, l.noted(a, "thawed"))
	}
	if s := l.lease(a); !s.Here {
		t.Errorf("a: %+v", s)
	}
}

// A unit runs on both sides of a cut. The links come back during a handover, and the other variant wins. The
// handover must not start the stopped loser anew beside the winner.
func TestLoserIsNotHandedOver_I9(t *testing.T) {
	t.Parallel()
	l := newLeasedOf(t, cluster.Options{Nodes: 3}, []string{"a", "b", "c"}, "on_split_brain = \"prefer:b\"\nfreeze_max = \"5m\"\nhook_timeout = \"5m\"")
	a, b, c := l.Nodes[0], l.Nodes[1], l.Nodes[2]
	l.begin(l.Nodes...)
	l.hook("freeze", fmt.Sprintf(`[ -z "$CLSYNC_PEER" ] || { touch %s; while [ -e %s ]; do sleep 0.1; done; }`, l.note(a, "frozen"), l.note(a, "slow")))
	l.hook("thaw", "[ -e "+l.state+"/$CLSYNC_NODE.runs ]") // as lxc-unfreeze
	l.Partition([]int{0, 2}, []int{1})
	l.WaitLost(wait, a, b)
	for _, n := range []*cluster.Node{a, b} {
		write(t, l.note(n, "runs"), "")
		must(t, put(n, "c1/file", "of "+n.Name))
	}
	l.appears(c, "file", "of a")
	write(t, l.note(a, "slow"), "")
	ended := make(chan error, 1)
	go func() {
		_, err := a.Clsync("units", "handover", "c1", "c")
		ended <- err
	}()
	l.Until("c1 is frozen", wait, func() string {
		if l.noted(a, "frozen").IsZero() {
			return "not yet"
		}
		return ""
	})
	l.Heal()
	l.appears(c, "file", "of b")
	must(t, os.Remove(l.note(a, "slow")))
	if err := <-ended; err == nil || !strings.Contains(err.Error(), "has lost a split brain") || strings.Contains(err.Error(), "FROZEN") {
		t.Errorf("the handover has ended with: %v", err)
	}
	if !l.noted(c, "runs").IsZero() {
		t.Error("c1 runs on b, and was started on c")
	}
}
