package sim

import (
	"maps"
	"math/rand/v2"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/signature"
)

// withRenames has users rename folders that are at rest, between the moves of a history. Other histories seldom have one.
func withRenames(h history) history {
	h.moves, h.renames = h.interspersed(renameMove, 5, 21), true
	return h
}

// renameFolder fills a folder, lets the cluster catch up, and renames the folder. It may leave a symlink.
// Mostly it goes on for a part of the rename.
func (s *sim) renameFolder(n *simNode, rng *rand.Rand) {
	d := n.disk
	for _, p := range s.names {
		if d.names[p] == nil && d.hasParent(p) && s.mayUse(n, p) && rng.IntN(3) == 0 {
			s.anything(n, p, rng)
		}
	}
	for i := rng.IntN(1500); i > 0 && s.one(rng); i-- {
	}
	folders := slices.DeleteFunc(d.all(), func(p signature.Path) bool { return !d.folder(p) || !s.mayUse(n, p) })
	free := slices.DeleteFunc(append(slices.Clone(s.names), "g"), func(p signature.Path) bool { return d.names[p] != nil || !d.hasParent(p) || !s.mayUse(n, p) })
	if len(folders) == 0 || len(free) == 0 {
		return
	}
	from, to := folders[rng.IntN(len(folders))], free[rng.IntN(len(free))]
	if s.rename(n, from, to); d.names[from] == nil && rng.IntN(3) == 0 {
		s.place(n, from, d.make(signature.Symlink, 0, s.fresh()))
	}
	if !n.down && !n.deaf && rng.IntN(2) == 0 {
		n.inbox = append(n.inbox, replica.Hinted{Paths: []signature.Path{from, to}, Deep: true})
	}
	for i := rng.IntN(40); i > 0 && s.one(rng); i-- {
	}
}

// An opening says who opened a rename, and when. After a crash its versions are written later, perhaps by another clock and
// under another key.
type opening struct {
	by *simNode
	at int64
}

func (n *simNode) noteOpened() {
	if m := n.core.OpenRename(); m != nil && n.core.RenameTask() == nil {
		for i := range 2 * m.Paths {
			n.s.opened[m.Dot(i)] = opening{n, n.time().UnixNano()}
		}
	}
}

// completeRename takes the step that must follow the opening of a rename.
func (n *simNode) completeRename(rng *rand.Rand) {
	die := func() bool {
		if n.s.has(crashes|power|unsynced) && !n.s.calm && rng.IntN(6) == 0 {
			n.crash()
		}
		return n.down
	}
	if die() {
		return
	}
	task := n.core.RenameTask()
	if task == nil {
		n.step(replica.RenameDone{}, rng)
		return
	}
	if !n.s.calm && !n.s.asTold && rng.IntN(4) == 0 {
		n.s.use(n, rng)
	}
	d, at := n.disk, n.disk.names[task.From]
	if at == nil || at.ino != task.Stat.Ino || d.names[task.To] != nil || !d.hasParent(task.To) || n.blocked[task.From] || n.blocked[task.To] ||
		slices.ContainsFunc(n.patterns, func(p signature.Path) bool { return p.In(task.From) || p.In(task.To) }) {
		n.step(replica.RenameDone{}, rng)
		return
	}
	if !d.lazy {
		d.sync()
	}
	r := &fakeRun{d: d, touched: map[signature.Path]*touchedFolder{}}
	over := n.ownCTimes.BeginRename(*task, d.ctime)
	leftOld, leftNew := r.touch(task.From), r.touch(task.To)
	n.moveUnrecorded(signature.Rename{From: task.From, To: task.To}, true)
	for _, p := range append(d.beneath(task.From), task.From) {
		d.move(p, task.To+p[len(task.From):])
	}
	d.endRename(task.From, task.To)
	leftOld()
	leftNew()
	n.s.followed++
	n.following = true
	n.s.say("n%d follows the rename of %s to %s", n.id, task.From, task.To)
	if die() {
		return
	}
	r.restoreTimes()
	over()
	for _, p := range []signature.Path{task.From, task.To} {
		up, _ := p.Parent()
		d.syncInode(d.names[up])
		n.hints = append(n.hints, p)
	}
	n.following = false
	n.step(replica.RenameDone{Renamed: true}, rng)
}

// resumeRename completes a rename that was open at the start.
func (n *simNode) resumeRename() {
	done := replica.RenameDone{Interrupted: true}
	if task := n.core.RenameTask(); task != nil {
		stat := func(p signature.Path) (s signature.Stat) {
			if n.disk.folder(p) {
				s = signature.Stat{Ino: n.disk.names[p].ino, Mode: unix.S_IFDIR}
			}
			return s
		}
		done.Renamed = task.WasDone(stat(task.From), stat(task.To))
		if done.Renamed {
			n.moveUnrecorded(signature.Rename{From: task.From, To: task.To}, false)
		} else if stat(task.From).Ino != task.Stat.Ino { // the WINDOW of WasDone: what a user removed under the new name is missed under the old
			for p, edits := range maps.Clone(n.edits) {
				if p.In(task.To) {
					n.edits[task.From+p[len(task.To):]] += max(0, edits-n.recorded[p])
				}
			}
		}
	}
	n.disk.sync()
	n.dying, n.following = false, false
	n.step(done, n.s.rng)
}

// moveUnrecorded notes that what users have done in a folder, and of which no version was made yet, counts
// as done under its new name. If the folder is still there, so do the contents that they have put in it.
func (n *simNode) moveUnrecorded(m signature.Rename, there bool) {
	for _, p := range slices.Sorted(maps.Keys(n.edits)) {
		if p != m.From && !p.In(m.From) {
			continue
		}
		to := m.NewName(p)
		n.edits[to] += n.edits[p] - n.recorded[p]
		if _, ok := n.changed[p]; ok {
			n.changed[to] = dated{max(n.changed[to].at, n.latest(p)), n.changed[to].told}
		}
		for _, c := range n.ousted[p] {
			if !n.following { // or it was noted at the rename, and the old name has had others since
				n.s.oust(n, to, c)
			}
		}
		if at := n.disk.names[p]; there && at != nil && at.kind != signature.Folder {
			if r, _ := n.ix.Get(p); r.OnDisk != n.disk.signature(at) || r.Stat.Ino != at.ino {
				n.s.replaced[pair{p, at.content}] = true
				n.s.put(n, to, at.content)
			}
		}
	}
}
