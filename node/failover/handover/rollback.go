package handover

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/clsync/clsync/node/control"
	"github.com/clsync/clsync/node/failover"
	"github.com/clsync/clsync/node/keep"
	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/node/shell"
	"github.com/clsync/clsync/node/unit"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/inspect"
	"github.com/clsync/clsync/transfer/disk"
	"github.com/clsync/clsync/transfer/message"
)

// A unit can be rolled back to a snapshot or to a variant that lost a split. Both are entries of this
// node's conflict store.

// In these phases the lease must not change, even if the unit's own scripts claim or yield.
const (
	phaseEnd      = "end"
	phaseExchange = "exchange"
)

// BeingReplaced refuses a claim, a yield or a peer's start in the middle of a rollback.
func (ops *Operations) BeingReplaced(u unit.Name) error {
	if r := ops.LastRun(u); r != nil && r.Running && len(r.Phases) > 0 {
		if phase := r.Phases[len(r.Phases)-1].Name; phase == phaseEnd || phase == phaseExchange {
			return fmt.Errorf("%w: %s is being replaced by an earlier state", control.ErrRefused, u.Quote())
		}
	}
	return nil
}

// findKept returns the newest entry of a case whose path is the unit.
func (ops *Operations) findKept(ctx context.Context, u unit.Name, kase string) (disk.Conflict, error) {
	if err := ops.root.RefuseIfStopped(); err != nil {
		return disk.Conflict{}, err
	}
	kept, err := ops.kept.Entries(ctx, kase+"/")
	if err != nil {
		return disk.Conflict{}, err
	}
	if i := slices.IndexFunc(kept, func(k disk.Conflict) bool { return k.Case == kase && unit.Name(k.Path) == u }); i >= 0 {
		return kept[i], nil
	}
	if i := slices.IndexFunc(kept, func(k disk.Conflict) bool { return k.Err != nil }); i >= 0 {
		return disk.Conflict{}, kept[i].Err
	}
	return disk.Conflict{}, control.ErrNotFound
}

// RollBack begins to replace a unit by one of its snapshots, on all nodes.
func (ops *Operations) RollBack(ctx context.Context, u unit.Name, snapshot string, dry bool) error {
	k, err := ops.findKept(ctx, u, control.SnapshotCase+snapshot)
	if errors.Is(err, control.ErrNotFound) {
		return fmt.Errorf("%w: snapshot %q of %s. Each lies on the node where it was taken; see: clsync units snapshots %s", err, snapshot, u.Quote(), u.ShellWord())
	} else if err != nil {
		return err
	}
	if dry {
		_, _, err := (&operation{ops: ops, unit: u}).mayReplace(ctx, k.Size)
		return shell.Refused(err)
	}
	op, err := ops.reserve("rollback", u, "")
	if err == nil {
		ops.begin(op, func(ctx context.Context) error { return op.replace(ctx, k, true) })
	}
	return err
}

// RestoreUnit swaps a unit that runs nowhere with an entry of the conflict store.
func (ops *Operations) RestoreUnit(ctx context.Context, u unit.Name, k disk.Conflict) error {
	if k.Case == keep.IncompleteCase {
		return fmt.Errorf("%w: %s holds only some files of %s. Copy it out by --to DIR", control.ErrRefused, k.ID, u.Quote())
	}
	op, err := ops.reserve("restore", u, "")
	if err != nil {
		return err
	}
	return shell.Refused(ops.await(ctx, op, func(ctx context.Context) error { return op.replace(ctx, k, false) }))
}

// ReviveOn runs Revive on the given node.
func (ops *Operations) ReviveOn(ctx context.Context, id signature.NodeID, u unit.Name, dry bool) error {
	if id == ops.tree.Node.ID() {
		return ops.Revive(ctx, u, dry)
	}
	if peers, _, err := ops.points.Peers(ctx, u); err != nil || !slices.Contains(peers, id) {
		return errors.Join(err, fmt.Errorf("%s is not split, or decided already. To go back to the variant of %s, that must be connected, and of this release", u.Quote(), ops.tree.Node.KnownName(id)))
	}
	q := message.Ask{Verb: message.Revive, Unit: string(u), Timeout: message.MaxTimeout}
	if dry {
		q.Body = []byte{1}
	}
	_, err := ops.tree.Request(ctx, id, q)
	return err
}

