package replica

import (
	"slices"
	"time"

	"github.com/clsync/clsync/signature"
)

// ignored reports whether a path is not replicated here, because of the rules or because it is in use.
func (c *Core) ignored(r signature.Record) bool { return c.applier.isUsed(r.Path) || c.excluded(r) }

// excluded reports whether the rules ignore a path. A pattern for folders does not hide a file that has a folder among its
// versions: scans would find it all the same, and it would keep its parent from being removed.
func (c *Core) excluded(r signature.Record) bool {
	folder := c.live[r.Path] > 0 || r.OnDisk.Type == signature.Folder || hasFolderVersion(r)
	return c.cfg.Ignored(r.Path, folder) && (!folder || !r.OnDisk.Linkable() || c.cfg.Ignored(r.Path, false))
}

// excludedOnDisk reports whether the rules ignore what a record says is on the disk. Its versions may be replicated all the
// same: "only" lets a folder pass that leads to its names, and no file in that place.
func (c *Core) excludedOnDisk(r signature.Record) bool {
	return r.OnDisk.Exists() && c.cfg.Ignored(r.Path, r.OnDisk.Type == signature.Folder)
}

func hasFolderVersion(r signature.Record) bool {
	return slices.ContainsFunc(r.Versions, func(v signature.Version) bool { return v.Sig.Type == signature.Folder })
}

// needsFolder reports whether a record counts in Core.live. A path that is ignored keeps the versions that it
// had, and nobody deletes those. They must not bring a deleted folder back.
func (c *Core) needsFolder(r signature.Record) bool {
	return isLive(r) && !c.cfg.Ignored(r.Path, hasFolderVersion(r))
}

// skipsInspection reports whether a path is surely ignored. Patterns may match folders only, and a path may have
// changed its type. So it is skipped only if it is ignored either way.
func (c *Core) skipsInspection(r signature.Record) bool {
	used := c.applier.isUsed(r.Path) && (r.OnDisk.Exists() || c.live[r.Path] > 0)
	return used || c.cfg.Ignored(r.Path, false) && c.cfg.Ignored(r.Path, true)
}

// hideIgnored turns an inspection that found something new and ignored into one that found nothing.
// The record of a path that was on the disk before the rules ignored it is left as it is.
func (c *Core) hideIgnored(s *InspectResult) {
	p, found := s.Task.Path, s.Found
	if found.Err == nil && (found.Unchanged || !found.Sig.Exists() || !c.cfg.Ignored(p, found.Sig.Type == signature.Folder)) {
		return
	}
	r := c.get(p)
	if e, open := c.echo.journal[p]; open && r.OnDisk.Exists() && e.Target.Type == found.Sig.Type && !c.excluded(r) {
		return // an apply has replaced a file by an ignored folder, which is no deletion
	}
	if s.ignored = r.OnDisk.Exists() && c.excluded(r); !s.ignored && found.Err == nil {
		s.Found = signature.Inspection{Path: p, Sig: signature.Signature{Type: signature.Absent}}
	}
}

// passOver ends all that waits for an inspection of an ignored path.
func (in *inspector) passOver(now time.Time, p signature.Path, fx *Effects) {
	in.pending.forgetFailures(p)
	in.echo.unchanged(p, fx) // or its journal entry would stay for ever, and much waits for those
	delete(in.changing, p)
	in.recorder.postponed.drop(p)
	in.forgetHint(p)
	delete(in.mismatch.late, p)
	in.firstScan.done(now, p)
	in.renames.releaseScan(p)
}

// rulesChanged reviews every path under the new rules, and scans the tree.
func (c *Core) rulesChanged(ev Rules) {
	if c.cfg.Delay, c.brake.rule = ev.Delay, ev.Brake; ev.Ignored != nil {
		c.cfg.Ignored = ev.Ignored
	}
	defer c.pending.inBulk()()
	var paths []signature.Path
	clear(c.live)
	c.ix.Ascend("", func(r signature.Record) bool {
		if paths = append(paths, r.Path); c.needsFolder(r) {
			c.liveUp(r.Path)
		}
		return true
	})
	for _, p := range paths {
		c.markIgnored(p)
		c.pending.review(p)
	}
	c.recorder.reviewDue = true
	c.headsDue = true // what is ignored now is no longer pending
	c.inspector.scan("")
}

// markIgnored notes in the record of an ignored path that it is ignored. If it is replicated again
// later, edits made meanwhile are sent and deletions are not: a user who clears a private folder
// does not mean to clear it on all nodes.
func (c *Core) markIgnored(p signature.Path) {
	if r := c.get(p); appliedAndPresent(r) && !wasIgnored(r) && (c.ignored(r) || c.excludedOnDisk(r)) {
		r.Stat.CTime, r.Stat.Inspected = ignoredCTime, 0
		c.put(r)
	}
}

func appliedAndPresent(r signature.Record) bool {
	return r.OnDisk.Exists() && r.Stat.Ino != 0 && (r.Applied.Form == signature.Plain || r.Applied.Form == signature.Implied)
}

// ignoredCTime is the ctime in the record of a path that has been ignored since its last
// inspection. No file system gives it, and a clone of a changing file has 0.
const ignoredCTime = -1

func wasIgnored(r signature.Record) bool { return appliedAndPresent(r) && r.Stat.CTime == ignoredCTime }

// restoreIgnored handles a path that was deleted here while it was ignored: it is applied again,
// with everything beneath it.
func (c *Core) restoreIgnored(r signature.Record, fx *Effects) {
	c.ix.Ascend(r.Path, func(b signature.Record) bool {
		c.inspector.markDirtyNow(b.Path)
		return true
	})
	r.Applied, r.OnDisk, r.Stat = signature.Applied{}, signature.Signature{}, signature.Stat{}
	c.put(r)
	fx.Save = true
}
