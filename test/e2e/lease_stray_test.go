package e2e

import (
	"os"
	"testing"
	"time"

	"github.com/clsync/clsync/test/cluster"
)

// answerLasts is when a node has stopped asking who holds a unit, and relies on no answer.
const answerLasts = 2500 * time.Millisecond

// What is changed in a unit on another node than the holder is sent once nobody holds it, and so are later changes.
func TestStrayChangesFollowTheLease_I1(t *testing.T) {
	t.Parallel()
	l := newLeased(t, 3, 1, "")
	a, b := l.Nodes[0], l.Nodes[1]
	yield := func(n *cluster.Node) {
		t.Helper()
		must(t, os.Remove(l.note(n, "runs")))
		_, err := n.Clsync("units", "yield", "c1")
		must(t, err)
	}
	// stray returns when b has learned that a holds the unit, which its restoring the file shows.
	stray := func(name string) {
		t.Helper()
		time.Sleep(answerLasts)
		write(t, b.Path("c1", name), name)
		write(t, b.Path("c1", "file"), name)
		l.appears(b, "file", "1\n")
	}

	l.claim(a)
	stray("before a restart")
	b.Stop()
	b.Start()
	yield(a)
	l.appears(a, "before a restart", "before a restart")

	// b claims before it has asked the voters again, so the last that they told it is that a holds the unit.
	l.claim(a)
	stray("before a claim")
	yield(a)
	l.claim(b)
	time.Sleep(answerLasts)
	yield(b)
	write(t, b.Path("c1", "file"), "while nobody holds it")
	l.appears(a, "file", "while nobody holds it")
	l.appears(a, "before a claim", "before a claim")
}

// A file that was made on the standby does not keep it from following the holder.
func TestStrayFileGoesWithItsFolder_I2_I9(t *testing.T) {
	t.Parallel()
	l := newLeased(t, 3, 1, "")
	a, b := l.Nodes[0], l.Nodes[1]
	inTree(t, a, `mkdir -p c1/d/e`)
	l.WaitIdentical(wait)
	l.claim(a)
	time.Sleep(answerLasts) // or b might still take the unit for free, and send the file
	write(t, b.Path("c1/d/e/stray"), "stray")
	reportsLocal(l.Cluster, b, 1)
	inTree(t, a, `rm -r c1/d; echo file >c1/d`)
	_, err := a.Clsync("units", "checkpoint", "c1")
	must(t, err)
	l.appears(b, "d", "file\n")
	l.kept(b, "stray")
}

// A voter that restarts assumes that its last grant still runs. That is no reason for an edit of a free unit to lose.
func TestEditOfAFreeUnitOutlastsRestarts_I1(t *testing.T) {
	t.Parallel()
	l := newLeased(t, 2, 0, "")
	a, b := l.Nodes[0], l.Nodes[1]
	l.claim(a)
	must(t, os.Remove(l.note(a, "runs")))
	_, err := a.Clsync("units", "yield", "c1")
	must(t, err)

	a.Stop()
	b.Stop()
	write(t, b.Path("c1", "file"), "edited")
	a.Start()
	b.Start()
	l.appears(a, "file", "edited")
}
