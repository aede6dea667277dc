package replica

import (
	"slices"
	"strings"

	"github.com/clsync/clsync/signature"
)

// A batch collects tasks and what the disk will show once they are done.
type batch struct {
	c         *Core
	ready     []signature.Path // what may land now, in order
	tasks     []ApplyTask
	made      map[signature.Path]signature.Type
	moved     map[signature.Path]bool // sources of FromMove
	groups    map[signature.Dot]int   // the task that makes the inode of a group
	journaled map[contentKey]bool     // contents that the ledger names; made when asked for
}

// folder tells whether p will be a folder when the batch comes to it.
func (b *batch) folder(p signature.Path) bool {
	if t, ok := b.made[p]; ok {
		return t == signature.Folder
	}
	r := b.c.get(p)
	return folderOnDisk(r)
}

// full tells whether anything the index knows of still stands beneath p.
func (b *batch) full(p signature.Path) bool {
	full := false
	b.c.ix.Children(p, func(r signature.Record) bool {
		t, made := b.made[r.Path]
		full = !withoutEmptying && r.OnDisk.Exists() && !b.moved[r.Path] && (!made || t != signature.Absent)
		return !full
	})
	return full
}

func (b *batch) add(r signature.Record, t target) {
	if parent, ok := r.Path.Parent(); ok && !withoutParentFirst && !b.folder(parent) && !b.revive(parent) {
		return
	}
	if r.OnDisk.Type == signature.Folder && t.Sig.Type != signature.Folder && b.full(r.Path) {
		return // its removals come first, in a batch of their own
	}
	task := ApplyTask{Path: r.Path, Version: t.Version, Form: t.Form, Target: t.Sig, Expect: r.OnDisk, Stat: r.Stat}
	if t.Sig.Linkable() && !b.link(&task, r, t) && !b.content(&task, r, t) {
		return
	}
	if task.Keep = toKeep(r, t); task.Keep == nil && emptied(r.OnDisk, t.Sig) && !withoutOldContent {
		switch b.rotated(r) {
		case unknown:
			return
		case no:
			task.Keep, task.Emptied = &r.Applied.Version, true
		}
	}
	b.tasks = append(b.tasks, task)
	b.made[r.Path] = t.Sig.Type
	if t.Sig.Linkable() && t.Form == signature.Plain {
		b.groups[groupName(t.Version)] = len(b.tasks) - 1
	}
}

// revive makes a folder again that was removed or replaced on a receive-only node:
// what others change beneath it must land.
func (b *batch) revive(p signature.Path) bool {
	r := b.c.get(p)
	t, ok := b.c.targetOf(r)
	if b.c.echo.unresolved(p) || !ok || r.Applied.Form != signature.Local || t.Sig.Type != signature.Folder || b.made[p] != signature.Unknown {
		return false
	}
	b.add(r, t)
	return b.folder(p)
}

// link finds a mate that is held already, or will be by then: it gives the inode.
func (b *batch) link(task *ApplyTask, r signature.Record, t target) bool {
	c := b.c
	if len(c.links.groups[groupName(t.Version)]) == 0 {
		return false // it has no mates
	}
	linked := false
	c.links.mates(r.Path, t, func(q signature.Record) bool {
		if winnerApplied(c, q) && b.made[q.Path] == signature.Unknown {
			linked = true
			if r.OnDisk.Linkable() && r.Stat.Ino == q.Stat.Ino && r.Stat.Dev == q.Stat.Dev {
				task.Source = NoContent // linked with it already; facts follow
			} else {
				task.Source, task.Name, task.From, task.FromSig = FromLink, q.Path, q.Stat, q.OnDisk
			}
			return false
		}
		return true
	})
	if linked {
		return true
	}
	if i, ok := b.groups[groupName(t.Version)]; ok && b.tasks[i].Target == t.Sig {
		if q := b.tasks[i]; q.Source == NoContent && q.Expect == r.OnDisk && q.Stat.Ino == r.Stat.Ino && q.Stat.Dev == r.Stat.Dev {
			return true // of one inode, and changed with it
		}
		task.Source, task.Name, task.FromSig = FromLink, b.tasks[i].Path, t.Sig
		return true
	}
	return false
}

// content finds where a content comes from, and says false while it must still be
// fetched. An empty file, and what is no file, is made.
func (b *batch) content(task *ApplyTask, r signature.Record, t target) bool {
	c := b.c
	if r.OnDisk.SameContent(t.Sig) {
		if !withoutStrangers && (c.links.strangers(r, t) || b.maybeLinked(r) || c.links.reachesOutside(r, t)) {
			task.Source, task.Name, task.From, task.FromSig = FromCopy, r.Path, r.Stat, r.OnDisk
		}
		return true
	}
	if t.Sig.Type != signature.File || t.Sig.Size == 0 {
		return true
	}
	if s, ok := c.fetcher.staged[r.Path]; ok && s.hash == t.Sig.Hash {
		task.Source, task.Staged = FromStaging, s.Staged
		return true
	}
	if c.pending.noLocalSource[r.Path] {
		return false
	}
	found := false
	c.ix.ByHash(t.Sig.Hash, func(q signature.Path) bool {
		if q == r.Path || b.made[q] != signature.Unknown || b.moved[q] || c.applier.active[q] {
			return true
		}
		qr := c.get(q)
		if qr.OnDisk.Type != signature.File || qr.Applied.Form != signature.Plain {
			return true
		}
		task.Source, task.Name, task.From, task.FromSig, found = FromCopy, q, qr.Stat, qr.OnDisk, true
		if qt, ok := c.targetOf(qr); ok && qt.Sig.Type == signature.Absent && qr.Stat.Links <= 1 && c.pending.retry[q].at.IsZero() && toKeep(qr, qt) == nil {
			// Without its own delete in the batch, a look would take our move for a user's.
			if _, goes := slices.BinarySearch(b.ready, q); goes {
				task.Source = FromMove
				b.moved[q] = true
			}
		}
		return false
	})
	return found
}

