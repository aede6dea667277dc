package replica

import (
	"fmt"
	"testing"
	"time"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/index"
)

// A yard is a core with tombstones, and members that say what they have applied.
type yard struct {
	t   *testing.T
	c   *Core
	ix  *index.Memory
	now time.Time
}

var (
	yardB = signature.NodeID{2}
	yardC = signature.NodeID{3}
)

func newYard(t *testing.T, seqs map[signature.Path]uint64) *yard {
	y := &yard{t: t, ix: index.NewMemory(), now: epoch}
	top := uint64(0)
	for p, seq := range seqs {
		v := duoVersion(signature.Dot{Actor: duoA, Seq: seq}, "")
		y.ix.Put(signature.Record{Path: p, Versions: []signature.Version{v}, Applied: signature.Applied{Version: v, Form: signature.Plain}, OnDisk: v.Sig})
		top = max(top, seq)
	}
	y.c = New(Config{Self: duoA}, y.ix, Start{Seq: top, Known: signature.VersionVector{duoA: top},
		Members: map[signature.NodeID]signature.VersionVector{yardB: {}, yardC: {}}})
	return y
}

func (y *yard) step(ev Event) {
	y.now = y.now.Add(time.Second)
	y.c.Step(y.now, ev)
}

// says lets a member tell what it knows and has applied.
func (y *yard) says(id signature.NodeID, known, applied signature.VersionVector) {
	if y.c.peers.connected[id] == nil {
		y.step(PeerUp{ID: id, Known: known, Applied: applied})
	} else {
		y.step(HeadIn{ID: id, Known: known, Applied: applied})
	}
}

func (y *yard) want(stays bool, p signature.Path) {
	y.t.Helper()
	y.step(Tick{})
	if _, ok := y.ix.Get(p); ok != stays {
		y.t.Errorf("the tombstone of %s is there: %v, want %v", p, ok, stays)
	}
}

// A tombstone is pruned when every member has applied it, and not before. The pruned vector then
// covers it, and no record is left.
func TestTombstoneGoesWhenAllHaveLanded_I5(t *testing.T) {
	y := newYard(t, map[signature.Path]uint64{"p": 3})
	all := signature.VersionVector{duoA: 3}
	y.want(true, "p")
	y.says(yardB, all, all)
	y.want(true, "p")
	y.says(yardC, all, signature.VersionVector{duoA: 2})
	y.want(true, "p")
	y.says(yardC, all, all)
	y.want(false, "p")
	if y.c.Pruned()[duoA] != 3 || y.c.Counters().TombstonesDropped != 1 {
		t.Errorf("floor %v, %d dropped", y.c.Pruned(), y.c.Counters().TombstonesDropped)
	}
}

// Who has told of the tree is a member at once, also if it was gone again before we knew as
// much as it did. Simulated with seed 2002646 and a unit: it came back and changed what was
// in a folder whose tombstone had gone.
func TestMemberWhoseWordNeverCounted_I5(t *testing.T) {
	y := newYard(t, map[signature.Path]uint64{"p": 3})
	all := signature.VersionVector{duoA: 3}
	late := signature.Actor{Node: signature.NodeID{4}, Incarnation: 1}
	y.says(late.Node, signature.VersionVector{late: 5}, signature.VersionVector{late: 5})
	y.step(PeerDown{ID: late.Node})
	y.says(yardB, all, all)
	y.says(yardC, all, all)
	y.want(true, "p")
	y.step(NodeRemoved{ID: late.Node})
	y.want(false, "p")
}

