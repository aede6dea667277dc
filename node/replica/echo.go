package replica

import (
	"slices"
	"time"

	"github.com/clsync/clsync/signature"
)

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
	sideEffects map[signature.Path]signature.JournalEntry // the names of those that have several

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

// load takes over the journal after a restart, and has its paths and their folders inspected.
func (ec *echoFilter) load(journal []signature.JournalEntry) {
	for _, e := range journal {
		ec.journal[e.Path] = e
		ec.inspector.dirty.by(e.Path, time.Time{})
		if parent, ok := e.Path.Parent(); ok {
			ec.inspector.dirty.by(parent, time.Time{})
			ec.interrupted[parent] = true
		}
	}
}

// The ledger names what our hand is about to do, so that a look which finds it done
// does not take it for a user's change. An entry goes when its apply has ended, or,
// where nobody has heard of that end, when a look has told what stands there. Until
// then nothing is applied to the path.

// A displaced content is one that an apply was to put into the conflict store. If it
// is not there, then it was not this apply that took it from its path.
type displaced struct {
	hash signature.Hash
	kept tristate
}

// overtaken tells whether our own hand was at a path since it was to be looked at, or
// at its inode under another name, or its unit has gone on in another line.
func (ec *echoFilter) overtaken(s InspectResult) bool {
	since := max(ec.touched[s.Task.Path], ec.touchedInodes[inode{s.Found.Stat.Dev, s.Found.Stat.Ino}])
	return !withoutOvertaking && (ec.applier.active[s.Task.Path] || since > s.Task.gen) || ec.units.switchedAt(s.Task.Path) > s.Task.gen
}

// linksLanding tells whether a look may have found a user's link to a file that an apply has just
// made. Until that has answered, the link would get the times as this disk rounds them, and the two
// names would be linked nowhere else (seed 90119).
func (ec *echoFilter) linksToActiveApply(s InspectResult) bool {
	if s.Found.Stat.Links <= 1 || len(ec.applier.active) == 0 || s.Found.Stat.Ino == s.Task.Stat.Ino {
		return false
	}
	for p := range ec.pending.wanted[s.Found.Sig.Hash] {
		if !ec.applier.active[p] {
			continue
		}
		if t, ok := ec.targetOf(ec.get(p)); ok && t.Sig != s.Found.Sig && coarser(s.Found.Sig, t.Sig) {
			return true
		}
	}
	return false
}

func (ec *echoFilter) sameAsOnDisk(r signature.Record, found signature.Inspection) bool {
	return !withoutShown && r.Applied.Form != signature.Nothing && r.OnDisk == found.Sig
}

// recognised tells whether what stands there is our own hand's work, or what is
// listed first in any case, and takes it in as such.
func (ec *echoFilter) recognise(r *signature.Record, found signature.Inspection, fx *Effects) bool {
	if e, ok := ec.journal[r.Path]; ok && !withoutLedger && ec.matchJournal(r, e, found, fx) {
		return true
	}
	if ec.interrupted[r.Path] && !withoutShaken {
		// An apply beneath moved the folder's mtime and was cut short before it
		// was set back, or before the folder's own turn came. What a user did to the
		// folder at the same time shows in what is in it.
		delete(ec.interrupted, r.Path)
		only := found.Sig
		only.MTime = r.OnDisk.MTime
		if only == r.OnDisk && found.Sig != r.OnDisk && found.Sig.Type == signature.Folder {
			r.OnDisk, r.Stat = found.Sig, found.Stat
			r.Applied = signature.Applied{Form: signature.Plain} // of no version: to be applied again
			ec.put(*r)
			return true
		}
	}
	if found.Sig.Type == signature.Absent && wasIgnored(*r) {
		ec.restoreIgnored(*r, fx)
		return true
	}
	t, ok := ec.targetOf(*r)
	if !ok || isApplied(*r, t) || !matches(*r, found, t.Sig) || withoutAdoption {
		return false
	}
	for _, w := range r.Versions {
		if !withoutUserFirst && replaces(r.Applied, w) && !w.Sig.SameContent(t.Sig) {
			return false // a user has replaced it, by what others did to it as well
		}
	}
	r.Applied = signature.Applied{Version: t.Version, Form: t.Form}
	if found.Sig != t.Sig || found.Sig.Linkable() && !ec.links.linkedRight(*r, t, found.Stat) {
		r.Applied.Version = partlyApplied(t.Version)
	}
	r.OnDisk, r.Stat = found.Sig, found.Stat
	ec.put(*r)
	ec.headsDue, fx.Save = true, true
	return true
}