// perhapsLinked tells whether an apply of whose end no look has told yet may have given
// the inode of r another name.
func (b *batch) maybeLinked(r signature.Record) bool {
	if b.journaled == nil {
		b.journaled = make(map[contentKey]bool, len(b.c.echo.journal))
		for _, e := range b.c.echo.journal {
			b.journaled[contentOf(e.Target)] = !withoutPerhapsLinked
		}
	}
	return b.journaled[contentOf(r.OnDisk)]
}

func (b *batch) remove(r signature.Record, t target) {
	c := b.c
	if b.full(r.Path) {
		return
	}
	// The content may be wanted under another name: that one first, or the
	// content would have to come over the network again.
	if h := r.OnDisk.Hash; r.OnDisk.Type == signature.File && len(c.pending.wanted[h]) > 0 && !b.moved[r.Path] && b.neededAsSource(h, r.Path) {
		return
	}
	b.tasks = append(b.tasks, ApplyTask{Path: r.Path, Version: t.Version, Form: t.Form, Target: t.Sig,
		Expect: r.OnDisk, Stat: r.Stat, Keep: toKeep(r, t)})
	b.made[r.Path] = signature.Absent
}

// waits tells whether a path that wants the content can still land by itself, and
// is not served by this very batch: not one that waits for from itself to go.
func (b *batch) neededAsSource(h signature.Hash, from signature.Path) bool {
	for p := range b.c.pending.wanted[h] {
		if b.made[p] == signature.Unknown && !from.In(p) && b.c.pending.retry[p].at.IsZero() && !b.c.pending.noLocalSource[p] {
			if parent, ok := p.Parent(); !ok || b.folder(parent) {
				return true
			}
		}
	}
	return false
}

// keeps says whose content goes into the conflict store when the target takes its
// place: a node that ceases to show the content of a listed version keeps it,
// under whatever dot it shows it. What was changed here and is no version, as on a
// receive-only node, is kept as well.
func toKeep(r signature.Record, t target) *signature.Version {
	switch r.OnDisk.Type {
	case signature.Absent, signature.Unknown, signature.Folder:
		return nil
	}
	if r.OnDisk.SameContent(t.Sig) {
		return nil
	}
	for _, v := range r.Versions { // also where v is the target, and children imply a folder
		if v.Sig.SameContent(r.OnDisk) && !withoutKeeping {
			return &v
		}
	}
	was := signature.Version{Sig: r.OnDisk, Stamp: r.OnDisk.MTime}
	switch {
	case r.Applied.Form == signature.Local, r.Applied == signature.Applied{Form: signature.Plain}:
	case anyOverriding(r.Versions), len(r.Versions) == 0 && r.Applied.Version.Case == signature.Overriding:
		was.Case = signature.Overriding // tells why it is kept
	default:
		return nil
	}
	return &was
}

// rotated tells whether the content of a file that is to be emptied stands here under a longer
// name as well, as that of a log does: then it need not be kept. While it is still to come to
// stand there, that is unknown.
func (b *batch) rotated(r signature.Record) tristate {
	c, h := b.c, r.OnDisk.Hash
	for p := range c.pending.wanted[h] {
		if longer(r.Path, p) && c.pending.retry[p].at.IsZero() && !c.pending.noLocalSource[p] {
			if up, ok := p.Parent(); !ok || b.made[p] != signature.Unknown || b.folder(up) {
				return unknown
			}
		}
	}
	there := no
	c.ix.ByHash(h, func(p signature.Path) bool {
		if longer(r.Path, p) && b.made[p] == signature.Unknown {
			q := c.get(p)
			if t, ok := c.targetOf(q); ok && q.OnDisk.SameContent(t.Sig) && q.OnDisk.SameContent(r.OnDisk) {
				there = yes
			}
		}
		return there == no
	})
	return there
}

// longer tells whether the name of q is that of p and something more.
func longer(p, q signature.Path) bool {
	name, other := p.Base(), q.Base()
	return len(other) > len(name) && strings.HasPrefix(other, name)
}

// emptied tells whether an empty file stands in place of one with content.
func emptied(was, is signature.Signature) bool {
	return was.Type == signature.File && was.Size > 0 && is.Type == signature.File && is.Size == 0
}