// While a node is known by its changes alone, as a third one has told of them, no tombstone
// goes: it may have what that deletes. Simulated with seeds 1022209 and 3004676 and a unit.
func TestMemberKnownByHearsay_I5(t *testing.T) {
	y := newYard(t, map[signature.Path]uint64{"p": 3})
	far := signature.Actor{Node: signature.NodeID{4}, Incarnation: 1}
	all := signature.VersionVector{duoA: 3, far: 1}
	y.says(yardB, all, all)
	y.says(yardC, all, all)
	y.step(ChangesetIn{From: yardB, Changeset: signature.Changeset{Known: all.Clone(), Since: all.Clone()}})
	y.want(true, "p")
	y.says(far.Node, all, all)
	y.want(false, "p")

	y = newYard(t, map[signature.Path]uint64{"p": 3})
	y.says(yardB, all, all)
	y.says(yardC, all, all)
	y.step(ChangesetIn{From: yardB, Changeset: signature.Changeset{Known: all.Clone(), Since: all.Clone()}})
	y.want(true, "p")
	y.step(NodeRemoved{ID: far.Node})
	y.want(false, "p")
}

// A node disconnected before it said whether it has the tree; others keep tombstones for it. If one
// were pruned here, its file would return when the node comes back without its index. Simulated
// with seed 979 and all faults.
func TestMemberMetInPassing_I5(t *testing.T) {
	y := newYard(t, map[signature.Path]uint64{"p": 3})
	passing, all := signature.NodeID{4}, signature.VersionVector{duoA: 3}
	y.step(PeerDown{ID: passing})
	y.says(yardB, all, all)
	y.says(yardC, all, all)
	y.want(true, "p")
	y.step(PeerDown{ID: passing, NoTree: true}) // it does not have the tree
	y.want(false, "p")
}

// A member counts until an operator takes it out, also one that was never seen since
// the start; an absent one's last word counts.
func TestMembersLeaveByWord_I5(t *testing.T) {
	y := newYard(t, map[signature.Path]uint64{"p": 3})
	all := signature.VersionVector{duoA: 3}
	y.says(yardB, all, all)
	y.step(PeerDown{ID: yardB})
	y.want(true, "p")
	y.step(NodeRemoved{ID: yardC})
	y.want(false, "p")

	y = newYard(t, map[signature.Path]uint64{"p": 3})
	y.says(yardB, all, all)
	y.says(yardC, nil, nil)
	y.want(true, "p")
	y.step(PeerDown{ID: yardC, NoTree: true}) // it has taken the tree out
	y.want(false, "p")
}

// A head's applied vector counts once we know all that its node knew: it may have versions beneath
// the folder that is deleted here.
func TestLandedCountsOnceWeKnowAsMuch_I5(t *testing.T) {
	y := newYard(t, map[signature.Path]uint64{"d": 3})
	all, more := signature.VersionVector{duoA: 3}, signature.VersionVector{duoA: 3, duoB: 1}
	y.says(yardC, all, all)
	y.says(yardB, more, all)
	y.want(true, "d")
	child := signature.Version{Dot: signature.Dot{Actor: duoB, Seq: 1}, Sig: signature.Signature{Type: signature.File, Size: 1, Hash: hashOf("x")}}
	y.step(ChangesetIn{From: yardB, Changeset: signature.Changeset{Known: more, Paths: []signature.PathVersions{{Path: "d/x", Versions: []signature.Version{child}}}}})
	y.want(true, "d")
}

// A member has applied the tombstone of an implied folder only while the children exist. Then it
// must remove the folder first.
func TestLandedIsTakenBack_I5(t *testing.T) {
	y := newYard(t, map[signature.Path]uint64{"d": 3})
	all := signature.VersionVector{duoA: 3}
	y.says(yardB, all, all)
	y.says(yardB, all, signature.VersionVector{duoA: 2})
	y.says(yardC, all, all)
	y.want(true, "d")
	y.says(yardB, all, all)
	y.want(false, "d")

	// A third node has heard that the child's deletion is applied everywhere; our report from B is
	// older.
	y = newYard(t, map[signature.Path]uint64{"d": 3})
	more := signature.VersionVector{duoA: 3, duoB: 1}
	y.says(yardB, all, all)
	y.says(yardC, more, more)
	y.step(ChangesetIn{From: yardC, Changeset: signature.Changeset{Known: more, Pruned: signature.VersionVector{duoB: 1}, Since: all}})
	y.want(true, "d")
	y.says(yardB, more, more)
	y.want(false, "d")
}

