package sim

import (
	"maps"
	"math/rand/v2"
	"slices"

	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/index"
)

// An image is what a backup of a node holds: its disk, its index, or both.
type image struct {
	disk       *fakeDisk
	ix         *index.Memory
	unrecorded map[signature.Path]int      // edits of which no version was made
	ousted     map[signature.Path][]string // and what they have replaced
}

// imageOf copies a node's disk and what is durable of its index.
func imageOf(n *simNode) image {
	disk := newDisk(n)
	disk.last, disk.coarse, disk.told, disk.top = n.disk.last, n.disk.coarse, n.disk.told, n.disk.top
	copied := map[*inode]*inode{}
	for p, at := range n.disk.names {
		if copied[at] == nil {
			was := *at
			copied[at] = &was
		}
		disk.names[p] = copied[at]
	}
	unrecorded := map[signature.Path]int{}
	for p, edits := range n.edits {
		unrecorded[p] = edits - n.recorded[p]
	}
	return image{disk, copyOf(n.ix.Memory), unrecorded, maps.Clone(n.ousted)}
}

func copyOf(ix *index.Memory) *index.Memory {
	m := index.NewMemory()
	ix.Ascend("", func(r signature.Record) bool { m.Put(r); return true })
	ix.Journal(func(e signature.JournalEntry) bool { m.PutJournal([]signature.JournalEntry{e}); return true })
	meta := ix.Meta()
	meta.Known = meta.Known.Clone()
	if err := m.Commit(meta); err != nil {
		panic(err)
	}
	return m
}

// restoreImage gives a node that is down what an image holds; what it leaves out stays.
// The conflict store stays in any case: what was kept counts as kept.
func (n *simNode) restoreImage(im image) {
	if im.disk != nil {
		n.disk.names, n.disk.last = maps.Clone(im.disk.names), im.disk.last
	}
	if im.ix != nil {
		n.ix.Memory = im.ix
	}
}

// forget replaces a node's index by an earlier one, or none. The node restarts as another
// incarnation, and must learn from all others first.
func (n *simNode) forget(ix *index.Memory) {
	n.s.say("n%d has lost its index, has an earlier one: %v", n.id, ix != nil)
	meta := index.Meta{}
	if ix == nil {
		ix = index.NewMemory()
	} else {
		ix = copyOf(ix)
		meta = ix.Meta()
		meta.Mismatch.Is = true
	}
	meta.Join = slices.DeleteFunc(n.others(), func(id signature.NodeID) bool { return slices.Contains(n.out(), id) })
	n.ix.Memory = ix
	n.mismatch(meta)
	if !without.incarnation {
		n.actor.Incarnation++
	}
	n.s.forgotten()
	clear(n.ousted)
}

// raise has the tree told how far its index has got: when that was does not go back with the
// clock, or what was changed before would seem newer.
func (n *simNode) raise() {
	n.told, n.disk.told = max(n.told, n.time().UnixNano()), n.disk.stamp()
}

// rollBack rolls a node's disk back and leaves its index. Contents that only this disk had are
// lost, through no fault of the protocol.
func (n *simNode) rollBack(old *fakeDisk, rng *rand.Rand) {
	n.s.say("n%d has an earlier disk", n.id)
	was := n.disk.names
	n.disk.names, n.disk.told = imageOf(&simNode{disk: old, ix: n.ix}).disk.names, old.told
	if rng.IntN(2) == 0 { // copied back, and not as a whole
		for _, p := range n.disk.all() {
			n.disk.last++
			n.disk.names[p].ino, n.disk.names[p].ctime = n.disk.last, n.disk.stamp()
		}
	}
	n.goneWith(was)
	clear(n.ousted)
	meta := n.ix.Meta()
	meta.Mismatch = signature.Mismatch(replica.RolledBack(n.ix, old.told, n.told, n.time().UnixNano()))
	n.mismatch(meta)
}

// goneWith stops expecting the contents that only a rolled-back disk had.
func (n *simNode) goneWith(was map[signature.Path]*inode) {
	for p, at := range was {
		there := slices.ContainsFunc(n.s.nodes, func(o *simNode) bool {
			return o.disk.names[p] != nil && o.disk.names[p].content == at.content || o.store[at.content]
		})
		if !there {
			n.s.replaced[pair{p, at.content}] = true
		}
	}
	n.open, n.saving = nil, nil
	if n.disk.lazy {
		n.disk.sync()
	}
}

// restore puts a whole machine back to an earlier state. Nothing there tells of that but
// that it was started anew. What users had changed by then, and no version was made of, may
// be found again.
func (n *simNode) restore(im image) {
	n.s.say("n%d is as it was earlier", n.id)
	n.s.restored[n.actor.Node] = true
	was := n.disk.names
	n.disk.names, n.ix.Memory = imageOf(&simNode{disk: im.disk, ix: n.ix}).disk.names, copyOf(im.ix)
	n.disk.last, n.disk.told = im.disk.last, im.disk.told
	if !without.incarnation {
		n.actor.Incarnation++
	}
	for p := range n.edits {
		n.edits[p] = n.recorded[p] + im.unrecorded[p]
	}
	n.ousted = maps.Clone(im.ousted)
	n.goneWith(was)
	n.findsAnew()
	n.s.forgotten()
}

// findsAnew notes of what a copy of a machine will make versions: its index tells of none,
// nor that one was made since, and has been replaced. It is as if users had put it there again.
func (n *simNode) findsAnew() {
	for p, at := range n.disk.names {
		if r, _ := n.ix.Get(p); r.OnDisk != n.disk.signature(at) {
			n.s.puts[pair{p, at.content}]++
		}
	}
}

// mismatch lets a node go on with an index and a disk of different times. Each path may be recorded
// again.
func (n *simNode) mismatch(meta index.Meta) {
	n.vague = true
	var begun []signature.Path
	n.ix.Journal(func(e signature.JournalEntry) bool { begun = append(begun, e.Path); return true })
	n.ix.ClearJournal(begun)
	if err := n.ix.Commit(meta); err != nil {
		panic(err)
	}
	for _, p := range n.disk.all() {
		n.edits[p]++
	}
	n.ix.Ascend("", func(r signature.Record) bool { n.edits[r.Path]++; return true })
}
