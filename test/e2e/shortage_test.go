package e2e

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/test/cluster"
	"github.com/clsync/clsync/test/load"
)

// Both daemons run out of descriptors again and again, at any step. No error may pass for a change.
func TestDescriptorsRunOut_I1_I3_I12(t *testing.T) {
	if os.Getenv("CLSYNC_SOAK") == "" {
		t.Skip("needs CLSYNC_SOAK=1: it takes over a minute")
	}
	t.Parallel()
	c := connected(t, cluster.Options{})
	var h load.History
	author := writers(c, &h, 300)[:1]
	ctx, stop := context.WithCancel(t.Context())
	var starving sync.WaitGroup
	for _, n := range c.Nodes {
		starving.Go(func() { starve(ctx, t, n.PID()) })
	}
	err := author[0].Run(t.Context(), time.Minute)
	stop()
	starving.Wait()
	must(t, err)
	c.WaitIdentical(wait)
	for _, n := range c.Nodes {
		asLeft(t, n.Tree(), author)
	}
	if b := c.Counters()[c.Nodes[1].Name]; b["versions_made"] > 0 {
		t.Errorf("the node where nobody wrote has made %d versions", b["versions_made"])
	}
}

// starve keeps a process's limit of descriptors close to what it has open, until ctx ends.
func starve(ctx context.Context, t *testing.T, pid int) {
	var was unix.Rlimit
	err := unix.Prlimit(pid, unix.RLIMIT_NOFILE, nil, &was)
	defer unix.Prlimit(pid, unix.RLIMIT_NOFILE, &was, nil)
	for ; err == nil && ctx.Err() == nil; time.Sleep(rand.N(100 * time.Millisecond)) {
		var open []os.DirEntry
		if open, err = os.ReadDir(fmt.Sprintf("/proc/%d/fd", pid)); err == nil {
			err = unix.Prlimit(pid, unix.RLIMIT_NOFILE, &unix.Rlimit{Cur: uint64(len(open) + rand.N(20)), Max: was.Max}, nil)
		}
	}
	if err != nil {
		t.Error(err)
	}
}