// inLedger takes in what a look tells of an apply of whose end nobody has heard. It
// tells whether what stands there is that apply's work.
func (ec *echoFilter) matchJournal(r *signature.Record, e signature.JournalEntry, found signature.Inspection, fx *Effects) bool {
	done := matches(*r, found, e.Target)
	at := found.Sig
	at.MTime = e.Target.MTime // a folder's comes last, and what lands in it moves it
	interrupted := !done && !withoutShaken && ec.interrupted[r.Path] && found.Sig.Type == signature.Folder && (at == e.Target || betweenMetadata(at, r.OnDisk, e.Target))
	if done || interrupted {
		switch ec.wasKept(*r, e, fx) {
		case unknown:
			return true // the answer brings another look
		case no:
			done, interrupted = false, false
		}
	}
	ec.clearEntry(r.Path, fx)
	switch {
	case done:
		r.Applied = signature.Applied{Version: e.Version, Form: e.Form}
		if found.Sig != e.Target || found.Sig.Linkable() && !ec.links.linkedRight(*r, target{e.Version, e.Form, e.Target}, found.Stat) {
			r.Applied.Version = partlyApplied(e.Version)
		}
	case interrupted:
		r.Applied = signature.Applied{Form: signature.Plain} // of no version: to be applied again
	case found.Sig != e.Target && betweenMetadata(found.Sig, r.OnDisk, e.Target):
		// Cut short between two attributes: neither a version nor done.
	default:
		if mayFollowApply(*r, e, found) && !withoutPerhapsReplaced {
			ec.maybeOurs[r.Path] = e.Target
		}
		return false
	}
	delete(ec.interrupted, r.Path)
	r.OnDisk, r.Stat = found.Sig, found.Stat
	ec.put(*r)
	ec.headsDue = true // it has landed, and nobody was told before the crash
	return true
}

// betweenFacts tells whether s has the content of old and each fact of old or new.
func betweenMetadata(s, old, new signature.Signature) bool {
	if !s.SameContent(old) || !old.SameContent(new) {
		return false
	}
	return (s.Mode == old.Mode || s.Mode == new.Mode) && (s.UID == old.UID || s.UID == new.UID) &&
		(s.GID == old.GID || s.GID == new.GID) && (s.MTime == old.MTime || s.MTime == new.MTime) &&
		(s.Xattrs == old.Xattrs || s.Xattrs == new.Xattrs)
}

// replacedPerhaps tells whether a user may have changed, or removed, what an apply had put
// in place before a crash, and not what stood there before it. Then the user's version stands
// beside the applied one, whose content is kept, and above it.
func mayFollowApply(r signature.Record, e signature.JournalEntry, found signature.Inspection) bool {
	before := found.Sig.Exists() && found.Stat.Ino == r.Stat.Ino && found.Stat.Dev == r.Stat.Dev && !e.Target.SameContent(r.OnDisk)
	return !before && found.Sig != r.OnDisk
}