// A folder's tombstone stays while a tombstone beneath it does, and goes with it.
func TestFolderTombstoneOutlivesThoseBeneath_I5(t *testing.T) {
	y := newYard(t, map[signature.Path]uint64{"d": 1, "d/e/x": 5, "d-": 2})
	most, all := signature.VersionVector{duoA: 4}, signature.VersionVector{duoA: 5}
	y.says(yardB, all, all)
	y.says(yardC, all, most)
	y.want(true, "d")
	y.want(true, "d/e/x")
	y.want(false, "d-")
	y.says(yardC, all, all)
	y.want(false, "d/e/x")
	y.want(false, "d")
}

// A peer that says in a new session that it has applied less is believed: its index was lost or
// restored.
func TestLandedOfAnEarlierLifeIsForgotten_I5(t *testing.T) {
	y := newYard(t, map[signature.Path]uint64{"p": 3})
	all := signature.VersionVector{duoA: 3}
	y.says(yardB, all, all)
	y.step(PeerDown{ID: yardB})
	y.says(yardB, nil, nil)
	y.says(yardC, all, all)
	y.want(true, "p")
}

// A peer that does not cover the pruned vector gets no changeset before it is compared. Then its
// deleted versions go, and its own changes stay.
func TestFloor_I5(t *testing.T) {
	dot := func(seq uint64) signature.Dot { return signature.Dot{Actor: duoA, Seq: seq} }
	old := func(d *duo) {
		stale, own := duoVersion(dot(1), "stale"), duoVersion(signature.Dot{Actor: duoB, Seq: 1}, "own")
		d.side(1, duoB, signature.VersionVector{duoA: 1, duoB: 1}, map[signature.Path]signature.Version{"stale": stale, "own": own, "same": duoVersion(dot(2), "same")})
		d.core[1].known[duoA] = 2
	}
	d := &duo{t: t, now: epoch}
	old(d)
	d.side(0, duoA, signature.VersionVector{duoA: 9}, map[signature.Path]signature.Version{"same": duoVersion(dot(2), "same"), "new": duoVersion(dot(9), "new")})
	d.core[0].pruner.pruned = signature.VersionVector{duoA: 3}
	d.up()
	if got := d.versions(1, "stale"); got != "" {
		t.Errorf("stale lists %s", got)
	}
	d.wantSame("own", signature.Dot{Actor: duoB, Seq: 1})
	d.wantSame("new", dot(9))
	d.wantSame("same", dot(2))
	if d.core[0].Digest() != d.core[1].Digest() || len(d.alarm) > 0 || !d.core[1].Pruned().Covers(dot(3)) {
		t.Errorf("digests %x and %x, alarms %v, floor %v", d.core[0].Digest(), d.core[1].Digest(), d.alarm, d.core[1].Pruned())
	}
	for i, c := range d.cuts {
		if c.Known.Covers(dot(3)) && c.Whole == nil {
			t.Errorf("cut %d gives knowledge above the floor without a comparison", i)
		}
	}
}

