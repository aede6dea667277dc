package replica

import (
	"time"

	"github.com/clsync/clsync/signature"
)

// A peer moves its file only if it learns of both names together. If the new name comes first it makes a copy, and
// if the old one is replaced first it has to fetch the content. So the names of a renamed file are inspected in one batch.

// Renamed has the old and the new name of a file.
type Renamed struct{ From, To signature.Path }

// otherNames has the former name of the file that is at a path now, and the new name of the one that was there. Either may be "".
type otherNames struct{ from, to signature.Path }

func (in *inspector) noteRename(m Renamed) {
	in.otherNames[m.From] = otherNames{in.otherNames[m.From].from, m.To}
	in.otherNames[m.To] = otherNames{m.From, in.otherNames[m.To].to}
}

// isBackup reports whether a rename may be that of an editor, which gives a file a suffix only to write it anew.
// The peers must not be without the file meanwhile. A mail folder does the same to its files, for good.
func isBackup(r signature.Record, to signature.Path) bool {
	return r.OnDisk.Size < largeFile && longer(r.Path, to)
}

// noteRenames connects the names of recorded files with their new ones. It returns how long some of them
// wait, to see whether the old name comes back.
func (in *inspector) noteRenames(renames []Renamed) map[signature.Path]time.Duration {
	if len(renames) == 0 {
		return nil
	}
	waits := map[signature.Path]time.Duration{}
	for _, m := range renames {
		r := in.get(m.From)
		if r.OnDisk.Type != signature.File {
			continue
		}
		if in.noteRename(m); isBackup(r, m.To) {
			waits[m.From], waits[m.To] = vanishedMin, vanishedMin
		}
	}
	return waits
}

// A file below defaultSmallFile costs little to send again.
const defaultSmallFile = 64 << 10

// hasNewFolders reports whether a scan of less than the whole tree is queued or running. That is mostly of a new
// folder, whose names no hint tells.
func (in *inspector) hasNewFolders() bool {
	some := func(folders map[signature.Path]bool) bool { return len(folders) > 0 && !folders[""] }
	return len(in.renames.held) > 0 || some(in.scans.has) || some(in.scans.running) || in.expressScans.left() > 0
}

// holdReplaced returns how long a file that was renamed or unlinked still waits for those scans. It may have been moved or linked
// into one of the folders and then replaced, as by "rsync --backup-dir" or git-annex.
func (in *inspector) holdReplaced(now time.Time, p signature.Path) time.Duration {
	h, wait := in.hints[p], unlinkedMax
	if h.replaced == 0 || h.deep || in.isQuiesced(p) { // the scan for a deep hint waits for this inspection
		return 0
	}
	if in.dirty.len() > longBacklog {
		wait = vanishedMax
	}
	left := leftOf(wait, now.Sub(time.Unix(0, h.replaced)))
	if left == 0 || in.get(p).OnDisk.Size < in.cfg.SmallFile {
		return 0
	}
	in.replaced[p] = true
	return left
}

// releaseReplaced ends those waits.
func (in *inspector) releaseReplaced(now time.Time) {
	for p := range in.replaced {
		if delete(in.replaced, p); in.dirty.has(p) {
			in.markDirty(p, now)
		}
	}
}

// maxOtherNames bounds the memory of names that wait for a scan.
const maxOtherNames = 1 << 17

// foundRenamed connects a name that a scan has found with a former one, if it has any, and returns when to inspect it.
// r is its record. If that is of another file, the scan may yet find that one under a new name, and needs r to recognise it.
func (in *inspector) foundRenamed(now time.Time, e Entry, r *signature.Record) time.Time {
	from := in.otherNames[e.Path].from
	if from == "" {
		if from = in.RenamedFrom(e.Path, e.Stat).Path; from != "" {
			in.noteRename(Renamed{from, e.Path})
		}
	}
	names := in.otherNames[e.Path]
	replaced := r.OnDisk.Type == signature.File && r.Stat.Links == 1 && names.to == ""
	switch {
	case !replaced && !in.isLeftToScan(from):
		return now
	case len(in.otherNames) > maxOtherNames:
		delete(in.otherNames, from) // it would stay until that scan
		return now
	}
	in.otherNames[e.Path] = names // for releaseRenamed, even if it has none
	return now.Add(vanishedMax)   // mostly it goes with one of its other names before that
}

