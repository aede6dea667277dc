package e2e

import (
	"os"
	"strings"
	"testing"

	"github.com/clsync/clsync/test/cluster"
)

// freezeByHand makes the hook running say that c1 is frozen, and forgets earlier thaws.
func (l *leased) freezeByHand(n *cluster.Node) {
	l.t.Helper()
	write(l.t, l.note(n, "says"), "frozen\n")
	must(l.t, os.Rename(l.note(n, "says"), l.note(n, "runs")))
	must(l.t, os.RemoveAll(l.note(n, "thawed")))
}

// A person freezes a unit while a point waits for the peer to fetch a big file. That point must not thaw it.
func TestFrozenByHandDuringAPoint(t *testing.T) {
	t.Parallel()
	l := newLeasedOf(t, cluster.Options{}, []string{}, "big_size = \"2MiB\"\nbig_delay = \"1h\"")
	a, b := l.Nodes[0], l.Nodes[1]
	l.begin(a, b)
	throttle(t, l.Cluster, "500kbit")
	write(t, l.note(a, "runs"), "")
	before := bytesReceived(t, b)
	must(t, put(a, "c1/dump", string(noiseOf(8<<20)))) // only a point has it read before big_delay
	awaitBytes(t, l.Cluster, before+128<<10)
	l.freezeByHand(a)
	throttle(t, l.Cluster, "10gbit")
	l.Until("the point is given up", wait, func() string {
		if why := l.unit(a).Behind.Reason; !strings.Contains(why, "somebody else has frozen it") {
			return "reason: " + why
		}
		return ""
	})
	if !l.noted(a, "thawed").IsZero() {
		t.Error("a point has thawed what a person had frozen")
	}
}

// A node that returns with a losing variant needs a point. A handover to it must not thaw a frozen unit for that.
func TestFrozenByHandIsHandedToReturning(t *testing.T) {
	t.Parallel()
	l := newLeased(t, 3, 1, "")
	a, b := l.Nodes[0], l.Nodes[1]
	l.claim(b, "--wait", "60s")
	b.Stop()
	write(t, b.Path("c1", "late"), "written last\n")
	must(t, os.Remove(l.note(b, "runs")))
	l.says(a, "c1 is held here", "units", "claim", "c1", "--wait", "60s")
	l.freezeByHand(a)
	write(t, a.Path("c1", "file"), "2\n")
	b.Start()
	l.awaitSplit(b)
	if l.says(a, "total", "units", "handover", "c1", "b"); !l.noted(a, "thawed").IsZero() {
		t.Error("the handover has thawed what a person had frozen")
	}
	l.appears(b, "file", "2\n")
}
