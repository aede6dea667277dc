package tree

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"path/filepath"
	"time"

	"github.com/clsync/clsync/node/control"
	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/node/root"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/clock"
	"github.com/clsync/clsync/signature/index"
)

// openIndex opens the index and creates the core. The actor continues only if this is provably the
// index that it wrote last. Otherwise it gets a new incarnation, so that no dot is used twice (I11).
func (t *Tree) openIndex() error {
	boot, err := clock.BootID()
	if err != nil {
		return err
	}
	dir := t.StatePath()
	// Checking the root needs the marker from the index, and opening the index needs the root's mount ID.
	// So peek at the root first.
	t.Root.LoadMemory(dir, func() { t.QueueJob(t.Kept.Recount) })
	at := t.Root.Peek()
	mount, absent := at.Mount, wasAbsent(at.Marked(), clock.Now()) // a large index takes seconds to open
	if t.proof = root.NewContinuityProof(t.node.Config().RunDir, t.Name); t.proof != nil {
		mount = root.AnyMount
	}
	t.index, err = index.Open(dir, index.Proof{BootID: boot, Mount: mount})
	if err != nil {
		return err
	}
	t.hasIndex.Store(true)
	continuous := t.index.Found().Continuous
	if continuous && t.proof != nil {
		if continuous, err = t.proof.Proves(t.index.Meta().Actor, t.index.Generation()); err != nil {
			return err
		}
	}
	found, meta := t.index.Found(), t.index.Meta()
	if found.State == index.Continued && meta.Actor == (signature.Actor{}) {
		found.State = index.Fresh // the run that began it ended before its first commit
	}
	if found.State == index.Damaged {
		t.Log.Error("index was damaged and is begun anew from what is on disk; nothing is deleted by it. Look after the disk (dmesg, smartctl), then remove the file set aside",
			"err", found.Reason, "aside", found.Aside)
	}
	if found.Upgraded != "" {
		t.Log.Info("index of an earlier program rebuilt", "format", found.Upgraded)
	}
	mismatch, older := t.Root.DetectRollback(found, meta, at)
	forgot := found.State != index.Continued || older
	t.Kept.StartClock(meta.Ran, forgot)
	if found.State == index.Continued && !found.Clean && !continuous && !mismatch.Is {
		n := replica.AfterPowerCut(t.index, t.node.ID(), meta.Watermark.When)
		t.Log.Info("the power may have been cut; the files last written here are read again, and a scrub begins", "files", n)
		t.Checker.ScrubAtStart()
	}
	t.Root.Expect(meta.TreeID, filepath.Join(dir, index.FileName))
	t.actor = meta.Actor
	disowned := t.node.TakeDisowned(t.Name, t.actor)
	continuous = continuous && !older
	if disowned != nil || !continuous || t.actor.Node != t.node.ID() {
		t.actor = signature.Actor{Node: t.node.ID(), Incarnation: t.incarnation(found.State == index.Fresh)}
		// Seq 1 names no change. It makes the actor known to the peers before its first change, so that they
		// can tell what that change was based on.
		meta.Reserved = 1
		meta.Known = meta.Known.Clone()
		meta.Known[t.actor] = 1
		if len(meta.Known) > signature.MaxActors {
			return fmt.Errorf("all %d incarnations are used. %s", signature.MaxActors, control.RenewIndexes)
		}
	}
	for _, k := range meta.Peers {
		t.sharedSeq = max(t.sharedSeq, k[t.actor])
	}
	var journal []signature.JournalEntry
	t.index.Journal(func(e signature.JournalEntry) bool {
		journal = append(journal, e)
		return true
	})
	if forgot {
		if err := dropHistory(dir); err != nil {
			return err
		}
	}
	if t.history, err = openHistory(dir); err != nil {
		t.Log.Warn("the history of paths cannot be read; a conflict is decided by the newest version alone", "err", err)
	}
	unitOf := t.UnitOf
	if t.Config().Units.None() {
		unitOf = nil
	}
	t.core = replica.New(replica.Config{
		Self: t.actor, ReceiveOnly: t.Config().ReceiveOnly, Delay: time.Duration(t.Config().Delay),
		Ignored: t.Config().Rules.Ignored, Unit: unitOf, Brake: BrakeRule(t.Config()), Leased: t.Config().Lease,
	}, t.index, replica.Start{
		Seq: meta.Reserved, Known: meta.Known, Pruned: meta.Pruned,
		Members: t.members(meta.Peers), Others: t.others(), Removed: t.removed(),
		Journal: journal, Units: meta.Units, Rename: signature.DecodeRename(meta.Extra),
		Unscanned: found.State != index.Continued || meta.Unscanned || len(meta.Join) > 0,
		Mismatch:  mismatch, Marked: at.Marked(), Absent: absent && unitOf != nil,
		Join:  t.mustJoin(found, meta, at.Unmarked, older),
		Batch: t.Exchange.Batches.Latest(), Disowned: disowned,
		Brake:   t.brakeState(meta.Brake),
		History: t.history,
		Points:  t.Units.Points.Load(found.State == index.Continued && !mismatch.Is && mismatch.Old == 0),
	})
	t.Log.Info("index", "state", found.State.String(), "continued", continuous, "actor", t.actor.String(), "paths", t.index.Len())
	return t.index.Err()
}