// A path with no version left is removed from the disk, unless a user has changed it there.
func TestUnlistedIsRemoved_I5_I2(t *testing.T) {
	dot := signature.Dot{Actor: duoB, Seq: 1}
	v := duoVersion(dot, "x")
	ix := index.NewMemory()
	ix.Put(signature.Record{Path: "p", Versions: []signature.Version{v}, Applied: signature.Applied{Version: v, Form: signature.Plain}, OnDisk: v.Sig})
	c := New(Config{Self: duoA}, ix, Start{Known: signature.VersionVector{duoB: 1}})
	whole := &signature.LeafSet{}
	whole.Put(signature.LeafOf("p"))
	fx := c.Step(epoch, ChangesetIn{From: duoB.Node, Changeset: signature.Changeset{Known: signature.VersionVector{duoB: 9}, Pruned: signature.VersionVector{duoB: 5}, Whole: whole}})
	if len(fx.Apply) != 1 || fx.Apply[0].Target.Type != signature.Absent || fx.Apply[0].Expect != v.Sig {
		t.Fatalf("applies %+v", fx.Apply)
	}
	task := fx.Apply[0]
	edited := duoVersion(dot, "edited").Sig
	fx = c.Step(epoch, Applied{Results: []ApplyResult{{Task: task, Outcome: Changed, Found: signature.Inspection{Path: "p", Sig: edited}}}})
	if len(fx.Inspect) != 1 {
		t.Fatalf("looks %+v", fx.Inspect)
	}
	c.Step(epoch.Add(time.Second), Inspected{[]InspectResult{{Task: fx.Inspect[0], Found: signature.Inspection{Path: "p", Sig: edited, Stat: signature.Stat{Ino: 1, CTime: 1, Inspected: 1e9}}}}})
	if r, _ := ix.Get("p"); len(r.Versions) != 1 || r.Versions[0].Sig.Hash != edited.Hash {
		t.Errorf("a user's edit is listed as %+v", r.Versions)
	}
	// The same, undisturbed.
	ix.Put(signature.Record{Path: "p", Applied: signature.Applied{Version: v, Form: signature.Plain}, OnDisk: v.Sig})
	c = New(Config{Self: duoA}, ix, Start{Known: signature.VersionVector{duoB: 9}})
	fx = c.Step(epoch, Tick{})
	if len(fx.Apply) != 1 {
		t.Fatalf("after a restart: applies %+v", fx.Apply)
	}
	c.Step(epoch, Applied{Results: []ApplyResult{{Task: fx.Apply[0], Outcome: Done, Found: signature.Inspection{Path: "p", Sig: signature.Signature{Type: signature.Absent}}}}})
	if r, ok := ix.Get("p"); ok {
		t.Errorf("a record is left: %+v", r)
	}
}

// Deletions whose tombstones are pruned are braked like any others, and can be released or undone.
func TestBrakeHoldsWhatIsUnlisted_I6(t *testing.T) {
	for _, undone := range []bool{false, true} {
		f := newFollower(t, brakeRule)
		f.make("a", 0, 100)
		whole := &signature.LeafSet{}
		for p := range f.links {
			whole.Put(signature.LeafOf(p))
		}
		f.seq += 200
		f.step(ChangesetIn{From: f.peer.Node, Changeset: signature.Changeset{Known: signature.VersionVector{f.peer: f.seq}, Pruned: signature.VersionVector{f.peer: f.seq}, Whole: whole}})
		f.wait(10 * time.Second)
		f.want(100, 100)
		if undone {
			f.step(Undo{})
			f.wait(10 * time.Second)
			f.want(100, 0)
			continue
		}
		f.step(Release{})
		f.wait(10 * time.Second)
		f.want(0, 0)
	}
}

// A deletion without a dot is released only by name. It is braked even if nothing is pruned, a
// release survives pruning and a restart, and later deletions are braked again.
func TestBrakeLetsGoWhatIsUnlistedByName_I6(t *testing.T) {
	f := newFollower(t, brakeRule)
	// lose makes a core whose paths have no versions any more, as a bug would.
	lose := func(pruned uint64) {
		for p := range f.links {
			r, ok := f.ix.Get(p)
			if r.Versions = nil; ok && r.OnDisk.Exists() {
				f.ix.Put(r)
			}
		}
		f.start(brakeRule, Start{Known: f.core.Known(), Pruned: signature.VersionVector{f.peer: pruned}, Brake: f.core.Brake()})
		f.wait(10 * time.Second)
	}
	f.make("a", 0, 100)
	lose(0)
	f.want(100, 100)
	f.core.Step(f.now, Release{}) // none of it is applied before the restart
	if f.core.Braked().Paths != 0 {
		t.Fatalf("let go, and %+v", f.core.Braked())
	}
	lose(f.seq + 50)
	f.want(0, 0)
	f.make("b", 0, 100)
	lose(f.seq)
	f.want(100, 100)
}

