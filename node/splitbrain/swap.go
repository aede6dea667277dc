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

// Swap stops a unit's workload and replaces its folder by the winning variant. The old folder goes
// into the conflict store. It runs in the job goroutine.
func (sb *Resolver) Swap(ctx context.Context, task replica.SwapTask) {
	u := unit.Name(task.Unit)
	ev := replica.Swapped{Task: task}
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
		err = sb.ensureStopped(ctx, u)
	}
	if err == nil {
		err = sb.notifier.BeforeApply(ctx, u)
	}
	if err != nil {
		ev.Err = err
		sb.tree.Deliver(ev)
		return
	}
	s := disk.Swap{Path: u.Folder(), Keep: keep.SplitCaseName(task.Verdict.Case), Note: disk.Note{
		Node: sb.tree.Node.Name(), Ran: sb.kept.RunTime(), Version: task.Branch.String(),
		Why: "changed on two sides while they were apart; the variant of " + sb.tree.Node.KnownName(task.Verdict.Winner) + " has won",
	}}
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
	kept := ""
	ok := sb.root.With(ctx, func(r *inspect.Root) {
		d, err := sb.root.Open(r)
		if err != nil {
			ev.Err = err
			return
		}
		defer d.Close()
		out, err := d.Swap(ctx, s)
		ev.Err, ev.NoContent, ev.Spent = err, out.NoContent, out.Spent
		if ev.Done = err == nil && len(out.NoContent) == 0 || out.Kept != ""; !ev.Done {
			return
		}
		if kept = out.Kept; kept != "" {
			sb.kept.Add(out.Kept, signature.Hash{})
			sb.tree.Log.Warn("unit replaced by the variant that has won; what stood here is in the conflict store", "unit", u.Quote(), "id", out.Kept, "winner", sb.tree.Node.KnownName(task.Verdict.Winner))
		}
		for _, a := range task.Tasks {
			l := r.Inspect(ctx, a.Path, signature.Signature{}, signature.Stat{})
			l.Path = a.Path
			ev.Found = append(ev.Found, l)
		}
	})
	fail.Point(fail.Applied)
	if ok {
		if ev.Err != nil {
			sb.tree.Log.Error("unit cannot be replaced; tried again", "unit", u.Quote(), "err", ev.Err)
		}
		sb.tree.Deliver(ev)
		if kept != "" {
			sb.kept.ReadEntry(ctx, kept) // to learn its size
		} else if ev.Err != nil {
			sb.kept.ReadCatalog(ctx) // a part may have been kept
		}
		if ev.Err != nil && u == unit.Whole { // it may be partly replaced
			sb.tree.Post(ctx, replica.Hinted{Paths: []signature.Path{""}, Deep: true})
		}
	}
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
