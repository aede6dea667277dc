package replica

import (
	"slices"
	"strings"

	"github.com/clsync/clsync/signature"
)

// A batch collects tasks, and tracks what the disk will have once they are done.
type batch struct {
	c         *Core
	ready     []signature.Path          // what may be applied now, sorted
	admit     func(signature.Path) bool // whether a path of the overflow or the shelf may be applied now too
	tasks     []ApplyTask
	made      map[signature.Path]signature.Type
	moved     map[signature.Path]bool // sources of FromMove
	replaced  map[signature.Path]bool // by this batch, which makes all its copies before that
	groups    map[signature.Dot]int   // the task that makes the inode of a group
	journaled map[contentKey]bool     // contents that the journal names; made on demand
	copies    []FetchItem             // to be made beside the batch
	copying   map[signature.Path]bool // paths that wait for such a copy
	leftovers []signature.Path        // all that still keeps some folders from going
	cutShort  bool                    // ready paths were left for the next batch, perhaps folders
	// With many equal files, these keep each from going through all the others.
	sources  map[signature.Hash][]signature.Path // the next paths that have a content
	handedOn map[signature.Hash]bool             // see handOn
	heirs    map[signature.Hash]heirs            // see heirsOf
}

// newBatch begins a batch that goes on from where lead, which may be empty, leaves the disk.
func newBatch(c *Core, lead []ApplyTask) *batch {
	b := &batch{c: c, made: make(map[signature.Path]signature.Type, 2*len(lead)), moved: map[signature.Path]bool{}, groups: map[signature.Dot]int{},
		replaced: map[signature.Path]bool{}, copying: map[signature.Path]bool{}, sources: map[signature.Hash][]signature.Path{}, heirs: map[signature.Hash]heirs{},
		handedOn: map[signature.Hash]bool{}}
	for i := range lead {
		b.made[lead[i].Path] = lead[i].Target.Type
		if lead[i].Source == FromMove {
			b.moved[lead[i].Name] = true
		}
	}
	return b
}

// folder reports whether p will be a folder when the batch comes to it.
func (b *batch) folder(p signature.Path) bool {
	if t, ok := b.made[p]; ok {
		return t == signature.Folder
	}
	return folderOnDisk(b.c.get(p))
}

// awaitsChildren reports whether p will still have children that the index knows. If one that is in
// the way is shelved, p is parked until a child leaves the shelf. If only leftovers are, they are noted for displace.
func (b *batch) awaitsChildren(p signature.Path) bool {
	full := false
	var leftovers []signature.Path
	b.c.ix.Children(p, func(r signature.Record) bool {
		t, made := b.made[r.Path]
		full = r.OnDisk.Exists() && !made && !b.moved[r.Path] || made && t != signature.Absent
		switch {
		case !full:
		case b.c.pending.shelf.has(r):
			b.c.pending.park(p)
		case !made && b.c.applier.isLeftover(r):
			full, leftovers = false, append(leftovers, r.Path)
		}
		return !full
	})
	if !full {
		b.leftovers = append(b.leftovers, leftovers...)
	}
	return full || len(leftovers) > 0
}

// add adds a task that creates or changes a path, unless the path must wait.
func (b *batch) add(r signature.Record, t target) {
	if d := b.c.pending.all[r.Path]; b.c.fetcher.hasInterim(r.Path, d) {
		t = target{*d.interim, signature.Plain, d.interim.Sig.Bare()}
	}
	if parent, ok := r.Path.Parent(); ok && !b.folder(parent) && !b.revive(parent) {
		b.c.pending.parkIfFolderPending(r.Path, parent)
		return
	}
	if r.OnDisk.Type == signature.Folder && t.Sig.Type != signature.Folder && b.awaitsChildren(r.Path) {
		return // its children are removed first, in an earlier batch
	}
	if b.c.pending.retry[r.Path].kind == NoExchange && r.OnDisk.Exists() && (r.OnDisk.Type == signature.Folder) != (t.Sig.Type == signature.Folder) {
		b.remove(r, vacancy) // the path stays pending, and a later batch makes it
		return
	}
	task := ApplyTask{Path: r.Path, Version: t.Version, Form: t.Form, Target: t.Sig, Expect: r.OnDisk, Stat: r.Stat}
	if t.Sig.Linkable() && !b.link(&task, r, t) && !b.content(&task, r, t) {
		return
	}
	if task.Keep = toKeep(r, t); task.Keep == nil && emptied(r.OnDisk, t.Sig) {
		switch b.rotated(r) {
		case unknown:
			return
		case no:
			task.Keep, task.KeepFor = new(r.Applied.Version), ForEmptied
		}
	}
	if isCorrupt(r, t) {
		task.KeepFor = ForOwnRot
	} else if task.Keep == nil && mayBeRot(r, t) {
		task.Keep, task.KeepFor = new(r.Applied.Version), ForPeersRot
	}
	b.tasks = append(b.tasks, task)
	b.made[r.Path] = t.Sig.Type
	if r.OnDisk.Type == signature.File {
		b.replaced[r.Path] = true
	}
	if t.Sig.Linkable() && t.Form == signature.Plain {
		b.groups[groupName(t.Version)] = len(b.tasks) - 1
	}
}

