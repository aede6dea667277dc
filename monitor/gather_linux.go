package monitor

import (
	"time"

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
