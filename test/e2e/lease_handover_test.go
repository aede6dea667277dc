package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/clsync/clsync/node/failover"
	"github.com/clsync/clsync/test/cluster"
)

// A handover takes the lease along; one that the peer refuses takes it back.
func TestHandoverMovesLease(t *testing.T) {
	t.Parallel()
	l := newLeased(t, 3, 0, "")
	a, b := l.Nodes[0], l.Nodes[1]
	l.claim(a, "--wait", "60s")
	first := l.lease(a)
	out, err := a.Clsync("units", "handover", "c1", "b")
	must(t, err)
	t.Log(strings.Join(strings.Fields(out), " "))
	if s := l.lease(b); !s.Here || s.Epoch <= first.Epoch {
		t.Errorf("b: %+v after %+v", s, first)
	}
	if s := l.lease(a); s.Here {
		t.Errorf("a: %+v", s)
	}
	if l.noted(b, "runs").IsZero() || !l.noted(a, "runs").IsZero() {
		t.Error("it does not run on b alone")
	}

	must(t, os.WriteFile(l.note(a, "refuses"), nil, 0o600))
	was := l.lease(b)
	out, err = b.Clsync("units", "handover", "c1", "a")
	if err == nil || !strings.Contains(out, "claim back") || !strings.Contains(out, "thaw") {
		t.Errorf("printed %q, error %v", out, err)
	}
	if s := l.lease(b); !s.Here || s.Epoch <= was.Epoch {
		t.Errorf("b: %+v after %+v", s, was)
	}
	if l.noted(b, "runs").IsZero() || !l.noted(a, "runs").IsZero() {
		t.Error("it does not run on b alone")
	}
}

// Voters that have just been changed grant nothing to another node. Nothing is frozen to find
// that out.
func TestHandoverAfterVotersChange(t *testing.T) {
	t.Parallel()
	l := newVoter(t)
	a, b, c := l.Nodes[0], l.Nodes[1], l.Nodes[2]
	l.Until("a says no", wait, func() string {
		_, err := a.Clsync("units", "handover", "c1", "b", "--dry-run")
		if err == nil {
			t.Fatal("a would hand it over")
		}
		if !strings.Contains(err.Error(), "there is a new list of voters on a") {
			return err.Error()
		}
		return ""
	})
	out, err := a.Clsync("units", "handover", "c1", "b")
	if err == nil || strings.Contains(out, "freeze") || !strings.Contains(err.Error(), "12s after a majority of the old list has it too") {
		t.Errorf("printed %q, error %v", out, err)
	}
	l.well(a, b, c)
	if out, err := a.Clsync("units", "handover", "c1", "b"); err != nil {
		t.Errorf("%s%v", out, err)
	}
}

// handOverSlowly begins a handover, and returns once the target's hook start runs. That lasts until its note "slow" is removed.
func (l *leased) handOverSlowly(from, to *cluster.Node) <-chan error {
	l.t.Helper()
	write(l.t, l.note(to, "slow"), "")
	ended := make(chan error, 1)
	go func() {
		_, err := from.Clsync("units", "handover", "c1", to.Name)
		ended <- err
	}()
	l.Until(to.Name+" begins to start it", wait, func() string {
		if l.noted(to, "begun").IsZero() {
			return from.LogTail(3)
		}
		return ""
	})
	return ended
}

// Without leases only the peer's answer keeps a unit from running twice. While its hook start runs, that is no "no".
func TestSenderRestartsDuringStart(t *testing.T) {
	t.Parallel()
	l := newLeasedOf(t, cluster.Options{}, []string{}, "")
	a, b := l.Nodes[0], l.Nodes[1]
	l.begin(a, b)
	write(t, l.note(a, "runs"), "")
	ended := l.handOverSlowly(a, b)
	a.Kill9()
	if <-ended == nil {
		t.Error("the command reports a handover that has not ended")
	}
	must(t, os.RemoveAll(l.note(a, "thawed")))
	a.Start()
	l.Until("b has answered", wait, func() string {
		if !l.noted(a, "thawed").IsZero() {
			t.Fatal("it goes on on a, and b is starting it")
		}
		if !strings.Contains(a.Log(), "is being started") {
			return a.LogTail(3)
		}
		return ""
	})
	must(t, os.Remove(l.note(b, "slow")))
	l.logged(a, "handover done")
	if l.noted(b, "runs").IsZero() || !l.noted(a, "runs").IsZero() || !l.noted(a, "thawed").IsZero() {
		t.Error("it has not gone on on b alone")
	}
}

