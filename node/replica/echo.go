package replica

import (
	"slices"

	"github.com/clsync/clsync/signature"
)

// Is this our own work? Our applies cause the same events as a user's changes, and must not be
// recorded (I3). An inspection passes three tests before it counts as a change:
//
//  1. overtaken: we applied to the path while it was being inspected. The result is void.
//  2. recognise: it found the work of an apply whose result never arrived, or the winning version.
//  3. sameAsOnDisk: it found what the disk had after the last apply or inspection.
//
// The journal makes test 2 work after a crash. An entry is durable before its apply begins. It is
// cleared by the apply's result. If that is lost, or the apply failed after it had changed the path,
// the next inspection clears it. Until then nothing else is applied to the path.

// The echoFilter tells our own applies from users' changes.
type echoFilter struct {
	*Core
	// gen orders inspections against applies. The two maps have the gen of the last apply, for
	// as long as any inspection is running.
	gen           uint64
	touched       map[signature.Path]uint64
	touchedInodes map[inode]uint64

	// Of the running apply:
	inPlace     map[inode]bool                            // inodes whose metadata it sets
	sideEffects map[signature.Path]signature.JournalEntry // journal entries for the hard links of those inodes

	mtimes [][]int64 // for each batch under way: of the files that it makes, in order

	// Of applies whose result is unknown:
	journal     map[signature.Path]signature.JournalEntry
	displaced   map[signature.Path]*displaced
	interrupted map[signature.Path]bool                // folders whose mtime they may have changed
	maybeOurs   map[signature.Path]signature.Signature // what they may have written before a user's change
}

func newEchoFilter(c *Core) *echoFilter {
	return &echoFilter{
		Core:          c,
		touched:       map[signature.Path]uint64{},
		touchedInodes: map[inode]uint64{},
		inPlace:       map[inode]bool{},
		sideEffects:   map[signature.Path]signature.JournalEntry{},
		journal:       map[signature.Path]signature.JournalEntry{},
		displaced:     map[signature.Path]*displaced{},
		interrupted:   map[signature.Path]bool{},
		maybeOurs:     map[signature.Path]signature.Signature{},
	}
}

// load takes over entries whose results are lost, as after a restart, and has their paths and folders inspected.
func (ec *echoFilter) load(journal []signature.JournalEntry) {
	for _, e := range journal {
		ec.journal[e.Path] = e
		ec.inspector.markDirtyNow(e.Path)
		if parent, ok := e.Path.Parent(); ok {
			ec.inspector.markDirtyNow(parent)
			ec.interrupted[parent] = true
		}
	}
}

// A displaced content is one that an apply was to put into the conflict store. If the store lacks
// it, that apply did not remove it from its path.
type displaced struct {
	hash signature.Hash
	kept tristate
}

func (ec *echoFilter) nextGen() uint64 {
	ec.gen++
	return ec.gen
}

// touch voids the running inspections of a path, as when we have just applied to it.
func (ec *echoFilter) touch(p signature.Path) { ec.touched[p] = ec.gen }

// taskDone notes a successful apply to p. It has also changed the other names of the old and the new inode.
func (ec *echoFilter) taskDone(p signature.Path, was, is signature.Stat) {
	delete(ec.maybeOurs, p)
	for _, stat := range []signature.Stat{was, is} {
		if stat.Ino != 0 {
			ec.touchedInodes[inodeOf(stat)] = ec.gen
		}
	}
}

// forgetTouches forgets our applies, unless an inspection is running that they may have overtaken.
func (ec *echoFilter) forgetTouches() {
	if len(ec.inspector.running) == 0 {
		clear(ec.touched)
		clear(ec.touchedInodes)
	}
}

// overtaken reports whether, since an inspection was asked for, we applied to its path or its
// inode, or its unit switched branches.
func (ec *echoFilter) overtaken(s InspectResult) bool {
	since := max(ec.touched[s.Task.Path], ec.touchedInodes[inodeOf(s.Found.Stat)])
	return ec.applier.reserved(s.Task.Path) || since > s.Task.gen || ec.units.switchedAt(s.Task.Path) > s.Task.gen
}

// overtakenSince is overtaken for a path whose absence follows from an inspection of its folder.
func (ec *echoFilter) overtakenSince(p signature.Path, gen uint64) bool {
	return ec.applier.reserved(p) || max(ec.touched[p], ec.units.switchedAt(p)) > gen
}

