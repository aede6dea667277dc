package e2e

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/clsync/clsync/node/control"
	"github.com/clsync/clsync/test/cluster"
	"github.com/clsync/clsync/transfer/message"
)

const withLease = "lease = true\n"

// A server dies between two points. The other starts from the last one and keeps what had come
// after it. Once the first is back, its variant can still be made the unit.
func TestFailoverStartsFromAPoint_I9(t *testing.T) {
	t.Parallel()
	l := newDatabase(t, cluster.Options{Nodes: 3, Observers: 1}, withLease+`point_interval = "1h"`)
	a, b := l.Nodes[0], l.Nodes[1]
	l.claim(a, "--wait", "60s")
	point := l.passes(b, 0)
	write(t, a.Path("c1", "late"), "after the point\n")
	l.passes(a, point+10)
	write(t, l.note(a, "frozen"), "") // so that b can catch up
	l.Until("b has staged it", wait, func() string { return lacksStaged(t, b, "after the point\n") })
	if u := l.unit(b); u.Behind.Points != control.PointsFollowed || u.Behind.Seconds < 0.4 || u.Behind.IntervalSeconds != 3600 {
		t.Errorf("b says: %+v", u.Behind)
	}
	a.Kill9()
	all := l.halt(a)

	l.says(b, "It starts from the point that a made", "units", "claim", "c1", "--wait", "60s")
	if _, err := os.Stat(b.Path("c1", "late")); err == nil || l.committed(b) != point {
		t.Errorf("b starts with %d transactions, and its point had %d; the later file: %v", l.committed(b), point, err)
	}
	l.kept(b, "after the point\n")
	l.fails(b, "holds only some files", "conflicts", "restore", regexp.MustCompile(`incomplete/\w+`).FindString(l.says(b, "incomplete/", "conflicts", "list")))
	l.claim(b)
	write(t, b.Path("c1", "of b"), "b has run it\n")
	a.Start()
	l.appears(a, "of b", "b has run it\n")
	l.kept(a, "after the point\n")
	l.says(a, "a had not let it go", "units", "history", "c1")

	l.says(b, "becomes what it is on a", "units", "resolve", "c1", "--winner", "a")
	if !l.noted(b, "runs").IsZero() || !l.lease(a).Here || l.committed(a) < all {
		t.Errorf("a goes on with %d of its %d transactions; %+v", l.committed(a), all, l.lease(a))
	}
	l.appears(b, "late", "after the point\n")
	l.kept(a, "b has run it\n")
	l.fails(b, "keeps no variant", "units", "resolve", "c1", "--winner", "a")
}

// The idle server loses its power while a point lands, and the other one is gone when it comes
// back. It finishes the point from its own disk, though it dies once more over that.
func TestPowerCutWhileAPointLands_I10(t *testing.T) {
	t.Parallel()
	points := []string{"exchanged:2:logflush"}
	if os.Getenv("CLSYNC_SOAK") != "" {
		points = append(points, "exchanged:2:nologflush", "ledger-written:1:nologflush", "run-ready:1:logflush", "run-synced:1:nologflush", "created:1:logflush", "settle:1:logflush", "run-done:1:nologflush")
	}
	for _, point := range points {
		t.Run(point, func(t *testing.T) {
			t.Parallel()
			l := newDatabase(t, cluster.Options{Nodes: 3, Observers: 1, FailPoints: true, StateOnDisk: true}, withLease)
			a, b := l.Nodes[0], l.Nodes[1]
			diesAt := func(point string) {
				b.Env = []string{"CLSYNC_FAIL=" + point, "CLSYNC_FAIL_DISK=" + b.Tree()}
				b.Launch()
				b.Env = nil
			}
			b.Stop()
			diesAt(point)
			l.WaitConnected(wait)
			l.claim(a, "--wait", "60s")
			if !b.Ended(wait) {
				t.Fatal("b has not died")
			}
			a.Kill9()
			l.halt(a)
			b.Repower()
			diesAt("run-synced:1:nologflush")
			l.Until("b dies again, or had landed all", wait, func() string {
				if _, err := b.Clsync("units", "claim", "c1"); err != nil && !b.Ended(time.Second) {
					return err.Error()
				}
				return ""
			})
			if !b.Running() {
				b.Repower()
				b.Start()
			}
			if out := l.says(b, "is held here", "units", "claim", "c1", "--wait", "60s"); l.committed(b) == 0 || strings.Contains(out, "NOT CONSISTENT") {
				t.Errorf("b starts with %d transactions: %s", l.committed(b), out)
			}
		})
	}
}

