package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/clsync/clsync/signature/index"
	"github.com/clsync/clsync/test/cluster"
)

// The holder loses its index while the unit runs. Nothing that it has deleted may come back, and the split that
// follows from that is no news of a defeat when it happens again. But a new, empty disk must not replace the peer's copy.
func TestHolderLosesItsIndex_I9(t *testing.T) {
	t.Parallel()
	l := newDatabase(t, cluster.Options{Nodes: 3, Observers: 1, Config: fmt.Sprintf("lease_ttl = %q\n", operatorTTL)}, withLease)
	a, b := l.Nodes[0], l.Nodes[1]
	loseIndex := func() {
		a.Stop()
		must(t, os.Remove(filepath.Join(a.State(), "trees", "data", index.FileName)))
	}
	l.claim(a, "--wait", "60s")
	for _, name := range []string{"first", "second"} {
		write(t, a.Path("c1", name), name)
		l.appears(b, name, name)
		loseIndex()
		must(t, os.Remove(a.Path("c1", name)))
		write(t, a.Path("c1", "file"), name)
		a.Start()
		l.appears(b, "file", name)
		l.passes(b, l.passes(a, 0))
		if l.absent(name, a, b); l.noted(a, "runs").IsZero() || !l.lease(a).Here {
			t.Fatalf("c1 has not gone on on a: %+v", l.lease(a))
		}
	}

	all := l.halt(a)
	l.passes(b, all-1)
	loseIndex()
	must(t, os.RemoveAll(a.Path("c1")))
	a.Start()
	l.passes(a, all-1)
}

// A daemon dies while a point has frozen the unit, and its index is lost. The new index does not name the unit at first.
func TestUnitIsThawedWithoutIndex(t *testing.T) {
	t.Parallel()
	l := newLeased(t, 3, 1, "")
	a, b := l.Nodes[0], l.Nodes[1]
	l.claim(a, "--wait", "60s")
	l.hook("running", "cat "+l.state+"/$CLSYNC_NODE.runs 2>/dev/null && { [ -e "+l.note(a, "thawed")+" ] || echo frozen; }")
	write(t, l.note(a, "thawed"), "")
	l.hook("freeze", "rm "+l.note(a, "thawed")+"; [ ! -e "+l.note(a, "dies")+" ] || kill -9 $PPID")
	write(t, l.note(a, "dies"), "")
	write(t, a.Path("c1", "file"), "2\n")
	if !a.Ended(wait) {
		t.Fatal("a has not died")
	}
	must(t, os.Remove(l.note(a, "dies")))
	must(t, os.Remove(filepath.Join(a.State(), "trees", "data", index.FileName)))
	b.Stop() // it would tell of c1
	a.Start()
	l.says(a, "c1", "units", "show", "c1")
	b.Start()
	l.Until("c1 is thawed", wait, func() string {
		if l.noted(a, "thawed").IsZero() {
			return "not yet"
		}
		return ""
	})
	l.appears(b, "file", "2\n")
}

// The holder's disk is replaced and refilled before anybody claims the unit. All must go on from the last point, and
// not from the changes that had arrived since.
func TestRefilledHolderGetsTheLastPoint_I9(t *testing.T) {
	t.Parallel()
	o := newOperatorOf(t, 4, cluster.Options{Nodes: 3}, "") // with a point every 30 s
	a, b, c := o.Nodes[0], o.Nodes[1], o.Nodes[2]
	o.work()
	o.checkpoint()
	o.down(c)
	must(t, put(a, "c1/point", "only b has this point"))
	o.says(a, "", "units", "snapshot", "c1", "s0")
	o.appears(b, "point", "only b has this point")
	o.states = append(o.states, o.scan(a))
	must(t, put(a, "c1/later", "after the point"))
	o.Until("staged", wait, func() string { return lacksStaged(t, b, "after the point") })
	a.Kill9()
	o.end(a)

	o.replaceDisk(a)
	c.Start()
	o.up(a)
	o.WaitIdentical(wait)
	o.start(a)
	o.kept(b, "after the point")
}

