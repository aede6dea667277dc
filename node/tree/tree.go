// Package tree runs one replicated folder: the loop around the pure core, node/replica.
//
// Events come from peers (session.go) and from the features. The loop steps the core (loop.go),
// commits the index (commit.go), and then performs the effects (effects.go). It waits for nothing but
// the index's disk, and for some stats when a root appears. Other goroutines inspect, scan, fetch and
// apply, and post their results.
package tree

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/clsync/clsync/node/check"
	"github.com/clsync/clsync/node/config"
	"github.com/clsync/clsync/node/control"
	"github.com/clsync/clsync/node/exchange"
	"github.com/clsync/clsync/node/failover"
	"github.com/clsync/clsync/node/failover/handover"
	"github.com/clsync/clsync/node/keep"
	"github.com/clsync/clsync/node/notify"
	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/node/root"
	"github.com/clsync/clsync/node/scan"
	"github.com/clsync/clsync/node/shell"
	"github.com/clsync/clsync/node/splitbrain"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/index"
)

// A Node is what a Tree needs of the daemon.
type Node interface {
	exchange.Node
	Started() time.Time
	Reachable(relays []signature.NodeID) map[signature.NodeID]bool
	Announce(tree string, head []byte)
	Disown(t *Tree, seq uint64) bool
	TakeDisowned(tree string, a signature.Actor) signature.VersionVector
}

// A Tree is one run of a replicated folder.
type Tree struct {
	*shell.Tree // its Loop is this Tree, which must itself define every method of that interface
	node        Node

	// The features. Each owns its state.
	Root       *root.Disk
	Kept       *keep.Store
	Scanner    *scan.Scanner
	Exchange   *exchange.Exchange
	Checker    *check.Checker
	Notifier   *notify.Notifier
	Units      *failover.Units
	Operations *handover.Operations
	Splits     *splitbrain.Resolver

	// Safe for any goroutine.
	events             chan replica.Event // from the features, which wait while it is full
	frames             *frameQueue        // from the sessions
	calls              chan func()
	wasteful           chan struct{} // capacity 1: the index may need a compaction
	jobs               *shell.Queue[func(context.Context)]
	jobsDone, loopDone chan struct{}  // closed when those goroutines have ended
	background         errgroup.Group // all of them end with the context of Run
	asks               asks
	hasIndex           atomic.Bool                  // long before Opened
	writeProblem       atomic.Pointer[string]       // why the index cannot be written
	lastStatus         atomic.Pointer[control.Tree] // as last reported
	silent             atomic.Pointer[time.Time]    // since when the loop was found not to answer; nil once it has ended a step
	busy               atomic.Pointer[busyStatus]   // nil unless a long step runs
	afterBusy          atomic.Pointer[busyStatus]   // expired or nil, unless one has just ended

	// Owned by the job goroutine.
	applyErrors recentErrors

	// Owned by the loop: the log.
	writebackErrors recentErrors

	// Owned by the loop: the replica.
	core       *replica.Core
	index      *index.Store
	history    *historyStore
	proof      *root.ContinuityProof // nil: the mount ID has to prove continuity
	actor      signature.Actor
	sharedSeq  uint64    // the actor's greatest seq that a peer was known to have when the index was opened
	disowned   bool      // the tree must restart as another actor
	lazySince  time.Time // since when uncommitted writes wait
	lastScan   time.Time
	brakeSaved brakePulled
	lastBusy   busyStatus

	// Owned by the loop: the peers.
	sessions     map[signature.NodeID]*peerSession
	lastSent     uint64 // ID of the latest changeset. None is used twice, so a late ack fits no other.
	deferred     deferredHead
	reach        reachability
	disconnected map[signature.NodeID]time.Time // when each peer's session last ended
	unannounced  map[signature.NodeID]time.Time // the same, until the peer returns or on-peer-lost is queued
}

// New wires a tree and its features. It calls no method of n, so the caller may hold the node's lock.
func New(n Node, leases *failover.Leases, c *config.Tree, log *slog.Logger) *Tree {
	t := &Tree{
		node:            n,
		events:          make(chan replica.Event, 256),
		frames:          newFrameQueue(),
		applyErrors:     recentErrors{},
		writebackErrors: recentErrors{},
		calls:           make(chan func()),
		wasteful:        make(chan struct{}, 1),
		jobs:            shell.NewQueue[func(context.Context)](),
		jobsDone:        make(chan struct{}),
		loopDone:        make(chan struct{}),
		sessions:        map[signature.NodeID]*peerSession{},
		disconnected:    map[signature.NodeID]time.Time{},
		unannounced:     map[signature.NodeID]time.Time{},
	}
	t.Tree = shell.NewTree(t, n, c, log)
	t.Root = root.New(t.Tree, t.commit)
	t.Kept = keep.New(t.Tree, t.Root)
	t.Checker = check.New(t.Tree, t.Root)
	t.Notifier = notify.New(t.Tree, leases.HasMajority)
	t.Units = failover.NewUnits(t.Tree, t.Root, leases, t.Notifier)
	t.Scanner = scan.New(t.Tree, t.Root, t.Units.Points, t.Kept)
	t.Exchange = exchange.New(n, t.Tree, t.Root, t.Kept, t.Scanner, t.Units.Points, t.Checker)
	t.Operations = handover.New(t.Tree, t.Root, t.Kept, t.Units, t.Scanner)
	t.Splits = splitbrain.New(t.Tree, t.Root, t.Kept, t.Notifier, t.Units, t.Operations)
	return t
}

// Run opens the index, runs the loop and the features until ctx ends or one fails, and closes the index.
func (t *Tree) Run(ctx context.Context) (err error) {
	defer func() { err = errors.Join(err, t.history.Close()) }()
	if err := t.openIndex(); err != nil {
		t.neverRuns()
		err = fmt.Errorf("tree %s: %w", t.Name, err)
		if t.index != nil { // its lock would keep the next run out
			err = errors.Join(err, t.index.Close(), t.proof.Close())
		}
		return err
	}
	t.Checker.LoadScrub()
	t.Opened.Store(true)
	defer func() { err = errors.Join(err, t.index.Close(), t.proof.Close()) }()
	if err := t.Root.Check(); errors.Is(err, root.ErrMismatch) {
		t.neverRuns()
		return err // the root appeared only after openIndex
	} else if err != nil {
		t.Log.Warn("stopped: nothing is replicated until the root is back", "err", err)
	}
	g, ctx := errgroup.WithContext(ctx)
	t.Units.Points.Resume(ctx)
	g.Go(func() error { return t.Root.Run(ctx) })
	g.Go(func() error {
		// This waits for the root, which may be mounted late. An earlier inspection would take half-done work for a user's.
		t.Root.FinishInterrupted(ctx)
		t.Scanner.Start(ctx, g)
		return t.doJobs(ctx)
	})
	g.Go(func() error { return t.Kept.Retain(ctx) })
	g.Go(func() error { return t.Units.RecheckBlocked(ctx) })
	g.Go(func() error { return t.Operations.Run(ctx) })
	t.Notifier.Start(ctx, g)
	g.Go(func() error { return t.Checker.Scrub(ctx) })
	g.Go(func() error { return t.Checker.ReadSuspects(ctx) })
	g.Go(func() error { return t.runHistory(ctx) })
	g.Go(func() error { return t.runCompactions(ctx) })
	g.Go(func() error { return t.loop(ctx) })
	err = g.Wait()
	return errors.Join(err, t.background.Wait())
}

// neverRuns ends the waits for a loop and a job goroutine that will not be started.
func (t *Tree) neverRuns() {
	close(t.loopDone)
	close(t.jobsDone)
}
