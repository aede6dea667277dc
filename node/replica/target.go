package replica

import (
	"slices"
	"time"

	"github.com/clsync/clsync/signature"
)

// A target is what the disk shall show at a path.
type target struct {
	Version signature.Version // none for a folder that no record explains
	Form    signature.Form
	Sig     signature.Signature // bare
}

// targetOf says what is shown first: the greatest version listed; a folder where
// something beneath is alive. Where nothing is listed any more, what was held goes: its
// tombstone was dropped elsewhere. The second result is false where nothing is listed,
// nothing implied, and nothing there.
func (c *Core) targetOf(r signature.Record) (target, bool) {
	if c.live[r.Path] == 0 || withoutImplied {
		if len(r.Versions) == 0 {
			if r.Applied.Form != signature.Plain && r.Applied.Form != signature.Implied || !r.OnDisk.Exists() {
				return target{}, false
			}
			return target{Form: signature.Plain, Sig: signature.Signature{Type: signature.Absent}}, true
		}
		v := r.Versions[0]
		return target{v, signature.Plain, v.Sig.Bare()}, true
	}
	for _, v := range r.Versions {
		if v.Sig.Type == signature.Folder {
			return target{v, signature.Plain, v.Sig.Bare()}, true
		}
	}
	t := target{Form: signature.Implied}
	t.Sig = signature.Signature{Type: signature.Folder, Metadata: signature.Metadata{Mode: 0o755}}
	if len(r.Versions) > 0 {
		t.Version = r.Versions[0]
	}
	for _, v := range r.Versions {
		if v.Sig.FormerFolder.Set && !withoutImpliedFacts {
			t.Version, t.Sig.Metadata = v, v.Sig.FormerFolder.Metadata
			break
		}
	}
	return t, true
}

// tellsFacts tells whether what is listed for a path says what facts a folder has there: as
// one, or by having replaced one.
func hasFolderMetadata(versions []signature.Version) bool {
	return slices.ContainsFunc(versions, func(v signature.Version) bool {
		return v.Sig.Type == signature.Folder || v.Sig.FormerFolder.Set
	})
}

// holds tells whether the record's disk shows the target, in its form.
func isApplied(r signature.Record, t target) bool {
	if t.Version.Dot.IsZero() && t.Sig.Type == signature.Absent {
		return !r.OnDisk.Exists()
	}
	return (r.Applied.Form == t.Form || withoutForm && r.Applied.Form != signature.Nothing) && r.Applied.Version.Dot == t.Version.Dot
}

// review works out again whether a path is pending, in conflict, or changed here
// on a receive-only node.
func (pe *pendingSet) review(p signature.Path) {
	r := pe.get(p)
	pends := false
	defer func() {
		if !pends {
			pe.remove(p)
		}
	}()
	delete(pe.local, p)
	if lacksXattrs(r) {
		pe.xattrsDropped[p] = true
	} else {
		delete(pe.xattrsDropped, p)
	}
	if pe.ignored(r) {
		delete(pe.conflicts.open, p)
		pe.comparer.setNeedsMetadata(p, false)
		pe.forgetFailures(p)
		return
	}
	t, ok := pe.targetOf(r)
	if contested(r.Versions) {
		if pe.conflicts.open[p] == nil {
			pe.conflicts.open[p] = &conflict{}
		}
		u, k := pe.conflicts.rule(r, t), pe.conflicts.open[p]
		k.merges, k.waitsForMerge = u.merged, u.merged && u.sig.Bare() != t.Sig
	} else {
		delete(pe.conflicts.open, p)
	}
	pe.comparer.setNeedsMetadata(p, ok && t.Form == signature.Implied && t.Version.Dot.IsZero() && !pe.lostMetadata(r))
	if r.Applied.Form == signature.Local {
		if !ok || !isCorrupt(r, t) {
			pe.local[p] = true
		}
		if !ok || r.Applied.Version.Dot == t.Version.Dot {
			return
		}
	}
	if !ok || isApplied(r, t) {
		pe.forgetFailures(p)
		return
	}
	pends = true
	pe.add(p, r, t)
	if pe.lostMetadata(r) {
		pe.inspector.request(p)
		pe.all[p].needsVersion = true
	}
	if k := pe.conflicts.open[p]; k != nil && k.waitsForMerge && !k.overdue {
		pe.all[p].needsVersion = true
	}
}

