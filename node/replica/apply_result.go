package replica

import (
	"cmp"
	"time"

	"github.com/clsync/clsync/signature"
)

// batchDone handles the results of a batch.
func (ap *applier) batchDone(now time.Time, ev Applied, fx *Effects) {
	ap.finish()
	applied := make(map[signature.Path]bool, len(ev.Results))
	var unsure []signature.JournalEntry
	for _, res := range ev.Results {
		p := res.Task.Path
		ap.echo.touch(p)
		ap.inspector.countRelinking(&res.Task, -1)
		if parent, ok := p.Parent(); ok {
			ap.echo.touch(parent)
			if res.Outcome == Done && !res.Task.Target.Exists() {
				ap.pending.retrySoon(now, parent, NotEmpty)
			}
		}
		if res.Kept && res.Task.Keep != nil {
			ap.conflicts.kept(p, *res.Task.Keep)
		}
		if res.Outcome == Done || res.Touched {
			ap.points.noteTouched(p)
		}
		applied[p] = ap.taskDone(now, res)
		if res.Task.Source == FromStaging && res.Outcome == Done {
			ap.fetcher.dropStaged(p)
		}
		if !applied[p] && ap.failedLate(res) {
			if res.KeptLater { // so it is no sign of a user's change that the store lacks the content
				res.Task.Keep = nil
			}
			unsure = append(unsure, res.Task.entry())
		} else if _, ok := ap.echo.sideEffects[p]; applied[p] || !ok {
			fx.Cleared = append(fx.Cleared, p)
		}
	}
	ap.echo.batchDone(applied)
	ap.echo.load(unsure)
	ap.headsDue, fx.Save = true, true
}

// failedLate reports whether a task that is not applied has failed only after it changed the disk: at a sync, say, or at the
// inspection. Its result then counts as lost, as after a crash.
func (ap *applier) failedLate(res ApplyResult) bool {
	late := res.Outcome == Blocked && res.Touched || res.Outcome == Done && res.Found.Err != nil
	return late && !ap.isMountPoint(res.Task.Path, res.Found.Err)
}

// taskDone handles the result for one path, and reports whether its target is now applied.
func (ap *applier) taskDone(now time.Time, res ApplyResult) bool {
	t := res.Task
	if res.Outcome == Done && t.Keep != nil && !res.Kept {
		// A user removed the content before we could keep it. That is a local change, which
		// replaces the version.
		res.Outcome = Changed
	} else if res.Outcome == Changed && t.Keep == nil && t.Target.Exists() && res.Found.Sig == t.Target {
		res.Outcome = Done // through another link, or by a user
	}
	if res.Outcome != Done || res.Found.Err != nil {
		ap.failed(now, res)
		return false
	}
	ap.succeeded(res)
	return true
}

// succeeded notes in the record what an apply has put on the disk.
func (ap *applier) succeeded(res ApplyResult) {
	p, t := res.Task.Path, res.Task
	r := ap.get(p)
	ap.brake.countApplied(t, ap.brake.released(r, t.Version.Dot) || ap.units.awaitsSwap(p))
	ap.pending.forgetApplyFailures(p)
	ap.inspector.mismatch.prove(p)
	r.Applied = signature.Applied{Version: t.Version, Form: t.Form}
	r.OnDisk, r.Stat = res.Found.Sig, res.Found.Stat
	want := res.Found.Stored(t.Target)
	if res.XattrsDropped {
		want.Metadata = want.Keeping(r.OnDisk.Xattrs)
	}
	if r.OnDisk != want && !coarser(r.OnDisk, want) {
		// A user changed the path right after our apply. Note what we wrote, with the time as
		// this disk rounds it, so that the next inspection finds the change.
		kept := want
		replaced := want.Type == signature.Symlink && r.OnDisk.Type == want.Type && r.OnDisk.Target != want.Target // so the time is of another inode
		if kept.MTime = r.OnDisk.MTime; !replaced && matches(r, signature.Inspection{Sig: kept, Stat: r.Stat}, want) {
			want = kept
		}
		if r.OnDisk, r.Stat.Inspected = want, 0; !want.Exists() {
			r.Stat = signature.Stat{} // what is there now is another inode
		}
		ap.inspector.markDirtyNow(p)
	} else if !r.Stat.Settled() && keepsContent(t, r.Stat) {
		r.Stat.Inspected = contentKept
	}
	if r.OnDisk.Linkable() && !ap.links.linkedRight(r, target{t.Version, t.Form, t.Target}, r.Stat) {
		// A mate was applied meanwhile, or a user replaced or removed the file. Other names
		// must not be linked to this inode.
		r.Applied.Version = partlyApplied(t.Version)
	}
	ap.put(r)
	if ap.excluded(r) || ap.excludedOnDisk(r) { // the rules have changed meanwhile, or a folder has replaced a file
		ap.markIgnored(p)
	}
	ap.echo.taskDone(p, t.Stat, r.Stat)
	ap.links.leftInode(p, t.Stat, r.Stat)
	anew := inodeOf(t.Stat) != inodeOf(r.Stat)
	if anew {
		ap.inspector.noteUnlinked(&t)
	}
	if anew && t.Expect.Type == signature.Folder && r.OnDisk.Type == signature.Folder {
		ap.inspector.scan(p) // a user recreated the folder, as in foundPresent
	}
	if r.Stat.Links > 1 {
		ap.links.inspectOthers(p, r.Stat)
	}
}

