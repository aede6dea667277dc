package replica

import (
	"time"

	"github.com/clsync/clsync/signature"
)

const (
	// renameRest is how long the old name must stay free. A deployment renames the live folder only to put
	// another in its place, and the peers must not be without it meanwhile.
	renameRest = 20 * time.Millisecond
	// renameWait is how long a rename waits for the peers to catch up, since only those are told of it.
	renameWait = 300 * time.Millisecond
)

// A RenameOut is a rename for one peer. The owner answers with Acked.
type RenameOut struct {
	To     signature.NodeID
	Rename signature.Rename
	Since  signature.VersionVector
}

// A candidate is a folder that was found under a new name. Neither name is recorded until it is announced or given up.
type candidate struct {
	signature.Rename
	was     signature.Record // of the old name
	folders map[signature.Path]subtree
	since   time.Time
	scanned time.Time // when all in it was found unchanged
}

// A subtree sums up the paths beneath a folder that a scan has found unchanged.
type subtree struct {
	paths int
	sum   signature.Sum
}

// holdsScan reports whether the scan for a deep hint waits until the path was inspected. A folder may be another under
// a new name, and an earlier scan would have its files recorded one by one, or in the wrong order.
func (rn *renamer) holdsScan(p signature.Path) bool {
	if _, inUnit := rn.cfg.Unit(p); !rn.cfg.Eager && p != "" && !inUnit {
		rn.held[p] = true
	}
	return rn.held[p]
}

// releaseScan is called when p was inspected, or will not be.
func (rn *renamer) releaseScan(p signature.Path) {
	if rn.held[p] {
		delete(rn.held, p)
		rn.inspector.scan(p)
	}
}

// inspected looks for a candidate among results that are about to be recorded, and gives up one that they contradict.
func (rn *renamer) inspected(now time.Time, results []InspectResult, usable map[signature.Path]signature.Inspection) {
	if rn.found == nil {
		rn.find(now, results, usable)
	}
	for i := 0; rn.found != nil && i < len(results); i++ {
		c, p := rn.found, results[i].Task.Path
		found, ok := usable[p]
		if p == c.To && !(ok && isSameFolder(c.was, found)) || p == c.From && !(ok && isLeftBehind(found)) || isBeneath(c.Rename, p) {
			rn.giveUp()
		}
	}
}

// isLeftBehind reports whether an old name has nothing, or a symlink. That is recorded after the rename, as if it had come later.
// Moving file after file would leave the peers without the old name for longer.
func isLeftBehind(found signature.Inspection) bool {
	return found.Sig.Type == signature.Absent || found.Sig.Type == signature.Symlink
}

// isSameFolder compares the mtime too, so a new folder that reuses the inode number is another.
func isSameFolder(r signature.Record, found signature.Inspection) bool {
	return inodeOf(r.Stat) == inodeOf(found.Stat) && r.OnDisk == found.Sig
}

// find makes the first new folder a candidate that has the inode of one that has vanished.
func (rn *renamer) find(now time.Time, results []InspectResult, usable map[signature.Path]signature.Inspection) {
	var gone map[inode]goneFolder
	for i := range results {
		s := &results[i]
		if s.Found.Sig.Type != signature.Folder || s.Task.OnDisk.Exists() {
			continue
		}
		if gone == nil {
			gone = rn.goneFolders(now, results)
		}
		_, ok := usable[s.Task.Path]
		old := gone[inodeOf(s.Found.Stat)]
		was := old.record
		// The folder's ctime is that of its last rename. The old name may have gone in an earlier one.
		m := signature.Rename{From: was.Path, To: s.Task.Path, Stamp: min(old.at, rn.inspector.changedAt(now, *s))}
		if ok && isSameFolder(was, s.Found) && rn.mayAnnounce(m) {
			rn.found = &candidate{Rename: m, was: was, folders: map[signature.Path]subtree{}, since: now}
			rn.inspector.scan(m.To)
			rn.inspector.scans.remove(m.From) // until the candidate is announced or given up
			return
		}
	}
}

