package e2e

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/clsync/clsync/test/cluster"
)

// A server that boots claims all its units at once, and a restarted daemon does so again. No lease may run out for that.
func TestManyLeasesAtOnce(t *testing.T) {
	if os.Getenv("CLSYNC_SOAK") == "" {
		t.Skip("takes over a minute and both cores: make soak runs it, with CLSYNC_SOAK=1")
	}
	const units, ttl = 800, 15 * time.Second
	l := newLeasedOf(t, cluster.Options{Nodes: 3, Config: fmt.Sprintf("lease_ttl = %q\n", ttl)}, []string{"a", "b", "c"}, "lease = true\npoint_interval = \"0s\"")
	a := l.Nodes[0]
	for i := range units {
		must(t, os.Mkdir(a.Path(fmt.Sprint("u", i)), 0o755))
	}
	l.begin(l.Nodes...)
	l.vote()
	var claims errgroup.Group
	claims.SetLimit(64)
	for i := range units {
		claims.Go(func() error {
			_, err := a.Clsync("units", "claim", fmt.Sprint("u", i), "--wait", "30s")
			return err
		})
	}
	must(t, claims.Wait())
	must(t, os.WriteFile(l.note(a, "runs"), nil, 0o600))
	allHeld := func(when string) {
		t.Helper()
		time.Sleep(ttl) // a lease that is not renewed has run out by then
		out, err := a.Clsync("units", "list", "--json")
		must(t, err)
		if held := strings.Count(strings.ReplaceAll(out, " ", ""), `"here":true`); held != units || strings.Contains(a.Log(), "is being stopped") {
			t.Fatalf("%s: %d of %d are held\n%s", when, held, units, a.LogTail(5))
		}
	}
	allHeld("after the claims")
	a.Stop()
	a.Start()
	allHeld("after a restart")
}

// A command about one unit runs no hook of the others. A server's start gives one for each container.
func TestCommandAsksOnlyItsUnit_I12(t *testing.T) {
	t.Parallel()
	l := newLeasedOf(t, cluster.Options{}, []string{}, withoutPoints)
	a := l.Nodes[0]
	must(t, os.Mkdir(a.Path("c2"), 0o755))
	l.begin(l.Nodes...)
	l.WaitIdentical(wait)
	l.hook("running", "touch "+l.state+"/$CLSYNC_NODE.$CLSYNC_UNIT; false")
	if l.says(a, "stands still", "units", "show", "c1"); !l.noted(a, "c2").IsZero() {
		t.Error("c2 was asked whether it runs")
	}
	if l.says(a, "c2", "units", "list"); l.noted(a, "c2").IsZero() {
		t.Error("the list has not asked c2")
	}
}
