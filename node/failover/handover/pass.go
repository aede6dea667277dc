package handover

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/clsync/clsync/node/point"
	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/node/shell"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/clock"
	"github.com/clsync/clsync/transfer/message"
)

// hotPass replicates most changes while the unit runs, and has a long backlog land. It also syncs the disk, so that
// the sync in the hook freeze is short.
func (op *operation) hotPass(ctx context.Context, peers ...signature.NodeID) (err error) {
	if op.hasLost, err = op.ops.units.WatchLoss(ctx, op.unit); err != nil {
		return err
	}
	if err = op.pass(ctx, peers, hotTimeout, false); err != nil {
		return err
	}
	tried, err := op.ops.points.Maker(op.unit).LandAhead(ctx, peers)
	if err == nil && tried {
		err = op.pass(ctx, peers, hotTimeout, false) // for what has changed meanwhile
	}
	if err != nil {
		return err
	}
	return op.ops.root.Sync(ctx)
}

// pass records a unit's changes and waits until the peers have applied them. quiet says that the unit
// is frozen. If it runs and has points, the peers only need to stage the contents.
func (op *operation) pass(ctx context.Context, peers []signature.NodeID, bound time.Duration, quiet bool) error {
	ctx, cancel := context.WithTimeoutCause(ctx, bound, fmt.Errorf("not done within %s", bound))
	defer cancel()
	// A node that returns may bring a split at any time. Its end starts a new branch, for which no earlier point counts.
	for {
		_, branch, err := op.ops.points.Peers(ctx, op.unit)
		if err == nil {
			err = op.failIfLost(ctx)
		}
		if err != nil {
			return err
		}
		onBranch, done := op.whileOn(ctx, branch)
		if err = op.passUntilDecided(onBranch, peers, bound, quiet); err == nil && !quiet {
			err = op.ops.units.AwaitSplitEnd(onBranch, op.unit) // rather than while it is frozen
		}
		done()
		if _, now, ended := op.ops.points.Peers(ctx, op.unit); ended != nil || now == branch {
			if lost := op.failIfLost(ctx); err == nil || errors.Is(lost, errLost) {
				return lost
			}
			return err
		}
	}
}

var errLost = errors.New("has lost a split brain")

// failIfLost keeps a unit from being started with the files of another variant, which may run elsewhere.
func (op *operation) failIfLost(ctx context.Context) error {
	lost, err := op.hasLost(ctx)
	if lost {
		return fmt.Errorf("the variant of %s on %s %w. To see what has won: clsync units show %s", op.unit.Quote(), op.ops.tree.Node.Name(), errLost, op.unit.ShellWord())
	}
	return err
}

// joinWait lets the nodes that are there connect. The others may stay away for long.
const joinWait = 10 * time.Second

// awaitRecording waits while the unit's changes get no versions, as after a lost index. The peers would seem to have them all.
func (op *operation) awaitRecording(ctx context.Context) error {
	t, name := op.ops.tree, string(op.unit)
	end := clock.SinceBoot() + joinWait
	var joining bool
	err := t.Until(ctx, func() string {
		core := t.Core()
		if joining = len(core.Joining()) > 0; joining && clock.SinceBoot() < end {
			return "the other nodes to be heard"
		}
		if !joining && core.AwaitsSwap(name) && !core.HasLost(name) { // the caller reports a loss
			return core.SplitBlocks(name)
		}
		return ""
	})
	if err == nil && joining {
		return fmt.Errorf("%s has a new index, and sends no changes until it has heard all other nodes; see: clsync status", t.Node.Name())
	}
	return err
}

// whileOn returns a context that ends when the unit leaves that branch.
func (op *operation) whileOn(ctx context.Context, branch signature.Dot) (context.Context, func()) {
	ctx, cancel := context.WithCancel(ctx)
	var watch sync.WaitGroup
	watch.Go(func() {
		for shell.Sleep(ctx, shell.AskPause) {
			if _, now, err := op.ops.points.Peers(ctx, op.unit); err == nil && now != branch {
				cancel()
			}
		}
	})
	return ctx, func() { cancel(); watch.Wait() }
}

// passUntilDecided is pass on one branch. Verdicts that it has to wait for are changes too.
func (op *operation) passUntilDecided(ctx context.Context, peers []signature.NodeID, bound time.Duration, quiet bool) error {
	for {
		if err := op.passOnce(ctx, peers, bound, quiet); err != nil {
			return err
		}
		if waited, err := op.ops.units.AwaitVerdicts(ctx, op.unit); err != nil || !waited {
			return err
		}
	}
}

func (op *operation) passOnce(ctx context.Context, peers []signature.NodeID, bound time.Duration, quiet bool) error {
	ops := op.ops
	m, at := ops.points.Maker(op.unit), clock.Now()
	var k signature.VersionVector
	err := op.awaitRecording(ctx)
	if err != nil {
		return err
	}
	if quiet {
		k, err = m.RecordFrozen(ctx, at)
	} else {
		k, err = op.recordRunning(ctx, m)
	}
	if err != nil {
		return err
	}
	answers := make(chan error, len(peers))
	for _, id := range peers {
		go func() {
			if !quiet && m.Active() && !ops.tree.Node.IsFirstRelease(id) {
				answers <- op.awaitStaged(ctx, id, k)
				return
			}
			_, err := ops.tree.Request(ctx, id, message.Ask{Verb: message.Applied, Unit: string(op.unit), Timeout: bound, Known: k})
			answers <- err
		}()
	}
	for range peers {
		err = errors.Join(err, <-answers)
	}
	if err == nil && quiet {
		m.NoteSafe(at)
	}
	return err
}

// recordRunning records the changes of a running unit, except for files that keep changing. It returns the known vector.
func (op *operation) recordRunning(ctx context.Context, m *point.Maker) (signature.VersionVector, error) {
	if m.Active() {
		if err := m.ReadAhead(ctx); err != nil {
			return nil, err
		}
	}
	r, err := op.ops.units.RecordChanges(ctx, op.unit, false)
	if err = cmp.Or(err, r.Unread); err != nil { // the freeze would not help
		return nil, err
	}
	if err := m.ReadDeferred(ctx); err != nil { // the scan may have found more of them
		return nil, err
	}
	return op.ops.tree.Submit(ctx, replica.Tick{})
}

// awaitStaged waits until a peer has the contents that k covers, and could apply them at once.
// It first has the peer try again, or that would repeat a refusal whose cause is mended.
func (op *operation) awaitStaged(ctx context.Context, id signature.NodeID, k signature.VersionVector) error {
	_, err := op.ops.points.Ask(ctx, id, op.unit, message.PointRetry, nil)
	if err == nil {
		err = op.ops.points.AwaitStep(ctx, id, op.unit, message.PointStaged, k)
	}
	if err == nil {
		err = op.ops.points.AwaitClear(ctx, id, op.unit, k)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", op.ops.tree.Node.KnownName(id), err)
	}
	return nil
}