// A goneFolder is the record of a folder that was found gone, and the date of that change.
type goneFolder struct {
	record signature.Record
	at     int64
}

// goneFolders returns the folders that have vanished or are about to, unless there are many.
func (rn *renamer) goneFolders(now time.Time, results []InspectResult) map[inode]goneFolder {
	gone := map[inode]goneFolder{}
	if rn.cfg.Eager || len(rn.inspector.vanishedFolders) > longBacklog {
		return gone
	}
	add := func(p signature.Path, at int64) {
		r := rn.get(p)
		if other, twice := gone[inodeOf(r.Stat)]; folderOnDisk(r) && !rn.givenUp[p] && (!twice || p < other.record.Path) {
			gone[inodeOf(r.Stat)] = goneFolder{r, at}
		}
	}
	for p, at := range rn.inspector.vanishedFolders {
		add(p, at)
	}
	for i := range results {
		if s := &results[i]; s.Task.OnDisk.Type == signature.Folder && isLeftBehind(s.Found) {
			add(s.Task.Path, rn.inspector.changedAt(now, *s))
		}
	}
	return gone
}

// mayAnnounce checks all that the scan does not. Anything that is being inspected in the folder may have
// changed before the rename, and the peers would show a state under the new name that it never had.
func (rn *renamer) mayAnnounce(m signature.Rename) bool {
	if rn.peers.anyFirstRelease() { // it would begin later than if the paths are recorded and sent bit by bit
		return false
	}
	return !m.From.In(m.To) && !m.To.In(m.From) && rn.mayRename() && rn.recorder.mayAuthor() && rn.hasNewParent(m) &&
		rn.mayMove(m, rn.get(m.From)) && rn.isVacant(rn.get(m.To)) && !rn.anyBusy(func(p signature.Path) bool { return isBeneath(m, p) })
}

// holds reports whether p is one of the candidate's two names.
func (rn *renamer) holds(p signature.Path) bool {
	return rn.found != nil && (p == rn.found.From || p == rn.found.To)
}

// changing is called before a record is written. A tombstone that is pruned changes nothing, but a hard link
// anywhere may change the sum.
func (rn *renamer) changing(old, r signature.Record) {
	c := rn.found
	if c == nil || rn.isVacant(old) && r.Empty() {
		return
	}
	if r.Path == c.From || r.Path.In(c.From) || namedGroup(old) != namedGroup(r) {
		rn.giveUp()
	}
}

// giveUp leaves the candidate to be recorded path by path.
func (rn *renamer) giveUp() {
	c := rn.found
	rn.found, rn.givenUp[c.From] = nil, true
	rn.inspector.markDirtyNow(c.To)
	rn.inspector.scan(c.To)
	rn.inspector.scan(c.From)
	rn.inspector.scans.putBehind(c.From, c.To)
}

// scannedFolder reports whether a folder belongs to the candidate, and has just what the index has under its old name.
func (rn *renamer) scannedFolder(now time.Time, ev Scanned) bool {
	c := rn.found
	if c == nil || ev.Folder != c.To && !ev.Folder.In(c.To) {
		return false
	}
	all, same := rn.compare(c, ev)
	if !same {
		rn.giveUp()
		return false
	}
	if c.folders[ev.Folder] = all; ev.Folder == c.To && c.scanned.IsZero() {
		c.Paths, c.Sum, c.scanned = all.paths+1, all.sum.Add(rn.sumOf(c.was)), now
	}
	return true
}

// compare goes through a folder's entries and its old records, which are both in order. A scan hands on a folder
// after those in it.
func (rn *renamer) compare(c *candidate, ev Scanned) (all subtree, same bool) {
	rest, same := ev.Entries, true
	rn.ix.Children(c.OldName(ev.Folder), func(r signature.Record) bool {
		if same = rn.mayMove(c.Rename, r); !same || !r.OnDisk.Exists() {
			return same
		}
		if same = len(rest) > 0 && rest[0].Path.Base() == r.Path.Base() && r.Stat.Same(rest[0].Stat); !same {
			return false
		}
		var inner subtree
		if r.OnDisk.Type == signature.Folder {
			inner, same = c.folders[rest[0].Path]
		}
		all, rest = subtree{all.paths + inner.paths + 1, all.sum.Add(inner.sum).Add(rn.sumOf(r))}, rest[1:]
		return same
	})
	return all, same && len(rest) == 0 && all.paths < signature.MaxRenamed
}