// While the hook start runs, the hook running still says no. A yield then must not leave the unit running without its lease.
func TestYieldDuringStart_I9(t *testing.T) {
	t.Parallel()
	l := newLeased(t, 3, 0, "")
	a, b := l.Nodes[0], l.Nodes[1]
	l.claim(a, "--wait", "60s")
	ended := l.handOverSlowly(a, b)
	l.fails(b, "is being started", "units", "yield", "c1")
	must(t, os.Remove(l.note(b, "slow")))
	must(t, <-ended)
	if l.noted(b, "runs").IsZero() || !l.lease(b).Here {
		t.Errorf("it does not run on b with its lease: %+v", l.lease(b))
	}
}

// The hook starts a service, which claims the unit, fails, and yields. That frees the lease, so the unit goes on where it was.
func TestServiceYieldsDuringStart(t *testing.T) {
	t.Parallel()
	l := newLeased(t, 3, 0, "")
	a, b := l.Nodes[0], l.Nodes[1]
	l.claim(a, "--wait", "60s")
	l.hook("start", b.Line("units", "claim", "c1")+" && "+b.Line("units", "yield", "c1")+"; exit 1")
	l.fails(a, "c1 goes on on a", "units", "handover", "c1", "b")
	if !l.lease(a).Here || l.lease(b).Here {
		t.Errorf("a: %+v, b: %+v", l.lease(a), l.lease(b))
	}
}

// The server loses power while the unit is frozen. There is nothing to claim back then, and another node may start it.
func TestPowerCutWhileFrozen(t *testing.T) {
	t.Parallel()
	l := newLeased(t, 2, 0, `point_interval = "0s"`)
	a, b := l.Nodes[0], l.Nodes[1]
	l.claim(a, "--wait", "60s")
	write(t, l.note(a, "dies"), "")
	if out, err := a.Clsync("units", "handover", "c1", "b"); err == nil || !a.Ended(wait) {
		t.Fatalf("a has not died: %s, %v", out, err)
	}
	must(t, os.Remove(l.note(a, "runs")))
	a.Start()
	l.logged(a, "handover failed")
	if !strings.Contains(a.Log(), "c1 runs no longer on a") || !l.noted(a, "thawed").IsZero() {
		t.Fatal(a.LogTail(5))
	}
	l.claim(b, "--wait", "60s")
}

// Who freezes a container before a snapshot expects it to stay frozen.
func TestFrozenByHandStaysFrozen(t *testing.T) {
	t.Parallel()
	l := newLeasedOf(t, cluster.Options{}, []string{}, `point_interval = "0s"`)
	a := l.Nodes[0]
	l.begin(l.Nodes...)
	write(t, l.note(a, "runs"), "frozen\n")
	for _, args := range [][]string{{"units", "checkpoint", "c1"}, {"units", "snapshot", "c1", "before"}} {
		if out, err := a.Clsync(args...); err != nil || !l.noted(a, "thawed").IsZero() {
			t.Errorf("%q printed %q, error %v; thawed at %v", args, out, err, l.noted(a, "thawed"))
		}
	}
}

// What a hook does not let go on goes on once the daemon is started again.
func TestThawFails(t *testing.T) {
	t.Parallel()
	l := newLeased(t, 2, 0, "")
	a, b := l.Nodes[0], l.Nodes[1]
	l.claim(a, "--wait", "60s")
	must(t, os.WriteFile(l.note(b, "refuses"), nil, 0o600))
	must(t, os.WriteFile(l.note(a, "sticks"), nil, 0o600))
	_, err := a.Clsync("units", "handover", "c1", "b")
	if err == nil || !strings.Contains(err.Error(), "c1 STANDS FROZEN on a. Mend what the hook says; then, there: systemctl restart clsync") {
		t.Errorf("ended with %v", err)
	}
	must(t, os.Remove(l.note(a, "sticks")))
	a.Stop()
	a.Start()
	l.Until("it goes on", wait, func() string {
		if l.noted(a, "thawed").IsZero() {
			return "it stands frozen"
		}
		return ""
	})
	if s := l.lease(a); !s.Here {
		t.Errorf("a: %+v", s)
	}
	l.Until("the handover is known to have failed", wait, func() string {
		out, err := a.Clsync("units", "show", "c1")
		must(t, err)
		if strings.Contains(out, "handover to b FAILED") && strings.Contains(out, "c1 has gone on on a since") {
			return ""
		}
		return out
	})
}