// Revive restores the variant with which this node lost the last split. It then drops the entry, so
// that repeating the command does not undo later changes.
func (ops *Operations) Revive(ctx context.Context, u unit.Name, dry bool) error {
	if err := ops.units.AwaitSplitEnd(ctx, u); err != nil {
		return err
	}
	var decisions []signature.Decision
	var absent []control.Absence
	if err := ops.tree.Call(ctx, func() { decisions, absent = ops.tree.Core().Decisions(string(u)), ops.tree.Absent() }); err != nil {
		return err
	}
	k, err := disk.Conflict{}, control.ErrNotFound
	if n := len(decisions); n > 0 {
		k, err = ops.findKept(ctx, u, keep.SplitCaseName(decisions[n-1].Case))
	}
	if errors.Is(err, control.ErrNotFound) {
		return fmt.Errorf("%s is not split, or decided already, and %s keeps no variant that has lost the last decision. Older ones, there: clsync conflicts list", u.Quote(), ops.tree.Node.Name())
	}
	if err == nil && len(absent) > 0 { // the operator may mean a new split that is not known here yet
		err = fmt.Errorf("no split of %s is known, and %s is not connected. To go back to the kept variant all the same, stop the unit, and on %s: clsync conflicts restore %s", u.Quote(), absent[0].Node, ops.tree.Node.Name(), k.ID)
	}
	if err != nil || dry {
		return err
	}
	op, err := ops.reserve("resolve", u, "")
	if err != nil {
		return err
	}
	return ops.await(ctx, op, func(ctx context.Context) error {
		if err := op.replace(ctx, k, true); err != nil {
			return err
		}
		return ops.kept.Drop(ctx, k.ID)
	})
}

// mayReplace checks the preconditions of replace, with that many bytes still to be copied. It returns where the unit runs.
func (op *operation) mayReplace(ctx context.Context, size int64) (here bool, there signature.NodeID, err error) {
	err = op.ops.units.CheckAfterSplit(ctx, op.unit, func() (err error) {
		here, there, err = op.mayReplaceNow(ctx, size)
		return err
	})
	return here, there, err
}

func (op *operation) mayReplaceNow(ctx context.Context, size int64) (here bool, there signature.NodeID, err error) {
	ops := op.ops
	if here, err = ops.hooks.IsRunning(ctx, op.unit); err == nil && !here {
		there, err = ops.units.Runner(ctx, op.unit)
	}
	switch {
	case !errors.Is(err, failover.ErrMayRun):
	case ops.tree.Config().Lease: // if it runs there, the voters will refuse the lease
		err = nil
	default:
		err = fmt.Errorf("%w. If the unit does not run there for certain, stop clsync there and try again", err)
	}
	if err == nil && (here || !there.IsZero()) {
		if err = ops.units.MayTake(ctx, op.unit); errors.Is(err, failover.ErrRunsHere) {
			err = nil
		}
	}
	if err == nil {
		err = ops.root.Use(ctx, func(r *inspect.Root, d *disk.Tree) error {
			return errors.Join(ops.root.RoomForCopy(r, size), d.CheckMounts(ctx, op.unit.Folder()))
		})
	}
	return here, there, err
}

// replace replaces a unit by a kept state, and keeps the old one. If the unit runs on any node and
// restart is set, it is stopped there and started here afterwards. Without restart that is an error.
// It goes on running while the kept state is copied.
func (op *operation) replace(ctx context.Context, k disk.Conflict, restart bool) error {
	var ran bool
	var there signature.NodeID
	check := func(size int64) (err error) {
		ran, there, err = op.mayReplace(ctx, size)
		if ran = ran || !there.IsZero(); err == nil && ran && !restart {
			err = fmt.Errorf("%s runs. Stop it on all servers first, or restore beside it by --as NAME", op.unit.Quote())
		}
		return err
	}
	if err := op.phase("check", func() error { return check(k.Size) }); err != nil {
		return err
	}
	var ready *disk.PreparedSwap
	err := op.phase("copy", func() error {
		op.ops.root.AwaitCleared(ctx) // the start would remove the copy as a crash's leftover
		err := op.ops.root.UseOnce(ctx, func(_ *inspect.Root, d *disk.Tree) (err error) {
			ready, err = d.PrepareKept(ctx, k, op.unit.Folder())
			return err
		})
		if err != nil {
			return err
		}
		return check(0) // the unit may have moved meanwhile
	})
	if err == nil {
		err = op.replaceBy(ctx, ready, k, ran, there)
	}
	if ready != nil {
		op.ops.discard(ctx, ready)
	}
	return err
}

// discard removes a copy, unless it was exchanged. If it cannot, the next start does.
func (ops *Operations) discard(ctx context.Context, ready *disk.PreparedSwap) {
	if ops.root.WhyStopped() != nil {
		return
	}
	if err := ops.root.Use(ctx, func(_ *inspect.Root, d *disk.Tree) error { return d.DiscardSwap(ready) }); err != nil && ctx.Err() == nil {
		ops.tree.Log.Warn("an unused copy of a unit stays in the conflict store until the next start", "err", err)
	}
}

