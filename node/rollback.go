package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/clsync/clsync/node/control"
	"github.com/clsync/clsync/node/point"
	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/node/unit"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/inspect"
	"github.com/clsync/clsync/transfer/disk"
	"github.com/clsync/clsync/transfer/message"
)

// The way back to an earlier state of a whole unit: to a snapshot, or to a variant that has lost.
// Both are entries of this node's conflict store.

// Phases in which the lease stays as it is, whatever the unit's own programs claim or yield.
const (
	phaseEnd      = "end"
	phaseExchange = "exchange"
)

// beingReplaced refuses a claim or yield in the middle of a rollback.
func (t *tree) beingReplaced(u unit.Name) error {
	if r := t.lastRun(u); r != nil && r.Running && len(r.Phases) > 0 {
		if phase := r.Phases[len(r.Phases)-1].Name; phase == phaseEnd || phase == phaseExchange {
			return fmt.Errorf("%w: %s is being replaced by an earlier state", control.ErrRefused, u.Quote())
		}
	}
	return nil
}

// keptOf finds the newest entry of a case that holds a whole unit.
func (t *tree) keptOf(ctx context.Context, u unit.Name, kase string) (disk.Conflict, error) {
	kept, err := t.conflicts(ctx)
	if err != nil {
		return disk.Conflict{}, err
	}
	if i := slices.IndexFunc(kept, func(k disk.Conflict) bool { return k.Case == kase && unit.Name(k.Path) == u }); i >= 0 {
		return kept[i], nil
	}
	return disk.Conflict{}, control.ErrNotFound
}

// SnapshotUnit begins to keep one moment of a unit under a name.
func (n *Node) SnapshotUnit(ctx context.Context, tree, name, snapshot string, dry bool) error {
	u := unit.Name(name)
	t, err := n.treeOfUnit(ctx, tree, u)
	if err != nil {
		return err
	}
	return t.beginSnapshot(ctx, u, snapshot, dry)
}

// beginSnapshot begins to keep the present state of a unit under a name.
func (t *tree) beginSnapshot(ctx context.Context, u unit.Name, snapshot string, dry bool) error {
	if !message.TreeName(snapshot) {
		return fmt.Errorf("%w: %q cannot name a snapshot: take up to 64 letters, digits, dots, dashes and underscores, as in before-upgrade", control.ErrRefused, snapshot)
	}
	switch k, err := t.keptOf(ctx, u, control.SnapshotCase+snapshot); {
	case err == nil:
		return fmt.Errorf("%w: %s has a snapshot %s. Take another name, or: clsync conflicts drop %s", control.ErrRefused, u.Quote(), snapshot, k.ID)
	case !errors.Is(err, control.ErrNotFound):
		return err
	case dry:
		return nil
	}
	c, err := t.beginCourse("snapshot", u, "")
	if err == nil {
		t.begin(c, func(ctx context.Context) error { return c.snapshot(ctx, snapshot) })
	}
	return err
}