// wasKept tells whether the conflict store has what an apply was to displace: not what has
// come to be listed since it was planned. If not, a user was first, who did the same: the
// version is replaced, and its content is nowhere.
func (ec *echoFilter) wasKept(r signature.Record, e signature.JournalEntry, fx *Effects) tristate {
	v := toKeep(r, target{e.Version, e.Form, e.Target})
	if v == nil || v.Sig.Type != signature.File || e.KeepsNothing && !withoutSpare {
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

// answered takes in whether the conflict store has what an apply was to displace.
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

// entry is what the ledger says of a task.
func (t ApplyTask) entry() signature.JournalEntry {
	return signature.JournalEntry{Path: t.Path, Version: t.Version, Form: t.Form, Target: t.Target, KeepsNothing: t.Keep == nil}
}

// enter enters a batch into the ledger. A path that this very step has cleared stays
// in it.
func (ec *echoFilter) writeJournal(tasks []ApplyTask, fx *Effects) {
	entered := make(map[signature.Path]bool, len(tasks))
	fx.Journal = slices.Grow(fx.Journal, len(tasks))
	for _, t := range tasks {
		entered[t.Path] = true
		fx.Journal = append(fx.Journal, t.entry())
	}
	for _, e := range ec.otherNames(tasks) {
		ec.applier.active[e.Path], ec.sideEffects[e.Path] = true, e
		if !entered[e.Path] {
			entered[e.Path] = true
			fx.Journal = append(fx.Journal, e)
		}
	}
	fx.Cleared = slices.DeleteFunc(fx.Cleared, func(p signature.Path) bool { return entered[p] })
}

// alongside notes the inodes whose facts a batch sets in place, and lists what that
// changes besides its targets: their other names. They come to show their own targets by
// it, and may be looked at when others are the targets.
func (ec *echoFilter) otherNames(tasks []ApplyTask) []signature.JournalEntry {
	var es []signature.JournalEntry
	for i := range tasks {
		t := &tasks[i]
		at := inode{t.Stat.Dev, t.Stat.Ino}
		if t.Source != NoContent || !t.Target.Linkable() || !t.Target.SameContent(t.Expect) || ec.inPlace[at] {
			continue
		}
		ec.inPlace[at] = true
		n := len(es)
		ec.links.sameInode(t.Path, t.Stat, func(q signature.Record) bool {
			if qt, ok := ec.targetOf(q); ok && qt.Sig == t.Target {
				es = append(es, signature.JournalEntry{Path: q.Path, Version: qt.Version, Form: qt.Form, Target: qt.Sig, KeepsNothing: true})
			}
			return true
		})
		if len(es) > n { // it comes along with them, should its own task fail
			es = append(es, t.entry())
		}
	}
	return es
}

// cameAlong has the names looked at that a batch may have changed besides its targets,
// or whose own task has failed: what they show may be its work.
func (ec *echoFilter) inspectOtherNames(applied map[signature.Path]bool) {
	for p, e := range ec.sideEffects {
		if !applied[p] {
			ec.journal[p], ec.touched[p] = e, ec.gen
			ec.inspector.dirty.by(p, time.Time{})
		}
	}
	clear(ec.sideEffects)
}

// strike takes an entry out of the ledger.
func (ec *echoFilter) clearEntry(p signature.Path, fx *Effects) {
	delete(ec.journal, p)
	delete(ec.displaced, p)
	fx.Cleared, fx.Save = append(fx.Cleared, p), true
}

// untold tells whether what stands at a path may be an apply's work of which no look
// has told yet; it is asked for.
func (ec *echoFilter) unresolved(p signature.Path) bool {
	if _, ok := ec.journal[p]; !ok {
		return false
	}
	if d := ec.displaced[p]; d == nil || d.kept != unknown { // else the answer brings it
		ec.inspector.request(p)
	}
	return true
}

// untoldBeside tells whether a look is still to tell of another name of a path's inode: what
// an apply made of it, or whether it has gone. Where links alone are wrong, that may put them
// right, and each further apply would overtake the look.
func (ec *echoFilter) linkUnresolved(p signature.Path) bool {
	found := false
	ec.links.sameInode(p, ec.get(p).Stat, func(q signature.Record) bool {
		_, gone := ec.inspector.vanished[q.Path]
		found = gone || ec.unresolved(q.Path)
		return !found
	})
	return found && !withoutBesideFirst
}
