package e2e

import (
	"bytes"
	"crypto/rand"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/clsync/clsync/test/cluster"
)

// A container is stopped on a sound server. A standby that cannot take its last changes must not set it back.
func TestOutdatedStandbyIsRefused_I2(t *testing.T) {
	t.Parallel()
	l := newLeasedOf(t, cluster.Options{Nodes: 3, Observers: 1, DiskSize: 64 << 20}, []string{"a", "b", "c"}, "lease = true\nreserve = \"16MiB\"")
	a, b := l.Nodes[0], l.Nodes[1]
	l.begin(a, b)
	l.vote()
	write(t, b.Path("..", "filler"), strings.Repeat("f", 36<<20))
	outrun := func(text string) {
		l.claim(a, "--wait", "60s")
		b.Stop() // or the yield would wait for it
		must(t, put(a, "c1/large", strings.Repeat(text, 14<<20)))
		must(t, os.Remove(l.note(a, "runs")))
		l.says(a, "NOT ALL OF IT", "units", "yield", "c1")
		b.Start()
		l.WaitProblem(wait, b, "not enough space")
		l.wouldGet(b)
		l.refuses(b, "c1 is newer on a", "not enough space", "--outdated")
	}
	outrun("1")
	epoch := l.lease(a).Epoch
	l.refuses(b, "c1 is newer on a")
	if now := l.lease(a).Epoch; now != epoch {
		t.Errorf("a second try has taken the lease: epoch %d after %d", now, epoch)
	}
	outrun("2")
	l.says(b, "have not landed here", "units", "claim", "c1", "--outdated", "--wait", "60s")
}

// A full standby starts from its older state. What it had no room for must not land in that run once there is room.
func TestRunOnFullStandbyIsNotMixed_I9(t *testing.T) {
	t.Parallel()
	for name, interval := range map[string]string{"with points": "10s", "without": "0s"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			l := newLeasedOf(t, cluster.Options{Nodes: 3, Observers: 1, DiskSize: 64 << 20}, []string{"a", "b", "c"},
				fmt.Sprintf("lease = true\nreserve = \"16MiB\"\npoint_interval = %q", interval))
			a, b := l.Nodes[0], l.Nodes[1]
			l.begin(a, b)
			l.vote()
			must(t, put(a, "c1/table", "first"))
			l.WaitIdentical(wait)
			write(t, b.Path("..", "filler"), strings.Repeat("f", 36<<20))
			l.claim(a, "--wait", "60s")
			later := strings.Repeat("a", 14<<20)
			must(t, put(a, "c1/table", later))
			l.WaitProblem(wait, b, "not enough space")
			must(t, os.Remove(l.note(a, "runs")))
			_, err := a.Clsync("units", "yield", "c1")
			must(t, err)

			l.claim(b, "--outdated", "--wait", "60s")
			must(t, put(b, "c1/file", "refers to the first table\n"))
			must(t, os.Remove(b.Path("..", "filler")))
			must(t, os.Remove(l.note(b, "runs")))
			_, err = b.Clsync("units", "yield", "c1")
			must(t, err)
			l.WaitIdentical(2 * wait)
			if table := read(t, a.Path("c1", "table")); table != "first" {
				t.Fatalf("the run on b goes on with a table of %d bytes from a", len(table))
			}
			l.kept(a, later)
		})
	}
}

// The brake keeps the last changes from the standby. Its claim must end, and free the lease, however much else arrives.
func TestStuckClaimEndsBesideABusyNeighbour_I12(t *testing.T) {
	t.Parallel()
	l := newLeased(t, 3, 1, "brake_paths = 10\nbrake_percent = 50")
	a, b := l.Nodes[0], l.Nodes[1]
	must(t, os.Mkdir(a.Path("c1", "cache"), 0o755))
	for i := range 50 {
		must(t, put(a, fmt.Sprint("c1/cache/", i), "x"))
	}
	l.WaitIdentical(wait)
	l.claim(a, "--wait", "60s")
	b.Stop() // or the yield would wait for it
	must(t, os.RemoveAll(a.Path("c1", "cache")))
	must(t, os.Remove(l.note(a, "runs")))
	l.says(a, "NOT ALL OF IT", "units", "yield", "c1")
	b.Start()
	l.WaitProblem(wait, b, "clsync brake")
	l.wouldGet(b)
	claimed := l.beginClaim(b, "8s") // less than a stuck one takes
	l.Until("the claim has ended", wait, func() string {
		if must(t, put(a, "neighbour", rand.Text())); len(claimed) == 0 {
			return "not yet"
		}
		return ""
	})
	if err := <-claimed; err == nil || !strings.Contains(err.Error(), "c1 is newer on a: the brake") {
		t.Fatalf("the claim has ended with: %v", err)
	}
	l.wouldGet(a)

	// Once a is gone, b waits as long as for a holder before it takes the lease.
	sound := time.Now()
	l.refuses(b, "c1 is newer on a")
	a.Stop()
	claimed = l.beginClaim(b, "60s")
	if took := time.Since(sound); took < leaseTTL {
		t.Errorf("b has the lease after %v", took)
	}
	must(t, <-claimed)
}