// snapshot copies the unit while it goes on, and what has changed by then while it stands still.
func (c *course) snapshot(ctx context.Context, name string) error {
	t, m := c.t, c.t.pointMaker(c.unit)
	view := point.NewView(c.unit.Folder(), t.snapshots.draw())
	defer t.jobs.push(func(ctx context.Context) { t.release(ctx, view.Batch) })
	copyChanged := func(ctx context.Context, copy func(*inspect.Root, *disk.Tree) error) error {
		return t.withDisk(ctx, func(r *inspect.Root, d *disk.Tree) error {
			if err := view.Walk(ctx, r, t.ignored); err != nil {
				return err
			}
			if err := t.roomForCopy(r, view.Bytes); err != nil {
				return err
			}
			return copy(r, d)
		})
	}
	if err := c.phase("hot pass", func() error {
		s := point.Sync{Began: point.Now()}
		if err := t.syncDisk(ctx); err != nil {
			return err
		}
		s.End = point.Now()
		if err := copyChanged(ctx, func(_ *inspect.Root, d *disk.Tree) error { return view.CopyAhead(ctx, d, s) }); err != nil {
			return err
		}
		return t.syncDisk(ctx)
	}); err != nil {
		return err
	}
	delta := func(ctx context.Context) error {
		return c.phase("delta", func() error {
			return copyChanged(ctx, func(r *inspect.Root, d *disk.Tree) error { return view.Copy(ctx, r, d) })
		})
	}
	runs, err := t.runs(ctx, c.unit)
	switch {
	case err != nil:
	case !runs && (t.hooked(hookRunning) || !m.isActive()):
		err = t.betweenPoints(ctx, c.unit, delta)
	case !t.hooked(hookFreeze) || !t.hooked(hookThaw):
		err = fmt.Errorf("%s runs here, and tree %s has no hooks freeze and thaw: stop it first", c.unit.Quote(), t.name)
	default:
		if err = c.frozen(ctx, delta); err == nil {
			err = c.phase("thaw", func() error { return c.thaw(ctx) })
		}
	}
	if err != nil {
		return err
	}
	return c.phase("keep", func() error {
		return t.withDisk(ctx, func(_ *inspect.Root, d *disk.Tree) error {
			_, err := d.KeepStaged(ctx, view.Folder, view.Items(), control.SnapshotCase+name, disk.Note{Why: "snapshot " + name, Ran: t.ran()})
			t.findKept(ctx)
			return err
		})
	})
}

// betweenPoints runs f while nothing lands, and no point of a unit has landed in part.
func (t *tree) betweenPoints(ctx context.Context, u unit.Name, f func(context.Context) error) error {
	errLands := errors.New("a point lands")
	for {
		err := t.job(ctx, func(ctx context.Context) error {
			switch is, err := t.following(ctx, u); {
			case err != nil:
				return err
			case is.Applying:
				return errLands
			case is.Follows && !is.Guarded():
				return fmt.Errorf("the copy of %s here is not consistent: do it on %s", u.Quote(), t.node.knownName(is.Run.Node))
			}
			return f(ctx)
		})
		if !errors.Is(err, errLands) || !wait(ctx, askRest) {
			return err
		}
	}
}

// RollBackUnit begins to make a snapshot the unit, on all nodes.
func (n *Node) RollBackUnit(ctx context.Context, tree, name, snapshot string, dry bool) error {
	u := unit.Name(name)
	t, err := n.treeOfUnit(ctx, tree, u)
	if err != nil {
		return err
	}
	return t.beginRollBack(ctx, u, snapshot, dry)
}

// beginRollBack begins to replace a unit by one of its snapshots, on all nodes.
func (t *tree) beginRollBack(ctx context.Context, u unit.Name, snapshot string, dry bool) error {
	k, err := t.keptOf(ctx, u, control.SnapshotCase+snapshot)
	if err != nil {
		return fmt.Errorf("%w: snapshot %q of %s. Each lies on the node where it was taken; see: clsync units snapshots %s", err, snapshot, u.Quote(), u.ShellWord())
	}
	if dry {
		_, _, err := (&course{t: t, unit: u}).mayReplace(ctx, k)
		return refusedAs(err)
	}
	c, err := t.beginCourse("rollback", u, "")
	if err == nil {
		t.begin(c, func(ctx context.Context) error { return c.replace(ctx, k, true) })
	}
	return err
}

// restoreUnit has a kept state of a unit that runs nowhere change places with what stands there.
func (t *tree) restoreUnit(ctx context.Context, u unit.Name, k disk.Conflict) error {
	if k.Case == incompleteCase {
		return fmt.Errorf("%w: %s holds only some files of %s. Copy it out by --to DIR", control.ErrRefused, k.ID, u.Quote())
	}
	c, err := t.beginCourse("restore", u, "")
	if err != nil {
		return err
	}
	return refusedAs(t.await(ctx, c, func(ctx context.Context) error { return c.replace(ctx, k, false) }))
}

