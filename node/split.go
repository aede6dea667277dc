package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/clsync/clsync/node/control"
	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/node/unit"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/fail"
	"github.com/clsync/clsync/signature/inspect"
	"github.com/clsync/clsync/transfer/disk"
)

func (t *tree) unitSide(s replica.SplitSide) control.UnitSide {
	out := control.UnitSide{Node: t.node.knownName(s.Node), Changes: int64(len(s.Changes))}
	for _, ch := range s.Changes {
		if at := time.Unix(0, ch.Version.Stamp); at.After(out.Latest) {
			out.Latest = at
		}
	}
	return out
}

// heldUnit says why nothing is applied into a unit because of a split or an operator's word. What
// a decision waits for is known where it is made. It is run by the tree's goroutine.
func (t *tree) heldUnit(name string) string {
	why := t.core.SplitBlocks(name)
	split, undecided := t.core.SplitWaits(name)
	if by := t.core.Decider(name); undecided && why == split && !by.IsZero() && by != t.node.id {
		why += fmt.Sprintf("; %[1]s decides. What it waits for is said there: clsync units show %[2]s", t.node.knownName(by), signature.ShellWord(name))
	}
	return why
}

// swap exchanges a unit's folder for the variant that has won. What runs in it is ended
// by its hook first.
func (t *tree) swap(ctx context.Context, task replica.SwapTask) {
	u := unit.Name(task.Unit)
	ev := replica.Swapped{Task: task}
	var copied int64
	for _, a := range task.Tasks {
		if a.Source == replica.FromCopy {
			copied += a.Target.Size
		}
	}
	err := t.withDisk(ctx, func(r *inspect.Root, _ *disk.Tree) error { return t.roomForCopy(r, copied) })
	if err == nil {
		err = t.standStill(ctx, u)
	}
	if err == nil {
		err = t.beforeApply(ctx, u)
	}
	if err != nil {
		ev.Err = err
		t.deliver(ev)
		return
	}
	s := disk.Swap{Path: u.Folder(), Keep: splitCaseName(task.Verdict.Case), Note: disk.Note{
		Node: t.node.name, Ran: t.ran(), Version: task.Branch.String(),
		Why: "changed on two sides while they were apart; the variant of " + t.node.knownName(task.Verdict.Winner) + " has won",
	}}
	for _, a := range task.Tasks {
		it := disk.SwapItem{Path: a.Path, Target: a.Target}
		switch a.Source {
		case replica.FromStaging:
			it.Content.Batch, it.Content.Staged = batchName(a.Staged.Batch), string(a.Staged.Path)
		case replica.FromCopy:
			it.Content.CopyFrom = a.Name
		case replica.FromLink:
			it.LinkTo = a.Name
		}
		s.Items = append(s.Items, it)
	}
	ok := t.root.with(ctx, func(r *inspect.Root) {
		d, err := t.openDisk(r)
		if err != nil {
			ev.Err = err
			return
		}
		defer d.Close()
		out, err := d.Swap(ctx, s)
		ev.Err, ev.NoContent, ev.Spent = err, out.Lost, out.Spent
		if ev.Done = err == nil && len(out.Lost) == 0 || out.Kept != ""; !ev.Done {
			return
		}
		if out.Kept != "" {
			t.kept.add(out.Kept, signature.Hash{})
			t.log.Warn("unit replaced by the variant that has won; what stood here is in the conflict store", "unit", u.Quote(), "id", out.Kept, "winner", t.node.knownName(task.Verdict.Winner))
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
			t.log.Error("unit cannot be replaced; tried again", "unit", u.Quote(), "err", ev.Err)
		}
		t.deliver(ev)
		t.findKept(ctx)                       // to know what it takes
		if ev.Err != nil && u == unit.Whole { // some of it may have been
			t.post(ctx, replica.Hinted{Paths: []signature.Path{""}, Deep: true})
		}
	}
}

// standStill makes sure that nothing runs in a unit that is to be replaced.
func (t *tree) standStill(ctx context.Context, u unit.Name) error {
	why := t.shutNow(ctx, u)
	if why == runsHere && t.hooked(hookStop) {
		t.log.Warn("ending what runs in a unit of which another variant has won", "unit", u.Quote())
		if err := t.stopUnit(ctx, u); err != nil {
			return err
		}
		why = t.closed(ctx, u, 0)
	}
	if why != "" {
		return errors.New(why)
	}
	return nil
}

// endLoser ends a unit that is held here, or has points, once another variant has won: its lease
// and its run would keep that out for ever. It is called by the tree's goroutine.
func (t *tree) endLoser(ctx context.Context, u unit.Name) {
	lost := func() bool {
		_, held := t.core.Term(string(u))
		return t.core.HasLost(string(u)) && (held || t.pointMaker(u).isActive())
	}
	if !lost() {
		return
	}
	if _, busy := t.ending.LoadOrStore(u, true); busy {
		return
	}
	t.background.Go(func() error {
		defer t.ending.Delete(u)
		for again := true; again; {
			t.log.Warn("ending what runs in a unit of which another variant has won", "unit", u.Quote())
			_, err := t.endUnit(ctx, u)
			if err == nil {
				err = t.letGoFor(ctx, u, signature.NodeID{})
			}
			if err == nil {
				t.noteMove(u, "stopped: another variant has won")
				return nil
			}
			t.log.Error("another variant has won, and this one may STILL RUN HERE: end it by hand, then: clsync units yield", "unit", u.Quote(), "err", err)
			if !wait(ctx, settlePatience) || t.call(ctx, func() { again = lost() }) != nil {
				return nil
			}
		}
		return nil
	})
}

// HoldUnit holds a unit on this node by an operator's word, or lets it go on.
func (n *Node) HoldUnit(ctx context.Context, tree, name string, on bool) error {
	t, err := n.treeOfUnit(ctx, tree, unit.Name(name))
	if err != nil {
		return err
	}
	t.post(ctx, replica.HoldUnit{Unit: name, On: on})
	return ctx.Err()
}

// ResolveUnit decides a split unit by an operator's word, or says whether it could.
func (n *Node) ResolveUnit(ctx context.Context, tree, name, winner string, dry bool) error {
	t, err := n.treeOfUnit(ctx, tree, unit.Name(name))
	if err != nil {
		return err
	}
	return t.resolveUnit(ctx, unit.Name(name), winner, dry)
}

// resolveUnit decides a split as an operator says. If none is open, it restores the variant with
// which winner lost the last one.
func (t *tree) resolveUnit(ctx context.Context, u unit.Name, winner string, dry bool) error {
	var id signature.NodeID
	for _, known := range t.node.nodes.List() {
		if known.Name == winner && !known.Removed {
			id = known.ID
		}
	}
	if id.IsZero() {
		return fmt.Errorf("%w: no node %q; see: clsync nodes list", control.ErrNotFound, winner)
	}
	var sides []replica.SplitSide
	var kase signature.Case
	open := false
	if err := t.call(ctx, func() {
		sides, kase, open = t.core.SplitSides(string(u)), t.core.SplitCase(string(u)), t.core.Undecided(string(u))
	}); err != nil {
		return err
	}
	if !open {
		return refusedAs(t.reviveOn(ctx, id, u, dry))
	}
	party := map[string]bool{}
	for _, s := range sides {
		for _, p := range s.Nodes {
			party[t.node.knownName(p)] = true
		}
	}
	if len(party) > 0 && !party[winner] {
		return fmt.Errorf("%w: %s has changed nothing in %s; it is between %s", control.ErrRefused, winner, u.Quote(),
			strings.Join(slices.SortedFunc(maps.Keys(party), cmp.Compare[string]), ", "))
	}
	if dry {
		return nil
	}
	t.log.Warn("split brain decided by an operator", "unit", u.Quote(), "winner", winner)
	t.post(ctx, replica.Decided{Unit: string(u), Case: kase, Winner: id, Why: "an operator's word"})
	return ctx.Err()
}