// A changeset that has pruned more than it knows is refused whole. A member's vector names no more
// actors than we know.
func TestFloorAndMembersStayWithinKnowledge_I12(t *testing.T) {
	y := newYard(t, map[signature.Path]uint64{"p": 3})
	rogue := signature.NodeID{9}
	others := func(seq uint64) signature.VersionVector {
		k := signature.VersionVector{}
		for i := range uint64(signature.MaxActors) {
			k[signature.Actor{Node: rogue, Incarnation: i}] = seq
		}
		return k
	}
	all := signature.VersionVector{duoA: 3}
	y.says(rogue, others(0), others(0))
	y.says(rogue, all, all)
	if k := y.c.Members()[rogue]; len(k) != 1 || k[duoA] != 3 {
		t.Errorf("%d actors are kept of a member", len(k))
	}
	more := signature.VersionVector{duoA: 3, duoB: 5}
	fx := y.c.Step(y.now, ChangesetIn{From: rogue, Changeset: signature.Changeset{Known: more, Pruned: others(1)}})
	if len(y.c.Pruned()) != 0 || len(fx.Acks) != 0 || len(fx.Notices) != 1 || fx.Notices[0].Kind != NoticeAlarm || y.c.Known()[duoB] != 0 {
		t.Errorf("floor of %d actors, acks %v, notices %v", len(y.c.Pruned()), fx.Acks, fx.Notices)
	}
}

// A claim that did not count yet makes no member of a node that has left.
func TestClaimsLeaveWithTheirNode_I5(t *testing.T) {
	y := newYard(t, map[signature.Path]uint64{"p": 3})
	more := signature.VersionVector{duoA: 3, duoB: 1}
	y.says(yardB, more, nil)
	y.step(NodeRemoved{ID: yardB})
	y.step(ChangesetIn{From: yardC, Changeset: signature.Changeset{Known: more}})
	if _, is := y.c.Members()[yardB]; is {
		t.Error("a node that was removed is a member again")
	}
}

// Between a comparison and its changeset, a stale third node sends the peer something deleted long
// ago. The changeset omits it. Its sender knows it, and the peer did not when compared, so it is
// dropped without a tombstone (I5) and not disputed for ever.
func TestAStaleThirdNodeBetweenComparisonAndCut_I5(t *testing.T) {
	for name, late := range map[string]bool{"while the cut is on its way": false, "before it is made": true} {
		dot := func(seq uint64) signature.Dot { return signature.Dot{Actor: duoA, Seq: seq} }
		d := &duo{t: t, now: epoch}
		d.side(0, duoA, signature.VersionVector{duoA: 9}, map[signature.Path]signature.Version{"new": duoVersion(dot(9), "new")})
		d.side(1, duoB, signature.VersionVector{duoB: 1}, map[signature.Path]signature.Version{"own": duoVersion(signature.Dot{Actor: duoB, Seq: 1}, "own")})
		d.core[0].pruner.pruned = signature.VersionVector{duoA: 3} // "stale", of change 1, was deleted by change 3
		third := func() {
			k := signature.VersionVector{duoA: 1}
			fx := d.core[1].Step(d.now, ChangesetIn{From: yardC, Changeset: signature.Changeset{Known: k, Paths: []signature.PathVersions{{Path: "stale", Versions: []signature.Version{duoVersion(dot(1), "stale")}}}}})
			if len(fx.Acks) != 1 || d.versions(1, "stale") == "" {
				t.Fatalf("the third node's cut is not taken in: %+v", fx.Notices)
			}
			if fx.Heads {
				d.send(0, HeadIn{ID: d.node[1], Known: d.core[1].Known().Clone(), Digest: d.core[1].Digest()})
			}
		}
		told := false
		for i := range d.core {
			o := d.core[1-i]
			d.send(i, PeerUp{ID: d.node[1-i], Known: o.Known().Clone(), Applied: o.Applied(), Digest: o.Digest()})
		}
		for len(d.queue) > 0 {
			f := d.queue[0]
			d.queue = d.queue[1:]
			f()
			p := d.core[0].peers.connected[duoB.Node]
			if late && p != nil && p.cmp.asked.IsZero() == false && !p.sending {
				p.sending, p.sent = true, signature.VersionVector{} // another changeset is in flight meanwhile
			}
			if !told && p != nil && p.cmp.compared && (late || p.sending) {
				told = true
				third()
				if late {
					for n := len(d.queue); n > 0; n-- { // the head first
						f := d.queue[0]
						d.queue = d.queue[1:]
						f()
					}
					d.send(0, Acked{ID: d.node[1], OK: true})
				}
			}
		}
		for range 5 {
			d.tick(time.Minute)
		}
		if !told {
			t.Fatalf("%s: nothing was compared", name)
		}
		if got := d.versions(1, "stale"); got != "" {
			t.Errorf("%s: stale lists %s", name, got)
		}
		d.wantSame("own", signature.Dot{Actor: duoB, Seq: 1})
		d.wantSame("new", dot(9))
		if d.core[0].Digest() != d.core[1].Digest() || len(d.alarm) > 0 {
			t.Errorf("%s: digests %x and %x, alarms %v", name, d.core[0].Digest(), d.core[1].Digest(), d.alarm)
		}
	}
}