// Of three servers one is held back. It is named, and holds up no point. After a death it lets
// the other go first, and then says how much older its own point is.
func TestServerIsLeftOut(t *testing.T) {
	t.Parallel()
	l := newDatabase(t, cluster.Options{Nodes: 3, FS: cluster.XFS}, withLease)
	a, b, c := l.Nodes[0], l.Nodes[1], l.Nodes[2]
	l.says(c, "held here", "units", "hold", "c1")
	l.claim(a, "--wait", "60s")
	l.passes(b, 0)
	l.WaitProblem(wait, a, "has left node c out of the last point of unit c1: held by an operator")
	l.hook("freeze", "exit 1")
	l.Until("no more points", wait, func() string {
		if u := l.unit(a); !strings.Contains(u.Behind.Reason, "hook freeze") || l.unit(b).Pending == 0 {
			return fmt.Sprintf("%+v", u.Behind)
		}
		return ""
	})
	a.Kill9()
	l.halt(a)
	l.says(c, "no longer held", "units", "unhold", "c1")
	l.WaitProblem(wait, b, "behind: a is not connected")
	l.says(c, "older than that on b", "units", "claim", "c1", "--wait", "60s")
	if n := l.committed(c); n != 0 {
		t.Errorf("c starts with %d transactions", n)
	}
}

// A daemon is killed while a point has the unit frozen: the next one thaws it. A point that does
// not fit into freeze_max is given up, and said so. A unit that stops makes a last one, also
// without a lease and without a word.
func TestPointsThatFail(t *testing.T) {
	t.Parallel()
	l := newDatabase(t, cluster.Options{Nodes: 2}, `freeze_max = "1s"`)
	a, b := l.Nodes[0], l.Nodes[1]
	l.hook("freeze", fmt.Sprintf("touch %s; if mkdir %s; then kill -9 $PPID; else exec sleep 60; fi", l.note(a, "frozen"), l.note(a, "once")))
	write(t, l.note(a, "runs"), "")
	if !a.Ended(wait) {
		t.Fatal("a has not died")
	}
	frozen := l.committed(a)
	a.Start()
	l.passes(a, frozen)
	l.WaitProblem(wait, a, "does not fit into freeze_max")
	if n := l.committed(b); n != 0 {
		t.Errorf("b has %d transactions without a point", n)
	}
	l.passes(b, l.halt(a)-1)
	write(t, a.Path("c1", "file"), "stopped\n")
	l.appears(b, "file", "stopped\n")
	l.WaitIdentical(wait)
}

// Without room for a point the last one stays, and status names what to drop. Without room for
// copies where the unit runs, it stays frozen until the point has landed.
func TestPointWithoutRoom_I12(t *testing.T) {
	t.Parallel()
	l := newDatabase(t, cluster.Options{Nodes: 2, DiskSize: 64 << 20}, "reserve = \"16MiB\"\n")
	a, b := l.Nodes[0], l.Nodes[1]
	write(t, a.Path("c1", "large"), strings.Repeat("1", 14<<20))
	l.WaitIdentical(wait)
	l.says(b, "total", "units", "snapshot", "c1", "old")
	write(t, a.Path("..", "filler"), strings.Repeat("f", 26<<20))
	write(t, l.note(a, "runs"), "")
	l.passes(a, 0)
	write(t, a.Path("c1", "large"), strings.Repeat("2", 14<<20))
	l.WaitProblem(wait, b, "clsync conflicts drop snapshot-old/")
	l.WaitProblem(wait, a, "not enough space")
	last := l.committed(b)
	l.says(b, "", "conflicts", "drop", regexp.MustCompile(`snapshot-old/\w+`).FindString(l.says(b, "old", "units", "snapshots", "c1")))
	l.passes(b, last)
}

