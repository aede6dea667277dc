package sim

import (
	"maps"
	"math/rand/v2"
	"slices"

	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/signature"
)

// A shelf is what a disk holds durably, and which names were changed into which since.
type shelf struct {
	names  map[signature.Path]*inode
	inodes map[*inode]inode
	moved  map[signature.Path]signature.Path
}

// sync makes all durable.
func (d *fakeDisk) sync() {
	d.safe = shelf{maps.Clone(d.names), map[*inode]inode{}, map[signature.Path]signature.Path{}}
	for _, n := range d.names {
		d.safe.inodes[n] = *n
	}
}

// renamed notes that two names have changed by one step: a power cut takes back both or none.
func (d *fakeDisk) renamed(from, to signature.Path) {
	if d.safe.moved != nil {
		d.safe.moved[from] = to
	}
}

// syncInode is what fsync does for a file.
func (d *fakeDisk) syncInode(n *inode) {
	if d.lazy && n != nil {
		d.safe.inodes[n] = *n
	}
}

// syncNames is what fsync does for the names in a folder.
func (d *fakeDisk) syncNames(dir signature.Path) {
	if !d.lazy {
		return
	}
	for _, names := range []map[signature.Path]*inode{maps.Clone(d.safe.names), d.names} {
		for p := range names {
			if up, _ := p.Parent(); up == dir {
				d.syncName(p)
			}
		}
	}
}

func (d *fakeDisk) syncAllNames() {
	if d.lazy {
		d.safe.names = maps.Clone(d.names)
		clear(d.safe.moved)
	}
}

func (d *fakeDisk) syncName(p signature.Path) {
	if was := d.safe.names[p]; was != nil && was.kind == signature.Folder && was != d.names[p] {
		// What was in it went with it: a power cut brings nothing of that back into another.
		maps.DeleteFunc(d.safe.names, func(q signature.Path, n *inode) bool {
			return q.In(p) && d.names[q] != n && d.safe.moved[q] == ""
		})
	}
	if d.safe.names[p] = d.names[p]; d.names[p] == nil {
		delete(d.safe.names, p)
	}
	to, moved := d.safe.moved[p]
	delete(d.safe.moved, p)
	if moved {
		d.syncName(to)
	}
	for from, to := range maps.Clone(d.safe.moved) {
		if to == p {
			d.syncName(from)
		}
	}
}

// harden makes what inspections found durable before it is recorded, as the daemon does.
func (d *fakeDisk) harden(seen []replica.InspectResult) {
	if !d.lazy || without.harden {
		return
	}
	for _, s := range seen {
		p, was, l := s.Task.Path, s.Task.OnDisk, s.Found
		if l.Err != nil || s.Later != 0 || l.Unchanged || l.Sig == was && l.Stat.Same(s.Task.Stat) {
			continue
		}
		if l.Sig.Exists() {
			d.syncInode(d.names[p])
		}
		if l.Sig.Type == signature.Folder {
			d.syncNames(p)
		}
		if was.Type != l.Sig.Type && (was.Exists() || l.Sig.Exists()) || s.Task.Stat.Ino != l.Stat.Ino {
			up, _ := p.Parent()
			d.syncNames(up)
		}
	}
}

// hardenApplied is what an apply does before it says that it is done.
func (d *fakeDisk) hardenApplied(results []replica.ApplyResult) {
	for _, r := range results {
		if up, _ := r.Task.Path.Parent(); r.Outcome == replica.Done {
			d.syncInode(d.names[r.Task.Path])
			d.syncInode(d.names[up])
			d.syncNames(up)
		}
	}
}

// losePower takes back some of what was not durable: of every name and every inode by
// itself, as file systems may. A rename is one change, and a name needs its folder.
func (d *fakeDisk) losePower(rng *rand.Rand) {
	sh := d.safe
	changed := map[signature.Path]bool{}
	for p, n := range d.names {
		changed[p] = sh.names[p] != n
	}
	for p, n := range sh.names {
		changed[p] = d.names[p] != n
	}
	var back func(p signature.Path)
	back = func(p signature.Path) {
		if n := sh.names[p]; n != nil {
			d.names[p] = n
		} else {
			delete(d.names, p)
		}
		for _, from := range slices.Sorted(maps.Keys(sh.moved)) {
			if sh.moved[from] == p {
				delete(sh.moved, from)
				back(from)
			}
		}
	}
	for _, p := range slices.Sorted(maps.Keys(changed)) {
		if changed[p] && sh.moved[p] == "" && rng.IntN(2) == 0 {
			back(p)
		}
	}
	for again := true; again; {
		again = false
		for _, p := range d.all() {
			if d.hasParent(p) {
				continue
			}
			again = true
			if up, _ := p.Parent(); sh.names[p] != nil && sh.names[up] != nil && sh.names[up].kind == signature.Folder {
				back(up)
			} else {
				delete(d.names, p)
			}
		}
	}
	at := map[uint64]*inode{}
	for n := range sh.inodes {
		at[n.ino] = n
	}
	for _, ino := range slices.Sorted(maps.Keys(at)) {
		if rng.IntN(2) == 0 {
			*at[ino] = sh.inodes[at[ino]]
		}
	}
}

// amended reports whether a durable inode's metadata has changed since it was synced.
func (d *fakeDisk) amended(n *inode) bool {
	was, durable := d.safe.inodes[n]
	return durable && (n.mode != was.mode || n.mtime != was.mtime)
}

// losePower has the machine go down, not the daemon alone.
func (n *simNode) losePower(rng *rand.Rand) {
	d := n.disk
	before, stood := maps.Clone(d.names), map[pair]bool{}
	for p, at := range d.names {
		stood[pair{p, at.content}] = at.kind != signature.Folder
	}
	d.losePower(rng)
	n.lost = true
	if d.lazy {
		n.tear(rng)
		for _, p := range d.all() {
			at := d.names[p]
			if c := at.content; c != "" && n.s.puts[pair{p, c}] == 0 {
				n.s.put(n, p, c) // written under a name that has gone with the power
			} else if at == before[p] && !stood[pair{p, c}] && d.safe.names[p] != at {
				n.s.puts[pair{p, c}]++ // its new name has outlasted what was written to it
			}
			if at != before[p] && d.amended(at) {
				n.s.puts[pair{p, at.content}]++ // its metadata too: p is back, and that is a change of it (see confirmed)
			}
		}
		n.forgive(stood)
		d.sync()
	}
	n.back()
	n.s.say("n%d has lost power\n%s", n.id, d)
}

// tear takes bytes from new files that were not synced, and are there by name.
func (n *simNode) tear(rng *rand.Rand) {
	for _, p := range n.disk.all() {
		at := n.disk.names[p]
		if _, safe := n.disk.safe.inodes[at]; safe || at.kind != signature.File || rng.IntN(2) == 0 {
			continue
		}
		n.disk.safe.inodes[at] = *at // once, whatever names it has
		at.content = n.s.fresh()
		for _, q := range n.disk.links(at) {
			n.s.put(n, q, at.content)
		}
	}
}

// forgive lets go of what went with the power before a version was made of it: who wrote it
// has not synced it.
func (n *simNode) forgive(stood map[pair]bool) {
	for c, is := range stood {
		r, _ := n.ix.Get(c.path)
		same := func(v signature.Version) bool { return v.Sig.Hash == hashOf(c.content) || v.Sig.Target == c.content }
		at := n.disk.names[c.path]
		if is && (at == nil || at.content != c.content) && !same(r.Applied.Version) && !slices.ContainsFunc(r.Versions, same) {
			n.s.replaced[c] = true
		}
	}
}