// If we know all that a sender pruned, a version that no changeset explains is a bug. It is
// disputed, not dropped.
func TestWhatNoFloorExplainsIsNotDropped_I2(t *testing.T) {
	ix := index.NewMemory()
	v := duoVersion(signature.Dot{Actor: duoB, Seq: 2}, "alive")
	ix.Put(signature.Record{Path: "p", Versions: []signature.Version{v}})
	c := New(Config{Self: duoA}, ix, Start{Known: signature.VersionVector{duoB: 2}})
	c.Step(epoch, ChangesetIn{From: duoB.Node, Changeset: signature.Changeset{Known: signature.VersionVector{duoB: 5}, Pruned: signature.VersionVector{duoB: 1}}})
	if r, _ := ix.Get("p"); len(r.Versions) != 1 {
		t.Errorf("p lists %+v", r.Versions)
	}
	fx := c.Step(epoch, ChangesetIn{From: duoB.Node, Changeset: signature.Changeset{Known: signature.VersionVector{duoB: 6}, Pruned: signature.VersionVector{duoB: 6}, Since: signature.VersionVector{duoB: 2}}})
	if r, _ := ix.Get("p"); len(r.Versions) != 1 || len(fx.Notices) != 0 {
		t.Errorf("p, which its sender knew us to know, lists %+v; %+v", r.Versions, fx.Notices)
	}
}

// A pass visits only what the front has passed since the last one: among thousands of waiting
// tombstones, a change visits one.
func TestReapGoesOverWhatIsNew_I12(t *testing.T) {
	seqs := map[signature.Path]uint64{}
	for i := range 3000 {
		seqs[signature.Path(fmt.Sprintf("f%04d", i))] = uint64(i) + 1
	}
	y := newYard(t, seqs)
	stuck := signature.VersionVector{duoA: 0}
	y.says(yardB, stuck, stuck)
	y.says(yardC, stuck, stuck)
	y.step(Tick{})
	for range 3 { // the pass over all, and a rest
		y.step(Tick{})
	}
	counted := &countedIndex{Index: y.c.ix}
	y.c.ix = counted
	for seq := range uint64(5) {
		k := signature.VersionVector{duoA: seq + 1}
		y.says(yardB, k, k)
		y.says(yardC, k, k)
		y.want(false, signature.Path(fmt.Sprintf("f%04d", seq)))
		y.want(true, signature.Path(fmt.Sprintf("f%04d", seq+1)))
	}
	if counted.reads > 300 {
		t.Errorf("%d records read for 5 tombstones of 3000", counted.reads)
	}
}