func TestSnapshotRollbackAndDrain(t *testing.T) {
	t.Parallel()
	l := newDatabase(t, cluster.Options{Nodes: 3, Observers: 1}, withLease)
	a, b := l.Nodes[0], l.Nodes[1]
	runsOn := func(n, not *cluster.Node) {
		t.Helper()
		if l.passes(n, l.committed(n)); !l.noted(not, "runs").IsZero() || !l.lease(n).Here {
			t.Fatalf("c1 does not run on %s alone: %+v", n.Name, l.lease(n))
		}
	}
	l.claim(a, "--wait", "60s")
	l.passes(b, 0)
	l.says(a, "freeze", "units", "snapshot", "c1", "before")
	l.says(b, "total", "units", "snapshot", "c1", "idle")
	l.fails(a, "has a snapshot before", "units", "snapshot", "c1", "before")
	l.fails(a, "cannot name a snapshot", "units", "snapshot", "c1", "../x")
	l.fails(a, "on the node where it was taken", "units", "rollback", "c1", "idle")

	write(t, a.Path("c1", "file"), "broken\n")
	if out := l.says(a, "start", "units", "rollback", "c1", "before"); !regexp.MustCompile(`(?s)\bcopy\b.*\bend\b.*\bexchange\b`).MatchString(out) {
		t.Errorf("the unit must run until its snapshot is copied:\n%s", out)
	}
	l.appears(a, "file", "1\n")
	l.kept(a, "broken\n")
	runsOn(a, b)
	write(t, a.Path("c1", "file"), "broken again\n")
	l.says(b, "start", "units", "rollback", "c1", "idle")
	l.appears(a, "file", "1\n")
	l.kept(b, "broken again\n")
	runsOn(b, a)

	had := l.committed(b)
	l.says(b, "c1 runs on a", "drain")
	if runsOn(a, b); l.committed(a) <= had {
		t.Errorf("a has %d transactions, and b had %d", l.committed(a), had)
	}
	b.Stop()
	b.Start()
	l.WaitConnected(wait)
	l.says(b, "Nothing runs here", "drain")
	l.fails(a, "b is drained", "units", "handover", "c1", "b")
	l.refuses(b, "clsync drain --undo")
	l.says(b, "c1 is back from a", "drain", "--undo")
	runsOn(b, a)
	l.says(a, "handed over to a", "units", "history", "c1")

	id := regexp.MustCompile(`replaced/\w+`).FindString(l.says(a, "replaced/", "conflicts", "list"))
	l.fails(a, "Stop it on all servers first", "conflicts", "restore", id)
	l.halt(b)
	l.says(b, "all of it is on a", "units", "yield", "c1")
	l.says(a, "", "conflicts", "restore", id)
	l.appears(b, "file", "broken\n")
	l.WaitIdentical(wait)
	l.committed(b)
}

// Both have claimed the unit alone. A decision ends the loser, and its copy follows the winner.
func TestLoserIsStopped_I8(t *testing.T) {
	t.Parallel()
	l := newDatabase(t, cluster.Options{Nodes: 2}, withLease+`alone = "claim"`)
	a, b := l.Nodes[0], l.Nodes[1]
	l.Partition([]int{0}, []int{1})
	l.WaitLost(wait, a, b)
	for _, n := range l.Nodes {
		l.claim(n, "--wait", "60s")
		write(t, n.Path("c1", "file"), "of "+n.Name)
		l.passes(n, 5)
	}
	l.Heal()
	l.WaitProblem(wait, a, "split brain, not decided")
	// The first two swaps fail, and the third needs a new point.
	l.hook("before-apply", "! mkdir "+l.state+"/first && ! mkdir "+l.state+"/second")
	l.says(a, "becomes what it is on a", "units", "resolve", "c1", "--winner", "a")
	l.appears(b, "file", "of a")
	l.kept(b, "of b")
	if l.passes(b, 5); !l.noted(b, "runs").IsZero() || l.noted(a, "runs").IsZero() || l.lease(b).Here {
		t.Errorf("c1 does not run on a alone: %+v", l.lease(b))
	}
}

// lacksStaged says so until a content waits in staging, and the node has taken that in.
func lacksStaged(t *testing.T, n *cluster.Node, content string) string {
	t.Helper()
	staged, err := filepath.Glob(n.Path(".clsync", "staging", "*.contents", "*"))
	must(t, err)
	found := slices.ContainsFunc(staged, func(name string) bool {
		if m, err := os.Stat(name); err != nil || m.Size() != int64(len(content)) {
			return false
		}
		b, _ := os.ReadFile(name) // it may go meanwhile
		return string(b) == content
	})
	if !found || n.TreeStatus().Queue > 0 {
		return "it is on its way"
	}
	return ""
}

