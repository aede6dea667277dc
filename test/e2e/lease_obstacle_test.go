package e2e

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/test/cluster"
)

// A standby cannot take a change until an operator acts. The command must say why, rather than wait or keep the unit
// frozen. Once the cause is mended it must succeed, and not repeat what the standby found before.
func TestCommandsNameTheStandbysObstacle_I12(t *testing.T) {
	t.Parallel()
	obstacles := []struct {
		says  string
		known bool // before the standby tries to apply, so that no handover need freeze the unit
		cause func(t *testing.T, holder, standby *cluster.Node) (mend func())
	}{
		{"not enough space", true, func(t *testing.T, a, b *cluster.Node) func() {
			write(t, b.Path("..", "filler"), strings.Repeat("f", 100<<20))
			must(t, put(a, "c1/table", strings.Repeat("a", 14<<20)))
			return func() { must(t, os.Remove(b.Path("..", "filler"))) }
		}},
		{"not permitted", false, func(t *testing.T, a, b *cluster.Node) func() {
			command(t, "chattr", "+i", b.Path("c1", "d"))
			must(t, put(a, "c1/d/new", "new"))
			return func() { command(t, "chattr", "-i", b.Path("c1", "d")) }
		}},
		{"a mount stands here", false, func(t *testing.T, a, b *cluster.Node) func() {
			mountOn(t, b.Path("c1", "d"))
			must(t, put(a, "c1/d/new", "new"))
			return func() { must(t, unix.Unmount(b.Path("c1", "d"), unix.MNT_DETACH)) }
		}},
		{"clsync brake list", true, func(t *testing.T, a, b *cluster.Node) func() {
			must(t, os.RemoveAll(a.Path("c1", "d")))
			return func() {
				_, err := b.Clsync("brake", "release", "data")
				must(t, err)
			}
		}},
	}
	for _, c := range []struct {
		points  string
		command []string
	}{
		{`point_interval = "10s"`, []string{"units", "handover", "c1", "b"}},
		{withoutPoints, []string{"units", "checkpoint", "c1"}},
	} {
		for _, o := range obstacles {
			t.Run(c.command[1]+"/"+o.says, func(t *testing.T) {
				t.Parallel()
				l := newLeasedOf(t, cluster.Options{Nodes: 3, Observers: 1, DiskSize: 128 << 20}, []string{"a", "b", "c"},
					withLease+"reserve = \"16MiB\"\nbrake_paths = 10\n"+c.points)
				a, b := l.Nodes[0], l.Nodes[1]
				l.begin(a, b)
				l.vote()
				must(t, os.Mkdir(a.Path("c1", "d"), 0o755))
				for i := range 40 {
					must(t, put(a, fmt.Sprint("c1/d/", i), fmt.Sprint(i)))
				}
				l.claim(a, "--wait", "60s")
				l.says(a, "total", "units", "checkpoint", "c1")

				l.hook("freeze", `[ -z "$CLSYNC_PEER" ] || touch `+l.note(a, "handing"))
				mend := o.cause(t, a, b)
				l.fails(a, o.says, c.command...)
				l.fails(a, o.says, c.command...)
				if o.known && !l.noted(a, "handing").IsZero() {
					t.Error("the unit was frozen for a handover that had to fail")
				}
				mend()
				l.says(a, "total", c.command...)
				l.WaitIdentical(wait)
			})
		}
	}
}

// Room is made just before a claim that may do without the last changes. They must land, although their next try was not due yet.
func TestClaimFindsRoomThatWasJustMade_I12(t *testing.T) {
	t.Parallel()
	l := newLeasedOf(t, cluster.Options{Nodes: 3, Observers: 1, DiskSize: 64 << 20}, []string{"a", "b", "c"}, withLease+`reserve = "16MiB"`)
	a, b := l.Nodes[0], l.Nodes[1]
	l.begin(a, b)
	l.vote()
	l.claim(a, "--wait", "60s")
	write(t, b.Path("..", "filler"), strings.Repeat("f", 36<<20))
	table := strings.Repeat("a", 14<<20)
	must(t, put(a, "c1/table", table))
	must(t, os.Remove(l.note(a, "runs")))
	l.says(a, "NOT ALL OF IT", "units", "yield", "c1")
	must(t, os.Remove(b.Path("..", "filler")))
	l.claim(b, "--outdated")
	if read(t, b.Path("c1", "table")) != table {
		t.Error("b runs with another table")
	}
}

// The standby has room for one new version at a time. That is no obstacle, although each waits long for the one before.
func TestCheckpointOutlastsScarceRoom_I12(t *testing.T) {
	t.Parallel()
	const size = 14 << 20
	l := newLeasedOf(t, cluster.Options{Nodes: 3, Observers: 1, DiskSize: 128 << 20}, []string{"a", "b", "c"}, withLease+"reserve = \"16MiB\"\n"+withoutPoints)
	a, b := l.Nodes[0], l.Nodes[1]
	l.begin(a, b)
	l.vote()
	l.claim(a, "--wait", "60s")
	noise := string(noiseOf(4 * size))
	save := func(round int) {
		for i, name := range []string{"c1/one", "c1/two"} {
			must(t, put(a, name, noise[(2*round+i)*size:][:size]))
		}
	}
	save(0)
	l.WaitIdentical(wait)
	write(t, b.Path("..", "filler"), strings.Repeat("f", 62<<20))
	throttle(t, l.Cluster, "20mbit")
	save(1)
	l.WaitProblem(wait, b, "not enough space")
	l.says(a, "total", "units", "checkpoint", "c1")
	l.WaitIdentical(wait)
}