// reviveOn has a node revive its variant.
func (t *tree) reviveOn(ctx context.Context, id signature.NodeID, u unit.Name, dry bool) error {
	if id == t.node.id {
		return t.revive(ctx, u, dry)
	}
	if peers, _, err := t.pointPeers(ctx, u); err != nil || !slices.Contains(peers, id) {
		return errors.Join(err, fmt.Errorf("%s is not split, or decided already. To go back to the variant of %s, that must be connected, and of this release", u.Quote(), t.node.knownName(id)))
	}
	q := message.Ask{Verb: message.Revive, Unit: string(u), Patience: message.MaxPatience}
	if dry {
		q.Body = []byte{1}
	}
	_, err := t.request(ctx, id, q)
	return err
}

// revive makes the variant the unit that this node has lost by the latest decision. That leaves
// the conflict store, so that asking twice does not undo what was written in between.
func (t *tree) revive(ctx context.Context, u unit.Name, dry bool) error {
	if err := t.settled(ctx, u); err != nil {
		return err
	}
	var decisions []signature.Decision
	var absent []control.Absence
	if err := t.call(ctx, func() { decisions, absent = t.core.Decisions(string(u)), t.absent() }); err != nil {
		return err
	}
	k, err := disk.Conflict{}, control.ErrNotFound
	if n := len(decisions); n > 0 {
		k, err = t.keptOf(ctx, u, splitCaseName(decisions[n-1].Case))
	}
	if errors.Is(err, control.ErrNotFound) {
		return fmt.Errorf("%s is not split, or decided already, and %s keeps no variant that has lost the last decision. Older ones, there: clsync conflicts list", u.Quote(), t.node.name)
	}
	if err == nil && len(absent) > 0 { // whoever asks may mean a new split, which is not known here yet
		err = fmt.Errorf("no split of %s is known, and %s is not connected. To go back to the kept variant all the same, stop the unit, and on %s: clsync conflicts restore %s", u.Quote(), absent[0].Node, t.node.name, k.ID)
	}
	if err != nil || dry {
		return err
	}
	c, err := t.beginCourse("resolve", u, "")
	if err != nil {
		return err
	}
	return t.await(ctx, c, func(ctx context.Context) error {
		if err := c.replace(ctx, k, true); err != nil {
			return err
		}
		return t.dropConflict(ctx, k.ID)
	})
}

// mayReplace makes sure that all is there that replace needs, and says where the unit runs.
func (c *course) mayReplace(ctx context.Context, k disk.Conflict) (here bool, there signature.NodeID, err error) {
	t := c.t
	if here, err = t.runs(ctx, c.unit); err == nil && !here {
		there, err = t.runner(ctx, c.unit)
	}
	if err == nil && (here || !there.IsZero()) {
		if err = t.mayTake(ctx, c.unit); errors.Is(err, errRunsHere) {
			err = nil
		}
	}
	if err == nil {
		err = t.withDisk(ctx, func(r *inspect.Root, _ *disk.Tree) error { return t.roomForCopy(r, k.Size) })
	}
	return here, there, err
}

// replace makes a kept state the unit, and keeps what stood there. With restart, a unit that runs
// is ended wherever that is, and started here afterwards; without, it is refused.
func (c *course) replace(ctx context.Context, k disk.Conflict, restart bool) error {
	t, leased, ran := c.t, c.t.cfg.Load().Lease, false
	var there signature.NodeID
	if err := c.phase("check", func() (err error) {
		ran, there, err = c.mayReplace(ctx, k)
		if ran = ran || !there.IsZero(); err == nil && ran && !restart {
			err = fmt.Errorf("%s runs. Stop it on all servers first, or restore beside it by --as NAME", c.unit.Quote())
		}
		return err
	}); err != nil {
		return err
	}
	held := t.leaseHeld(c.unit)
	if err := c.phase(phaseEnd, func() (err error) {
		if !there.IsZero() {
			_, err = t.request(ctx, there, message.Ask{Verb: message.Cede, Unit: string(c.unit), Patience: startPatience})
		} else if ran {
			_, err = t.endUnit(ctx, c.unit)
		}
		if err == nil && leased {
			err = t.node.leases.inherit(ctx, t, c.unit, t.node.id)
		}
		return err
	}); err != nil {
		return err
	}
	err := c.phase(phaseExchange, func() error { return t.exchange(ctx, c.unit, k) })
	switch { // also if that has failed: then it goes on as it was
	case ran:
		err = errors.Join(err, c.phase("start", func() error { return t.startUnit(ctx, c.unit, t.node.id) }))
	case leased && !held:
		err = errors.Join(err, t.letGoFor(ctx, c.unit, signature.NodeID{}))
	}
	return err
}

