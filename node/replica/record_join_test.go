package replica

import (
	"testing"
	"time"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/index"
)

// A newcomer is a core without memory over a disk that shows one file.
type newcomer struct {
	c   *Core
	ix  *index.Memory
	now time.Time
	sig signature.Signature
}

func newNewcomer(join ...signature.NodeID) *newcomer {
	n := &newcomer{ix: index.NewMemory(), now: epoch, sig: duoVersion(signature.Dot{}, "full copy").Sig}
	n.c = New(Config{Self: duoA}, n.ix, Start{Join: join})
	return n
}

// inspect lets the core find the file at p.
func (n *newcomer) inspect(p signature.Path) {
	n.now = n.now.Add(time.Second)
	fx := n.c.Step(n.now, Hinted{Paths: []signature.Path{p}})
	n.answer(fx)
}

func (n *newcomer) answer(fx Effects) {
	for len(fx.Inspect) > 0 {
		var ev Inspected
		for _, t := range fx.Inspect {
			l := signature.Inspection{Path: t.Path, Sig: n.sig, Stat: signature.Stat{Ino: 7, CTime: 1, Inspected: 1e9, Links: 1}}
			ev.Results = append(ev.Results, InspectResult{Task: t, Found: l})
		}
		fx = n.c.Step(n.now, ev)
	}
}

// A node without memory makes no version before it has learned from every member. Their versions
// are then adopted from the disk, and only the rest is recorded.
func TestJoinBeforeAuthoring_I11(t *testing.T) {
	n := newNewcomer(yardB, yardC)
	n.inspect("listed")
	n.inspect("own")
	if n.c.Seq() != 0 {
		t.Fatalf("%d versions made before anything was learned", n.c.Seq())
	}
	theirs := signature.Version{Dot: signature.Dot{Actor: duoB, Seq: 4}, Sig: n.sig, Stamp: 1}
	k := signature.VersionVector{duoB: 4}
	n.c.Step(n.now, PeerUp{ID: yardB, Known: k})
	n.answer(n.c.Step(n.now, ChangesetIn{From: yardB, Changeset: signature.Changeset{Known: k, Paths: []signature.PathVersions{{Path: "listed", Versions: []signature.Version{theirs}}}}}))
	n.inspect("own")
	if n.c.Seq() != 0 || len(n.c.Joining()) != 1 {
		t.Fatalf("%d versions made, waiting for %v", n.c.Seq(), n.c.Joining())
	}
	fx := n.c.Step(n.now, PeerUp{ID: yardC, Known: k})
	n.answer(fx)
	n.now = n.now.Add(time.Second)
	n.answer(n.c.Step(n.now, Tick{}))
	if len(n.c.Joining()) != 0 || n.c.Seq() != 1 {
		t.Errorf("waiting for %v, %d versions made, want one", n.c.Joining(), n.c.Seq())
	}
	if r, _ := n.ix.Get("listed"); len(r.Versions) != 1 || r.Versions[0].Dot != theirs.Dot || r.Applied.Version.Dot != theirs.Dot {
		t.Errorf("what was listed is now %+v", r)
	}
	if r, _ := n.ix.Get("own"); len(r.Versions) != 1 || r.Versions[0].Dot.Actor != duoA {
		t.Errorf("what is its own is now %+v", r)
	}
}

// Who is heard must also be learned from: a head alone is not enough.
func TestJoinLearnsBeforeItAuthors_I11(t *testing.T) {
	n := newNewcomer(yardB)
	n.c.Step(n.now, PeerUp{ID: yardB, Known: signature.VersionVector{duoB: 4}})
	n.inspect("p")
	if n.c.Seq() != 0 || len(n.c.Joining()) != 1 {
		t.Errorf("%d versions made, waiting for %v", n.c.Seq(), n.c.Joining())
	}
}

// The last report ends the join, and the postponed changes become versions without another event.
func TestJoinEndsByItself_I1(t *testing.T) {
	n := newNewcomer(yardB)
	n.c.Step(n.now, PeerUp{ID: yardB, Known: signature.VersionVector{duoB: 4}})
	n.inspect("p")
	fx := n.c.Step(n.now, ChangesetIn{From: yardB, Changeset: signature.Changeset{Known: signature.VersionVector{duoB: 4}}})
	if len(n.c.Joining()) != 0 || len(fx.Inspect) == 0 && (fx.Wake.IsZero() || fx.Wake.After(n.now)) {
		t.Errorf("waits for %v, looks %v, wakes %v", n.c.Joining(), fx.Inspect, fx.Wake)
	}
}

