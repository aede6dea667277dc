package splitbrain

import (
	"context"
	"errors"
	"time"

	"github.com/clsync/clsync/node/failover"
	"github.com/clsync/clsync/node/keep"
	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/node/root"
	"github.com/clsync/clsync/node/shell"
	"github.com/clsync/clsync/node/unit"
	"github.com/clsync/clsync/node/workload"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/fail"
	"github.com/clsync/clsync/signature/inspect"
	"github.com/clsync/clsync/transfer/disk"
)

// BeginSwap stops a unit's workload and replaces its folder by the winning variant. The old folder goes into the conflict
// store. Only the exchange is a job: all other changes would wait for the copying. The core gets replica.Swapped.
func (sb *Resolver) BeginSwap(ctx context.Context, task replica.SwapTask) {
	sb.tree.Go(func() error {
		sb.swap(ctx, task)
		return nil
	})
}

func (sb *Resolver) swap(ctx context.Context, task replica.SwapTask) {
	u, ev := unit.Name(task.Unit), replica.Swapped{Task: task}
	sb.root.AwaitCleared(ctx) // the start would remove the new folder as a crash's leftover
	if ev.Err = sb.admitSwap(ctx, task); ev.Err != nil {
		sb.tree.Deliver(ev)
		return
	}
	ready := &disk.PreparedSwap{}
	err := sb.root.UseOnce(ctx, func(_ *inspect.Root, d *disk.Tree) (err error) {
		ready, err = d.PrepareSwap(ctx, swapOf(task))
		return err
	})
	ev.NoContent, ev.Spent = ready.NoContent, ready.Spent
	if err == nil && len(ev.NoContent) == 0 {
		if err = sb.ensureStopped(ctx, u); err == nil { // it may have been started again meanwhile
			err = sb.tree.RunJob(ctx, func(ctx context.Context) error { return sb.exchange(ctx, ev, ready) })
		}
		if err == nil {
			return
		}
	}
	ok, left := sb.root.WithPrivate(ctx, func(_ *inspect.Root, d *disk.Tree) error { return d.DiscardSwap(ready) })
	if ev.Err = errors.Join(err, left); ok { // else the next start clears up
		sb.report(ev)
	}
}

// admitSwap fails unless there is room for the winning variant, and nothing runs in the unit.
func (sb *Resolver) admitSwap(ctx context.Context, task replica.SwapTask) error {
	err := sb.root.Use(ctx, func(r *inspect.Root, _ *disk.Tree) error {
		var copied int64
		for _, a := range task.Tasks {
			if a.Source == replica.FromCopy {
				copied += disk.CopySize(ctx, r, a.Name, a.Target.Size)
			}
		}
		return sb.root.RoomForCopy(r, copied)
	})
	if err == nil {
		err = sb.ensureStopped(ctx, unit.Name(task.Unit))
	}
	if err == nil {
		err = sb.notifier.BeforeApply(ctx, unit.Name(task.Unit))
	}
	return err
}

func swapOf(task replica.SwapTask) disk.Swap {
	s := disk.Swap{Path: unit.Name(task.Unit).Folder(), Keep: keep.SplitCaseName(task.Verdict.Case)}
	for _, a := range task.Tasks {
		it := disk.SwapItem{Path: a.Path, Target: a.Target}
		switch a.Source {
		case replica.FromStaging:
			it.Content.Batch, it.Content.Staged = root.BatchName(a.Staged.Batch), string(a.Staged.Path)
		case replica.FromCopy:
			it.Content.CopyFrom = a.Name
		case replica.FromLink:
			it.LinkTo = a.Name
		}
		s.Items = append(s.Items, it)
	}
	return s
}

