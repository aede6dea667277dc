package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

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
