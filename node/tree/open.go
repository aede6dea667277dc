package tree

import (
	"errors"
	"maps"
	"math/rand/v2"
	"path/filepath"
	"time"

	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/node/root"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/clock"
	"github.com/clsync/clsync/signature/index"
)

// openIndex opens what is remembered of the tree. The actor goes on only if it can
// be proven that this is the index it wrote last; otherwise it is a new one, so that
// no dot is used twice (I11).
func (t *Tree) openIndex() error {
	boot, err := clock.BootID()
	if err != nil {
		return err
	}
	dir := t.StatePath()
	// The marker is in the index, and the mount in the index's proof: look at the
	// root first, whatever it is.
	t.Root.LoadMemory(dir, func() { t.QueueJob(t.Kept.Recount) })
	at := t.Root.Peek()
	mount := at.Mount
	if t.proof = root.NewContinuityProof(t.node.Config().RunDir, t.Name); t.proof != nil {
		mount = root.AnyMount
	}
	t.index, err = index.Open(dir, index.Proof{BootID: boot, Mount: mount})
	if err != nil {
		return err
	}
	continuous := t.index.Found().Continuous
	if continuous && t.proof != nil {
		if continuous, err = t.proof.Proves(t.index.Meta().Actor, t.index.Generation()); err != nil {
			return err
		}
	}
	found, meta := t.index.Found(), t.index.Meta()
	t.Kept.StartClock(meta.Ran)
	if found.State == index.Damaged {
		t.Log.Error("index was damaged and is begun anew from what is on disk; nothing is deleted by it. Look after the disk (dmesg, smartctl), then remove the file set aside",
			"err", found.Reason, "aside", found.Aside)
	}
	if found.Upgraded != "" {
		t.Log.Info("index of an earlier program rebuilt", "format", found.Upgraded)
	}
	mismatch, older := t.Root.DetectRollback(found, meta, at)
	t.Root.Expect(meta.TreeID, filepath.Join(dir, index.FileName))
	t.actor = meta.Actor
	disowned := t.node.TakeDisowned(t.Name, t.actor)
	continuous = continuous && !older
	if disowned != nil || !continuous || t.actor.Node != t.node.ID() {
		t.actor = signature.Actor{Node: t.node.ID(), Incarnation: t.incarnation(found.State == index.Fresh)}
		// A seq that names nothing: the others hear of this actor before it changes anything, and
		// can tell what its first change was made from.
		meta.Reserved = 1
		meta.Known = meta.Known.Clone()
		meta.Known[t.actor] = 1
	}
	t.sharedSeq = 0
	for _, k := range meta.Peers {
		t.sharedSeq = max(t.sharedSeq, k[t.actor])
	}
	var journal []signature.JournalEntry
	t.index.Journal(func(e signature.JournalEntry) bool {
		journal = append(journal, e)
		return true
	})
	if t.history, err = openHistory(dir); err != nil {
		t.Log.Warn("what paths were is not remembered; a conflict is decided by the newest version alone", "err", err)
	}
	t.core = replica.New(replica.Config{
		Self: t.actor, ReceiveOnly: t.Config().ReceiveOnly, Delay: time.Duration(t.Config().Delay),
		Ignored: t.Ignored, Unit: t.UnitOf, Brake: BrakeRule(t.Config()), Leased: t.Config().Lease,
	}, t.index, replica.Start{Seq: meta.Reserved, Known: meta.Known, Pruned: meta.Pruned, Members: t.members(meta.Peers), Others: t.others(), Removed: t.removed(), Journal: journal, Units: meta.Units,
		Unscanned: found.State != index.Continued || meta.Unscanned || len(meta.Join) > 0, Mismatch: mismatch, Join: t.mustJoin(found, meta, at.Unmarked, older), Batch: t.Exchange.Batches.Latest(), Disowned: disowned, Brake: t.brakeState(meta.Brake), History: t.history,
		Points: t.Units.Points.Load(found.State == index.Continued && !mismatch.Is && mismatch.Old == 0)})
	t.Log.Info("index", "state", found.State.String(), "continued", continuous, "actor", t.actor.String(), "paths", t.index.Len())
	return t.index.Err()
}

// members leaves out whom an operator has removed while this tree did not run, and this
// node itself: what it has landed it knows first hand.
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

// mustJoin names the nodes that this tree must learn from before it may author: after the
// index was lost, or replaced by an older one, all that the cluster has, and whoever comes first if the registry was
// lost with it. A root that was never replicated has no memory to lose.
func (t *Tree) mustJoin(found index.Found, meta index.Meta, unmarked, older bool) (ids []signature.NodeID) {
	here := map[signature.NodeID]bool{}
	for _, n := range t.node.Registry().List() {
		here[n.ID] = !n.Removed && n.ID != t.node.ID()
	}
	if found.State == index.Continued && !older {
		for _, id := range meta.Join { // an earlier run has begun it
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

// incarnation draws one. It tells when the tree was started, so that of two that are merged
// for the first time the later follows the earlier: a fresh one with its node, however long
// that took to come to it.
func (t *Tree) incarnation(fresh bool) uint64 {
	began := clock.Now()
	if fresh && began.Sub(t.node.Started()) < time.Minute {
		began = t.node.Started()
	}
	return signature.NewIncarnation(began, rand.Uint64())
}

// errDisowned is why a tree is begun again, as another actor.
var errDisowned = errors.New("a peer knows changes of this node that its index does not have: the index was put back to an earlier state, or the machine was copied. It goes on under a new incarnation")

// disownActor notes that dots of this actor may have been used twice, once in the life of the
// process: a peer that lies would have us take a new incarnation with every word.
func (t *Tree) disownActor() {
	if t.node.Disown(t, t.sharedSeq) {
		t.disowned = true
	}
}
