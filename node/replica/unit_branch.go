package replica

import (
	"slices"
	"time"

	"github.com/clsync/clsync/signature"
)

// startBranch runs on the winner. It makes what the disk has the only versions of the unit, in a
// new branch. Ignored paths keep their versions, if the branch has their folder.
func (us *unitSet) startBranch(now time.Time, u *splitUnit, fx *Effects) {
	before := u.whyBlocked()
	records := slices.Collect(us.recordsOf(u.name))
	if u.why = us.unready(records); u.why != "" {
		us.noticeBlocked(u, before, fx)
		return
	}
	if us.lacksUnit(u.name, records) && us.cedeVerdict(now, u, fx) {
		us.noticeBlocked(u, before, fx)
		return
	}
	if f := us.points.all[u.name]; f.guarded() && !f.Run.Running { // its node may have lost them
		us.points.salvage(f, fx)
	}
	var linked []signature.Record
	for _, r := range records {
		up, _ := r.Path.Parent()
		switch {
		case us.ignored(r) && (len(r.Versions) == 0 || us.mayHaveChildren(up)):
		case !r.OnDisk.Exists():
			r.Versions = nil
		case r.Path != unitFolder(u.name) && up != "" && !folderOnDisk(us.get(up)): // it went with its folder, and that change was postponed
			us.links.leftInode(r.Path, r.Stat, signature.Stat{})
			r = signature.Record{Path: r.Path, OnDisk: signature.Signature{Type: signature.Absent}}
		case r.Applied.Form == signature.Plain && !r.Applied.Version.Dot.IsZero():
			if v := &r.Applied.Version; v.Case == signature.Overriding && !slices.Contains(r.Versions, *v) {
				// keepUnshared has altered this version, and peers may know the original under its dot.
				if v.Sig.Linkable() {
					v.Sig.Group = groupName(*v)
				}
				v.Dot = us.newDot(fx)
				us.count.VersionsMade++
			}
			r.Versions = []signature.Version{r.Applied.Version}
		default:
			if r.OnDisk.Linkable() && r.Stat.Links > 1 {
				linked = append(linked, r) // its other names must have their versions first
				continue
			}
			r = us.withNewVersion(now, r, signature.Dot{}, fx)
		}
		us.put(r)
	}
	for _, r := range linked {
		group := us.links.groupOf(signature.Record{Path: r.Path}, signature.Inspection{Path: r.Path, Sig: r.OnDisk, Stat: r.Stat})
		us.put(us.withNewVersion(now, r, group, fx))
	}
	us.recordLinks(now, u.name, fx)
	u.branch = us.newDot(fx)
	u.verdict.Branch, u.swap, u.why = u.branch, false, ""
	us.voidInspections(u)
	us.disownIgnored(u.name) // an earlier swap may still have been due
	u.split = signature.Split{}
	t, goesOn := us.heldTerm(u.name)
	if !goesOn && us.hadLatestTerm(u) { // a node that is cut off may have decided for an earlier one; see laterTerms
		t, goesOn = term{epoch: u.verdict.Epoch}, true
	}
	if clear(u.divergences); goesOn {
		us.beginTerm(u.name, t, fx)
	}
	us.links.relink(u.name)
	us.inspector.scan(unitFolder(u.name))
	us.noticeBlocked(u, before, fx)
}

// mayHaveChildren reports whether the new branch has a folder at p, or may have one because p is ignored. The versions beneath
// anything else are the loser's. They would put a folder in its place once they are no longer ignored.
func (us *unitSet) mayHaveChildren(p signature.Path) bool {
	r := us.get(p)
	return p == "" || hasFolderVersion(r) || len(r.Versions) > 0 && (r.OnDisk.Type == signature.Folder || us.ignored(r) && us.cfg.Ignored(p, true))
}

// recordLinks gives new versions to the names of each inode whose links are not those of the applied versions. A link may
// have been applied as a copy while its mate waited for a newer version. Linking the two would change the winner's variant.
func (us *unitSet) recordLinks(now time.Time, name string, fx *Effects) {
	wrong := map[inode]signature.Dot{} // to its new group
	records := slices.Collect(us.recordsOf(name))
	for _, r := range records {
		if us.links.mislinked(r) {
			wrong[inodeOf(r.Stat)] = signature.Dot{}
		}
	}
	for _, r := range records {
		if group, is := wrong[inodeOf(r.Stat)]; is && r.OnDisk.Linkable() && !us.ignored(r) {
			r = us.withNewVersion(now, r, group, fx)
			wrong[inodeOf(r.Stat)] = groupName(r.Applied.Version)
			us.put(r)
		}
	}
}

// withNewVersion returns r with what its disk has as the only version.
func (us *unitSet) withNewVersion(now time.Time, r signature.Record, group signature.Dot, fx *Effects) signature.Record {
	v := signature.Version{Sig: r.OnDisk, Stamp: now.UnixNano(), Dot: us.newDot(fx)}
	v.Sig.Group = group
	r.Versions, r.Applied = []signature.Version{v}, signature.Applied{Version: v, Form: signature.Plain}
	us.count.VersionsMade++
	return r
}

const beingScanned = "its disk is being scanned"

// unready says why the index may not describe the disk yet, or is empty.
func (us *unitSet) unready(records []signature.Record) (why string) {
	if us.inspector.firstScan.running {
		return beingScanned
	}
	for _, r := range records {
		if us.echo.unresolved(r.Path) {
			why = "an interrupted apply has yet to be inspected"
		}
	}
	return why
}

// voidInspections voids the running inspections of a unit that switches branches. What they find
// was displaced or is out of date.
func (us *unitSet) voidInspections(u *splitUnit) { u.switchedAt = us.echo.nextGen() }

// switchedAt returns the generation at which the unit of p last switched branches.
func (us *unitSet) switchedAt(p signature.Path) uint64 {
	if u := us.at(p); u != nil {
		return u.switchedAt
	}
	return 0
}
