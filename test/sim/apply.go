package sim

import (
	"maps"
	"slices"

	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/signature"
)

// A fakeRun carries out one batch on a fakeDisk by the rules of transfer/disk: compare and swap per
// path, the times of folders last, then the inspections.
type fakeRun struct {
	d       *fakeDisk
	staged  func(replica.Staged) (content string, ok bool)
	used    func(replica.Staged)
	spent   map[replica.Staged]bool                                    // all that was used
	written func(p signature.Path, was signature.Hash, content string) // by a user
	keep    func(p signature.Path, content string)
	rests   func(signature.Path, *inode) bool              // somebody has what is displaced open
	refuse  func(p signature.Path) (replica.Outcome, bool) // a path that cannot be applied now
	between func()                                         // what users do meanwhile
	stop    int                                            // the power goes after so many tasks; less than 0: never
	half    bool                                           // and the last one is half done
	ignores func(signature.Path) bool
	full    bool                      // nothing new can be made
	inodes  map[signature.Path]uint64 // takes what is put or amended at each path

	touched map[signature.Path]*touchedFolder
	folders map[signature.Path]int64
	took    map[signature.Path]bool
	copies  map[int]string
	left    map[signature.Path]*inode // replaced files that nobody needs; see handOn in transfer/disk
	known   map[uint64]knownInode
}

type touchedFolder struct {
	n            *inode
	before, last int64
	foreign      bool
}

type knownInode struct {
	stat signature.Stat
	sig  signature.Signature
}

func (r *fakeRun) run(tasks []replica.ApplyTask) ([]replica.ApplyResult, bool) {
	r.touched, r.folders = map[signature.Path]*touchedFolder{}, map[signature.Path]int64{}
	r.took, r.copies, r.known = map[signature.Path]bool{}, map[int]string{}, map[uint64]knownInode{}
	r.left = map[signature.Path]*inode{}
	results := make([]replica.ApplyResult, len(tasks))
	for i, t := range tasks {
		results[i] = replica.ApplyResult{Task: t}
		results[i].Outcome = r.prepare(i, t)
	}
	for i, t := range tasks {
		if i == r.stop {
			return nil, false
		}
		if results[i].Outcome == replica.Done {
			r.half = r.half && i+1 == r.stop
			results[i].Outcome, results[i].Kept = r.apply(i, t)
		}
		r.between()
	}
	if r.stop >= 0 {
		return nil, false
	}
	for i, t := range tasks {
		if results[i].Outcome != replica.Done {
			delete(r.folders, t.Path)
		}
	}
	for _, p := range slices.Sorted(maps.Keys(r.folders)) {
		if n := r.d.names[p]; n != nil && n.kind == signature.Folder && n.mtime != r.folders[p] {
			n.mtime, n.ctime = r.d.keeps(r.folders[p]), r.d.stamp()
		}
	}
	r.restoreTimes()
	r.between()
	for i, t := range tasks {
		found := r.d.inspect(t.Path, signature.Signature{}, signature.Stat{})
		if k, ok := r.known[found.Stat.Ino]; ok && k.stat.Same(found.Stat) && r.d.names[t.Path].rotten {
			found.Sig.Hash = k.sig.Hash // it is not read
		}
		results[i].Found = found
	}
	return results, true
}

// restoreTimes gives the touched folders that are no targets the times that they had.
func (r *fakeRun) restoreTimes() {
	for _, p := range slices.Sorted(maps.Keys(r.touched)) {
		t := r.touched[p]
		if _, target := r.folders[p]; target || t.n == nil || r.d.names[p] != t.n || t.foreign || t.n.mtime != t.last {
			continue
		}
		if t.n.mtime != t.before && !without.folderTimes {
			t.n.mtime, t.n.ctime = t.before, r.d.stamp()
		}
	}
}

// prepare makes ready what does not depend on the order.
func (r *fakeRun) prepare(i int, t replica.ApplyTask) replica.Outcome {
	switch t.Source {
	case replica.FromStaging:
		c, ok := r.staged(t.Staged)
		if !ok && r.spent[t.Staged] {
			return replica.NoSource // an apply has used it and failed afterwards
		}
		if !ok {
			return replica.Blocked // stricter than a real disk, so that a content that is released too early shows
		}
		r.copies[i] = c
	case replica.FromCopy:
		n := r.d.names[t.Name]
		if !without.sources && t.Target.Type == signature.File && (n == nil || n.kind != signature.File || r.d.read(n).Hash != t.Target.Hash) {
			return replica.NoSource
		}
		if n == nil {
			return replica.Done
		}
		r.copies[i] = n.content
	}
	return replica.Done
}