// replaceBy is replace once the kept state has been copied. If the unit ran, there is where, or zero for this node.
func (op *operation) replaceBy(ctx context.Context, ready *disk.PreparedSwap, k disk.Conflict, ran bool, there signature.NodeID) error {
	ops, leased := op.ops, op.ops.tree.Config().Lease
	held := ops.units.LeaseHeld(op.unit)
	if err := op.phase(phaseEnd, func() (err error) {
		if !there.IsZero() {
			_, err = ops.tree.Request(ctx, there, message.Ask{Verb: message.Cede, Unit: string(op.unit), Timeout: startTimeout})
		} else if ran {
			_, err = ops.units.EndUnit(ctx, op.unit)
		}
		if err == nil && leased {
			err = ops.units.Leases.Inherit(ctx, ops.units, op.unit, ops.tree.Node.ID())
		}
		if err == nil {
			op.hasLost, err = ops.units.WatchLoss(ctx, op.unit)
		}
		return err
	}); err != nil {
		if ran {
			err = errors.Join(err, op.phase("start", func() error { return op.startAgain(ctx, there) }))
		}
		return err
	}
	err := op.phase(phaseExchange, func() error { return ops.exchange(ctx, op.unit, ready, k.ID) })
	switch { // even after a failure: the unit then resumes unchanged
	case ran:
		err = errors.Join(err, op.phase("start", func() error { return op.startReplaced(ctx) }))
	case leased && !held:
		err = errors.Join(err, ops.units.ReleaseTo(ctx, op.unit, signature.NodeID{}))
	}
	return err
}

// startReplaced starts a unit after its exchange. A node that has returned meanwhile may have brought a split.
func (op *operation) startReplaced(ctx context.Context) error {
	if err := op.ops.units.AwaitSplitEnd(ctx, op.unit); err != nil {
		return err
	}
	if err := op.failIfLost(ctx); err != nil {
		return err
	}
	return op.ops.units.StartUnit(ctx, op.unit, op.ops.tree.Node.ID())
}

// startAgain starts a unit where it ran, unless it still does. An end that failed may have stopped it all the same.
func (op *operation) startAgain(ctx context.Context, there signature.NodeID) error {
	ops := op.ops
	if there.IsZero() {
		if runs, err := ops.hooks.IsRunning(ctx, op.unit); err != nil || runs {
			return err
		}
		return ops.units.StartUnit(ctx, op.unit, ops.tree.Node.ID())
	}
	if runs, err := ops.units.RunsOn(ctx, op.unit, there); err != nil || runs {
		return err
	}
	if held, err := ops.units.DeclineTo(ctx, op.unit, there); err != nil || held {
		return err
	}
	_, err := ops.tree.Request(ctx, there, message.Ask{Verb: message.Start, Unit: string(op.unit), Timeout: startTimeout})
	return err
}

// exchange swaps a stopped unit with a copy of a kept state. It announces this as a short run, so that
// the peers apply it as one point.
func (ops *Operations) exchange(ctx context.Context, u unit.Name, ready *disk.PreparedSwap, from string) error {
	defer ops.scanner.Expect(ready.HashOf)()
	ops.tree.Post(ctx, replica.Started{Unit: string(u), Fresh: true, Interval: ops.points.Maker(u).WantedInterval()})
	defer ops.tree.Deliver(replica.Stopped{Unit: string(u)})
	err := ops.tree.RunJob(ctx, func(ctx context.Context) error {
		return ops.root.UseOnce(ctx, func(_ *inspect.Root, d *disk.Tree) error {
			id, err := d.Exchange(ctx, ready, disk.Note{Why: "stood here before " + from + " took its place", Ran: ops.kept.EntryTime()})
			if id != "" {
				ops.kept.ReadEntry(ctx, id)
				ops.units.NoteMove(u, "put back to %s; what stood there is kept as %s", from, id)
			}
			return err
		})
	})
	_, unrecorded := ops.units.RecordChanges(ctx, u, true)
	return errors.Join(err, unrecorded, ops.points.Maker(u).Stopped(ctx)) // it may not have noticed the stop, and would miss the next start
}

// Cede ends a unit here for a peer that is about to replace it.
func (ops *Operations) Cede(ctx context.Context, u unit.Name, to signature.NodeID) error {
	op, err := ops.reserve("cede", u, ops.tree.Node.KnownName(to))
	if err != nil {
		return err
	}
	return ops.await(ctx, op, func(ctx context.Context) error {
		return op.phase(phaseEnd, func() error {
			k, err := ops.units.EndUnit(ctx, u)
			if err != nil {
				return err
			}
			ops.units.NoteMove(u, "stopped: %s puts an earlier state back", ops.tree.Node.KnownName(to))
			_, err = ops.tree.Request(ctx, to, message.Ask{Verb: message.Applied, Unit: string(u), Known: k, Timeout: startTimeout})
			return errors.Join(err, ops.units.ReleaseTo(ctx, u, to))
		})
	})
}