// catchNewLink voids an inspection that found a user's new link to a file of the running apply.
// If the link were recorded now, the metadata that we set would later pass for the user's.
func (ec *echoFilter) catchNewLink(s InspectResult) {
	if ec.inPlace[inodeOf(s.Found.Stat)] || ec.linksToActiveApply(s) {
		ec.applier.reserve(s.Task.Path)
	}
}

// linksToActiveApply reports whether an inspection may have found a user's link to a file that the
// running apply has just made. Recorded now, the link would get the time as this disk rounds it,
// and no other node would link the two names (seed 90119). Only the time tells: the user may have
// written to the file within the same tick.
func (ec *echoFilter) linksToActiveApply(s InspectResult) bool {
	if s.Found.Stat.Links <= 1 || !s.Found.Sig.Linkable() || s.Found.Stat.Ino == s.Task.Stat.Ino {
		return false
	}
	return slices.ContainsFunc(ec.mtimes, func(mtimes []int64) bool {
		i, _ := slices.BinarySearch(mtimes, s.Found.Sig.MTime+1)
		if i == len(mtimes) {
			return false
		}
		exact := s.Found.Sig
		exact.MTime = mtimes[i]
		return coarser(s.Found.Sig, exact)
	})
}

// sameAsOnDisk reports whether an inspection found what the index expects.
func (ec *echoFilter) sameAsOnDisk(r signature.Record, found signature.Inspection) bool {
	return r.Applied.Form != signature.Nothing && r.OnDisk == found.Sig
}

// recognise reports whether what was found is no local change although it may differ from the
// record, and if so updates the record.
func (ec *echoFilter) recognise(r *signature.Record, found signature.Inspection, fx *Effects) bool {
	if e, ok := ec.journal[r.Path]; ok && ec.matchJournal(r, e, found, fx) {
		return true
	}
	if ec.interrupted[r.Path] {
		// An apply in this folder changed its mtime, and a crash came before the time was set back
		// or the folder itself was applied. If a user also added or removed names, the inspections
		// of those names will find that.
		delete(ec.interrupted, r.Path)
		only := found.Sig
		only.MTime = r.OnDisk.MTime
		if only == r.OnDisk && found.Sig != r.OnDisk && found.Sig.Type == signature.Folder {
			r.OnDisk, r.Stat = found.Sig, found.Stat
			r.Applied = unversioned
			ec.put(*r)
			return true
		}
	}
	if found.Sig.Type == signature.Absent && wasIgnored(*r) {
		ec.restoreIgnored(*r, fx)
		return true
	}
	return ec.matchTarget(r, found, fx)
}

// matchTarget reports whether what was found is the pending target, and if so notes it as applied.
func (ec *echoFilter) matchTarget(r *signature.Record, found signature.Inspection, fx *Effects) bool {
	t, ok := ec.targetOf(*r)
	if !ok || isApplied(*r, t) || !matches(*r, found, t.Sig) {
		return false
	}
	for _, w := range r.Versions {
		if replaces(r.Applied, w) && !w.Sig.SameContent(t.Sig) {
			return false // a user replaced w, which is a change even if a peer did the same
		}
	}
	r.Applied = ec.asApplied(*r, t, found)
	r.OnDisk, r.Stat = found.Sig, found.Stat
	ec.put(*r)
	ec.headsDue, fx.Save = true, true
	return true
}

// matchJournal reports whether what was found is the work, complete or not, of the apply that e
// announced. It clears the entry unless the conflict store must be asked first.
func (ec *echoFilter) matchJournal(r *signature.Record, e signature.JournalEntry, found signature.Inspection, fx *Effects) bool {
	done := matches(*r, found, e.Target)
	butForTime, stored := found.Sig, found.Stored(e.Target)
	butForTime.MTime = stored.MTime // a folder's mtime is set last, and applies in it change it
	unfinishedFolder := !done && ec.interrupted[r.Path] && found.Sig.Type == signature.Folder && (butForTime == stored || betweenMetadata(butForTime, r.OnDisk, stored))
	if done || unfinishedFolder {
		// Our apply would have kept what it displaced. If that was not kept, a user made this state.
		switch ec.wasKept(*r, e, fx) {
		case unknown:
			return true // the answer causes another inspection
		case no:
			done, unfinishedFolder = false, false
		}
	}
	ec.clearEntry(r.Path, fx)
	switch {
	case done:
		r.Applied = ec.asApplied(*r, target{e.Version, e.Form, e.Target}, found)
	case unfinishedFolder:
		r.Applied = unversioned
	case found.Sig != e.Target && betweenMetadata(found.Sig, r.OnDisk, e.Target):
		// Interrupted between two attributes: not done, but no local change either.
	default:
		if mayFollowApply(*r, e, found) {
			ec.maybeOurs[r.Path] = e.Target
		}
		return false
	}
	delete(ec.interrupted, r.Path)
	r.OnDisk, r.Stat = found.Sig, found.Stat
	ec.put(*r)
	ec.headsDue = true // the peers were not told before the crash
	return true
}