// What is done where a unit runs is refused elsewhere, and it is said where that is.
func TestRunsElsewhere(t *testing.T) {
	t.Parallel()
	l := newLeased(t, 2, 0, "")
	a, b := l.Nodes[0], l.Nodes[1]
	for _, args := range [][]string{{"checkpoint", "c1"}, {"handover", "c1", "b"}} {
		_, err := b.Clsync(append([]string{"units"}, args...)...)
		if err == nil || !strings.Contains(err.Error(), "c1 runs neither on b nor on a node that is connected") {
			t.Errorf("%q where it runs nowhere: %v", args, err)
		}
	}
	l.claim(a, "--wait", "60s")
	for _, args := range [][]string{{"checkpoint", "c1"}, {"handover", "c1", "b"}} {
		_, err := b.Clsync(append([]string{"units"}, args...)...)
		want := "c1 does not run on b, but on a. There: clsync units " + strings.Join(args, " ")
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q where it does not run: %v", args, err)
		}
	}
}

// A node that holds the unit by hand takes nothing in: it is asked before anything is done.
func TestHandoverToHeld(t *testing.T) {
	t.Parallel()
	l := newLeased(t, 2, 0, "")
	a, b := l.Nodes[0], l.Nodes[1]
	l.claim(a, "--wait", "60s")
	if _, err := b.Clsync("units", "hold", "c1"); err != nil {
		t.Fatal(err)
	}
	_, err := a.Clsync("units", "handover", "c1", "b", "--dry-run")
	if err == nil || !strings.Contains(err.Error(), "nothing is applied into c1 on b: held by an operator") {
		t.Errorf("handed over to who holds it: %v", err)
	}
}

// A unit can be handed to a node as soon as that is back, though it finds there what it had
// changed last, and nobody has heard of that.
func TestHandoverToReturning(t *testing.T) {
	t.Parallel()
	l := newLeased(t, 3, 0, "")
	a, b := l.Nodes[0], l.Nodes[1]
	l.claim(b, "--wait", "60s")
	b.Stop()
	// Its folder makes room for the other's only after this, and at the second try.
	program(t, filepath.Join(filepath.Dir(l.state), "hooks"), "before-apply", "sleep 2; ! mkdir "+l.state+"/$CLSYNC_NODE.tried\n")
	write(t, b.Path("c1", "late"), "written last\n")
	must(t, os.Remove(l.note(b, "runs")))
	l.claim(a, "--wait", "60s")
	write(t, a.Path("c1", "file"), "2\n")
	b.Start()
	l.awaitSplit(b)
	if out, err := a.Clsync("units", "handover", "c1", "b"); err != nil {
		t.Errorf("%s%v", out, err)
	}
	l.kept(b, "written last\n")
}

func (l *leased) awaitSplit(n *cluster.Node) {
	l.t.Helper()
	l.Until("the split is found", wait, func() string {
		out, err := n.Clsync("units", "show", "c1")
		if must(l.t, err); !strings.Contains(out, "split brain") {
			return out
		}
		return ""
	})
}

// A node that dies while it takes a unit over says nothing any more. What stands frozen
// goes on where it was, once the other's lease has run out, or, of two nodes alone, once it
// is back.
func TestHandoverToDying(t *testing.T) {
	t.Parallel()
	t.Run("with an observer", func(t *testing.T) { t.Parallel(); handOverToDying(t, newLeased(t, 3, 1, ""), false) })
	t.Run("of two", func(t *testing.T) { t.Parallel(); handOverToDying(t, newLeased(t, 2, 0, ""), false) })
	t.Run("for good", func(t *testing.T) { t.Parallel(); handOverToDying(t, newLeased(t, 2, 0, ""), true) })
}

