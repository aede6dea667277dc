package replica

import (
	"slices"
	"time"

	"github.com/clsync/clsync/signature"
)

// The ledger names what our hand is about to do, so that a look which finds it done
// does not take it for a user's change. An entry goes when its apply has ended, or,
// where nobody has heard of that end, when a look has told what stands there. Until
// then nothing is applied to the path.

// A displaced content is one that an apply was to put into the conflict store. If it
// is not there, then it was not this apply that took it from its path.
type displaced struct {
	hash signature.Hash
	kept whether
}

// entry is what the ledger says of a task.
func (t ApplyTask) entry() signature.JournalEntry {
	return signature.JournalEntry{Path: t.Path, Version: t.Version, Form: t.Form, Target: t.Target, KeepsNothing: t.Keep == nil}
}

// enter enters a batch into the ledger. A path that this very step has cleared stays
// in it.
func (c *Core) enter(tasks []ApplyTask, fx *Effects) {
	entered := make(map[signature.Path]bool, len(tasks))
	fx.Journal = slices.Grow(fx.Journal, len(tasks))
	for _, t := range tasks {
		entered[t.Path] = true
		fx.Journal = append(fx.Journal, t.entry())
	}
	for _, e := range c.alongside(tasks) {
		c.applying[e.Path], c.beside[e.Path] = true, e
		if !entered[e.Path] {
			entered[e.Path] = true
			fx.Journal = append(fx.Journal, e)
		}
	}
	fx.Cleared = slices.DeleteFunc(fx.Cleared, func(p signature.Path) bool { return entered[p] })
}

// untold tells whether what stands at a path may be an apply's work of which no look
// has told yet; it is asked for.
func (c *Core) untold(p signature.Path) bool {
	if _, ok := c.ledger[p]; !ok {
		return false
	}
	if d := c.displaced[p]; d == nil || d.kept != unknown { // else the answer brings it
		c.lookSoon(p)
	}
	return true
}

// untoldBeside tells whether a look is still to tell of another name of a path's inode: what
// an apply made of it, or whether it has gone. Where links alone are wrong, that may put them
// right, and each further apply would overtake the look.
func (c *Core) untoldBeside(p signature.Path) bool {
	found := false
	c.sameInode(p, c.get(p).Stat, func(q signature.Record) bool {
		_, gone := c.gone[q.Path]
		found = gone || c.untold(q.Path)
		return !found
	})
	return found && !withoutBesideFirst
}

// alongside notes the inodes whose facts a batch sets in place, and lists what that
// changes besides its targets: their other names. They come to show their own targets by
// it, and may be looked at when others are the targets.
func (c *Core) alongside(tasks []ApplyTask) []signature.JournalEntry {
	var es []signature.JournalEntry
	for i := range tasks {
		t := &tasks[i]
		at := inode{t.Stat.Dev, t.Stat.Ino}
		if t.Source != NoContent || !t.Target.Linkable() || !t.Target.SameContent(t.Expect) || c.amending[at] {
			continue
		}
		c.amending[at] = true
		n := len(es)
		c.sameInode(t.Path, t.Stat, func(q signature.Record) bool {
			if qt, ok := c.targetOf(q); ok && qt.Sig == t.Target {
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
func (c *Core) cameAlong(landed map[signature.Path]bool) {
	for p, e := range c.beside {
		if !landed[p] {
			c.ledger[p], c.touched[p] = e, c.gen
			c.dirty.by(p, time.Time{})
		}
	}
	clear(c.beside)
}

// inLedger takes in what a look tells of an apply of whose end nobody has heard. It
// tells whether what stands there is that apply's work.
func (c *Core) inLedger(r *signature.Record, e signature.JournalEntry, l signature.Inspection, fx *Effects) bool {
	done := shows(*r, l, e.Target)
	at := l.Sig
	at.MTime = e.Target.MTime // a folder's comes last, and what lands in it moves it
	stirred := !done && !withoutShaken && c.shaken[r.Path] && l.Sig.Type == signature.Folder && (at == e.Target || betweenFacts(at, r.OnDisk, e.Target))
	if done || stirred {
		switch c.wasKept(*r, e, fx) {
		case unknown:
			return true // the answer brings another look
		case no:
			done, stirred = false, false
		}
	}
	c.strike(r.Path, fx)
	switch {
	case done:
		r.Applied = signature.Applied{Version: e.Version, Form: e.Form}
		if l.Sig != e.Target || l.Sig.Linkable() && !c.linkedRight(*r, target{e.Version, e.Form, e.Target}, l.Stat) {
			r.Applied.Version = butForLinks(e.Version)
		}
	case stirred:
		r.Applied = signature.Applied{Form: signature.Plain} // of no version: to be applied again
	case l.Sig != e.Target && betweenFacts(l.Sig, r.OnDisk, e.Target):
		// Cut short between two attributes: neither a version nor done.
	default:
		if replacedPerhaps(*r, e, l) && !withoutPerhapsReplaced {
			c.perhaps[r.Path] = e.Target
		}
		return false
	}
	delete(c.shaken, r.Path)
	r.OnDisk, r.Stat = l.Sig, l.Stat
	c.put(*r)
	c.headsDue = true // it has landed, and nobody was told before the crash
	return true
}

// replacedPerhaps tells whether a user may have changed, or removed, what an apply had put
// in place before a crash, and not what stood there before it. Then the user's version stands
// beside the applied one, whose content is kept, and above it.
func replacedPerhaps(r signature.Record, e signature.JournalEntry, l signature.Inspection) bool {
	before := l.Sig.Exists() && l.Stat.Ino == r.Stat.Ino && l.Stat.Dev == r.Stat.Dev && !e.Target.SameContent(r.OnDisk)
	return !before && l.Sig != r.OnDisk
}

// strike takes an entry out of the ledger.
func (c *Core) strike(p signature.Path, fx *Effects) {
	delete(c.ledger, p)
	delete(c.displaced, p)
	fx.Cleared, fx.Save = append(fx.Cleared, p), true
}

// wasKept tells whether the conflict store has what an apply was to displace: not what has
// come to be listed since it was planned. If not, a user was first, who did the same: the
// version is replaced, and its content is nowhere.
func (c *Core) wasKept(r signature.Record, e signature.JournalEntry, fx *Effects) whether {
	v := keeps(r, target{e.Version, e.Form, e.Target})
	if v == nil || v.Sig.Type != signature.File || e.KeepsNothing && !withoutSpare {
		return yes
	}
	d := c.displaced[r.Path]
	if d == nil || d.hash != v.Sig.Hash {
		d = &displaced{hash: v.Sig.Hash}
		c.displaced[r.Path] = d
		fx.Store = append(fx.Store, StoreTask{Path: r.Path, Version: *v})
	}
	return d.kept
}

// answered takes in whether the conflict store has what an apply was to displace.
func (c *Core) answered(t StoreTask, ok bool) bool {
	d := c.displaced[t.Path]
	if d == nil || !t.Asks() || d.hash != t.Version.Sig.Hash || d.kept != unknown {
		return false
	}
	d.kept = no
	if ok {
		d.kept = yes
	}
	c.lookSoon(t.Path)
	return true
}
