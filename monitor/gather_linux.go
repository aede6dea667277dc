package monitor

import (
	"time"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/signature/clock"
)

// Under a steady stream of events, reads are delayed a little: a read costs as much as a
// hundred events, and the kernel merges equal ones. The first reads after a pause, which
// cover a single change, are not delayed.
const (
	gatherAfter = 16 // reads
	gatherFor   = 3 * time.Millisecond
)

// A gathering paces the reads of one reader.
type gathering struct {
	busy int // reads without a pause
}

// read calls read, after a short sleep if events have been coming without a pause.
func (g *gathering) read(read func([]byte) (int, error), buf []byte) (int, error) {
	if g.busy > gatherAfter {
		time.Sleep(gatherFor)
	}
	asked := clock.Now()
	n, err := read(buf)
	g.busy++
	if time.Since(asked) > gatherFor {
		g.busy = 0
	}
	return n, err
}

// settleFor is how long the first hint waits for the rest of its change: the content of a new file, the
// other name of a rename, the new file where one was unlinked. Each would otherwise be a change of its own.
const settleFor = 100 * time.Microsecond

// settle does not use time.Sleep, which rounds up to a millisecond.
func settle() {
	pause := unix.NsecToTimespec(int64(settleFor))
	_ = unix.Nanosleep(&pause, nil) // a signal only makes it shorter
}
