package crash

import (
	"os"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/test/cluster"
)

// TestOverwriteOutlivesItsTimes_I1_I10 writes pages as a database does, and cuts the power before their new times are on
// the disk. The file that b had been writing is replicated. In one that it had only received, that may be rot: it is reported.
func TestOverwriteOutlivesItsTimes_I1_I10(t *testing.T) {
	t.Parallel()
	for _, fs := range []cluster.FS{cluster.Ext4, cluster.XFS} {
		t.Run(string(fs), func(t *testing.T) {
			t.Parallel()
			w := newWorld(t, fs, cluster.Options{Shipped: true})
			const own, received = "database", "base/0"
			// The stats do change if a timer commits the journal in between.
			for try := 1; !w.overwriteAndCut(own, received); try++ {
				if try == 10 {
					t.Fatal("the stats change each time")
				}
				w = newWorld(t, fs, cluster.Options{Shipped: true})
			}
			w.b.Start()
			w.c.Until("the page is on a, and the other file is reported", convergeIn, func() string {
				status, _ := w.b.Clsync("status", "--json") // its exit status tells health
				written := look(w.b.Path(own))
				if look(w.a.Path(own)) != written || look(w.a.Path(own+".link")) != written || !strings.Contains(status, "the first "+received) {
					return status
				}
				return ""
			})
			if look(w.a.Path(received)) != w.hands[0].lives[received].now() {
				t.Errorf("%s has changed on a", received)
			}
		})
	}
}

// overwriteAndCut reports whether the files on b still have their old stats afterwards.
func (w *world) overwriteAndCut(own, received string) bool {
	w.t.Helper()
	w.hands[1].replace(own, 64<<10)
	w.hands[1].link(own, own+".link")
	w.c.WaitIdentical(convergeIn)
	// A stat is trusted only if it was taken a tick after the change. The scan of the next start takes those.
	// A slower machine only adds to the wait.
	time.Sleep(2 * signature.Tick)
	w.b.Stop()
	w.b.Start()
	w.c.WaitConnected(connectIn)
	w.c.WaitIdentical(convergeIn)
	w.hands[0].write("since", 10) // b commits those stats with it
	w.c.WaitIdentical(convergeIn)
	w.b.Pause()
	stats := func() (all [2]int64) {
		for i, p := range []string{own, received} {
			var st unix.Stat_t
			w.must(unix.Lstat(w.b.Path(p), &st))
			all[i] = st.Ctim.Nano()
		}
		return all
	}
	before := stats()
	for _, p := range []string{own, received} {
		f, err := os.OpenFile(w.b.Path(p), os.O_WRONLY, 0)
		w.must(err)
		_, err = f.WriteAt(w.hands[1].content(100), 0)
		w.must(err)
		w.must(unix.Fdatasync(int(f.Fd())))
		w.must(f.Close())
	}
	w.must(w.b.PowerCut(cluster.NoLogFlush))
	w.b.Repower()
	return stats() == before
}

func (w *world) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}
