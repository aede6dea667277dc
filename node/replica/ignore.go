package replica

import (
	"time"

	"github.com/clsync/clsync/signature"
)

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
