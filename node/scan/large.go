package scan

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/clsync/clsync/node/control"
	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/clock"
	"github.com/clsync/clsync/signature/inspect"
)

// Large files are read outside the batches. Each class of sizes has a goroutine, so that a file delays only its own class.
// The last one may take hours for a file that cost its maker nothing, since holes are hashed too.

const bigFile = 8 << 20

// classFrom has the least size of each class but the first, which also takes small files that need a snapshot.
var classFrom = [...]int64{512 << 20, 32 << 30}

func classOf(size int64) int {
	for class, next := range classFrom {
		if size < next {
			return class
		}
	}
	return len(classFrom)
}

// A sizeClass has the files of one class that wait, and the one that is being read.
type sizeClass struct {
	queue *fairQueue

	mu      sync.Mutex
	reading largeTask
	since   time.Time
	cancel  context.CancelFunc // nil: none is being read
}

// A largeTask is passed on to the goroutine of its class.
type largeTask struct {
	replica.InspectTask
	size int64
}

func (sc *Scanner) queueLarge(task largeTask) {
	u, _ := sc.tree.Config().Units.Of(task.Path)
	sc.classes[classOf(task.size)].queue.push(u, task.InspectTask)
}

// inspectLarge works off the queue of a class.
func (sc *Scanner) inspectLarge(ctx context.Context, class int) error {
	links := linkHashes{} // the index may not have the latest results yet
	return sc.classes[class].queue.each(ctx, func(task replica.InspectTask) {
		if len(links) > lookupsAtOnce {
			clear(links)
		}
		sc.inspectOneLarge(ctx, class, task, links)
	})
}

func (sc *Scanner) inspectOneLarge(ctx context.Context, class int, task replica.InspectTask, links linkHashes) {
	var results []replica.InspectResult
	var size int64
	if !sc.root.With(ctx, func(r *inspect.Root) {
		m, err := r.Stat(task.Path)
		if results, size = nil, m.Size; classOf(size) > class { // it has grown while it waited
			return
		}
		if err == nil && mayShareHash(task, m) {
			sc.lookUp(ctx, links, []signature.Stat{m})
		}
		results = []replica.InspectResult{sc.readLarge(ctx, r, &sc.classes[class], largeTask{task, size}, links)}
		sc.CTimes.dateRemovals(r, results)
		sc.makeDurable(r, results)
	}) {
		return
	}
	if results == nil {
		sc.queueLarge(largeTask{task, size})
		return
	}
	sc.points.NoticeStarts(ctx, results)
	sc.tree.Post(ctx, replica.Inspected{Results: results})
}

// readLarge gives up if the file is ignored meanwhile. That is the operator's remedy for one that takes too long.
func (sc *Scanner) readLarge(ctx context.Context, r *inspect.Root, c *sizeClass, task largeTask, links linkHashes) replica.InspectResult {
	reading, cancel := context.WithCancel(ctx)
	defer cancel()
	c.note(task, cancel)
	defer c.note(largeTask{}, nil)
	if !sc.tree.Ignored(task.Path, false) {
		if s, _ := sc.inspectPath(reading, r, task.InspectTask, pass{large: true, links: links}); reading.Err() == nil {
			return s
		}
	}
	return replica.InspectResult{Task: task.InspectTask, Found: signature.Inspection{Path: task.Path}, Later: time.Second}
}

func (c *sizeClass) note(task largeTask, cancel context.CancelFunc) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.reading, c.since, c.cancel = task, clock.Now(), cancel
}

// eachReading calls f for each class in which a file is being read, with its mutex locked.
func (sc *Scanner) eachReading(f func(*sizeClass)) {
	for i := range sc.classes {
		c := &sc.classes[i]
		if c.mu.Lock(); c.cancel != nil {
			f(c)
		}
		c.mu.Unlock()
	}
}

// cancelIgnored ends the reading of files that the rules now ignore.
func (sc *Scanner) cancelIgnored() {
	sc.eachReading(func(c *sizeClass) {
		if sc.tree.Ignored(c.reading.Path, false) {
			c.cancel()
		}
	})
}

// listedAfter is how long a file is read before status lists it.
const listedAfter = 2 * time.Second

// Reading lists the files that take long to read.
func (sc *Scanner) Reading(now time.Time) (notes []control.PathNote) {
	sc.eachReading(func(c *sizeClass) {
		if now.Sub(c.since) >= listedAfter {
			size := fmt.Sprintf("%.1f GiB", float64(c.reading.size)/(1<<30))
			notes = append(notes, control.PathNote{Path: string(c.reading.Path), Reason: size, Since: c.since})
		}
	})
	return notes
}
