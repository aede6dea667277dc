package replica

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/index"
)

// A world is a set of changes of one path that a cluster could have made: each replaces some of the
// versions that its author had.
type world struct {
	rng   *rand.Rand
	nodes []*mergeNode
}

type mergeNode struct {
	actor     signature.Actor
	listed    []signature.Version
	knowledge signature.VersionVector
	seq       uint64
}

const testPath = signature.Path("p")

func newWorld(seed uint64) *world {
	w := &world{rng: rand.New(rand.NewPCG(seed, 5))}
	for i := range 3 {
		w.nodes = append(w.nodes, &mergeNode{actor: signature.Actor{Node: signature.NodeID{byte(i + 1)}, Incarnation: 1}, knowledge: signature.VersionVector{}})
	}
	for range 4 + w.rng.IntN(10) {
		n := w.nodes[w.rng.IntN(3)]
		if w.rng.IntN(2) == 0 {
			o := w.nodes[w.rng.IntN(3)]
			n.listed, n.knowledge = merged(n, o)
			continue
		}
		n.seq++
		v := signature.Version{Dot: signature.Dot{Actor: n.actor, Seq: n.seq}, Stamp: int64(w.rng.IntN(4)), Sig: w.signature()}
		if len(n.listed) > 0 {
			at := w.rng.IntN(len(n.listed))
			n.listed = slices.Delete(slices.Clone(n.listed), at, at+1)
		}
		n.listed = append(n.listed, v)
		signature.SortVersions(n.listed)
		n.knowledge[n.actor] = n.seq
	}
	return w
}

func (w *world) signature() signature.Signature {
	s := signature.Signature{Type: []signature.Type{signature.Absent, signature.File, signature.Folder, signature.Symlink}[w.rng.IntN(4)]}
	switch s.Type {
	case signature.File:
		s.Size, s.Hash = 1, hashOf(fmt.Sprint(w.rng.IntN(3)))
	case signature.Symlink:
		s.Target = fmt.Sprint(w.rng.IntN(2))
	}
	if s.Type != signature.Folder && w.rng.IntN(3) == 0 {
		s.FormerFolder = signature.FormerFolder{Set: true, Mode: uint32(w.rng.IntN(2))}
	}
	return s
}

// merged lets a core like n merge a whole changeset of o.
func merged(n, o *mergeNode) ([]signature.Version, signature.VersionVector) {
	ix := index.NewMemory()
	if len(n.listed) > 0 {
		ix.Put(signature.Record{Path: testPath, Versions: n.listed})
	}
	c := New(Config{Self: n.actor}, ix, Start{Seq: n.seq, Known: n.knowledge})
	c.Step(epoch, ChangesetIn{From: o.actor.Node, Changeset: signature.Changeset{Known: o.knowledge.Clone(), Paths: []signature.PathVersions{{Path: testPath, Versions: o.listed}}}})
	r, _ := ix.Get(testPath)
	return r.Versions, c.Known().Clone()
}

func with(n *mergeNode, versions []signature.Version, k signature.VersionVector) *mergeNode {
	return &mergeNode{actor: n.actor, seq: n.seq, listed: versions, knowledge: k}
}

// Changesets may come in any order and more than once.
func TestMergeLaws(t *testing.T) {
	for seed := range uint64(2000) {
		w := newWorld(seed)
		a, b, c := w.nodes[0], w.nodes[1], w.nodes[2]
		same := func(law string, x, y []signature.Version) {
			t.Helper()
			if !slices.Equal(x, y) {
				t.Fatalf("seed %d: %s:\n%v\n%v", seed, law, x, y)
			}
		}
		ab, kab := merged(a, b)
		ba, kba := merged(b, a)
		same("commutative", ab, ba)
		if !kab.Equal(kba) {
			t.Fatalf("seed %d: knowledge %v and %v", seed, kab, kba)
		}
		again, _ := merged(with(a, ab, kab), b)
		same("idempotent", ab, again)
		bc, kbc := merged(b, c)
		left, _ := merged(with(a, ab, kab), c)
		right, _ := merged(a, with(b, bc, kbc))
		same("associative", left, right)
		for _, v := range ab {
			if !kab.Covers(v.Dot) {
				t.Fatalf("seed %d: lists %v and does not know it", seed, v.Dot)
			}
		}
	}
}