// The refill waits for all nodes, observers too. Status says how to go on without one.
func TestRefillSaysWhatItWaitsFor(t *testing.T) {
	t.Parallel()
	o := newOperatorOf(t, 4, cluster.Options{Nodes: 3, Observers: 1}, "")
	a, b, c := o.Nodes[0], o.Nodes[1], o.Nodes[2]
	o.states = append(o.states, o.transact(a))
	o.checkpoint()
	c.Stop()
	a.Kill9()
	o.end(a)
	o.replaceDisk(a)
	a.Start()
	o.Until("status names the unit", wait, func() string {
		if out, _ := a.Clsync("status"); !strings.Contains(strings.Join(strings.Fields(out), " "), "does not refill unit c1") { // it fails, as a problem does
			return out
		}
		return ""
	})
	o.start(b)
	o.checkpoint()
}

// replaceDisk leaves an empty tree on a node, and removes its index as the manual says.
func (o *operator) replaceDisk(n *cluster.Node) {
	o.log(n, "disk replaced")
	empty(o.t, n.Tree())
	must(o.t, os.Remove(filepath.Join(n.State(), "trees", "data", index.FileName)))
	o.snapshots = slices.DeleteFunc(o.snapshots, func(s takenSnapshot) bool { return s.on == n })
}

// A server loses its power and its index. Its disk has the latest state, into which the peer's must not be mixed.
func TestRebootWithoutIndex_I2_I9(t *testing.T) {
	t.Parallel()
	o := newOperatorOf(t, 4, cluster.Options{Nodes: 2}, "")
	for _, name := range []string{"c1/first", "c1/after a split"} {
		must(t, put(o.holder, name, name))
		o.rebootWithoutIndex(name)
	}
}

// The server still knows its disk if it is restarted while it waits for the peer.
func TestRestartDuringAJoin_I9(t *testing.T) {
	t.Parallel()
	o := newOperatorOf(t, 0, cluster.Options{Nodes: 2}, "")
	must(t, put(o.holder, "c1/last", "to be deleted"))
	peer := o.standby()
	n := o.loseIndex("c1/last")
	o.down(peer)
	time.Sleep(32 * time.Second) // longer than markSlack and a point; no stepped clock changes the mtime of the watermark
	n.Start()
	n.Stop()
	n.Start()
	o.up(peer)
	o.start(peer)
}

// rebootWithoutIndex removes the given paths while the daemon is down.
func (o *operator) rebootWithoutIndex(remove ...string) {
	o.up(o.loseIndex(remove...))
	o.start(pick(o.rnd, o.servers))
}

// loseIndex lets the holder crash, and returns it.
func (o *operator) loseIndex(remove ...string) *cluster.Node {
	o.states = append(o.states, o.transact(o.holder))
	o.noticeStart() // random work may change nothing
	o.checkpoint()
	o.work()
	n := o.crash()
	for _, name := range remove {
		must(o.t, os.RemoveAll(n.Path(name)))
	}
	o.states = append(o.states, o.scan(n))
	o.log(n, "index removed")
	must(o.t, os.Remove(filepath.Join(n.State(), "trees", "data", index.FileName)))
	return n
}

// A holder with a new index sends nothing while a third server is away. Nobody may be told that a peer has its last changes.
func TestNoHandoverDuringAJoin_I2(t *testing.T) {
	t.Parallel()
	l := newLeased(t, 3, 0, "")
	a, b, c := l.Nodes[0], l.Nodes[1], l.Nodes[2]
	l.claim(a, "--wait", "60s")
	c.Stop()
	a.Stop()
	must(t, os.Remove(filepath.Join(a.State(), "trees", "data", index.FileName)))
	must(t, put(a, "c1/file", "last"))
	a.Start()
	l.awaitMajority(a)
	l.fails(a, "until it has heard all other nodes", "units", "handover", "c1", "b")
	must(t, os.Remove(l.note(a, "runs")))
	l.says(a, "NOT ALL OF IT", "units", "yield", "c1")
	c.Start()
	l.appears(b, "file", "last")
}