// releaseRenamed follows a scan of q. It ends the wait of all its names but those whose former ones are still to be scanned.
func (in *inspector) releaseRenamed(now time.Time, q *scanQueue) {
	for p, o := range in.otherNames {
		if own := in.queueFor(p); own != q && own.isBusy() {
			continue
		}
		if _, hinted := in.hints[p]; !hinted && in.dirty.at[p].After(now) && !in.isLeftToScan(o.from) {
			in.markDirty(p, now)
		}
	}
}

// RenamedFrom returns the record of another name that had the same inode, size and mtime, or the zero record.
func (c *Core) RenamedFrom(p signature.Path, stat signature.Stat) signature.Record {
	if stat.Links != 1 {
		return signature.Record{}
	}
	var was *signature.Record // a record would go to the heap for each new file
	c.links.sameInode(p, stat, func(q signature.Record) bool {
		if q.OnDisk.Type == signature.File && q.Stat.Size == stat.Size && q.Stat.MTime == stat.MTime {
			was = new(q)
		}
		return was == nil
	})
	if was == nil {
		return signature.Record{}
	}
	return *was
}

// withOtherNames adds to a batch the other names of its files, and theirs. If it grows too large, whole chains of renames
// are left for the next one. Folders that are rotated make such a chain for each file.
func (in *inspector) withOtherNames(due []signature.Path) (batch []signature.Path) {
	if len(due) == 0 && in.dirty.len() == 0 {
		clear(in.otherNames) // of old names that needed no inspection
	}
	if len(due) == 0 || len(in.otherNames) == 0 {
		return due
	}
	isDue, has := setOf(due), make(map[signature.Path]bool, len(due))
	add := func(p signature.Path) {
		has[p], batch = true, append(batch, p)
		in.dirty.drop(p)
	}
	for _, p := range due {
		if has[p] {
			continue
		}
		if len(batch) >= 2*inspectBatch {
			in.markDirtyNow(p)
			continue
		}
		add(p)
		for i := len(batch) - 1; i < len(batch) && len(batch) < 3*inspectBatch; i++ {
			o := in.otherNames[batch[i]]
			for _, q := range [...]signature.Path{o.from, o.to} {
				if q != "" && !has[q] && in.running[q] == 0 && (isDue[q] || in.dirty.has(q) || q == o.from && !in.isLeftToScan(q)) {
					add(q)
				}
			}
		}
	}
	return batch
}

// isLeftToScan reports whether p lies in a folder that was replaced and is about to be scanned. That tells where
// the file at p came from, so it need not be read.
func (in *inspector) isLeftToScan(p signature.Path) bool {
	for ; p != ""; p, _ = p.Parent() {
		if in.renames.held[p] || in.scans.names(p) || in.expressScans.names(p) {
			return !in.isVanishedFolder(p)
		}
	}
	return false
}

// takeOtherNames forgets the other names of p, and returns what they mean for its InspectTask.
func (in *inspector) takeOtherNames(now time.Time, p signature.Path) (former *Former, stayedAway bool) {
	o, ok := in.otherNames[p]
	if !ok {
		return nil, false
	}
	delete(in.otherNames, p)
	if h, ok := in.hints[p]; ok { // its own event has changed its ctime
		return nil, now.Sub(time.Unix(0, h.last)) >= vanishedMin
	}
	if o.from == "" {
		return nil, false
	}
	if was := in.get(o.from); was.OnDisk.Type == signature.File && was.Stat.Settled() {
		return &Former{was.OnDisk, was.Stat}, false
	}
	return nil, false
}

// orderScans has a folder scanned under its new name before its old one. A deployment puts another folder
// there, whose files would replace the records by which the renamed ones are recognised.
func (in *inspector) orderScans(results []InspectResult) {
	if in.scans.len()+in.expressScans.left() < 2 {
		return
	}
	foundAt := map[inode]signature.Path{}
	for i := range results {
		if s := &results[i]; s.Found.Sig.Type == signature.Folder {
			foundAt[inodeOf(s.Found.Stat)] = s.Task.Path
		}
	}
	for i := range results {
		if t := &results[i].Task; t.OnDisk.Type == signature.Folder {
			in.queueFor(t.Path).putBehind(t.Path, foundAt[inodeOf(t.Stat)])
		}
	}
}