// An operator lets a lone survivor author; a node without the tree teaches nothing; one
// that was removed is waited for no longer.
func TestJoinAlone_I11(t *testing.T) {
	for name, ev := range map[string]Event{"alone": JoinAlone{}, "without the tree": PeerDown{ID: yardB, NoTree: true}, "gone": NodeRemoved{ID: yardB}} {
		n := newNewcomer(yardB)
		n.inspect("p")
		n.answer(n.c.Step(n.now, ev))
		n.now = n.now.Add(time.Second)
		n.answer(n.c.Step(n.now, Tick{}))
		if n.c.Seq() != 1 || len(n.c.Joining()) != 0 {
			t.Errorf("%s: %d versions made, waiting for %v", name, n.c.Seq(), n.c.Joining())
		}
	}
}

// A user removes a path on a joining node, and a peer changes it. Nothing is applied there while
// the removal cannot be recorded, however often it is inspected (seed 1069836248836420960).
func TestRemovedBeforeAuthoring_I1(t *testing.T) {
	b := newBench(t)
	b.Core = New(Config{Self: signature.Actor{Node: signature.NodeID{1}, Incarnation: 2}}, b.ix, Start{Join: []signature.NodeID{other.Node, yardC}})
	b.step(PeerUp{ID: other.Node, Known: signature.VersionVector{}})
	b.put("a", symlink("x"), 7, 1)
	b.receive(1, map[signature.Path]signature.Version{"a": othersVersion(1, symlink("x"))})
	b.step(Hinted{Paths: []signature.Path{"a"}})
	b.did(Changed)
	if r := b.get("a"); r.Applied.Version != r.Versions[0] {
		t.Fatalf("not held: %+v", r)
	}
	delete(b.disk, "a")
	b.step(Hinted{Paths: []signature.Path{"a"}})
	b.wait(time.Second)
	b.receive(2, map[signature.Path]signature.Version{"a": othersVersion(2, symlink("y"))})
	b.step(Hinted{Paths: []signature.Path{"a"}})
	b.wait(time.Second)
	if len(b.apply) > 0 {
		t.Errorf("applies %+v", b.apply)
	}
	b.step(JoinAlone{})
	b.wait(time.Second)
	b.made(1, "when it may author")
}

// A joining node decides no conflict.
func TestJoiningDecidesNothing_I8(t *testing.T) {
	n := newNewcomer(yardB, yardC)
	a, b := duoVersion(signature.Dot{Actor: duoB, Seq: 1}, ""), signature.Version{Dot: signature.Dot{Actor: duoB, Seq: 2}, Sig: signature.Signature{Type: signature.Fifo}, Stamp: 9}
	k := signature.VersionVector{duoB: 2}
	versions := []signature.Version{b, a}
	n.c.Step(n.now, PeerUp{ID: yardB, Known: k})
	fx := n.c.Step(n.now, ChangesetIn{From: yardB, Changeset: signature.Changeset{Known: k, Paths: []signature.PathVersions{{Path: "p", Versions: versions}}}})
	if len(fx.Apply) != 1 {
		t.Fatalf("a joining node applies %+v", fx.Apply)
	}
	n.c.Step(n.now, Applied{Results: []ApplyResult{{Task: fx.Apply[0], Found: signature.Inspection{Path: "p", Sig: b.Sig}}}})
	for range 5 {
		n.now = n.now.Add(time.Second)
		n.c.Step(n.now, Tick{})
	}
	if n.c.Seq() != 0 {
		t.Error("a joining node has decided")
	}
	n.c.Step(n.now, JoinAlone{})
	n.now = n.now.Add(electionTimeout + time.Second) // the author comes first
	n.c.Step(n.now, Tick{})
	if n.c.Seq() != 1 {
		t.Error("not decided after joining: this shows nothing")
	}
}

