package e2e

import (
	"crypto/sha256"
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/clsync/clsync/node/control"
	"github.com/clsync/clsync/test/cluster"
)

// A unit runs before any of it is recorded. An empty copy must not pass for its first point.
func TestNewUnitIsStartedAtOnce_I9(t *testing.T) {
	t.Parallel()
	l := newLeasedOf(t, cluster.Options{Nodes: 2}, []string{"a", "b"}, "")
	a, b := l.Nodes[0], l.Nodes[1]
	l.WaitIdentical(wait)
	l.hook("freeze", "exit 1")
	write(t, l.note(a, "runs"), "")
	l.begin(a, b)
	l.WaitProblem(wait, b, "copy of unit c1 that is not consistent")
	l.hook("freeze", "true")
	l.Until("b has a point", wait, func() string {
		if u := l.unit(b); u.Behind.Points != control.PointsFollowed {
			return fmt.Sprintf("%+v", u.Behind)
		}
		return ""
	})
}

// A unit writes two files as it ends, and one takes over a minute to read. They land together.
func TestLastPointWaitsForALargeFile_I9(t *testing.T) {
	if os.Getenv("CLSYNC_SOAK") == "" {
		t.Skip("takes three minutes: make soak runs it, with CLSYNC_SOAK=1")
	}
	size := 90 * hashedPerSecond() // the test runs alone, so that this holds
	l := newLeasedOf(t, cluster.Options{Nodes: 2, FS: cluster.XFS}, []string{"a", "b"}, `point_interval = "1h"`)
	a, b := l.Nodes[0], l.Nodes[1]
	l.begin(a, b)
	l.WaitAtRest(wait)
	write(t, l.note(a, "runs"), "")
	write(t, a.Path("c1", "file"), "runs\n")
	l.appears(b, "file", "runs\n")

	write(t, a.Path("c1", "image"), "")
	must(t, os.Truncate(a.Path("c1", "image"), size))
	write(t, a.Path("c1", "ended"), "")
	must(t, os.Remove(l.note(a, "runs")))
	has := func(name string, size int64) func() string {
		return func() string {
			if st, err := os.Stat(b.Path("c1", name)); err != nil || st.Size() != size {
				return fmt.Sprint("b lacks ", name)
			}
			return ""
		}
	}
	l.Cluster.Until("the last point lands", 15*time.Minute, has("ended", 0))
	l.Cluster.Until("it is whole", wait, has("image", size))
}

func hashedPerSecond() (size int64) {
	block := make([]byte, 1<<20)
	for began := time.Now(); time.Since(began) < time.Second; size += int64(len(block)) {
		sha256.Sum256(block)
	}
	return size
}