// The hook stop ends the workload and then fails. Nothing is replaced, so the unit must go on where it ran.
func TestFailedRollbackLeavesTheUnitRunning(t *testing.T) {
	t.Parallel()
	l := newLeased(t, 3, 1, "")
	a, b := l.Nodes[0], l.Nodes[1]
	l.claim(a, "--wait", "60s")
	write(t, l.note(a, "stumbles"), "")
	for _, n := range []*cluster.Node{a, b} {
		l.says(n, "total", "units", "snapshot", "c1", n.Name)
		must(t, put(a, "c1/file", n.Name))
		l.fails(n, "hook stop", "units", "rollback", "c1", n.Name)
		must(t, os.Remove(l.note(a, "killed")))
		if l.noted(a, "runs").IsZero() || !l.lease(a).Here || !l.noted(b, "runs").IsZero() {
			t.Fatalf("after the rollback on %s, c1 does not run on a alone: %+v", n.Name, l.lease(a))
		}
		l.appears(b, "file", n.Name)
		if copies, err := filepath.Glob(n.Path(".clsync", "conflicts", "replaced", "*")); len(copies) > 0 || err != nil {
			t.Errorf("the copy is left on %s: %q, %v", n.Name, copies, err)
		}
	}

	// Once a cannot tell whether the unit runs, its lease alone decides.
	l.hook("running", `[ "$CLSYNC_NODE" = a ] && exit 5`)
	l.fails(b, "granted it to a", "units", "rollback", "c1", "b")
	l.says(a, "let go", "units", "yield", "c1", "--stopped")
	l.says(b, "total", "units", "rollback", "c1", "b")
	l.appears(b, "file", "a")
}

// A node returns with a split while the unit stands still for a rollback. It starts again unless it has lost.
func TestSplitDuringRollback_I9(t *testing.T) {
	t.Parallel()
	for _, winner := range []string{"a", "b"} {
		t.Run(winner+" wins", func(t *testing.T) {
			t.Parallel()
			l := newLeasedOf(t, cluster.Options{Nodes: 2}, []string{"a", "b"}, `on_split_brain = "prefer:`+winner+`"`)
			a, b := l.Nodes[0], l.Nodes[1]
			l.begin(a, b)
			l.says(a, "total", "units", "snapshot", "c1", "old")
			l.Partition([]int{0}, []int{1})
			l.WaitLost(wait, a, b)
			for _, n := range l.Nodes {
				before := n.TreeStatus().Counters["versions_made"]
				write(t, n.Path("c1", "file"), "of "+n.Name)
				l.Until(n.Name+" records its change", wait, func() string {
					if n.TreeStatus().Counters["versions_made"] == before {
						return "no version yet"
					}
					return ""
				})
			}
			write(t, l.note(a, "runs"), "")
			l.hook("stop", "touch "+l.note(a, "killed")+"; until grep -q 'unit held' "+filepath.Join(a.Dir, "log")+"; do sleep 0.02; done; rm -f "+l.note(a, "runs"))
			var rollback sync.WaitGroup
			var err error
			rollback.Go(func() { _, err = a.Clsync("units", "rollback", "c1", "old") })
			l.Until("the unit is being ended", wait, func() string {
				if l.noted(a, "killed").IsZero() {
					return "the hook stop has not run"
				}
				return ""
			})
			l.Heal()
			rollback.Wait()
			if runs := !l.noted(a, "runs").IsZero(); runs != (winner == "a") || runs != (err == nil) {
				t.Fatalf("it runs on a: %v; the rollback: %v", runs, err)
			}
			for _, n := range l.Nodes {
				l.appears(n, "file", map[string]string{"a": "1\n", "b": "of b"}[winner])
			}
		})
	}
}