// After an outage of the whole network, the standby reaches the observer before it reaches the former holder.
func TestClaimWaitsForTheRestOfTheNetwork_I2(t *testing.T) {
	t.Parallel()
	l := newLeasedOf(t, cluster.Options{Nodes: 3, Observers: 1, Config: "lease_ttl = \"10s\"\n"}, []string{"a", "b", "c"}, "lease = true")
	a, b := l.Nodes[0], l.Nodes[1]
	l.begin(a, b)
	l.vote()
	l.claim(a, "--wait", "60s")
	l.Partition([]int{0}, []int{1}, []int{2})
	must(t, put(a, "c1/file", "last"))
	l.WaitProblem(wait, b, "no majority")
	l.Until("c1 has ended", wait, func() string {
		if l.noted(a, "ended").IsZero() {
			return "not yet"
		}
		return ""
	})
	a.Stop() // a node that starts dials at once
	l.Heal()
	claimed := l.beginClaim(b, "60s")
	a.Start()
	must(t, <-claimed)
	if got, err := os.ReadFile(b.Path("c1", "file")); string(got) != "last" {
		t.Errorf("b starts from %q: %v", got, err)
	}
}

// beginClaim returns once the node has the lease. The claim may still wait for changes then.
func (l *leased) beginClaim(n *cluster.Node, retryFor string, flags ...string) <-chan error {
	l.t.Helper()
	claimed := make(chan error, 1)
	go func() {
		_, err := n.Clsync(append([]string{"units", "claim", "c1", "--wait", retryFor}, flags...)...)
		claimed <- err
	}()
	l.Until(n.Name+" has the lease", wait, func() string {
		if l.lease(n).Holder != n.Name {
			return "not yet"
		}
		return ""
	})
	return claimed
}

// The former holder's daemon is restarted while the next one still fetches its last changes.
func TestClaimOutlastsARestartOfItsSource_I2(t *testing.T) {
	t.Parallel()
	l := newLeased(t, 3, 1, "")
	a, b := l.Nodes[0], l.Nodes[1]
	l.claim(a, "--wait", "60s")
	b.Stop()
	last := make([]byte, 8<<20)
	rand.Read(last)
	must(t, put(a, "c1/file", string(last)))
	must(t, os.Remove(l.note(a, "runs")))
	l.says(a, "NOT ALL OF IT", "units", "yield", "c1")
	throttle(t, l.Cluster, "2mbit")
	b.Start()
	l.wouldGet(b)
	claimed := l.beginClaim(b, "60s")
	time.Sleep(leaseTTL) // b votes again and its claim asks a, neither of which status shows; the transfer would take 30 s
	a.Stop()
	time.Sleep(2 * time.Second) // the length of the restart, in which a claim that does not wait would end
	throttle(t, l.Cluster, "1gbit")
	a.Start()
	must(t, <-claimed)
	if got, err := os.ReadFile(b.Path("c1", "file")); !bytes.Equal(got, last) {
		t.Errorf("b starts from %d other bytes: %v", len(got), err)
	}
}

// Changes to a stopped unit land file by file. A claim that finds only some of them must say that the copy may mix moments.
func TestPartlyLandedCopyIsNamed(t *testing.T) {
	t.Parallel()
	l := newLeasedOf(t, cluster.Options{Nodes: 3, Observers: 1, DiskSize: 64 << 20}, []string{"a", "b", "c"}, "lease = true\nreserve = \"16MiB\"")
	a, b := l.Nodes[0], l.Nodes[1]
	l.begin(a, b)
	l.vote()
	write(t, b.Path("..", "filler"), strings.Repeat("f", 36<<20))
	must(t, put(a, "c1/large", strings.Repeat("l", 14<<20)))
	must(t, put(a, "c1/small", "small"))
	l.appears(b, "small", "small")
	l.WaitProblem(wait, b, "not enough space")
	a.Kill9()
	l.says(b, "may be NOT CONSISTENT", "units", "claim", "c1", "--outdated", "--wait", "60s")
	l.says(b, "may be NOT CONSISTENT", "units", "history", "c1")
}

// The winner of a split is gone, and no other server has its contents. The loser asks for them again and again. That is no
// progress, and must not keep its claim from ending.
func TestClaimEndsWhileContentsAreAskedFor_I12(t *testing.T) {
	t.Parallel()
	l := newLeasedOf(t, cluster.Options{Nodes: 3, DiskSize: 64 << 20}, []string{"a", "b", "c"}, "lease = true\nreserve = \"16MiB\"\ninline_max = 0")
	a, b, c := l.Nodes[0], l.Nodes[1], l.Nodes[2]
	l.begin(a, b, c)
	l.vote()
	for _, n := range []*cluster.Node{b, c} {
		write(t, n.Path("..", "filler"), strings.Repeat("f", 36<<20))
	}
	l.claim(b, "--wait", "60s")
	b.Kill9()
	must(t, os.Remove(l.note(b, "runs")))
	must(t, put(b, "c1/file", "lost"))
	l.claim(a, "--wait", "60s")
	must(t, put(a, "c1/large", strings.Repeat("l", 14<<20)))
	l.WaitProblem(wait, c, "not enough space")
	b.Start()
	l.logged(b, "the winner's variant is being made ready")
	a.Kill9()
	must(t, os.Remove(b.Path("..", "filler")))
	claimed := l.beginClaim(b, "60s", "--outdated")
	l.Until("the claim has ended", wait, func() string {
		if len(claimed) > 0 {
			return ""
		}
		c.Pause() // its answers take a while, as over a real link
		defer c.Cont()
		time.Sleep(300 * time.Millisecond)
		return "not yet"
	})
	must(t, <-claimed)
	l.logged(b, "a unit begins without the latest")
}
