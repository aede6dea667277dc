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

// RenameDone answers Effects.Rename, and must be the next event. Any other says that the result is unknown.
type RenameDone struct{ Renamed bool }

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
	rn.open, rn.asker = &ev.Rename, ev.From
	fx.Rename, fx.Save = &RenameTask{From: ev.Rename.From, To: ev.Rename.To, Stat: rn.get(ev.Rename.From).Stat}, true
}

// mayFollow reports whether renaming the folder does just what merging and applying the versions would.
func (rn *renamer) mayFollow(m signature.Rename, since signature.VersionVector) bool {
	if !rn.known.CoversAll(since) || !rn.mayRename() || rn.brake.stopping || rn.points.applying() || !rn.hasNewParent(m) {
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