// exchange puts a prepared variant in place and reports that. It returns an error only if the unit is blocked, and then does neither.
// It runs in the job goroutine, where a claim or hold either sees its end, or is seen by it.
func (sb *Resolver) exchange(ctx context.Context, ev replica.Swapped, ready *disk.PreparedSwap) error {
	task, u, hold := ev.Task, unit.Name(ev.Task.Unit), false
	if err := sb.tree.Call(ctx, func() { hold = sb.tree.Core().HasHold(task.Unit) }); err != nil {
		return err
	}
	if hold {
		return errors.New("an operator has held it meanwhile")
	}
	if why := sb.units.WhyBlocked(ctx, u, failover.MaxAnswerAge); why != "" {
		return errors.New(why)
	}
	winner, kept := sb.tree.Node.KnownName(task.Verdict.Winner), ""
	ev.Err = sb.root.UseOnce(ctx, func(r *inspect.Root, d *disk.Tree) (err error) {
		kept, err = d.Exchange(ctx, ready, disk.Note{Ran: sb.kept.EntryTime(), Version: task.Branch.String(),
			Why: "changed on two sides while they were apart; the variant of " + winner + " has won"})
		if ev.Done = err == nil || kept != ""; !ev.Done {
			return err
		}
		if kept != "" {
			sb.kept.Add(kept, signature.Hash{})
			sb.tree.Log.Warn("unit replaced by the variant that has won; what stood here is in the conflict store", "unit", u.Quote(), "id", kept, "winner", winner)
		}
		for _, a := range task.Tasks {
			l := ready.Inspect(ctx, r, a.Path)
			l.Path = a.Path
			ev.Found = append(ev.Found, l)
		}
		return err
	})
	fail.Point(fail.Applied)
	if ctx.Err() != nil && !ev.Done {
		return nil
	}
	ev.Done = ev.Done && !errors.Is(ev.Err, inspect.ErrRootChanged)
	sb.report(ev)
	if kept != "" {
		sb.kept.ReadEntry(ctx, kept) // to learn its size
	} else if ev.Err != nil {
		sb.kept.ReadCatalog(ctx) // a part may have been kept
	}
	if ev.Err != nil && u == unit.Whole { // it may be partly replaced
		sb.tree.Post(ctx, replica.Hinted{Paths: []signature.Path{""}, Deep: true})
	}
	return nil
}

func (sb *Resolver) report(ev replica.Swapped) {
	if ev.Err != nil {
		sb.tree.Log.Error("unit cannot be replaced; tried again", "unit", unit.Name(ev.Task.Unit).Quote(), "err", ev.Err)
	}
	sb.tree.Deliver(ev)
}

// ensureStopped makes sure that nothing runs in a unit that is to be replaced.
func (sb *Resolver) ensureStopped(ctx context.Context, u unit.Name) error {
	why := sb.units.WhyBlockedNow(ctx, u)
	if why == failover.RunsHere && sb.tree.HasHook(workload.Stop) {
		sb.tree.Log.Warn("ending what runs in a unit of which another variant has won", "unit", u.Quote())
		if err := sb.units.Hooks.StopUnit(ctx, u); err != nil {
			return err
		}
		why = sb.units.WhyBlocked(ctx, u, 0)
	}
	if why != "" {
		return errors.New(why)
	}
	return nil
}

// stopAgain is the pause after a losing workload could not be stopped.
const stopAgain = 30 * time.Second

// EndLoser stops a unit that has lost a split and is held here or has points. Its lease or its run
// would block the winning variant for ever. It runs in the loop.
func (sb *Resolver) EndLoser(ctx context.Context, u unit.Name) {
	if sb.tree.Core().HasLost(string(u)) {
		sb.units.NoteLoss(u)
	}
	lost := func() bool {
		_, held := sb.tree.Core().Term(string(u))
		return sb.tree.Core().HasLost(string(u)) && (held || sb.units.Points.Maker(u).Active())
	}
	if !lost() {
		return
	}
	if _, busy := sb.ending.LoadOrStore(u, true); busy {
		return
	}
	sb.tree.Go(func() error {
		defer sb.ending.Delete(u)
		for again := true; again; {
			sb.tree.Log.Warn("ending what runs in a unit of which another variant has won", "unit", u.Quote())
			_, err := sb.units.EndUnit(ctx, u)
			if err == nil {
				err = sb.units.ReleaseTo(ctx, u, signature.NodeID{})
			}
			if err == nil {
				sb.units.NoteMove(u, "stopped: another variant has won")
				return nil
			}
			sb.tree.Log.Error("another variant has won, and this one may STILL RUN HERE: end it by hand, then: clsync units yield", "unit", u.Quote(), "err", err)
			if !shell.Sleep(ctx, stopAgain) || sb.tree.Call(ctx, func() { again = lost() }) != nil {
				return nil
			}
		}
		return nil
	})
}