// touch notes that our apply will change a folder's time. Call the result once it has.
func (r *fakeRun) touch(p signature.Path) func() {
	up, ok := p.Parent()
	if !ok {
		return func() {}
	}
	n := r.d.names[up]
	t := r.touched[up]
	switch {
	case t == nil || t.n != n:
		t = &touchedFolder{n: n, before: n.mtime, last: n.mtime}
		r.touched[up] = t
	case t.last != n.mtime:
		t.foreign = true
	}
	return func() { t.last = n.mtime }
}

// verify tells whether the inode is what was expected.
func (r *fakeRun) verify(n *inode, expect signature.Signature, stat signature.Stat) bool {
	if without.compare {
		return true
	}
	now := r.d.stat(n)
	if n.kind != expect.Type {
		return false
	}
	if now.Same(stat) && stat.Settled() {
		return true
	}
	if k, ok := r.known[n.ino]; ok && k.stat.Same(now) && k.sig == expect.Bare() {
		return true
	}
	s := r.d.read(n)
	if s.Type == signature.Folder {
		s.MTime = expect.MTime
	}
	return s == expect.Bare()
}

func (r *fakeRun) apply(i int, t replica.ApplyTask) (replica.Outcome, bool) {
	if o, no := r.refuse(t.Path); no && !r.took[t.Path] {
		return o, false
	}
	d, n := r.d, r.d.names[t.Path]
	switch {
	case t.Target.Type == signature.Absent && !t.Expect.Exists():
		if n != nil {
			return replica.Changed, false
		}
		return replica.Done, false
	case t.Target.Type == signature.Absent && n == nil:
		return replica.Done, false
	case t.Target.Type == signature.Absent && t.Expect.Type == signature.Folder:
		switch {
		case n.kind != signature.Folder:
			return replica.Changed, false
		case r.occupied(t.Path):
			return replica.NotEmpty, false
		}
		over := r.touch(t.Path)
		r.takeIgnored(t.Path)
		d.remove(t.Path)
		over()
		return replica.Done, false
	case t.Target.Type == signature.Absent:
		if r.took[t.Path] {
			return replica.Changed, false
		}
		if !r.verify(n, t.Expect, t.Stat) {
			return replica.Changed, false
		}
		over := r.touch(t.Path)
		kept := r.displace(t, n)
		d.remove(t.Path)
		over()
		return replica.Done, kept
	case !t.Expect.Exists():
		if !d.hasParent(t.Path) {
			return replica.NoParent, false
		}
		if n != nil && !without.noReplace {
			return replica.Changed, false
		}
		fresh, o := r.build(i, t)
		if o != replica.Done {
			return o, false
		}
		over := r.touch(t.Path)
		d.put(t.Path, fresh)
		over()
		r.applied(t, fresh)
		return replica.Done, false
	case t.Source == replica.NoContent && t.Target.SameContent(t.Expect):
		return r.amend(t, n), false
	}
	if !d.hasParent(t.Path) {
		return replica.NoParent, false
	}
	if n == nil || !r.verify(n, t.Expect, t.Stat) {
		return replica.Changed, false
	}
	if n.kind == signature.Folder && r.occupied(t.Path) {
		return replica.NotEmpty, false
	}
	if d.lacksExchange() && (n.kind == signature.Folder) != (t.Target.Type == signature.Folder) {
		return replica.NoExchange, false
	}
	fresh, o := r.build(i, t)
	if o != replica.Done {
		return o, false
	}
	if fresh == n {
		return replica.Done, false
	}
	over := r.touch(t.Path)
	kept := r.displace(t, n)
	r.takeIgnored(t.Path)
	n.ctime = d.stamp()
	d.put(t.Path, fresh)
	over()
	r.applied(t, fresh)
	return replica.Done, kept
}

// occupied reports whether a folder has children that are not ignored.
func (r *fakeRun) occupied(folder signature.Path) bool {
	return slices.ContainsFunc(r.d.children(folder), func(p signature.Path) bool { return r.ignores == nil || !r.ignores(p) })
}

