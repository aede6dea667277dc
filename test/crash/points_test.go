package crash

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/clsync/clsync/signature/fail"
	"github.com/clsync/clsync/test/cluster"
)

// ways are the ways to end at a point, in the order in which they are gone through.
var ways = []string{"kill", "nologflush", "logflush"}

// long tells whether there is time for everything: make crash-all.
var long = os.Getenv("CLSYNC_CRASH_LONG") != ""

// TestPoints_I10 ends b at every point there is, one after the other: on one file
// system at those of odd numbers, on the other at the rest, and how it ends changes from point to
// point. If there is time, all are gone through on both in every way.
func TestPoints_I10(t *testing.T) {
	t.Parallel()
	for i, fs := range []cluster.FS{cluster.Ext4, cluster.XFS} {
		t.Run(string(fs), func(t *testing.T) {
			t.Parallel()
			w := newWorld(t, fs, cluster.Options{FailPoints: true, StateOnDisk: true})
			for id := fail.ID(1); id < fail.SwapReady; id++ { // for the rest: TestSwap, TestPatchFile, TestRename
				for j, how := range ways {
					if long || int(id)%2 == i && int(id)/2%len(ways) == j {
						w.crash(id, 1, how)
					}
				}
			}
		})
	}
}

// TestOne ends b ten times at the point and in the way that CLSYNC_CRASH names, as
// messages of the other tests do: exchanged:1:kill.
func TestOne_I10(t *testing.T) {
	f := strings.Split(os.Getenv("CLSYNC_CRASH"), ":")
	if len(f) != 3 {
		t.Skip("needs CLSYNC_CRASH=NAME:COUNT:ACTION: it is for looking closer at what another test found")
	}
	n, err := strconv.Atoi(f[1])
	if err != nil {
		t.Fatal(err)
	}
	w := newWorld(t, cluster.XFS, cluster.Options{FailPoints: true, StateOnDisk: true, Config: "log_level = \"debug\"\n"})
	for id := fail.ID(1); id < fail.Last; id++ {
		for range 10 {
			if id.String() == f[0] && !t.Failed() {
				w.crash(id, n, f[2])
			}
		}
	}
}

// TestPairs_I10 ends b at a random point, and while it recovers from that at another.
func TestPairs_I10(t *testing.T) {
	t.Parallel()
	pairs := 6
	if long {
		pairs = 100
	}
	for i, fs := range []cluster.FS{cluster.Ext4, cluster.XFS} {
		t.Run(string(fs), func(t *testing.T) {
			t.Parallel()
			w := newWorld(t, fs, cluster.Options{FailPoints: true, StateOnDisk: true})
			rnd := rand.New(rand.NewPCG(uint64(i), 1))
			for range pairs {
				w.pair(rnd)
			}
		})
	}
}

func (w *world) pair(rnd *rand.Rand) {
	w.t.Helper()
	draw := func() (fail.ID, int, string) {
		return fail.ID(1 + rnd.IntN(int(fail.SwapReady)-1)), 1 + rnd.IntN(3), ways[rnd.IntN(len(ways))]
	}
	w.b.Kill9()
	var all []string
	for range 2 {
		id, n, how := draw()
		all = append(all, w.arm(id, n, how))
		w.what = strings.Join(all, ", then ")
		w.b.Launch()
		w.changes()
		// Not every life comes to every point.
		if w.b.Ended(time.Second) && how != "kill" {
			w.b.Repower()
		} else if w.b.Running() {
			w.b.Kill9()
		}
		w.checkDisk()
		w.hands[1].err = nil
	}
	w.t.Log(w.what)
	w.converges()
}

// crash runs b until it comes to a point for the nth time, lets it die there in the
// given way, and sees that all is well afterwards.
func (w *world) crash(id fail.ID, n int, how string) {
	w.t.Helper()
	w.b.Kill9()
	w.leadTo(id)
	w.what = w.arm(id, n, how)
	w.b.Launch()
	for range 4 { // to some points only some orders of events lead
		if w.changes(); w.b.Ended(time.Second) {
			break
		}
	}
	w.t.Log(w.what)
	w.fallen(how)
	w.checkDisk()
	w.converges()
}

// arm has b's next life end at a point.
func (w *world) arm(id fail.ID, n int, how string) string {
	order := fmt.Sprintf("%v:%d:%s", id, n, how)
	w.b.Env = []string{"CLSYNC_FAIL=" + order, "CLSYNC_FAIL_DISK=" + w.b.Dir + "/fs"}
	return order
}

// leadTo makes what it takes to come to a point.
func (w *world) leadTo(id fail.ID) {
	w.t.Helper()
	switch id {
	case fail.IndexBegin, fail.IndexBegun: // only who has no index begins one
		w.unindexed = true
		if err := os.RemoveAll(filepath.Join(w.b.State(), "trees")); err != nil {
			w.t.Fatal(err)
		}
	case fail.Move, fail.Moved: // a rename of which both names are heard of at once
		before := w.a.TreeStatus().Counters["versions_made"]
		w.hands[0].rename(fmt.Sprintf("base/%d", w.renamed), fmt.Sprintf("base/%d-%v", w.renamed, id))
		w.renamed++
		w.c.Until("seen the rename", 10*time.Second, func() string {
			if made := w.a.TreeStatus().Counters["versions_made"] - before; made < 2 {
				return fmt.Sprintf("%d versions", made)
			}
			return ""
		})
	case fail.SweepEntry: // only a crash leaves anything to be told apart
		w.arm(fail.Exchanged, 1, "kill")
		w.b.Launch()
		w.changes()
		w.fallen("kill")
	}
}

// fallen waits for the end of b and brings its disk back.
func (w *world) fallen(how string) {
	w.t.Helper()
	if !w.b.Ended(convergeIn) {
		w.t.Errorf("%s: never came there", w.what)
		w.b.Kill9()
		return
	}
	if how != "kill" {
		w.b.Repower()
	}
}