// handOn adds a path that wants the content which a task replaces. In a later batch it would have to be fetched.
func (b *batch) handOn(t ApplyTask) {
	h := t.Expect.Hash
	if t.Expect.Type != signature.File || t.Expect.Size == 0 || t.Target.Hash == h || b.c.pending.wanted[h].len() == 0 || b.handedOn[h] {
		return
	}
	b.handedOn[h] = true
	var heir signature.Path
	for p := range b.c.pending.wanted[h].all {
		if b.made[p] != signature.Unknown {
			return
		}
		if heir == "" || p < heir {
			heir = p
		}
	}
	b.addOutOfTurn(heir)
}

// addOutOfTurn adds a pending path and the folders that it needs, if they may be applied now.
func (b *batch) addOutOfTurn(p signature.Path) {
	if _, ready := slices.BinarySearch(b.ready, p); b.made[p] != signature.Unknown || !ready && !b.admit(p) {
		return
	}
	if parent, ok := p.Parent(); ok && !b.folder(parent) {
		b.addOutOfTurn(parent)
	}
	r := b.c.get(p)
	if t, ok := b.c.targetOf(r); ok && t.Sig.Exists() {
		b.add(r, t)
	}
}

// revive recreates a folder that was removed or replaced on a receive-only node, so that changes
// beneath it can be applied.
func (b *batch) revive(p signature.Path) bool {
	r := b.c.get(p)
	t, ok := b.c.targetOf(r)
	if b.c.echo.unresolved(p) || !ok || r.Applied.Form != signature.Local || t.Sig.Type != signature.Folder || b.made[p] != signature.Unknown {
		return false
	}
	b.add(r, t)
	return b.folder(p)
}