// takeIgnored moves what is left in a folder that goes into the conflict store.
func (r *fakeRun) takeIgnored(folder signature.Path) {
	for _, p := range r.d.beneath(folder) {
		r.keep(p, r.d.names[p].content)
		delete(r.d.names, p)
	}
}

func (r *fakeRun) applied(t replica.ApplyTask, n *inode) {
	if n.kind == signature.Folder {
		r.folders[t.Path] = t.Target.MTime
	}
	r.known[n.ino], r.inodes[t.Path] = knownInode{r.d.stat(n), t.Target.Bare()}, n.ino
	r.d.syncInode(n) // before it had its name
}

func (r *fakeRun) displace(t replica.ApplyTask, n *inode) bool {
	rests := r.rests(t.Path, n)
	if rests && without.copies {
		return t.Keep != nil
	}
	if t.Keep == nil {
		if !rests && n.kind == signature.File && n.ino%2 == 0 { // every second one counts as large
			r.left[t.Path] = n
		}
		return false
	}
	if !without.displaced {
		r.keep(t.Path, n.content)
	}
	return true
}

func (r *fakeRun) amend(t replica.ApplyTask, n *inode) replica.Outcome {
	if n == nil {
		return replica.Changed
	}
	now := r.d.stat(n)
	if k, ok := r.known[n.ino]; ok && k.stat.Same(now) && k.sig == t.Target.Bare() {
		return replica.Done
	}
	if !r.verify(n, t.Expect, t.Stat) {
		return replica.Changed
	}
	if !without.others && now.Links > 1 && n.kind != signature.Folder && (now.Ino != t.Stat.Ino || now.Dev != t.Stat.Dev) {
		return replica.Changed
	}
	if n.kind != signature.Symlink {
		n.mode = t.Target.Mode
	}
	n.ctime, r.inodes[t.Path] = r.d.stamp(), n.ino
	if r.half {
		return replica.Done
	}
	n.mtime = r.d.keeps(t.Target.MTime)
	switch n.kind {
	case signature.Folder:
		r.folders[t.Path] = t.Target.MTime
	case signature.File:
		r.known[n.ino] = knownInode{r.d.stat(n), t.Target.Bare()}
	}
	return replica.Done
}

// build makes what the target says, or finds it.
func (r *fakeRun) build(i int, t replica.ApplyTask) (*inode, replica.Outcome) {
	d := r.d
	switch t.Source {
	case replica.FromLink:
		n := d.names[t.Name]
		if n == nil || n.kind == signature.Folder || !without.sources && !r.verify(n, t.FromSig, t.From) {
			return nil, replica.NoSource
		}
		if n.content != t.Target.Target && hashOf(n.content) != t.Target.Hash {
			r.written(t.Path, t.Target.Hash, n.content) // within a tick, under its other name
		}
		return n, replica.Done
	case replica.FromMove:
		n := d.names[t.Name]
		if n == nil || !without.sources && (t.FromSig.Hash != t.Target.Hash || !r.verify(n, t.FromSig, t.From)) {
			return nil, replica.NoSource
		}
		if len(d.links(n)) > 1 {
			r.copies[i] = n.content
			break
		}
		over := r.touch(t.Name)
		d.remove(t.Name)
		over()
		r.took[t.Name] = true
		d.renamed(t.Name, t.Path)
		n.mode, n.mtime = t.Target.Mode, d.keeps(t.Target.MTime)
		return n, replica.Done
	case replica.FromCopy:
		if n := r.left[t.Name]; n != nil && len(d.links(n)) == 0 && d.read(n).Hash == t.Target.Hash {
			delete(r.left, t.Name)
			n.mode, n.mtime, n.ctime = t.Target.Mode, d.keeps(t.Target.MTime), d.stamp()
			return n, replica.Done
		}
	case replica.FromStaging:
		if !r.full {
			r.used(t.Staged)
		}
	}
	if r.full {
		return nil, replica.Blocked
	}
	c := t.Target.Target
	if t.Target.Type == signature.File && t.Target.Size > 0 {
		var ok bool
		if c, ok = r.copies[i]; !ok {
			return nil, replica.NoSource
		}
	}
	n := d.make(t.Target.Type, t.Target.Mode, c)
	n.mtime = d.keeps(t.Target.MTime)
	return n, replica.Done
}
