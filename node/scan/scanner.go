// Package scan finds local changes. It passes the monitor's hints to the core (watch.go), scans
// folders (walk.go), inspects paths (inspect.go, large.go), and syncs each change before the core records it
// (durable.go).
package scan

import (
	"context"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/clsync/clsync/monitor"
	"github.com/clsync/clsync/node/keep"
	"github.com/clsync/clsync/node/point"
	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/node/root"
	"github.com/clsync/clsync/node/shell"
	"github.com/clsync/clsync/signature"
)

// A Scanner watches, scans and inspects one tree, and posts the results to its core.
type Scanner struct {
	tree   *shell.Tree
	root   *root.Disk
	points *point.Points
	kept   *keep.Store

	scans, expressScans lane
	previews            chan signature.Path                 // see notePreview
	small               *shell.Queue[[]replica.InspectTask] // every task begins here
	classes             [len(classFrom) + 1]sizeClass
	backlog             atomic.Int64
	monitor             atomic.Pointer[monitorState]
	watching            atomic.Pointer[monitor.Monitor] // the latest that was opened
	reloaded            chan struct{}
	expected            atomic.Pointer[func(signature.Stat) signature.Hash]

	Snapshots FileSnapshots
	Hot       HotFiles
	CTimes    CTimes
	Flags     Flags
	Mounts    Mounts

	ScanCount, Overflows atomic.Int64
	TopMode              atomic.Uint32 // of the top folder, as of the last scan
}

// New returns the Scanner of a tree.
func New(t *shell.Tree, dk *root.Disk, points *point.Points, kept *keep.Store) *Scanner {
	sc := &Scanner{
		tree: t, root: dk, points: points, kept: kept, reloaded: make(chan struct{}, 1),
		scans:        lane{next: make(chan []signature.Path, 1), maxBacklog: maxBacklog},
		expressScans: lane{next: make(chan []signature.Path, replica.MaxExpressScans), maxBacklog: maxExpressBacklog, express: true},
		previews:     make(chan signature.Path, maxPreviews),
		small:        shell.NewQueue[[]replica.InspectTask](),
	}
	for i := range sc.classes {
		sc.classes[i].queue = newFairQueue()
	}
	return sc
}

// A scan pauses while more than maxBacklog paths wait to be inspected. The monitor's counters are read every statsEvery.
const (
	maxBacklog = 20000
	statsEvery = 10 * time.Second

	maxExpressBacklog = 1 << 17 // more than a neighbour's events and scans bring about
)

// Start starts the scanner's goroutines in g.
func (sc *Scanner) Start(ctx context.Context, g *errgroup.Group) {
	g.Go(func() error { return sc.watch(ctx) })
	g.Go(func() error { return sc.inspectBatches(ctx) })
	for class := range sc.classes {
		g.Go(func() error { return sc.inspectLarge(ctx, class) })
	}
	g.Go(func() error { return sc.scanAll(ctx, sc.scans) })
	for range replica.MaxExpressScans {
		g.Go(func() error { return sc.scanAll(ctx, sc.expressScans) })
	}
}

// QueueInspect has paths inspected. It never waits.
func (sc *Scanner) QueueInspect(tasks []replica.InspectTask) { sc.small.Push(tasks) }

// QueueScan has folders and all beneath them scanned.
func (sc *Scanner) QueueScan(ctx context.Context, from []signature.Path) { sc.scans.queue(ctx, from) }

// QueueExpressScan is QueueScan for a scan that runs beside the other.
func (sc *Scanner) QueueExpressScan(ctx context.Context, from []signature.Path) {
	sc.expressScans.queue(ctx, from)
}

// SetBacklog notes how many paths wait in the core to be inspected.
func (sc *Scanner) SetBacklog(n int) { sc.backlog.Store(int64(n)) }