// What is a conflict depends on the versions and on nothing else.
func TestDistinct(t *testing.T) {
	for seed := range uint64(2000) {
		w := newWorld(seed)
		var vs []signature.Version
		for i := range 1 + w.rng.IntN(6) {
			vs = append(vs, signature.Version{Dot: signature.Dot{Actor: w.nodes[i%3].actor, Seq: uint64(100 + i)}, Stamp: int64(w.rng.IntN(3)), Sig: w.signature()})
		}
		signature.SortVersions(vs)
		want := distinct(vs)
		if want[0] != vs[0] {
			t.Fatalf("seed %d: the greatest is left out", seed)
		}
		if got := distinct(want); !slices.Equal(got, want) {
			t.Fatalf("seed %d: %v, the second time %v", seed, want, got)
		}
		mixed := slices.Clone(vs)
		w.rng.Shuffle(len(mixed), func(i, j int) { mixed[i], mixed[j] = mixed[j], mixed[i] })
		signature.SortVersions(mixed)
		if got := distinct(mixed); !slices.Equal(got, want) {
			t.Fatalf("seed %d: %v, mixed %v", seed, want, got)
		}
		for _, v := range vs {
			if !slices.ContainsFunc(want, func(x signature.Version) bool { return x.Sig.SameContent(v.Sig) }) {
				t.Fatalf("seed %d: a content is left out", seed)
			}
		}
	}
}

// An ordinary changeset that knows all our versions, and has only superseded ones for our paths,
// would leave them with none. Those paths are not merged; the others are.
func TestOrdinaryCutEmptiesNothing_I6(t *testing.T) {
	f := newFollower(t, BrakeRule{})
	f.make("a", 0, 100)
	cs := signature.Changeset{}
	for p, v := range f.links {
		cs.Paths = append(cs.Paths, signature.PathVersions{Path: p, Versions: []signature.Version{v}})
	}
	f.make("a", 0, 100)
	f.seq++
	v := signature.Version{Dot: signature.Dot{Actor: f.peer, Seq: f.seq}, Sig: signature.Signature{Type: signature.Symlink, Target: "new"}, Stamp: 1}
	cs.Paths = append(cs.Paths, signature.PathVersions{Path: "b", Versions: []signature.Version{v}})
	cs.Known = signature.VersionVector{f.peer: f.seq}
	f.step(ChangesetIn{From: f.peer.Node, Changeset: cs})
	f.wait(10 * time.Second)
	f.want(101, 0)
	for p, v := range f.links {
		if r, _ := f.ix.Get(p); len(r.Versions) != 1 || r.Versions[0] != v {
			t.Fatalf("%s lists %v, want %v", p, r.Versions, v)
		}
	}
	if ds := f.core.Disputes(); len(ds) != 100 || len(f.said) != 100 || f.said[0].Kind != NoticeAlarm || f.said[0].Peer != f.peer.Node {
		t.Errorf("%d disputes, %d notices", len(ds), len(f.said))
	}
}

// Once anything was pruned, a new node is compared first, and then sends all leaves whole.
func TestWholeLeavesOfANewNodeAreNotRead_I12(t *testing.T) {
	g := newRig(t)
	g.receive(2000, func(int, *signature.Version) {})
	newcomer, all := signature.Actor{Node: signature.NodeID{9}, Incarnation: 1}, new(signature.LeafSet)
	for l := range signature.Leaf(signature.Leaves) {
		all.Put(l)
	}
	empty := ChangesetIn{From: newcomer.Node, Changeset: signature.Changeset{Known: signature.VersionVector{newcomer: 1}, Whole: all}}
	g.play(empty)
	before := g.ix.reads
	if g.play(empty); g.ix.reads > before+10 {
		t.Errorf("%d records were read", g.ix.reads-before)
	}
	g.play(PeerUp{ID: newcomer.Node, Known: g.Known().Clone(), Digest: g.Digest()})
	p := g.peers.connected[newcomer.Node]
	p.known, p.cmp.whole, before = empty.Changeset.Known, all, g.ix.reads
	if cs := g.peers.changesetFor(p); cs.Len() != 2001 || cs.Whole != all || g.ix.reads > before+2010 {
		t.Errorf("%d records were read for its changeset of %d", g.ix.reads-before, cs.Len())
	}
	g.play(PeerDown{ID: newcomer.Node})

	// It knows the first version, and has pruned the tombstone that replaced it.
	empty.Changeset.Known = signature.VersionVector{newcomer: 2, benchPeer: 1}
	empty.Changeset.Since, empty.Changeset.Pruned = signature.VersionVector{benchPeer: 1}, signature.VersionVector{newcomer: 2}
	if g.play(empty); len(g.get("d/00000").Versions) != 0 || len(g.get("d/00001").Versions) != 1 {
		t.Errorf("left are %v and %v", g.get("d/00000").Versions, g.get("d/00001").Versions)
	}
}
