package classic

import (
	"fmt"
	"math/rand/v2"
	"os"
	"testing"
	"time"

	"github.com/clsync/clsync/test/cluster"
)

// System calls of the program fail at random. No change may be forgotten by that.
func TestRandomChangesBesideErrors(t *testing.T) {
	if os.Getenv("CLSYNC_SOAK") == "" {
		t.Skip("takes minutes: make soak runs it, with CLSYNC_SOAK=1")
	}
	t.Parallel()
	options := []string{"-Mrsyncdirect", "-Mrsyncdirect -R /rules", "-Mrsyncdirect --exclude-mount-points", "-Mrsyncdirect --monitor=poll", "-Mrsyncdirect --monitor=fanotify",
		"-Mrsyncdirect --modification-signature=*", "-Mrsyncdirect -R /rules --rsync-inclimit=50 -- --exclude=.git %RSYNC-ARGS% /a/ /b/"}
	first := uint64(time.Now().Unix())
	for seed := first; seed < first+28; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			w, log := newWorld(t), t.TempDir()+"/log"
			disk := cluster.NewFlaky(t, w.root, log)
			w.prefix = disk.Wrap
			t.Cleanup(func() {
				if failed, _ := os.ReadFile(log); t.Failed() {
					t.Logf("%s", tail(string(failed)))
				}
			})
			c := changer{world: w, Rand: rand.New(rand.NewPCG(seed, 0)), plain: true} // a search for links leaves out what it cannot read
			m := startMirror(w, "--retries=0 --ignore-failures "+options[seed%uint64(len(options))])
			for range 5 {
				faults := cluster.RandomFaults(c.Rand)
				for faults.Writes {
					faults = cluster.RandomFaults(c.Rand)
				}
				faults.Own, faults.Sites = true, faults.Sites/10 // the program has fewer places than a node
				t.Log(time.Now().Format("15:04:05.000"), "[FAILS]", faults)
				disk.Fail(faults)
				for range 6 {
					c.change()
					time.Sleep(100 * time.Millisecond) // the calls that fail are made meanwhile
				}
				disk.Mend()
				m.awaitEqual()
			}
		})
	}
}