// members drops from the stored applied vectors this node's own, and those of nodes that were removed
// while the tree did not run.
func (t *Tree) members(all map[signature.NodeID]signature.VersionVector) map[signature.NodeID]signature.VersionVector {
	here := map[signature.NodeID]bool{}
	for _, n := range t.node.Registry().List() {
		here[n.ID] = !n.Removed && n.ID != t.node.ID()
	}
	maps.DeleteFunc(all, func(id signature.NodeID, _ signature.VersionVector) bool { return !here[id] })
	return all
}

// others names the nodes that this one has ever met.
func (t *Tree) others() (ids []signature.NodeID) {
	for _, n := range t.node.Registry().List() {
		if n.ID != t.node.ID() {
			ids = append(ids, n.ID)
		}
	}
	return ids
}

// removed names the nodes that an operator has removed.
func (t *Tree) removed() (ids []signature.NodeID) {
	for _, n := range t.node.Registry().List() {
		if n.Removed {
			ids = append(ids, n.ID)
		}
	}
	return ids
}

// mustJoin returns the nodes that the tree must hear from before it may record changes. If the index
// was lost or rolled back, these are all nodes, or any one if the registry was lost too. For a root
// that was never replicated there are none.
func (t *Tree) mustJoin(found index.Found, meta index.Meta, unmarked, older bool) (ids []signature.NodeID) {
	here := map[signature.NodeID]bool{}
	for _, n := range t.node.Registry().List() {
		here[n.ID] = !n.Removed && n.ID != t.node.ID()
	}
	if found.State == index.Continued && !older {
		for _, id := range meta.Join { // an earlier run began to join
			if here[id] || id == replica.Anyone {
				ids = append(ids, id)
			}
		}
		return ids
	}
	if found.State == index.Fresh && unmarked {
		return nil
	}
	for id, is := range here {
		if is {
			ids = append(ids, id)
		}
	}
	if len(ids) == 0 {
		ids = append(ids, replica.Anyone)
	}
	return ids
}

// incarnation draws a new incarnation. It contains the tree's start time, so that in a first merge the
// later tree follows the earlier. A fresh tree counts as started with its node, so that a slow start
// does not change that order.
func (t *Tree) incarnation(fresh bool) uint64 {
	began := clock.Now()
	if fresh && began.Sub(t.node.Started()) < time.Minute {
		began = t.node.Started()
	}
	return signature.NewIncarnation(began, rand.Uint64())
}

// errDisowned restarts a tree as another actor.
var errDisowned = errors.New("a peer knows changes of this node that its index does not have: the index was put back to an earlier state, or the machine was copied. It goes on under a new incarnation")

// disownActor has the tree restart as another actor, because its dots may have been used twice.
func (t *Tree) disownActor() {
	if t.node.Disown(t, t.sharedSeq) {
		t.disowned = true
	}
}
