package sim

import (
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"

	"github.com/clsync/clsync/signature"
)

// A fakeDisk is a node's tree: names of inodes, with the few properties of a file
// system that the rules lean on. ctime has a grain, a write moves mtime, a change
// of a folder's names moves the folder's.
type fakeDisk struct {
	names  map[signature.Path]*inode
	last   uint64
	top    int64 // ctime of the root
	now    func() int64
	clock  *clock
	coarse int64 // it keeps times in multiples of so many nanoseconds
	told   int64 // when its watermark was written
	safe   shelf // what a power cut leaves
	lazy   bool  // what users do is safe once it is synced, not at once
}

type inode struct {
	ino          uint64
	kind         signature.Type
	mode         uint32
	mtime, ctime int64
	content      string // a link's target, too
	rotten       bool   // see rot.go
}

func newDisk(n *simNode) *fakeDisk {
	return &fakeDisk{names: map[signature.Path]*inode{}, now: func() int64 { return n.time().UnixNano() }, clock: &n.clock, coarse: 1}
}

func hashOf(content string) signature.Hash {
	return signature.Hash{Algorithm: signature.SHA256, Sum: sha256.Sum256([]byte(content))}
}

// grain is how coarse the kernel's clock is. It stands on no whole microsecond, as
// the times of a disk do that keeps no nanoseconds. Setting the clock shifts its ticks, so a clock
// that passes a moment again gives another ctime.
const grain = 4e6

func (d *fakeDisk) stamp() int64 {
	return d.keeps(d.now()/grain*grain - 1_234_567 - d.clock.steps*1001)
}

// keeps is what the disk makes of a time.
func (d *fakeDisk) keeps(t int64) int64 { return t - (t%d.coarse+d.coarse)%d.coarse }

func (d *fakeDisk) make(kind signature.Type, mode uint32, content string) *inode {
	d.last++
	t := d.stamp()
	return &inode{ino: d.last, kind: kind, mode: mode, mtime: t, ctime: t, content: content}
}

func (d *fakeDisk) links(n *inode) (ps []signature.Path) {
	for p, m := range d.names {
		if m == n {
			ps = append(ps, p)
		}
	}
	slices.Sort(ps)
	return ps
}

// linkedIn tells whether anything at or beneath p has another name.
func (d *fakeDisk) linkedIn(p signature.Path) bool {
	for q, at := range d.names {
		if (q == p || q.In(p)) && len(d.links(at)) > 1 {
			return true
		}
	}
	return false
}

func (d *fakeDisk) all() []signature.Path { return slices.Sorted(maps.Keys(d.names)) }

func (d *fakeDisk) children(dir signature.Path) (ps []signature.Path) {
	for _, p := range d.all() {
		if up, _ := p.Parent(); up == dir {
			ps = append(ps, p)
		}
	}
	return ps
}

func (d *fakeDisk) beneath(dir signature.Path) (ps []signature.Path) {
	for _, p := range d.all() {
		if p.In(dir) {
			ps = append(ps, p)
		}
	}
	return ps
}

// folder tells whether a name can be made in dir.
func (d *fakeDisk) folder(dir signature.Path) bool {
	return dir == "" || d.names[dir] != nil && d.names[dir].kind == signature.Folder
}

func (d *fakeDisk) hasParent(p signature.Path) bool {
	up, _ := p.Parent()
	return d.folder(up)
}

// touchFolder is what the kernel does to a folder whose names change.
func (d *fakeDisk) touchFolder(p signature.Path) {
	if up, ok := p.Parent(); !ok {
		d.top = d.stamp()
	} else if d.names[up] != nil {
		d.names[up].mtime, d.names[up].ctime = d.stamp(), d.stamp()
	}
}

// ctime returns that of a folder, or 0 if there is none.
func (d *fakeDisk) ctime(p signature.Path) int64 {
	switch n := d.names[p]; {
	case p == "":
		return d.top
	case n == nil || n.kind != signature.Folder:
		return 0
	default:
		return n.ctime
	}
}

func (d *fakeDisk) put(p signature.Path, n *inode) {
	d.names[p] = n
	n.ctime = d.stamp()
	d.touchFolder(p)
}

func (d *fakeDisk) remove(p signature.Path) {
	n := d.names[p]
	delete(d.names, p)
	n.ctime = d.stamp()
	d.touchFolder(p)
}

// move gives one inode another name; endRename follows when all beneath it has moved too.
func (d *fakeDisk) move(from, to signature.Path) {
	d.names[to] = d.names[from]
	delete(d.names, from)
}

func (d *fakeDisk) endRename(from, to signature.Path) {
	d.names[to].ctime = d.stamp()
	d.renamed(from, to)
	if d.folder(to) {
		d.syncAllNames() // as file systems do with folders
	}
	d.touchFolder(from)
	d.touchFolder(to)
}

func (d *fakeDisk) signature(n *inode) signature.Signature {
	s := signature.Signature{Type: n.kind, Mode: n.mode, MTime: n.mtime}
	switch n.kind {
	case signature.File:
		s.Size, s.Hash = int64(len(n.content)), hashOf(n.content)
	case signature.Symlink:
		s.Mode, s.Target = 0, n.content
	}
	return s
}

func (d *fakeDisk) stat(n *inode) signature.Stat {
	m := signature.Stat{CTime: n.ctime, MTime: n.mtime, Ino: n.ino, Dev: 1, Mode: uint32(n.kind)<<12 | n.mode, Links: 1, Inspected: d.now()}
	if n.kind != signature.Folder {
		m.Links = uint32(len(d.links(n)))
	}
	if n.kind == signature.File {
		m.Size = int64(len(n.content))
	}
	return m
}

// inspect is what inspect.Root.Inspect does.
func (d *fakeDisk) inspect(p signature.Path, onDisk signature.Signature, stat signature.Stat) signature.Inspection {
	n := d.names[p]
	if n == nil {
		return signature.Inspection{Path: p, Sig: signature.Signature{Type: signature.Absent}}
	}
	fresh := d.stat(n)
	if onDisk.Exists() && stat.Settled() && fresh.Same(stat) {
		return signature.Inspection{Path: p, Stat: fresh, Unchanged: true}
	}
	return signature.Inspection{Path: p, Sig: d.read(n), Stat: fresh}
}

func (d *fakeDisk) String() string {
	s := ""
	for _, p := range d.all() {
		n := d.names[p]
		s += fmt.Sprintf("%s %s mode=%o mtime=%d %q links=%v\n", p, n.kind, n.mode, n.mtime, n.content, d.links(n))
	}
	return s
}

// lacksExchange reports whether the disk is like much of FUSE, which has microseconds and cannot exchange a folder.
func (d *fakeDisk) lacksExchange() bool { return d.coarse == 1e3 }