// Without leases, only the peer's word says that a unit runs there. Its hook is slow, then asked for much at once, then broken.
// At last its tree cannot start.
func TestUnitThatMayRunElsewhereIsNotReplaced(t *testing.T) {
	t.Parallel()
	l := newLeasedOf(t, cluster.Options{Nodes: 2}, []string{"a", "b"}, "")
	a, b := l.Nodes[0], l.Nodes[1]
	l.begin(a, b)
	l.says(b, "total", "units", "snapshot", "c1", "old")
	id := regexp.MustCompile(`snapshot-old/\w+`).FindString(l.says(b, "old", "units", "snapshots", "c1"))
	write(t, a.Path("c1", "file"), "2\n")
	l.appears(b, "file", "2\n")

	l.hook("running", `[ "$CLSYNC_NODE" = a ] && sleep 2.5`)
	var commands sync.WaitGroup
	commands.Go(func() { l.fails(b, "Stop it on all servers first", "conflicts", "restore", id) })
	for range 23 { // more than a node takes at once without ending the session
		commands.Go(func() { l.fails(b, "does not run on b, but on a", "units", "handover", "c1", "b") })
	}
	commands.Wait()

	l.hook("running", `[ "$CLSYNC_NODE" = a ] && exit 5`)
	l.fails(b, "c1 may run on a", "conflicts", "restore", id)
	l.fails(b, "c1 may run on a", "units", "rollback", "c1", "old")

	a.Stop()
	index := filepath.Join(a.State(), "trees", "data", "index.db")
	must(t, errors.Join(os.Remove(index), os.Mkdir(index, 0o700)))
	a.Launch()
	l.Until("a is connected without its tree", wait, func() string {
		if out, err := b.Clsync("units", "handover", "c1", "b"); !strings.Contains(fmt.Sprint(err), "the tree has not started there") {
			return fmt.Sprint(out, err)
		}
		return ""
	})
	l.fails(b, "c1 may run on a", "conflicts", "restore", id)
	if got := read(t, b.Path("c1", "file")); got != "2\n" || strings.Contains(a.Log(), "protocol broken") {
		t.Errorf("b has %q; a says:\n%s", got, a.LogTail(20))
	}
}

// A peer that has lost the answer to its cede asks for a start. The cede, still under way, would release the new lease.
func TestNoStartDuringCede(t *testing.T) {
	t.Parallel()
	l := newLeasedOf(t, cluster.Options{Nodes: 3, Stopped: true}, []string{"a"}, "")
	a := l.Nodes[0]
	l.hook("stop", "rm "+l.note(a, "runs")+"; touch "+l.note(a, "killed")+"; exec sleep 60")
	a.Start()
	l.begin(a)
	write(t, l.note(a, "runs"), "")
	peer := newRogue(t, l.Cluster, a, "peer")
	peer.connect()
	peer.send(message.TypeAsk, message.Ask{Tree: "data", ID: 1, Verb: message.Cede, Unit: "c1", Timeout: time.Minute}.Encode())
	l.Until("the unit has ended", wait, func() string {
		if l.noted(a, "killed").IsZero() {
			return "the hook stop has not run"
		}
		return ""
	})
	peer.send(message.TypeAsk, message.Ask{Tree: "data", ID: 2, Verb: message.Start, Unit: "c1", Timeout: time.Minute}.Encode())
	r, err := message.DecodeReply(peer.await(message.TypeReply))
	if err != nil || r.ID != 2 || !strings.Contains(r.Text, "being replaced") || !l.noted(a, "runs").IsZero() {
		t.Errorf("the start: %+v, %v", r, err)
	}
}

// An idle unit under a lease is asked less and less often whether it runs. It still gets its last point.
func TestIdleUnitIsAskedRarely(t *testing.T) {
	t.Parallel()
	l := newLeased(t, 2, 0, `point_interval = "1h"`)
	a, b := l.Nodes[0], l.Nodes[1]
	l.hook("running", "touch "+l.state+"/$CLSYNC_NODE.asked; cat "+l.state+"/$CLSYNC_NODE.runs")
	l.claim(a, "--wait", "60s")
	write(t, a.Path("c1", "pid"), "1\n")
	l.appears(b, "pid", "1\n")
	l.Until("the hook rests", wait, func() string {
		if since := time.Since(l.noted(a, "asked")); since < 3500*time.Millisecond {
			return fmt.Sprint("asked ", since, " ago")
		}
		return ""
	})
	write(t, a.Path("c1", "pid"), "")
	must(t, os.Remove(l.note(a, "runs")))
	l.appears(b, "pid", "")
}