// A node that has lost its registry as well does not know from whom to learn: it waits
// until it has learned from all that were there when it had learned from one.
func TestJoinWithoutRegistry_I11(t *testing.T) {
	n := newNewcomer(Anyone)
	n.inspect("own")
	tick := func() {
		n.now = n.now.Add(time.Second)
		n.answer(n.c.Step(n.now, Tick{}))
	}
	tick()
	ahead := signature.VersionVector{duoB: 4}
	n.c.Step(n.now, PeerUp{ID: yardB, Known: ahead})
	n.c.Step(n.now, PeerUp{ID: yardC, Known: signature.VersionVector{}})
	tick()
	if n.c.Seq() != 0 || len(n.c.Joining()) != 1 || n.c.Joining()[0] != yardB {
		t.Fatalf("%d versions made, waiting for %v", n.c.Seq(), n.c.Joining())
	}
	n.c.Step(n.now, ChangesetIn{From: yardB, Changeset: signature.Changeset{Known: ahead}})
	tick()
	if n.c.Seq() != 1 || len(n.c.Joining()) != 0 {
		t.Errorf("%d versions made, waiting for %v", n.c.Seq(), n.c.Joining())
	}
	// Who does not have the tree teaches nothing.
	n = newNewcomer(Anyone)
	n.inspect("own")
	n.answer(n.c.Step(n.now, PeerDown{ID: yardB, NoTree: true}))
	tick()
	if n.c.Seq() != 0 || len(n.c.Joining()) != 1 {
		t.Errorf("%d versions made, waiting for %v", n.c.Seq(), n.c.Joining())
	}
}

// After a lost index, a file with a rounded time matches its version if the disk keeps whole
// seconds. On a finer disk it is another file.
func TestCoarseCopyIsAdopted(t *testing.T) {
	for coarse, made := range map[bool]uint64{true: 0, false: 1} {
		b := newBench(t)
		v := othersVersion(1, file("x", 0o644))
		v.Sig.MTime = 1_600_000_000_123_456_789
		onDisk := v.Sig
		onDisk.MTime = 1_600_000_000_000_000_000
		b.put("a", onDisk, 7, 1)
		if coarse {
			l := b.disk["a"]
			l.Stat.CTime = 1_600_000_007_000_000_000
			b.disk["a"] = l
		}
		b.receive(1, map[signature.Path]signature.Version{"a": v})
		b.step(Hinted{Paths: []signature.Path{"a"}})
		if c := b.Counters(); c.VersionsMade != made {
			t.Errorf("on a disk of whole seconds, %v: %d versions made, not %d", coarse, c.VersionsMade, made)
		}
	}
}

// An index was rolled back, and has reused dots. The changes that the peers are not known to have
// are recorded again under new dots.
func TestDisownedChangesAreMadeAnew_I11_I2(t *testing.T) {
	ix := index.NewMemory()
	old, self := duoA, signature.Actor{Node: duoA.Node, Incarnation: 2}
	dot := func(seq uint64) signature.Dot { return signature.Dot{Actor: old, Seq: seq} }
	stat := signature.Stat{Ino: 7, CTime: 1, Inspected: 1e9, Links: 1}
	sure, mine, theirs := duoVersion(dot(1), "sure"), duoVersion(dot(2), "mine"), duoVersion(dot(2), "theirs")
	for p, v := range map[signature.Path]signature.Version{"sure": sure, "mine": mine} {
		ix.Put(signature.Record{Path: p, Versions: []signature.Version{v}, Applied: signature.Applied{Version: v, Form: signature.Plain}, OnDisk: v.Sig, Stat: stat})
	}
	n := &newcomer{ix: ix, now: epoch, sig: mine.Sig}
	n.c = New(Config{Self: self}, ix, Start{Known: signature.VersionVector{old: 2}, Pruned: signature.VersionVector{old: 2}, Disowned: signature.VersionVector{old: 1}})
	if k := n.c.Known(); k[old] != 1 || !k.CoversAll(n.c.Pruned()) {
		t.Errorf("known %v, floor %v", k, n.c.Pruned())
	}
	n.answer(n.c.Step(n.now, Tick{}))
	if r := n.c.get("mine"); len(r.Versions) != 1 || r.Versions[0].Dot.Actor != self || r.Versions[0].Sig.Hash != mine.Sig.Hash {
		t.Errorf("mine lists %+v", r.Versions)
	}
	if r := n.c.get("sure"); len(r.Versions) != 1 || r.Versions[0].Dot != sure.Dot || r.Applied.Version.Dot != sure.Dot {
		t.Errorf("sure lists %+v", r.Versions)
	}
	k := signature.VersionVector{old: 5, duoB: 1}
	n.c.Step(n.now, PeerUp{ID: duoB.Node, Known: k})
	fx := n.c.Step(n.now, ChangesetIn{From: duoB.Node, Changeset: signature.Changeset{Known: k, Paths: []signature.PathVersions{{Path: "theirs", Versions: []signature.Version{theirs}}}}})
	if len(fx.Acks) != 1 || len(fx.Notices) != 0 {
		t.Errorf("the others' change is not taken in: %+v", fx.Notices)
	}
	if r := n.c.get("theirs"); len(r.Versions) != 1 {
		t.Errorf("theirs lists %+v", r.Versions)
	}
}