// A tombstone whose path is busy when all have applied it is pruned once the path is free.
func TestABusyTombstoneGoesLater_I5(t *testing.T) {
	y := newYard(t, map[signature.Path]uint64{"p": 1, "q": 2})
	y.step(Tick{})
	all := signature.VersionVector{duoA: 2}
	fx := y.c.Step(y.now, Hinted{Paths: []signature.Path{"p"}})
	if len(fx.Inspect) != 1 {
		t.Fatalf("looks %+v", fx.Inspect)
	}
	y.says(yardB, all, all)
	y.says(yardC, all, all)
	y.want(false, "q")
	y.want(true, "p")
	y.step(Inspected{[]InspectResult{{Task: fx.Inspect[0], Found: signature.Inspection{Path: "p", Sig: signature.Signature{Type: signature.Absent}}}}})
	y.step(HeadIn{ID: yardB, Known: all, Applied: all})
	y.want(false, "p")
}

func TestFolderIsNotSearchedForEachPrunedChild_I12(t *testing.T) {
	const children = 500
	seqs := map[signature.Path]uint64{"d": children + 1}
	for i := uint64(0); i < children; i += 2 { // in the order of rm -r
		folder := signature.Path(fmt.Sprintf("d/%04d", i))
		seqs[folder+"/f"], seqs[folder] = i+1, i+2
	}
	y := newYard(t, seqs)
	counted := &countedIndex{Index: y.c.ix}
	y.c.ix = counted
	all := signature.VersionVector{duoA: children + 1}
	y.says(yardB, all, all)
	y.says(yardC, all, all)
	y.want(false, "d")
	if counted.searches > children+10 { // one beneath each child
		t.Errorf("%d searches for %d tombstones", counted.searches, len(seqs))
	}
}

func TestPruningYieldsToManyChangesButNotForEver(t *testing.T) {
	y := newYard(t, map[signature.Path]uint64{"p": 1})
	y.step(Tick{})
	var many Hinted
	for i := range 2 * longBacklog {
		many.Paths = append(many.Paths, signature.Path(fmt.Sprint("f", i)))
	}
	y.step(many)
	all := signature.VersionVector{duoA: 1}
	y.says(yardB, all, all)
	y.says(yardC, all, all)
	y.want(true, "p")
	y.now = y.now.Add(pruneYield)
	y.want(false, "p")
}

// Each event of a small change would otherwise wait for a batch, and for one more for each event before it in the queue.
func TestEventsPassALongPrunePass_I12(t *testing.T) {
	g := newRig(t)
	cs := g.nextChangeset(signature.Absent, numbered("%d-%d", 3*pruneBatch)...)
	g.play(cs)
	g.wait(time.Minute)
	g.play(HeadIn{ID: benchPeer.Node, Known: cs.Changeset.Known, Applied: cs.Changeset.Known})
	for i := 0; i < 10_000 && g.count.TombstonesDropped == 0; i++ {
		g.wait(time.Millisecond)
	}
	for range 10 {
		g.play(Hinted{Paths: []signature.Path{"f"}})
	}
	if n := g.count.TombstonesDropped; n != pruneBatch {
		t.Errorf("%d were pruned before the events had passed", n)
	}
	if g.wait(time.Second); g.count.TombstonesDropped != 3*pruneBatch {
		t.Errorf("%d were pruned in the end", g.count.TombstonesDropped)
	}
}

// A node that is connected but no member misses the tombstone. Only a new comparison tells it of the deletion.
func TestPruningEndsAComparison_I5(t *testing.T) {
	y := newYard(t, map[signature.Path]uint64{"p": 3})
	all := signature.VersionVector{duoA: 3}
	y.says(yardC, nil, nil)
	y.step(NodeRemoved{ID: yardC})
	behind := y.c.peers.connected[yardC]
	behind.cmp.compared = true
	y.says(yardB, all, all)
	if y.want(false, "p"); behind.cmp.compared {
		t.Error("it still counts as compared")
	}
}