// exchange puts a copy of a kept state in the place of a unit that does not run. To the other
// nodes that is a short run, so that it lands there as one point.
func (t *tree) exchange(ctx context.Context, u unit.Name, k disk.Conflict) error {
	t.post(ctx, replica.Started{Unit: string(u), Fresh: true, Interval: t.pointMaker(u).wanted()})
	defer t.deliver(replica.Stopped{Unit: string(u)})
	err := t.job(ctx, func(ctx context.Context) error {
		return t.withDisk(ctx, func(_ *inspect.Root, d *disk.Tree) error {
			id, err := d.SwapKept(ctx, k, u.Folder(), disk.Note{Why: "stood here before " + k.ID + " took its place", Ran: t.ran()})
			if id != "" {
				t.findKept(ctx)
				t.noteMove(u, "put back to %s; what stood there is kept as %s", k.ID, id)
			}
			return err
		})
	})
	_, unlisted := t.settle(ctx, u, true)
	return errors.Join(err, unlisted)
}

// endUnit ends what runs in a unit here, and lists all that it has written.
func (t *tree) endUnit(ctx context.Context, u unit.Name) (signature.VersionVector, error) {
	m := t.pointMaker(u)
	defer m.pause(ctx)()
	runs, err := t.runs(ctx, u)
	if err == nil && (runs || !t.hooked(hookRunning)) {
		if !t.hooked(hookStop) {
			return nil, noHook(hookStop, t.name)
		}
		err = t.stopUnit(ctx, u)
	}
	if err != nil {
		return nil, err
	}
	return m.last(ctx)
}

// letGoFor lets the lease go of a unit that has ended and is listed: for an heir, or for anybody.
func (t *tree) letGoFor(ctx context.Context, u unit.Name, heir signature.NodeID) error {
	if !t.cfg.Load().Lease {
		return nil
	}
	turn, err := t.node.leases.turn(ctx, t.leaseKey(u))
	if err == nil {
		_, err = t.node.leases.release(ctx, t.name, u, heir, turn)
	}
	return err
}

// cede ends a unit here for a peer that is about to replace it.
func (t *tree) cede(ctx context.Context, u unit.Name, to signature.NodeID) error {
	c, err := t.beginCourse("cede", u, t.node.knownName(to))
	if err != nil {
		return err
	}
	return t.await(ctx, c, func(ctx context.Context) error {
		return c.phase(phaseEnd, func() error {
			k, err := t.endUnit(ctx, u)
			if err != nil {
				return err
			}
			t.noteMove(u, "stopped: %s puts an earlier state back", t.node.knownName(to))
			_, err = t.request(ctx, to, message.Ask{Verb: message.Applied, Unit: string(u), Known: k, Patience: startPatience})
			return errors.Join(err, t.letGoFor(ctx, u, to))
		})
	})
}

func isSnapshot(k disk.Conflict) bool { return strings.HasPrefix(k.Case, control.SnapshotCase) }

// holdsUnit tells whether an entry has the contents of a unit, and not only the facts of a folder.
func holdsUnit(k disk.Conflict) bool {
	return k.Sig.Type == signature.Folder && (isSnapshot(k) || strings.HasPrefix(k.Case, variantCase) || k.Case == disk.Replaced || k.Case == incompleteCase)
}