// link takes the inode from a mate that is applied, or will be by then. It returns false if there is none.
func (b *batch) link(task *ApplyTask, r signature.Record, t target) bool {
	c := b.c
	if c.links.groups[groupName(t.Version)].len() == 0 {
		return false // it has no mates
	}
	linked := false
	c.links.mates(r.Path, t, func(q signature.Record) bool {
		if c.winnerApplied(q) && b.made[q.Path] == signature.Unknown {
			linked = true
			if r.OnDisk.Linkable() && inodeOf(r.Stat) == inodeOf(q.Stat) {
				task.Source = NoContent // linked already; only metadata is set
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
		if q := b.tasks[i]; q.Source == NoContent && r.OnDisk.SameContent(t.Sig) && q.Expect == r.OnDisk && inodeOf(q.Stat) == inodeOf(r.Stat) {
			return true // same inode: the earlier task changes both names
		}
		task.Source, task.Name, task.FromSig = FromLink, b.tasks[i].Path, t.Sig
		return true
	}
	return false
}

// content finds the source of a content. It returns false if the content must still be fetched.
// Empty files and other types need no source.
func (b *batch) content(task *ApplyTask, r signature.Record, t target) bool {
	c := b.c
	if c.pending.hasOwnContent(r, t) {
		if c.links.strangers(r, t) || b.maybeLinked(r) || c.links.reachesOutside(r, t) {
			task.Source, task.Name, task.From, task.FromSig = FromCopy, r.Path, r.Stat, r.OnDisk
		}
		return true
	}
	if t.Sig.Type != signature.File || t.Sig.Size == 0 {
		return true
	}
	if s, ok := c.fetcher.staged[r.Path]; ok && s.hash == t.Sig.Hash {
		task.Source, task.Staged, task.From = FromStaging, s.Staged, s.stat
		return true
	}
	if c.pending.noLocalSource[r.Path] {
		return false
	}
	q, ok := b.source(t.Sig.Hash)
	if !ok {
		return false
	}
	qr := c.get(q)
	task.Source, task.Name, task.From, task.FromSig = FromCopy, q, qr.Stat, qr.OnDisk
	if qt, ok := c.targetOf(qr); ok && qt.Sig.Type == signature.Absent && qr.Stat.Links <= 1 && c.pending.retry[q].at.IsZero() && toKeep(qr, qt) == nil {
		// Unless its deletion is in the batch, an inspection would take our move for a user's.
		if _, goes := slices.BinarySearch(b.ready, q); goes || b.admit(q) {
			task.Source = FromMove
			b.moved[q] = true
			return true
		}
	}
	return !b.awaitsCopy(task)
}

// source returns a path that will still have a content when the batch needs it. One that the batch
// replaces counts too: rotated logs each take the content of the one before. One that is deleted comes first, since it can be moved.
func (b *batch) source(h signature.Hash) (signature.Path, bool) {
	usable := func(q signature.Path) bool { return (b.made[q] == signature.Unknown || b.replaced[q]) && !b.moved[q] }
	next := b.sources[h]
	for len(next) > 0 && !usable(next[0]) {
		next = next[1:]
	}
	if len(next) == 0 {
		var stay []signature.Path
		enough := max(1, b.c.pending.wanted[h].len())
		b.c.ix.ByHash(h, func(q signature.Path) bool {
			switch {
			case !usable(q):
			case isLive(b.c.get(q)):
				stay = append(stay, q)
			default:
				next = append(next, q)
			}
			return len(next) < enough && len(stay) <= enough
		})
		next = append(next, stay...)
	}
	if b.sources[h] = next; len(next) == 0 {
		return "", false
	}
	return next[0], true
}

// maybeLinked reports whether an unresolved apply may have given the inode of r another name, or taken one.
// A change in place would then replace the journal entry of that name.
func (b *batch) maybeLinked(r signature.Record) bool {
	if b.journaled == nil {
		b.journaled = make(map[contentKey]bool, len(b.c.echo.journal))
		for _, e := range b.c.echo.journal {
			b.journaled[contentOf(e.Target)] = true
			b.journaled[contentOf(b.c.get(e.Path).OnDisk)] = true
		}
	}
	return b.journaled[contentOf(r.OnDisk)]
}

// remove adds a task that removes a path, unless the path must wait.
func (b *batch) remove(r signature.Record, t target) {
	c := b.c
	if b.awaitsChildren(r.Path) {
		return
	}
	// If another name wants the content, that name goes first, or the content would have to be fetched.
	if h := r.OnDisk.Hash; r.OnDisk.Type == signature.File && !b.moved[r.Path] &&
		(c.pending.wantedOnShelf(r.OnDisk) || c.pending.wanted[h].len() > 0 && b.neededAsSource(h, r.Path)) {
		return
	}
	b.tasks = append(b.tasks, ApplyTask{Path: r.Path, Version: t.Version, Form: t.Form, Target: t.Sig,
		Expect: r.OnDisk, Stat: r.Stat, Keep: toKeep(r, t)})
	b.made[r.Path] = signature.Absent
}

// heirs says which paths without a task could take a content from this disk in a later batch.
type heirs uint8

const (
	noHeir      heirs = iota
	onlyFolders       // all are still folders, which are to become files
	readyHeir
)

// neededAsSource reports whether the removal of from must wait, since a later batch can use its content for another path.
// A path that is still a folder takes a content only after its children are removed. So such a child waits for none of
// those paths: it might wait for its own folder, or two folders for each other, for ever.
func (b *batch) neededAsSource(h signature.Hash, from signature.Path) bool {
	who, ok := b.heirs[h]
	if !ok {
		who = b.heirsOf(h)
		b.heirs[h] = who
	}
	return who == readyHeir || who == onlyFolders && !b.isInTheWay(from)
}

// mayInherit reports whether a pending path may soon take its content from this disk. Only then do others wait for it.
// A blocked unit can stay so for long, and units often have equal files.
func (b *batch) mayInherit(p signature.Path) bool {
	_, blocked := b.c.units.blocked(p)
	return !blocked && b.c.pending.retry[p].at.IsZero() && !b.c.pending.noLocalSource[p]
}

func (b *batch) heirsOf(h signature.Hash) heirs {
	who := noHeir
	for p := range b.c.pending.wanted[h].all {
		if b.made[p] != signature.Unknown || !b.mayInherit(p) {
			continue
		}
		if parent, ok := p.Parent(); ok && !b.cutShort && !b.folder(parent) {
			continue
		}
		if !b.folder(p) {
			return readyHeir
		}
		who = onlyFolders
	}
	return who
}

// isInTheWay reports whether a folder above p is to be replaced by a file of any type.
func (b *batch) isInTheWay(p signature.Path) bool {
	for p, ok := p.Parent(); ok; p, ok = p.Parent() {
		if t, _ := b.c.targetOf(b.c.get(p)); t.Sig.Linkable() {
			return true
		}
	}
	return false
}

// toKeep returns the version under which the content on the disk goes into the conflict store when
// the target replaces it, or nil. A content is kept if a sibling has it, under whatever dot it was
// applied; if it is a local change without a version; or if it is overridden.
func toKeep(r signature.Record, t target) *signature.Version {
	switch r.OnDisk.Type {
	case signature.Absent, signature.Unknown, signature.Folder:
		return nil
	}
	if r.OnDisk.SameContent(t.Sig) {
		return nil
	}
	for _, v := range r.Versions { // also where v is the target, and children imply a folder
		if v.Sig.SameContent(r.OnDisk) {
			return new(v) // &v would put every version on the heap
		}
	}
	was := signature.Version{Sig: r.OnDisk, Stamp: r.OnDisk.MTime}
	switch {
	case r.Applied.Form == signature.Local, r.Applied.Form == signature.Nothing, r.Applied == unversioned:
	case anyOverriding(r.Versions), len(r.Versions) == 0 && r.Applied.Version.Case == signature.Overriding:
		was.Case = signature.Overriding // tells why it is kept
	default:
		return nil
	}
	return new(was)
}

// rotated reports whether the content of a file that is to be emptied also exists under a longer name, like a
// rotated log. Then it need not be kept. While that name is pending, the answer is unknown.
// Among more than maxEqual equal files the answer may be a wrong no, which only keeps one content too many.
// Otherwise each of them would go through all the others.
func (b *batch) rotated(r signature.Record) tristate {
	const maxEqual = 64
	c, h := b.c, r.OnDisk.Hash
	if c.pending.wanted[h].len() > maxEqual {
		return no
	}
	if c.pending.wantedOnShelf(r.OnDisk) {
		return unknown
	}
	for p := range c.pending.wanted[h].all {
		if longer(r.Path, p) && b.mayInherit(p) {
			if up, ok := p.Parent(); !ok || b.made[p] != signature.Unknown || b.folder(up) {
				return unknown
			}
		}
	}
	there, left := no, maxEqual
	c.ix.ByHash(h, func(p signature.Path) bool {
		if longer(r.Path, p) && b.made[p] == signature.Unknown {
			q := c.get(p)
			if t, ok := c.targetOf(q); ok && q.OnDisk.SameContent(t.Sig) && q.OnDisk.SameContent(r.OnDisk) {
				there = yes
			}
		}
		left--
		return there == no && left > 0
	})
	return there
}

// longer reports whether the name of q is the name of p with a suffix.
func longer(p, q signature.Path) bool {
	name, other := p.Base(), q.Base()
	return len(other) > len(name) && strings.HasPrefix(other, name)
}

// emptied reports whether an empty file replaces one with content.
func emptied(was, is signature.Signature) bool {
	return was.Type == signature.File && was.Size > 0 && is.Type == signature.File && is.Size == 0
}
