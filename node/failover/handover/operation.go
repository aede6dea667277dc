// Package handover runs the operations on a whole unit that an operator starts: handover, checkpoint,
// snapshot and rollback.
package handover

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/clsync/clsync/node/control"
	"github.com/clsync/clsync/node/failover"
	"github.com/clsync/clsync/node/keep"
	"github.com/clsync/clsync/node/point"
	"github.com/clsync/clsync/node/root"
	"github.com/clsync/clsync/node/scan"
	"github.com/clsync/clsync/node/shell"
	"github.com/clsync/clsync/node/unit"
	"github.com/clsync/clsync/node/workload"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/clock"
)

// Operations runs the operations on one tree's units, one at a time.
type Operations struct {
	tree    *shell.Tree
	root    *root.Disk
	kept    *keep.Store
	units   *failover.Units
	hooks   *workload.Hooks
	points  *point.Points
	scanner *scan.Scanner

	queue chan func(context.Context) // capacity 1: reserve admits one operation

	mu   sync.Mutex
	busy bool
	runs map[unit.Name]*control.UnitRun // the latest operation of each unit
}

// New returns the Operations of a tree.
func New(t *shell.Tree, dk *root.Disk, kept *keep.Store, us *failover.Units, sc *scan.Scanner) *Operations {
	return &Operations{tree: t, root: dk, kept: kept, units: us, hooks: us.Hooks, points: us.Points, scanner: sc, queue: make(chan func(context.Context), 1)}
}

// An operation is one handover, checkpoint, snapshot or rollback in progress.
type operation struct {
	ops  *Operations
	unit unit.Name
	peer signature.NodeID // of a handover
	run  *control.UnitRun

	wasFrozen bool                                // before the operation froze it
	hasLost   func(context.Context) (bool, error) // the variant that it is about; set by hotPass and replace
}

// reserve creates an operation, unless the tree has one in progress.
func (ops *Operations) reserve(verb string, u unit.Name, peer string) (*operation, error) {
	if !ops.tree.Config().Units.Names(u) {
		return nil, fmt.Errorf("%w: tree %s has no unit %s (unit = %q)", control.ErrNotFound, ops.tree.Name, u.Quote(), ops.tree.Config().Unit)
	}
	ops.mu.Lock()
	defer ops.mu.Unlock()
	if ops.busy {
		return nil, fmt.Errorf("%w: a handover, checkpoint, snapshot or rollback of tree %s is under way; see: clsync units list", control.ErrRefused, ops.tree.Name)
	}
	if ops.runs == nil {
		ops.runs = map[unit.Name]*control.UnitRun{}
	}
	run := &control.UnitRun{Verb: verb, Tree: ops.tree.Name, Unit: string(u), Peer: peer, Began: clock.Now(), Running: true}
	ops.busy, ops.runs[u] = true, run
	return &operation{ops: ops, unit: u, run: run}, nil
}

// phase runs one phase and notes how long it took.
func (op *operation) phase(name string, f func() error) error {
	began := clock.Now()
	op.update(func(r *control.UnitRun) { r.Phases = append(r.Phases, control.Phase{Name: name}) })
	err := f()
	op.update(func(r *control.UnitRun) {
		p := &r.Phases[len(r.Phases)-1]
		p.Seconds, p.Done = time.Since(began).Seconds(), true
		if err != nil {
			p.Error = err.Error()
		}
	})
	return err
}

func (op *operation) update(f func(*control.UnitRun)) {
	op.ops.mu.Lock()
	defer op.ops.mu.Unlock()
	f(op.run)
}

func (op *operation) end(err error) {
	op.update(func(r *control.UnitRun) {
		r.Running, r.Seconds = false, time.Since(r.Began).Seconds()
		if err != nil {
			r.Error = err.Error()
		}
		op.ops.busy = false
	})
	if err != nil {
		op.ops.tree.Log.Error(op.run.Verb+" failed", "unit", op.unit.Quote(), "peer", op.run.Peer, "err", err)
		return
	}
	op.ops.tree.Log.Info(op.run.Verb+" done", "unit", op.unit.Quote(), "peer", op.run.Peer, "took", time.Since(op.run.Began))
}

// begin queues a reserved operation and returns a channel for its result. Points pause while it runs.
func (ops *Operations) begin(op *operation, f func(context.Context) error) <-chan error {
	done := make(chan error, 1)
	ops.queue <- func(ctx context.Context) { // never blocks: reserve admits one at a time
		m := ops.points.Maker(op.unit)
		resume := m.Pause(ctx)
		err := f(ctx)
		m.EndReadAhead(ctx)
		resume()
		op.end(err)
		done <- err
	}
	return done
}

// await begins an operation and waits for it. The operation continues if ctx ends.
func (ops *Operations) await(ctx context.Context, op *operation, f func(context.Context) error) error {
	select {
	case err := <-ops.begin(op, f):
		return err
	case <-ops.tree.Done():
		return shell.ErrTreeEnded
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// Run finishes an operation that a restart interrupted, then runs the queued ones until ctx ends.
func (ops *Operations) Run(ctx context.Context) error {
	ops.resumeHandover(ctx)
	for {
		select {
		case <-ctx.Done():
			return nil
		case f := <-ops.queue:
			f(ctx)
		}
	}
}

// LastRun returns a copy of the state of a unit's latest operation, or nil.
func (ops *Operations) LastRun(u unit.Name) *control.UnitRun {
	ops.mu.Lock()
	defer ops.mu.Unlock()
	r := ops.runs[u]
	if r == nil {
		return nil
	}
	last := *r
	last.Phases = slices.Clone(r.Phases)
	return &last
}

// Unleased lists the units that run here without their lease, and so may also run elsewhere. A unit in
// an operation does not count: a handover releases the lease of a frozen workload.
func (ops *Operations) Unleased() []control.PathNote {
	ops.mu.Lock()
	defer ops.mu.Unlock()
	return ops.units.Unleased(ops.isRunning)
}

// isRunning reports whether an operation on a unit is under way. The caller has locked mu.
func (ops *Operations) isRunning(u unit.Name) bool { return ops.runs[u] != nil && ops.runs[u].Running }
