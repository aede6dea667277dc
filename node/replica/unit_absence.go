package replica

import (
	"maps"
	"slices"
	"time"

	"github.com/clsync/clsync/signature"
)

// A node whose daemon is stopped or paused is apart from all others, and cannot note that. So after such an absence, the changes
// that it has not sent and those that a scan finds diverge from all members (I9). Terms do that where there are leases.
//
// WINDOW: it is forgotten if the daemon is restarted quickly before that scan has ended.

const afterAbsence = "may have been changed while the daemon did not run, and is being scanned"

// An absence lasts for each unit until the changes that the scan has found there are recorded.
type absence struct {
	atStart bool // see Start.Absent
	noticed time.Time
	scans   int                         // of the whole tree, that have yet to end
	left    map[string][]signature.Path // by unit: what the scan has left to inspect
}

func (a *absence) lasts(unit string) bool { return a.scans > 0 || a.left[unit] != nil }

// noteStart runs before the first event. The owner asks for the first scan.
func (us *unitSet) noteStart(now time.Time, fx *Effects) {
	if us.absence.atStart && us.knowsAbsences() {
		us.beginAbsence(now, 1, fx)
	}
}

// notePause asks for a scan, since the monitor may still have events to deliver. One that is running began too early.
func (us *unitSet) notePause(now time.Time, fx *Effects) {
	if !us.knowsAbsences() {
		return
	}
	scans := 1
	if us.inspector.scans.running[""] {
		scans++
	}
	us.inspector.scan("")
	us.beginAbsence(now, scans, fx)
}

// knowsAbsences is false while the index does not know its disk, since it cannot tell what was changed.
func (us *unitSet) knowsAbsences() bool {
	return !us.cfg.Leased && us.recorder.mayAuthor() && !us.inspector.firstScan.running
}

// beginAbsence counts the changes of earlier actors too, since a reboot begins a new one. A folder may only have another mtime.
func (us *unitSet) beginAbsence(now time.Time, scans int, fx *Effects) {
	us.absence = absence{noticed: now, scans: scans}
	counts := func(v signature.Version) bool {
		return v.Dot.Actor.Node == us.cfg.Self.Node && v.Sig.Type != signature.Folder
	}
	for _, id := range sortedPeers(us.peers.members) {
		us.divergeSince(id, us.peers.members[id], counts, fx)
	}
}

// noteAbsentChange is called for a local change that has just got the latest seq. The vectors show no split if the
// other side's changes arrived before it was found.
func (us *unitSet) noteAbsentChange(now time.Time, p signature.Path, seq uint64, fx *Effects) {
	if us.absence.scans+len(us.absence.left) == 0 {
		return
	}
	name, ok := us.cfg.Unit(p)
	if !ok || !us.absence.lasts(name) || us.noRoomFor(name) {
		return
	}
	u := us.ensure(name)
	us.divergeFromAll(name, divergence{seq: seq, announced: seq, epoch: us.epochWithoutTerm(u)})
	us.splitFromUnapplied(now, u, func(divergence) bool { return true }, fx)
}

// maySplitByAbsence reports whether a unit has diverged from this node, and may have changes here that are not found yet.
func (us *unitSet) maySplitByAbsence(name string) bool {
	if u := us.splits[name]; u != nil && us.absence.lasts(name) {
		for k := range u.divergences {
			if k.unreachable == us.cfg.Self.Node {
				return true
			}
		}
	}
	return false
}

// scannedAfterAbsence is called when a scan of the whole tree has ended.
func (us *unitSet) scannedAfterAbsence() {
	a := &us.absence
	if a.scans == 0 {
		return
	}
	if a.scans--; a.scans > 0 {
		us.inspector.scan("") // it is queued already, unless a scan has missed the root
		return
	}
	a.left = us.inspector.uninspectedByUnit()
	for _, u := range us.byName {
		us.pending.requeueUnblocked(u.name)
	}
}

// endAbsence lets each unit go on by itself, since a neighbour's files may take long to read.
func (us *unitSet) endAbsence() {
	a := &us.absence
	for name, paths := range a.left {
		if i := slices.IndexFunc(paths, us.mayHaveAbsentChange); i >= 0 {
			a.left[name] = paths[i:]
			continue
		}
		delete(a.left, name)
		us.pending.requeueUnblocked(name)
	}
}

// mayHaveAbsentChange leaves out a path that was recorded since, and one that cannot be read. Either may be dirty for ever.
func (us *unitSet) mayHaveAbsentChange(p signature.Path) bool {
	in := us.inspector
	_, vanished := in.vanished[p]
	waits := vanished || in.running[p] > 0 || in.dirty.has(p)
	return waits && in.hot[p].last.Before(us.absence.noticed) && !in.isUnreadable(p)
}

func (in *inspector) uninspectedByUnit() map[string][]signature.Path {
	all := slices.Collect(maps.Keys(in.dirty.at))
	all = slices.AppendSeq(slices.AppendSeq(all, maps.Keys(in.running)), maps.Keys(in.vanished))
	slices.Sort(all)
	units := map[string][]signature.Path{}
	for _, p := range all {
		if name, ok := in.cfg.Unit(p); ok {
			units[name] = append(units[name], p)
		}
	}
	return units
}
