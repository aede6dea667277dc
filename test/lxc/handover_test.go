package lxc

import (
	"os"
	"strings"
	"testing"

	"github.com/clsync/clsync/test/cluster"
)

// rounds is how often a container goes there and back.
func rounds() int {
	if os.Getenv("CLSYNC_SOAK") != "" {
		return 20
	}
	return 3
}

// handOver hands a container over and prints the phases.
func handOver(t testing.TB, from, to *cluster.Node, name string) {
	t.Helper()
	out, err := from.Clsync("units", "handover", name, to.Name)
	must(t, err)
	t.Logf("%s to %s: %s", name, to.Name, strings.Join(strings.Fields(out), " "))
}

// I2, I9: a container goes to another server and back while it writes; no line is lost,
// its database is whole each time, one server at a time holds and runs it, at every
// instant, and another container that runs on the other server is never touched.
func TestHandover(t *testing.T) {
	t.Parallel()
	c := leased(t, 2, 0, "")
	a, b := c.Nodes[0], c.Nodes[1]
	hooked := claiming(t, c)
	create(t, a, "c1", hooked)
	create(t, b, "c2", hooked)
	c.WaitIdentical(wait)
	start(t, a, "c1")
	start(t, b, "c2")
	other := pid(t, b, "c2")
	w := watching(t, c)
	var second string
	for range rounds() {
		for _, way := range [][2]*cluster.Node{{a, b}, {b, a}} {
			from, to := way[0], way[1]
			handOver(t, from, to, "c1")
			if s := state(t, from, "c1"); s != "STOPPED" {
				t.Fatalf("c1 on %s is %s", from.Name, s)
			}
			running(t, to, "c1")
			// What it wrote there is all that it ever wrote there: it has ended.
			before := lines(t, from, "c1")
			grows(t, to, "c1")
			whole(t, to, "c1", before)
			now := lines(t, b, "c2")
			whole(t, b, "c2", second)
			second = now
		}
	}
	w.over(t)
	if p := pid(t, b, "c2"); p != other {
		t.Errorf("c2 was restarted: process %s, now %s", other, p)
	}
	end(t, a, "c1")
	end(t, b, "c2")
	c.WaitIdentical(wait)
	if n := a.TreeStatus().Conflicts + b.TreeStatus().Conflicts; n > 0 {
		t.Errorf("%d conflicts", n)
	}
}

// A server that cannot start the container leaves it where it is: it goes on there.
func TestHandoverRefused(t *testing.T) {
	t.Parallel()
	c := servers(t, 2, map[string]string{"start": "#!/bin/sh\necho no such luck >&2\nexit 7\n"}, "")
	a, b := c.Nodes[0], c.Nodes[1]
	create(t, a, "c1")
	c.WaitIdentical(wait)
	start(t, a, "c1")
	out, err := a.Clsync("units", "handover", "c1", b.Name)
	if err == nil || !strings.Contains(err.Error(), "no such luck") || !strings.Contains(out, "thaw") {
		t.Errorf("printed %q, error %v", out, err)
	}
	running(t, a, "c1")
	grows(t, a, "c1")
	whole(t, a, "c1", "")
	run(t, a, "lxc-stop", "-P", at, "-n", "c1", "-k")
}

// A container that stands still for too long is let go again.
func TestFrozenTooLong(t *testing.T) {
	t.Parallel()
	c := servers(t, 2, nil, `freeze_max = "100ms"`)
	a, b := c.Nodes[0], c.Nodes[1]
	create(t, a, "c1")
	c.WaitIdentical(wait)
	start(t, a, "c1")
	must(t, c.Net.Unplug(1))
	_, err := a.Clsync("units", "handover", "c1", b.Name)
	if err == nil {
		t.Error("handed over to a server that is not reachable")
	}
	running(t, a, "c1")
	grows(t, a, "c1")
	run(t, a, "lxc-stop", "-P", at, "-n", "c1", "-k")
	c.Heal()
}

// A daemon that dies while the container stands frozen lets it go when it is back.
func TestKilledWhileFrozen(t *testing.T) {
	t.Parallel()
	c := servers(t, 2, map[string]string{"freeze": `#!/bin/sh
lxc-freeze -P "$CLSYNC_ROOT" -n "$CLSYNC_UNIT" && kill -9 $PPID
`}, `freeze_max = "1h"`)
	a, b := c.Nodes[0], c.Nodes[1]
	create(t, a, "c1")
	c.WaitIdentical(wait)
	start(t, a, "c1")
	_, err := a.Clsync("units", "handover", "c1", b.Name)
	if err == nil || !strings.Contains(err.Error(), "c1 may stand frozen here") {
		t.Errorf("a handover whose daemon was killed ended with: %v", err)
	}
	if s := state(t, a, "c1"); !a.Ended(wait) || s != "FROZEN" {
		t.Errorf("c1 on a is %s", s)
	}
	a.Start()
	within(t, "c1 goes on", func() bool { return state(t, a, "c1") == "RUNNING" })
	grows(t, a, "c1")
	if s := state(t, b, "c1"); s != "STOPPED" {
		t.Errorf("c1 on b is %s", s)
	}
	whole(t, a, "c1", "")
	run(t, a, "lxc-stop", "-P", at, "-n", "c1", "-k")
}

// Nothing is applied into a container that runs here; all of it once it does not.
func TestNothingIntoWhatRuns(t *testing.T) {
	t.Parallel()
	c := servers(t, 2, nil, "")
	a, b := c.Nodes[0], c.Nodes[1]
	create(t, a, "c1")
	c.WaitIdentical(wait)
	start(t, a, "c1")
	must(t, os.WriteFile(b.Path("c1", "rootfs", "etc", "motd"), []byte("from b\n"), 0o644))
	must(t, os.WriteFile(b.Path("beside"), []byte("from b\n"), 0o644))
	within(t, "what lies in no container lands", func() bool {
		_, err := os.Stat(a.Path("beside"))
		return err == nil
	})
	within(t, "a says that something waits", func() bool {
		out, err := a.Clsync("units", "show", "c1")
		must(t, err)
		return strings.Contains(out, "runs here") && !strings.Contains(out, "Pending    0 paths")
	})
	// It is not tried again and again either: the gate says when it goes on.
	tried := a.TreeStatus().Counters["applies"]
	grows(t, a, "c1")
	if now := a.TreeStatus().Counters["applies"]; now > tried+20 {
		t.Errorf("%d applies while the gate was shut", now-tried)
	}
	if _, err := os.Stat(a.Path("c1", "rootfs", "etc", "motd")); err == nil {
		t.Error("applied into a container that runs")
	}
	run(t, a, "lxc-stop", "-P", at, "-n", "c1", "-k")
	within(t, "it lands once the container has ended", func() bool {
		_, err := os.Stat(a.Path("c1", "rootfs", "etc", "motd"))
		return err == nil
	})
	c.WaitIdentical(wait)
}