// asApplied returns Record.Applied for a target that was found on the disk. If its time is inexact
// or its links are wrong, it is only partly applied.
func (ec *echoFilter) asApplied(r signature.Record, t target, found signature.Inspection) signature.Applied {
	if found.Sig != t.Sig || found.Sig.Linkable() && !ec.links.linkedRight(r, t, found.Stat) {
		t.Version = partlyApplied(t.Version)
	}
	return signature.Applied{Version: t.Version, Form: t.Form}
}

// unchanged notes that p is as recorded, so an interrupted apply did not get to it.
//
// WINDOW: a path that the apply made and a user has removed since is made again. Taking every such absence for a deletion
// would delete files that nobody has seen. Likewise the apply is repeated if a user has put the old file back, with its mtime.
func (ec *echoFilter) unchanged(p signature.Path, fx *Effects) {
	delete(ec.interrupted, p)
	if _, ok := ec.journal[p]; ok {
		ec.clearEntry(p, fx)
	}
}

// betweenMetadata reports whether s is a state on the way from old to new: the content is the same,
// and each attribute is the old or the new one.
func betweenMetadata(s, old, new signature.Signature) bool {
	if !s.SameContent(old) || !old.SameContent(new) {
		return false
	}
	return (s.Mode == old.Mode || s.Mode == new.Mode) && (s.UID == old.UID || s.UID == new.UID) &&
		(s.GID == old.GID || s.GID == new.GID) && (s.MTime == old.MTime || s.MTime == new.MTime) &&
		(s.Xattrs == old.Xattrs || s.Xattrs == new.Xattrs)
}

// mayFollowApply reports whether a user may have changed or removed what an interrupted apply had
// put in place, and not what was there before. The user's version then becomes a sibling of the
// applied one and wins; the applied content is kept.
func mayFollowApply(r signature.Record, e signature.JournalEntry, found signature.Inspection) bool {
	before := found.Sig.Exists() && inodeOf(found.Stat) == inodeOf(r.Stat) && !e.Target.SameContent(r.OnDisk)
	return !before && found.Sig != r.OnDisk
}

// stampAboveOurs raises the stamp of such a change above the version that we may have applied.
func (ec *echoFilter) stampAboveOurs(r signature.Record, stamp int64) int64 {
	if was, ok := ec.maybeOurs[r.Path]; ok {
		for _, w := range r.Versions { // by content, since a verdict may have given it another dot
			if w.Sig.SameContent(was) {
				stamp = max(stamp, w.Stamp+stampStep)
			}
		}
		delete(ec.maybeOurs, r.Path)
	}
	return stamp
}

// wasKept reports whether the conflict store has the content that an apply was planned to displace.
// Versions that arrived after the planning do not count. If the store lacks it, a user made the
// same change first: that replaces the version, whose content no longer exists.
func (ec *echoFilter) wasKept(r signature.Record, e signature.JournalEntry, fx *Effects) tristate {
	v := toKeep(r, target{e.Version, e.Form, e.Target})
	if v == nil || v.Sig.Type != signature.File || e.KeepsNothing {
		return yes
	}
	d := ec.displaced[r.Path]
	if d == nil || d.hash != v.Sig.Hash {
		d = &displaced{hash: v.Sig.Hash}
		ec.displaced[r.Path] = d
		fx.Store = append(fx.Store, StoreTask{Path: r.Path, Version: *v})
	}
	return d.kept
}

// storeAnswered handles the answer to a question of wasKept. It returns false if t was no such question.
func (ec *echoFilter) storeAnswered(t StoreTask, ok bool) bool {
	d := ec.displaced[t.Path]
	if d == nil || !t.Asks() || d.hash != t.Version.Sig.Hash || d.kept != unknown {
		return false
	}
	d.kept = no
	if ok {
		d.kept = yes
	}
	ec.inspector.request(t.Path)
	return true
}

// entry returns the journal entry for a task.
func (t ApplyTask) entry() signature.JournalEntry {
	return signature.JournalEntry{Path: t.Path, Version: t.Version, Form: t.Form, Target: t.Target, KeepsNothing: t.Keep == nil}
}