// handOverToDying hands over to a node that is killed. Of two nodes alone it comes back, unless
// it is gone for good: then an operator says so.
func handOverToDying(t *testing.T, l *leased, gone bool) {
	a, b := l.Nodes[0], l.Nodes[1]
	l.claim(a, "--wait", "60s")
	first := l.lease(a)
	must(t, os.WriteFile(l.note(b, "hangs"), nil, 0o600))
	ended := make(chan string, 1)
	go func() {
		out, err := a.Clsync("units", "handover", "c1", "b")
		ended <- fmt.Sprint(out, err)
	}()
	l.Until("b starts it", wait, func() string {
		if l.noted(b, "begun").IsZero() {
			return "it does not"
		}
		return ""
	})
	b.Kill9()
	if len(l.Nodes) == 2 {
		l.Until("a complains", wait, func() string {
			all := strings.Join(a.Status().Problems, "; ")
			if strings.Contains(all, "keeps unit c1 frozen") && strings.Contains(all, "clsync units claim c1 --tree data --alone --wait 1m") {
				return ""
			}
			return "its problems: " + all
		})
		if !gone {
			b.Start()
		} else if out, err := a.Clsync("units", "claim", "c1", "--tree", "data", "--alone", "--wait", "1m"); err != nil {
			t.Errorf("%s%v", out, err)
		}
	}
	select {
	case out := <-ended:
		for _, what := range []string{"c1 stands frozen until others answer", "thaw", "b did not take over", "c1 goes on on a"} {
			if !strings.Contains(out, what) {
				t.Errorf("printed without %q: %s", what, out)
			}
		}
	case <-time.After(wait):
		t.Fatal("it stands frozen")
	}
	if s := l.lease(a); !s.Here || s.Epoch <= first.Epoch {
		t.Errorf("a: %+v after %+v", s, first)
	}
}

// A service on the target that waited for the unit claims and starts it before the handover
// does, at the worst moment: while the handover asks whether it runs there. It is taken over.
func TestHandoverMeetsService(t *testing.T) {
	t.Parallel()
	l := newLeased(t, 2, 0, "")
	a, b := l.Nodes[0], l.Nodes[1]
	l.claim(a, "--wait", "60s")
	must(t, os.WriteFile(l.note(b, "serves"), []byte("#!/bin/sh\n"+b.Line("units", "claim", "c1")+"\n"), 0o700))
	out, err := a.Clsync("units", "handover", "c1", "b")
	if err != nil {
		t.Fatalf("%s%v", out, err)
	}
	if l.noted(b, "runs").IsZero() || !l.noted(a, "runs").IsZero() || !l.noted(b, "killed").IsZero() {
		t.Error("it does not run on b alone, as it was started there")
	}
	if s := l.lease(b); !s.Here {
		t.Errorf("b: %+v", s)
	}
}

// The peer's hook takes longer than one question of a yield may.
func TestYieldToPeerWithSlowHook(t *testing.T) {
	t.Parallel()
	l := newLeased(t, 3, 1, "")
	a := l.Nodes[0]
	l.claim(a, "--wait", "60s")
	l.hook("running", `[ "$CLSYNC_NODE" = a ] || sleep 2.5; exit 1`)
	time.Sleep(failover.MaxAnswerAge) // b must ask it, and not use the answer from when c1 was made
	l.says(a, "all of it is on b", "units", "yield", "c1")
}

// A holder that has just restarted has no lease until a majority has answered. A handover waits for that.
func TestHandoverWaitsForTheResumedLease(t *testing.T) {
	t.Parallel()
	l := newLeasedOf(t, cluster.Options{Nodes: 5, Config: "lease_ttl = \"20s\"\n"}, []string{"a", "b", "c", "d", "e"}, "lease = true")
	a, b, late := l.Nodes[0], l.Nodes[1], l.Nodes[2:]
	l.begin(l.Nodes...)
	l.vote()
	l.claim(a, "--wait", "60s")
	a.Kill9()
	for _, n := range late {
		n.Pause()
	}
	a.Start()
	l.Until("a is connected to b", wait, func() string {
		if !slices.ContainsFunc(a.Status().Peers, func(p cluster.Peer) bool { return p.Name == b.Name && p.Connected }) {
			return "not yet"
		}
		return ""
	})
	defer time.AfterFunc(time.Second, func() {
		for _, n := range late {
			n.Cont()
		}
	}).Stop()
	l.says(a, "total", "units", "handover", "c1", "b")
}
