package replica

import (
	"time"

	"github.com/clsync/clsync/signature"
)

// RenameIn: a peer has renamed a folder. It is answered in Effects.Acks or Effects.Refusals.
type RenameIn struct {
	From   signature.NodeID
	Rename signature.Rename
	Since  signature.VersionVector // what the peer knew before
}

// A RenameTask asks to rename a folder, unless another is there, and to restore the times of both parents.
type RenameTask struct {
	From, To signature.Path
	Stat     signature.Stat // of the folder
}

// RenameTask returns what is to be done on the disk for the open rename. For our own that is nothing.
func (c *Core) RenameTask() *RenameTask {
	m := c.renames.open
	if m == nil || c.renames.isOwn(*m) {
		return nil
	}
	return &RenameTask{From: m.From, To: m.To, Stat: c.get(m.From).Stat}
}

// WasDone tells from what the two names have now whether a task whose result was lost had renamed its folder. Absent is
// the zero stat. If neither has the inode, users have gone on, or the tree was copied to another disk.
//
// WINDOW: if a user has removed the new name and made the old one again while the daemon was down, the new one comes back.
func (t RenameTask) WasDone(from, to signature.Stat) bool {
	isFolder := func(s signature.Stat) bool { return s.Ino != 0 && signature.TypeOf(s.Mode) == signature.Folder }
	if isFolder(from) && from.Ino == t.Stat.Ino {
		return false
	}
	return !isFolder(from) || isFolder(to)
}

// RenameDone completes the open rename.
type RenameDone struct {
	Renamed     bool // durably
	Interrupted bool // the result is that of WasDone, and the parents may lack their times
}

func (RenameIn) event()   {}
func (RenameDone) event() {}

// renameIn keeps a rename until the running batches have ended. No further one begins meanwhile.
func (rn *renamer) renameIn(ev RenameIn, fx *Effects) {
	if rn.waiting != nil {
		rn.answer(ev.From, false, fx)
		return
	}
	rn.waiting = &ev
}

// dropWaiting forgets the rename of a peer whose session has ended.
func (rn *renamer) dropWaiting(id signature.NodeID) {
	if rn.waiting != nil && rn.waiting.From == id {
		rn.waiting = nil
	}
}

// follow opens or refuses the rename that waits.
func (rn *renamer) follow(now time.Time, fx *Effects, wake *wakeup) {
	ev := rn.waiting
	if ev == nil || len(rn.applier.active) > 0 {
		return
	}
	rn.waiting = nil
	wake.by(now) // the applier has waited
	if !rn.mayFollow(ev.Rename, ev.Since) {
		rn.answer(ev.From, false, fx)
		return
	}
	rn.open, rn.asker, fx.Save = &ev.Rename, ev.From, true
}

// mayFollow reports whether renaming the folder does just what merging and applying the versions would.
func (rn *renamer) mayFollow(m signature.Rename, since signature.VersionVector) bool {
	if !rn.known.CoversAll(since) || !rn.mayRename() || rn.brake.stopping || rn.points.applying() || rn.applier.inSwap != nil || !rn.hasNewParent(m) {
		return false
	}
	if rn.get(m.From).OnDisk.Type != signature.Folder || rn.anyBusy(func(p signature.Path) bool { return p == m.From || p == m.To || isBeneath(m, p) }) {
		return false
	}
	for r := range rn.recordsFrom(m.To) {
		if !rn.isVacant(r) || !coversVersions(since, r.Versions) {
			return false
		}
	}
	return rn.oldNames(m, func(r signature.Record) bool { return rn.mayMove(m, r) }) != nil
}

// afterFollowing does for a peer's rename what merging and applying each path would.
func (rn *renamer) afterFollowing(m signature.Rename, asker signature.NodeID, done RenameDone, fx *Effects) {
	if p := rn.peers.connected[asker]; p != nil {
		p.learn(signature.VersionVector{m.First.Actor: m.Last().Seq})
	}
	n := uint64(2 * m.Paths)
	rn.count.RecordsReceived, rn.count.RecordsApplied, rn.count.Applies = rn.count.RecordsReceived+n, rn.count.RecordsApplied+n, rn.count.Applies+n
	// If index and disk are of different times, a journal entry would make what is found there look like a new change.
	if !done.Interrupted || rn.inspector.mismatch.Is {
		return
	}
	for _, p := range []signature.Path{m.From, m.To} { // as for any apply whose result is lost, so the parents' times are set again
		v := rn.get(p).Versions[0]
		fx.Journal = append(fx.Journal, ApplyTask{Path: p, Version: v, Form: signature.Plain, Target: v.Sig.Bare()}.entry())
	}
	rn.echo.load(fx.Journal)
}

// answer tells a peer, if one waits, whether its rename was merged.
func (rn *renamer) answer(id signature.NodeID, merged bool, fx *Effects) {
	switch {
	case id.IsZero():
	case merged:
		fx.Acks = append(fx.Acks, id)
	default:
		fx.Refusals = append(fx.Refusals, id)
	}
}
