package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/signature/index"
	"github.com/clsync/clsync/test/cluster"
)

// startSlowly starts a node and connects it with a peer. Its index opens only so long after that, like a large one.
func startSlowly(t *testing.T, c *cluster.Cluster, n, peer *cluster.Node, after time.Duration) {
	t.Helper()
	f, err := os.Open(filepath.Join(n.State(), "trees", "data", index.FileName))
	must(t, err)
	t.Cleanup(func() { f.Close() })
	_, err = unix.FcntlInt(f.Fd(), unix.F_SETLEASE, unix.F_RDLCK) // whoever opens it for writing waits
	must(t, err)
	n.Start()
	c.Until("it is connected", wait, func() string {
		for _, p := range peer.Status().Peers {
			if p.Name == n.Name && p.Connected {
				return ""
			}
		}
		return "not yet"
	})
	time.AfterFunc(after, func() { f.Close() })
}

// wouldGet waits until the voters would grant c1 to a node.
func (l *leased) wouldGet(n *cluster.Node) {
	l.t.Helper()
	l.Until(n.Name+" would get the lease", wait, func() string {
		if _, err := n.Clsync("units", "claim", "c1", "--dry-run"); err != nil {
			return err.Error()
		}
		return ""
	})
}

// A node that has just booted is connected long before a large tree runs there. It must not pass for one without the tree.
func TestStartingTreeIsAwaited_I2(t *testing.T) {
	t.Parallel()
	const opening = 3 * time.Second
	l := newLeased(t, 3, 1, `point_interval = "0s"`)
	a, b := l.Nodes[0], l.Nodes[1]
	end := func(n *cluster.Node, last string) {
		must(t, put(n, "c1/file", last))
		must(t, os.Remove(l.note(n, "runs")))
	}
	has := func(n *cluster.Node, want string) {
		t.Helper()
		if got, err := os.ReadFile(n.Path("c1", "file")); string(got) != want {
			t.Fatalf("%s has %q, not %q: %v", n.Name, got, want, err)
		}
	}
	l.claim(a, "--wait", "60s")

	b.Stop()
	end(a, "for a claim")
	l.says(a, "NOT ALL OF IT", "units", "yield", "c1")
	a.Stop()
	b.Start()
	l.wouldGet(b)
	startSlowly(t, l.Cluster, a, b, opening)
	l.claim(b, "--wait", "60s")
	has(b, "for a claim")

	a.Stop()
	startSlowly(t, l.Cluster, a, b, opening)
	l.says(b, "total", "units", "handover", "c1", "a")

	b.Stop()
	end(a, "for a yield")
	startSlowly(t, l.Cluster, b, a, opening)
	l.says(a, "all of it is on b", "units", "yield", "c1")
	has(b, "for a yield")

	l.claim(b, "--wait", "60s")
	b.Stop()
	startSlowly(t, l.Cluster, b, a, 2*opening) // other commands wait for 5 s
	l.says(b, "c1", "units", "yield", "c1", "--stopped")
}

// A service yields as its daemon comes back, before that has ended the old term. Another node holds the unit by now, so nobody
// will apply the last changes. The yield must not wait for that: until it ends, the service cannot start for a handover.
func TestYieldOfAUnitThatWasTakenOver(t *testing.T) {
	t.Parallel()
	const yieldTimeout = 30 * time.Second
	l := newLeased(t, 3, 1, `point_interval = "0s"`)
	a, b := l.Nodes[0], l.Nodes[1]
	l.claim(a, "--wait", "60s")
	a.Kill9()
	must(t, put(a, "c1/file", "last"))
	must(t, os.Remove(l.note(a, "runs")))
	l.says(b, "c1 is held here", "units", "claim", "c1", "--wait", "60s")

	// The first run of the hook on a lasts until after the yield. So a ends its old term only when the split is decided.
	gate := l.note(a, "gate")
	l.hook("running", fmt.Sprintf(`if [ $CLSYNC_NODE = a ] && mkdir %[1]s 2>/dev/null; then while [ -d %[1]s ] && [ ! -e %[1]s/open ]; do sleep 0.1; done; fi
cat %s/$CLSYNC_NODE.runs 2>/dev/null`, gate, l.state))
	a.Start()
	l.WaitConnected(wait)
	began := time.Now()
	_, err := a.Clsync("units", "yield", "c1", "--stopped")
	must(t, err)
	if took := time.Since(began); took >= yieldTimeout {
		t.Errorf("the yield has waited to the end, for %s", took)
	}
	write(t, gate+"/open", "")
	l.kept(a, "last")
}

// Any other refusal may pass, so a yield asks again.
func TestYieldOutlastsARefusal_I2(t *testing.T) {
	t.Parallel()
	l := newLeased(t, 3, 1, `point_interval = "0s"`)
	a, b := l.Nodes[0], l.Nodes[1]
	l.claim(a, "--wait", "60s")
	// The hook on b fails for its next ten runs. Nothing is applied there meanwhile.
	l.hook("running", fmt.Sprintf(`[ $CLSYNC_NODE = a ] || { echo >>%[1]s; [ $(wc -l <%[1]s) -gt 10 ] || exit 2; }; exit 1`, l.note(b, "asked")))
	must(t, put(a, "c1/file", "last"))
	l.says(a, "all of it is on b", "units", "yield", "c1")
	if got := read(t, b.Path("c1", "file")); got != "last" {
		t.Errorf("b has %q", got)
	}
}