// failed decides when a path is tried again, and what is inspected before.
func (ap *applier) failed(now time.Time, res ApplyResult) {
	p, t := res.Task.Path, res.Task
	ap.fetcher.tried(p)
	if ap.isMountPoint(p, res.Found.Err) {
		res.Outcome = InUse
	}
	switch res.Outcome {
	case InUse:
		ap.pending.clearRetry(p)
		ap.used(now, p)
	case UnitBlocked: // BlockUnits will say when to go on
		ap.pending.clearRetry(p)
	case Changed:
		ap.inspector.markDirtyNow(p)
		why, err := "changed here meanwhile", res.Err
		// A large file has only a stat here. A pattern for folders lets other types pass.
		if found := cmp.Or(res.Found.Sig.Type, signature.TypeOf(res.Found.Stat.Mode)); found > signature.Absent && ap.cfg.Ignored(p, found == signature.Folder) {
			why, err = "an ignored "+found.String()+" of that name is in the way; move it away", nil
		}
		ap.pending.setRetry(now, p, Changed, why, err, 50*time.Millisecond)
	case NoSource:
		ap.pending.mustFetch(p)
		if found := res.Found.OrUnreadable(); t.Name == p && t.Expect.Type == signature.File && found.Stat.Same(t.Stat) && found.Sig.Hash != t.Target.Hash {
			ap.pending.mustFetchOwn(ap.get(p))
		}
		if t.Name != "" {
			ap.inspector.request(t.Name)
		}
		if t.Source == FromStaging {
			ap.fetcher.dropStaged(p)
		}
		ap.pending.setRetry(now, p, NoSource, "content was not where it was", res.Err, 10*time.Millisecond)
	case NoExchange:
		ap.pending.setRetry(now, p, NoExchange, "its type changes in two steps", res.Err, time.Millisecond)
	case Busy:
		ap.pending.setRetry(now, p, Busy, "open for writing here", res.Err, 0)
	case NoParent, NotEmpty:
		ap.inspector.markDirtyNow(p)
		ap.inspector.scan(p)
		ap.pending.setRetry(now, p, res.Outcome, res.Outcome.String(), res.Err, 0)
	default:
		ap.inspector.markDirtyNow(p)
		ap.pending.setRetry(now, p, Blocked, "cannot be applied", res.Err, 0)
	}
	ap.pending.review(p) // perhaps it is not wanted any more
}

// coarser reports whether onDisk is want with its time rounded by a coarse disk. Such a disk must
// not look changed for ever. Two-second times, as on FAT, count as dropped instead: they cannot be told
// from a user's change on a disk with seconds (seeds 7000391, 7004665).
func coarser(onDisk, want signature.Signature) bool { return tickOf(onDisk, want) > 0 }

// matches reports whether an inspection found want, as exactly as the disk keeps metadata; ctime proves that
// its times are coarse. If it found what was there before, the time is an old one, not a rounded one. Even a match
// may be chance, so callers apply an inexact time once more and trust the result.
func matches(r signature.Record, found signature.Inspection, want signature.Signature) bool {
	if found.Sig == want || found.Sig == r.OnDisk {
		return found.Sig == want
	}
	if want = found.Stored(want); found.Sig == want {
		return true
	}
	tick := tickOf(found.Sig, want)
	return tick > 0 && found.Stat.CTime%tick == 0
}

// tickOf returns the resolution, in nanoseconds, of a disk that rounds want to onDisk, or 0.
func tickOf(onDisk, want signature.Signature) int64 {
	at := onDisk
	at.MTime = want.MTime
	if at != want {
		return 0
	}
	for _, tick := range []time.Duration{100, time.Microsecond, time.Millisecond, 10 * time.Millisecond, time.Second} {
		if onDisk.MTime%int64(tick) == 0 && want.MTime-onDisk.MTime >= 0 && want.MTime-onDisk.MTime < int64(tick) {
			return int64(tick)
		}
	}
	return 0
}