// forget forgets why a path could not land.
func (pe *pendingSet) forgetFailures(p signature.Path) {
	delete(pe.retry, p)
	delete(pe.noLocalSource, p)
	delete(pe.fetcher.refusals, p)
}

func (c *Core) ignored(r signature.Record) bool {
	folder := c.live[r.Path] > 0 || r.OnDisk.Type == signature.Folder
	for _, v := range r.Versions {
		folder = folder || v.Sig.Type == signature.Folder
	}
	return c.applier.isUsed(r.Path) || c.cfg.Ignored(r.Path, folder)
}

// leftOut tells whether a path need not be looked at. Patterns may hang on whether a
// folder stands there: of what is not shown here yet, only a look tells.
func (c *Core) skipsInspection(r signature.Record) bool {
	if r.OnDisk.Exists() || c.live[r.Path] > 0 {
		return c.ignored(r)
	}
	return c.cfg.Ignored(r.Path, false) && c.cfg.Ignored(r.Path, true)
}

// wanted is what a look has found, as far as it is replicated: where a folder has come that
// is ignored, nothing stands. What the rules have left out since it was shown stays as it is.
func (c *Core) hideIgnored(p signature.Path, found signature.Inspection) signature.Inspection {
	if found.Err != nil || found.Unchanged || !found.Sig.Exists() || !c.cfg.Ignored(p, found.Sig.Type == signature.Folder) {
		return found
	}
	if r := c.get(p); r.OnDisk.Exists() && c.ignored(r) {
		return found
	}
	return signature.Inspection{Path: p, Sig: signature.Signature{Type: signature.Absent}}
}

// lacks tells whether the disk shows a held version without some of its attributes.
func lacksXattrs(r signature.Record) bool {
	return r.Applied.Form == signature.Plain && r.OnDisk.Exists() && !r.Applied.Version.Dot.IsZero() && r.OnDisk.Xattrs != r.Applied.Version.Sig.Xattrs
}

func (c *Core) rulesChanged() {
	var paths []signature.Path
	c.ix.Ascend("", func(r signature.Record) bool {
		paths = append(paths, r.Path)
		return true
	})
	for _, p := range paths {
		c.markIgnored(p)
		c.pending.review(p)
	}
	c.inspector.scan("")
}

// letBe gives what is left out to this node alone. Should it be replicated again, what was
// changed here meanwhile is a change; what was removed is no deletion, and comes again:
// nobody who clears a folder of his own means those of all.
func (c *Core) markIgnored(p signature.Path) {
	if r := c.get(p); appliedAndPresent(r) && !wasIgnored(r) && c.ignored(r) {
		r.Stat.CTime, r.Stat.Inspected = ignoredCTime, 0
		c.put(r)
	}
}

func appliedAndPresent(r signature.Record) bool {
	return r.OnDisk.Exists() && r.Stat.Ino != 0 && (r.Applied.Form == signature.Plain || r.Applied.Form == signature.Implied)
}

// leftToUs is the ctime of what has been left out since it was last looked at. No file
// system gives it, and a snapshot has 0.
const ignoredCTime = -1

func wasIgnored(r signature.Record) bool { return appliedAndPresent(r) && r.Stat.CTime == ignoredCTime }

// comesAgain takes in that what was left out was removed here meanwhile, with all beneath.
func (c *Core) restoreIgnored(r signature.Record, fx *Effects) {
	c.ix.Ascend(r.Path, func(b signature.Record) bool {
		c.inspector.dirty.by(b.Path, time.Time{})
		return true
	})
	r.Applied, r.OnDisk, r.Stat = signature.Applied{}, signature.Signature{}, signature.Stat{}
	c.put(r)
	fx.Save = true
}