// announce opens the rename of the candidate once that is scanned, and tells the peers.
func (rn *renamer) announce(now time.Time, fx *Effects, wake *wakeup) {
	in, c := rn.inspector, rn.found
	switch {
	case c == nil:
		if len(in.vanishedFolders) == 0 {
			clear(rn.givenUp)
		}
		return
	case c.scanned.IsZero() && in.scansLeft() > 0:
		return
	case c.scanned.IsZero():
	case isWaiting(now, c.since, renameRest, wake) || rn.expectsMore(c) && isWaiting(now, c.scanned, renameWait, wake):
		return
	case rn.mayAnnounce(c.Rename) && rn.findFloor(c):
		c.First, c.Stamp = signature.Dot{Actor: rn.cfg.Self, Seq: rn.seq + 1}, min(c.Stamp, now.UnixNano()) // the clock may have been set back
		rn.found, rn.open, rn.seq, fx.Save = nil, &c.Rename, c.Last().Seq, true
		rn.tellPeers(c.Rename, fx)
		wake.by(now)
		return
	}
	rn.giveUp()
	wake.by(now)
}

// isWaiting reports whether a wait has not ended yet, and if so wakes the core when it does.
func isWaiting(now, since time.Time, wait time.Duration, wake *wakeup) bool {
	due := since.Add(wait)
	if !due.After(now) || since.After(now) {
		return false
	}
	wake.by(due)
	return true
}

// expectsMore reports whether one of the two names is about to be inspected again, or a peer to catch up.
func (rn *renamer) expectsMore(c *candidate) bool {
	for _, p := range rn.peers.connected {
		if !rn.isCaughtUp(p) {
			return true
		}
	}
	in := rn.inspector
	return in.running[c.From]+in.running[c.To] > 0 || in.dirty.has(c.From) || in.dirty.has(c.To)
}

func (rn *renamer) isCaughtUp(p *peer) bool { return !p.sending && p.known.CoversAll(rn.known) }

// findFloor raises the stamps of the new names above the tombstones that they replace. It returns false if there is
// anything else, or if one of them would have to keep the metadata of a former folder.
func (rn *renamer) findFloor(c *candidate) bool {
	for r := range rn.recordsFrom(c.To) {
		if !rn.isVacant(r) {
			return false
		}
		for _, v := range r.Versions {
			if v.Sig.FormerFolder.Set && rn.get(c.OldName(r.Path)).OnDisk.Linkable() {
				return false
			}
			if c.Floor == 0 || c.Floor < v.Stamp+stampStep {
				c.Floor = v.Stamp + stampStep
			}
		}
	}
	return true
}

// tellPeers sends a rename instead of the changeset that would follow it.
func (rn *renamer) tellPeers(m signature.Rename, fx *Effects) {
	for _, id := range rn.peers.inOrder {
		if p := rn.peers.connected[id]; rn.isCaughtUp(p) {
			p.sending, p.sent = true, signature.VersionVector{m.First.Actor: m.Last().Seq}
			fx.Renames = append(fx.Renames, RenameOut{To: id, Rename: m, Since: rn.known.Clone()})
			rn.count.RecordsSent += uint64(2 * m.Paths)
		}
	}
}

// afterOwn does for a rename of our own what recording each path would.
func (rn *renamer) afterOwn(now time.Time, m signature.Rename, paths []signature.Path) {
	rn.inspector.confirmAbsent(m.From)
	rn.inspector.markDirtyNow(m.From) // it may have a symlink
	rn.inspector.scan(m.From)         // the scanner forgets the flags and mounts that it had found there
	rn.count.VersionsMade += uint64(2 * m.Paths)
	for _, p := range paths {
		rn.brake.countCreated(now, m.NewName(p))
	}
}