// writeJournal adds a batch to the journal, including paths that this same step has cleared.
func (ec *echoFilter) writeJournal(tasks []ApplyTask, fx *Effects) {
	entered := make(map[signature.Path]bool, len(tasks))
	fx.Journal = slices.Grow(fx.Journal, len(tasks))
	var mtimes []int64
	for _, t := range tasks {
		entered[t.Path] = true
		fx.Journal = append(fx.Journal, t.entry())
		if t.Target.Linkable() {
			mtimes = append(mtimes, t.Target.MTime)
		}
	}
	slices.Sort(mtimes)
	ec.mtimes = append(ec.mtimes, mtimes)
	for _, e := range ec.otherNames(tasks) {
		ec.applier.reserve(e.Path)
		ec.sideEffects[e.Path] = e
		if !entered[e.Path] {
			entered[e.Path] = true
			fx.Journal = append(fx.Journal, e)
		}
	}
	fx.Cleared = slices.DeleteFunc(fx.Cleared, func(p signature.Path) bool { return entered[p] })
}

// otherNames notes the inodes whose metadata a batch sets in place, and returns journal entries for
// their other names. Those names reach their targets as a side effect, and may be inspected only
// after their targets have changed again. A name whose recorded content differs gets no entry: a user has
// written to it, and the entry would hide that change.
func (ec *echoFilter) otherNames(tasks []ApplyTask) []signature.JournalEntry {
	var es []signature.JournalEntry
	for i := range tasks {
		t := &tasks[i]
		at := inodeOf(t.Stat)
		if t.Source != NoContent || !t.Target.Linkable() || !t.Target.SameContent(t.Expect) || ec.inPlace[at] {
			continue
		}
		ec.inPlace[at] = true
		n := len(es)
		ec.links.sameInode(t.Path, t.Stat, func(q signature.Record) bool {
			if qt, ok := ec.targetOf(q); ok && qt.Sig == t.Target && q.OnDisk.SameContent(t.Target) {
				es = append(es, signature.JournalEntry{Path: q.Path, Version: qt.Version, Form: qt.Form, Target: qt.Sig, KeepsNothing: true})
			}
			return true
		})
		if len(es) > n { // if its own task fails, theirs may still change it
			es = append(es, t.entry())
		}
	}
	return es
}

// batchDone keeps the journal entries of names that a batch may have changed as a side
// effect, unless their own task succeeded, and has them inspected.
func (ec *echoFilter) batchDone(applied map[signature.Path]bool) {
	for p, e := range ec.sideEffects {
		if !applied[p] {
			ec.journal[p], ec.touched[p] = e, ec.gen
			ec.inspector.markDirtyNow(p)
		}
	}
	clear(ec.sideEffects)
	clear(ec.inPlace)
	ec.mtimes = slices.Delete(ec.mtimes, 0, min(1, len(ec.mtimes)))
	ec.forgetTouches()
}

// clearEntry removes p from the journal.
func (ec *echoFilter) clearEntry(p signature.Path, fx *Effects) {
	delete(ec.journal, p)
	delete(ec.displaced, p)
	fx.Cleared, fx.Save = append(fx.Cleared, p), true
}

// unresolved reports whether p has a journal entry that no inspection has resolved yet, and asks
// for that inspection.
func (ec *echoFilter) unresolved(p signature.Path) bool {
	if _, ok := ec.journal[p]; !ok {
		return false
	}
	if d := ec.displaced[p]; d == nil || d.kept != unknown { // otherwise storeAnswered asks
		ec.inspector.request(p)
	}
	return true
}

// linkUnresolved reports whether another name of p's inode is unresolved or has vanished. If only the links
// of p are wrong, that inspection may put them right, and every further apply would overtake it.
func (ec *echoFilter) linkUnresolved(p signature.Path) bool {
	if len(ec.inspector.vanished)+len(ec.journal) == 0 {
		return false
	}
	stat := ec.get(p).Stat
	_, cr := ec.links.namesOf(crowdKey{inode: inodeOf(stat)})
	if cr != nil && cr.unresolved != unknown {
		return cr.unresolved == yes
	}
	found := no
	ec.links.sameInode(p, stat, func(q signature.Record) bool {
		if _, vanished := ec.inspector.vanished[q.Path]; vanished || ec.unresolved(q.Path) {
			found = yes
		}
		return found == no
	})
	if _, vanished := ec.inspector.vanished[p]; cr != nil && !vanished { // for the others, p would count too
		cr.unresolved = found
	}
	return found == yes
}
