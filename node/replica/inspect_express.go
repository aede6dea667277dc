package replica

import (
	"time"

	"github.com/clsync/clsync/signature"
)

// MaxExpressScans is how many run at a time.
const MaxExpressScans = 8

// expressQueues has a queue for each awaited folder with scans left. After a reboot all units are awaited
// together, and a small one should not wait for a large one.
type expressQueues map[signature.Path]*scanQueue

func (qs expressQueues) ensure(dir signature.Path) *scanQueue {
	if qs[dir] == nil {
		q := newScanQueue()
		qs[dir] = &q
	}
	return qs[dir]
}

// at returns the queue of the folder that p is or lies in, or nil.
func (qs expressQueues) at(p signature.Path) *scanQueue {
	dir, _ := folderAbove(qs, p)
	return qs[dir]
}

func (qs expressQueues) names(p signature.Path) bool {
	q := qs.at(p)
	return q != nil && q.names(p)
}

func (qs expressQueues) leftIn(dir signature.Path) int {
	if q := qs[dir]; q != nil {
		return q.left()
	}
	return 0
}

func (qs expressQueues) left() (n int) {
	for _, q := range qs {
		n += q.left()
	}
	return n
}

// take returns the next scan of one queue, and drops those that are done.
func (qs expressQueues) take(now time.Time, wake *wakeup) []signature.Path {
	var next signature.Path
	running := 0
	for dir, q := range qs {
		switch {
		case q.isBusy():
			running++
		case q.len() == 0:
			delete(qs, dir)
		case next == "" || dir < next:
			next = dir
		}
	}
	if next == "" || running == MaxExpressScans {
		return nil
	}
	if len(qs) > running+1 {
		wake.by(now)
	}
	return qs[next].take()
}
