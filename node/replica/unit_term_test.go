package replica

import (
	"errors"
	"fmt"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/clsync/clsync/signature"
)

// inTerm is a leasedBench that holds c1 in a term of that epoch. The other node was there
// before, and its changes up to 2 are known.
func inTerm(t *testing.T, epoch uint64) *bench {
	b := leasedBench(t)
	b.put("c1", folder(), 1, 2)
	b.step(Authorities{Unit: "c1", Is: Author})
	b.step(Hinted{Paths: []signature.Path{"c1"}})
	b.wait(time.Second)
	b.receive(2, map[signature.Path]signature.Version{})
	b.step(TermBegun{Unit: "c1", Epoch: epoch})
	return b
}

// lateOf is a changeset of the other node, which has changed c1/late in a term of that epoch, and
// knows so much of ours.
func lateOf(b *bench, epoch, known uint64) ChangesetIn {
	ev := changesetOf(3, map[signature.Path]signature.Version{"c1/late": othersVersion(3, file("late", 0o644))})
	if known > 0 {
		ev.Changeset.Known[b.cfg.Self] = known
	}
	ev.Changeset.Units = []signature.UnitState{{Name: "c1", Divergences: []signature.Divergence{{Actor: other, Unreachable: b.cfg.Self.Node, Seq: 3, Announced: 3, Epoch: epoch}}}}
	return ev
}

// What a former holder brings that the present one did not know when it took over is of
// the side that has lost, though nothing was changed here since; no program is asked.
func TestFormerHolderHasLost_I9(t *testing.T) {
	b := inTerm(t, 7)
	b.step(lateOf(b, 5, 0))
	if b.SplitBlocks("c1") == "" {
		t.Fatal("merged")
	}
	asked := 0
	for range 20 {
		b.now = b.now.Add(100 * time.Millisecond)
		asked += len(b.Step(b.now, Tick{}).Decide)
	}
	if held := b.SplitBlocks("c1"); held != "" || asked > 0 {
		t.Errorf("held: %q; a program was asked %d times", held, asked)
	}
	if r, _ := b.ix.Get("c1/late"); len(r.Versions) > 0 {
		t.Errorf("listed: %+v", r.Versions)
	}
}

// Where one of the two had no majority's word, a program says whose variant stays.
func TestHeldTwice_I9(t *testing.T) {
	b := inTerm(t, 0)
	b.step(lateOf(b, 5, 0))
	asked := 0
	for range 20 {
		b.now = b.now.Add(100 * time.Millisecond)
		asked += len(b.Step(b.now, Tick{}).Decide)
	}
	if asked != 1 || b.SplitBlocks("c1") == "" {
		t.Errorf("held: %q; a program was asked %d times", b.SplitBlocks("c1"), asked)
	}
}

// In order the unit goes from one to the other: who begins a term knows all of the last.
func TestHandedOnIsNoSplit(t *testing.T) {
	b := inTerm(t, 7)
	b.step(lateOf(b, 8, b.Seq()))
	if held := b.SplitBlocks("c1"); held != "" {
		t.Errorf("held: %s", held)
	}
}

// A former holder may have uninspected changes when it is cut off. They are found after the new
// holder's changes have arrived, and still split from them.
func TestFoundAfterTheTerm_I9(t *testing.T) {
	for _, epoch := range []uint64{8, 0} { // 0: the new holder had no majority
		b := inTerm(t, 7)
		ev := lateOf(b, epoch, b.Seq())
		ev.Changeset.Units[0].Divergences[0].Alone = epoch == 0
		b.step(ev)
		b.put("c1/unseen", file("unseen", 0o644), 5, 1)
		b.step(Hinted{Paths: []signature.Path{"c1/unseen"}})
		b.wait(500 * time.Millisecond)
		if b.SplitBlocks("c1") == "" {
			t.Errorf("merged with a term of epoch %d", epoch)
		}
	}
}

// A member that this node has never met is apart from its term as well.
func TestTermNamesWhoWasNeverMet_I9(t *testing.T) {
	b := leasedBench(t)
	never := signature.NodeID{9}
	b.step(Unreachable{IDs: []signature.NodeID{never}})
	b.step(TermBegun{Unit: "c1", Epoch: 3})
	for _, u := range b.Units() {
		if slices.ContainsFunc(u.Divergences, func(m signature.Divergence) bool { return m.Unreachable == never && m.Epoch == 3 }) {
			return
		}
	}
	t.Errorf("marks: %+v", b.Units())
}

// Who holds a unit without a majority goes on from the terms that were known before.
func TestAloneGoesOnFromWhatWasKnown(t *testing.T) {
	for _, before := range []uint64{0, 7} {
		b := inTerm(t, before)
		b.step(lateOf(b, 5, b.Seq()))
		b.step(Authorities{Unit: "c1", Is: Foreign})
		if before > 0 {
			b.step(Authorities{Unit: "c1", Is: Author, Held: true, Epoch: before})
		}
		b.step(Authorities{Unit: "c1", Is: Author, Held: true})
		b.put("c1/more", file("more", 0o644), 5, 1)
		b.step(Hinted{Paths: []signature.Path{"c1/more"}})
		b.wait(500 * time.Millisecond)
		if held := b.SplitBlocks("c1"); held != "" {
			t.Errorf("held before by epoch %d: %s", before, held)
		}
	}
}

// A unit's last holder is remembered until its split is decided, even if all have applied its
// changes.
func TestTermOfASplitIsNotForgotten_I8(t *testing.T) {
	b := inTerm(t, 5)
	ev := lateOf(b, 7, 0)
	ev.Changeset.Paths = nil // the new term has just begun
	b.step(ev)
	all := b.Known().Clone()
	b.step(HeadIn{ID: other.Node, Known: all, Applied: all})
	asked := 0
	for range 20 {
		b.now = b.now.Add(100 * time.Millisecond)
		asked += len(b.Step(b.now, Tick{}).Decide)
	}
	if ds := b.Decisions("c1"); asked > 0 || len(ds) != 1 || ds[0].Winner != other.Node {
		t.Errorf("a program was asked %d times; decided: %+v", asked, ds)
	}
}

// A former holder may find a late change only after all have applied the start of the next term.
func TestLatestTermIsNotForgotten_I9(t *testing.T) {
	for _, name := range []string{"c1", wholeTree} {
		b := inTerm(t, 5)
		if name == wholeTree {
			b.cfg.Unit = func(signature.Path) (string, bool) { return wholeTree, true }
			b.step(TermBegun{Unit: name, Epoch: 5})
		}
		b.units.pruneDivergences(b.Known())
		if len(b.UnitState(name).Divergences) == 0 {
			t.Errorf("the term of %s is forgotten", name)
		}
	}
}

// A term also begins if a crash interrupted its claim, and the core only hears that it is held.
func TestTermHeldBegins_I9(t *testing.T) {
	b := leasedBench(t)
	b.step(Authorities{Unit: "c1", Is: Author, Held: true, Epoch: 7})
	b.step(lateOf(b, 5, 0))
	if b.SplitBlocks("c1") == "" {
		t.Error("merged")
	}
}

// A former holder's changes that are pending when a term begins would later mix with changes made
// without them.
func TestNotLandedIsApart_I9(t *testing.T) {
	b := inTerm(t, 5)
	b.step(Authorities{Unit: "c1", Is: Foreign})
	b.step(lateOf(b, 6, b.Seq()))
	b.step(TermBegun{Unit: "c1", Epoch: 7})
	for range 20 {
		b.wait(100 * time.Millisecond)
	}
	if r, _ := b.ix.Get("c1/late"); b.SplitBlocks("c1") != "" || len(r.Versions) > 0 {
		t.Errorf("held: %q; listed: %+v", b.SplitBlocks("c1"), r.Versions)
	}
}

// So would a change that failed just then, say because the file was open. What this disk refuses
// keeps its version, a folder with its children: otherwise each term here would remove it from all
// nodes. Simulated with seed 3134539974410712546.
func TestFailedForNowIsApart_I9(t *testing.T) {
	for _, failed := range []Outcome{Changed, Busy, NoParent, Blocked} {
		b := inTerm(t, 5)
		b.step(Authorities{Unit: "c1", Is: Foreign})
		ev := lateOf(b, 6, b.Seq())
		ev.Changeset.Paths[0] = signature.PathVersions{Path: "c1/dir", Versions: []signature.Version{othersVersion(3, folder())}}
		b.step(ev)
		b.did(failed)
		if failed == Blocked {
			b.receive(4, map[signature.Path]signature.Version{"c1/dir/f": othersVersion(4, file("f", 0o644))})
		}
		b.step(TermBegun{Unit: "c1", Epoch: 7})
		if held := b.SplitBlocks("c1"); (held == "") != (failed == Blocked) {
			t.Errorf("%v: held: %q", failed, held)
		}
	}
}

// A full or broken disk has nothing against the path: it would land as soon as that is mended.
func TestDiskTroubleIsApart_I9(t *testing.T) {
	for _, err := range []error{syscall.ENOSPC, syscall.EDQUOT, syscall.EIO, syscall.EROFS, signature.ErrReserve} {
		b := inTerm(t, 5)
		b.step(Authorities{Unit: "c1", Is: Foreign})
		ev := lateOf(b, 6, b.Seq())
		ev.Changeset.Paths[0] = signature.PathVersions{Path: "c1/dir", Versions: []signature.Version{othersVersion(3, folder())}}
		b.step(ev)
		b.step(Applied{Results: []ApplyResult{{Task: b.apply[0], Outcome: Blocked, Err: fmt.Errorf("make c1/dir: %w", err)}}})
		b.step(TermBegun{Unit: "c1", Epoch: 7})
		if b.SplitBlocks("c1") == "" {
			t.Errorf("no split after %v", err)
		}
	}
}

// So is a file whose sender died while it came, or for which this disk had no room.
func TestBrokenOffIsApart_I9(t *testing.T) {
	for _, err := range []error{nil, errors.New("no space left on device")} {
		b := inTerm(t, 5)
		b.step(Authorities{Unit: "c1", Is: Foreign})
		b.step(lateOf(b, 6, b.Seq()))
		b.step(Fetched{Batch: b.fetch.Batch, Items: []FetchedItem{{FetchItem: b.fetch.Items[0], Outcome: Failed, Err: err}}})
		b.step(PeerDown{ID: other.Node})
		b.step(TermBegun{Unit: "c1", Epoch: 7})
		if why, _ := b.SplitWaits("c1"); why == "" {
			t.Errorf("failed with %v: no split", err)
		}
	}
}

// If an operator lets one node claim alone, another may have done so too. So pending changes are
// decided only once that node is heard: by epoch if it did not, otherwise by the policy, whatever
// the epochs and even after one side has a majority.
func TestClaimedAloneWaitsForTheOther_I8(t *testing.T) {
	for _, tt := range []struct {
		name  string
		epoch uint64 // of what the other node did since; 0: nothing
		asked int
	}{
		{"it held nothing", 0, 0},
		{"the same epoch", 7, 1},
		{"a later epoch", 8, 1},
	} {
		b := inTerm(t, 5)
		b.step(Authorities{Unit: "c1", Is: Foreign})
		b.step(lateOf(b, 6, b.Seq()))
		b.step(PeerDown{ID: other.Node})
		b.step(TermBegun{Unit: "c1", Epoch: 7, Alone: true})
		if n := b.asksToDecide(2 * splitTimeout); n > 0 || len(b.Decisions("c1")) > 0 {
			t.Errorf("%s: before it was heard %d asked, decided: %+v", tt.name, n, b.Decisions("c1"))
		}
		b.put("c1/own", file("own", 0o644), 7, 1)
		b.step(Hinted{Paths: []signature.Path{"c1/own"}})
		b.wait(time.Second)
		if r, _ := b.ix.Get("c1/own"); len(r.Versions) != 1 {
			t.Errorf("%s: what runs here makes no versions", tt.name)
		}

		back := changesetOf(3, nil)
		if tt.epoch > 0 {
			back = changesetOf(4, map[signature.Path]signature.Version{"c1/later": othersVersion(4, file("later", 0o644))})
			back.Changeset.Units = []signature.UnitState{{Name: "c1", Divergences: []signature.Divergence{{Actor: other, Unreachable: b.cfg.Self.Node, Seq: 4, Announced: 4, Epoch: tt.epoch, Alone: true}}}}
		}
		b.step(PeerUp{ID: other.Node, Known: back.Changeset.Known, Applied: back.Changeset.Known})
		b.step(back)
		n := b.asksToDecide(2 * time.Second)
		b.step(Authorities{Unit: "c1", Is: Author, Held: true, Epoch: 9})
		b.put("c1/own", file("more", 0o644), 7, 1)
		b.step(Hinted{Paths: []signature.Path{"c1/own"}})
		b.wait(time.Second)
		b.units.splits["c1"].asked = false // as after a restart
		n += b.asksToDecide(time.Second)
		ds := b.Decisions("c1")
		if (n > 0) != (tt.asked > 0) || (len(ds) == 0) != (tt.asked > 0) || len(ds) > 0 && ds[0].Winner != b.cfg.Self.Node {
			t.Errorf("%s: asked %d times, decided: %+v", tt.name, n, ds)
		}
	}
}

// A frozen unit continues, and the changes of a node that did not take it over have lost. Nobody is
// asked, even without a majority.
func TestNotTakenOverGoesOn_I8(t *testing.T) {
	for _, epoch := range []uint64{0, 7} {
		b := inTerm(t, 5)
		b.step(Authorities{Unit: "c1", Is: Foreign})
		b.step(lateOf(b, min(epoch, 6), b.Seq()))
		b.step(TermBegun{Unit: "c1", Epoch: epoch, Own: true})
		asked := 0
		for range 20 {
			b.now = b.now.Add(100 * time.Millisecond)
			asked += len(b.Step(b.now, Tick{}).Decide)
		}
		if ds := b.Decisions("c1"); asked > 0 || len(ds) != 1 || ds[0].Winner != b.cfg.Self.Node {
			t.Errorf("epoch %d: a program was asked %d times; decided: %+v", epoch, asked, ds)
		}
	}
}

// A busy unit always has changes that some node has not applied. Those made without a majority stop counting all the same,
// also on the node that was away. Otherwise the next claim without a majority would look like the second of two at once.
func TestAloneEndsInABusyUnit_I8(t *testing.T) {
	b := inTerm(t, 5)
	b.step(Authorities{Unit: "c1", Is: Foreign})
	b.step(TermBegun{Unit: "c1", Epoch: 7, Alone: true})
	last := b.Seq()
	b.step(Authorities{Unit: "c1", Is: Author, Held: true, Epoch: 7})
	b.put("c1/more", file("more", 0o644), 5, 1)
	b.step(Hinted{Paths: []signature.Path{"c1/more"}})
	b.wait(time.Second)
	if b.Seq() == last {
		t.Fatal("the later change is not recorded")
	}
	for _, applied := range []uint64{1, last} {
		k := b.Known().Clone()
		k[b.cfg.Self] = applied
		b.step(HeadIn{ID: other.Node, Known: b.Known().Clone(), Applied: k})
		if got := b.HeldAlone("c1"); got != (applied < last) {
			t.Errorf("with %d of %d applied by all, alone is %v", applied, last, got)
		}
	}
}

// A divergence that its actor has sent as alone does not make the later ones so, and neither does a peer's old copy.
func TestLatestDivergenceSaysWhetherAlone_I8(t *testing.T) {
	type report struct {
		seq   uint64
		alone bool
	}
	for _, tt := range []struct {
		first, second report
		want          bool
	}{
		{report{3, true}, report{4, false}, false},
		{report{4, false}, report{3, true}, false},
		{report{4, false}, report{4, true}, false},
		{report{4, true}, report{3, false}, true},
		{report{3, false}, report{4, true}, true},
	} {
		b := inTerm(t, 5)
		b.step(Authorities{Unit: "c1", Is: Foreign})
		for i, r := range []report{tt.first, tt.second} {
			ev := changesetOf(uint64(4+i), nil)
			ev.Changeset.Known[b.cfg.Self] = b.Seq()
			ev.Changeset.Units = []signature.UnitState{{Name: "c1", Divergences: []signature.Divergence{{Actor: other, Unreachable: b.cfg.Self.Node, Seq: r.seq, Announced: r.seq, Epoch: 6, Alone: r.alone}}}}
			b.step(ev)
		}
		if got := slices.ContainsFunc(b.Units()[0].Divergences, func(m signature.Divergence) bool { return m.Alone }); got != tt.want {
			t.Errorf("after %v and %v, alone is %v", tt.first, tt.second, got)
		}
	}
}

// The holder may die as soon as a checkpoint has returned. So the head that ends the checkpoint ends the mark too, durably.
func TestAloneEndsWithTheHead_I8(t *testing.T) {
	b := inTerm(t, 5)
	b.step(Authorities{Unit: "c1", Is: Foreign})
	b.step(TermBegun{Unit: "c1", Epoch: 7, Alone: true})
	all := b.Known().Clone()
	b.Step(b.now, HeadIn{ID: other.Node, Known: all, Applied: signature.VersionVector{other: 2}}) // a pass of the pruner, which then rests
	if fx := b.Step(b.now, HeadIn{ID: other.Node, Known: all, Applied: all}); b.HeldAlone("c1") || !fx.Save {
		t.Errorf("held alone: %v; saved: %v", b.HeldAlone("c1"), fx.Save)
	}
}

// A term without a majority counts after its release, until all have applied its changes. The
// policy must not take the other side for the only holder.
func TestHeldAloneIsNotForgotten_I8(t *testing.T) {
	for _, epoch := range []uint64{0, 7} {
		b := inTerm(t, 5)
		if b.HeldAlone("c1") {
			t.Error("a majority's term is taken for one without")
		}
		b.step(Authorities{Unit: "c1", Is: Foreign})
		b.step(TermBegun{Unit: "c1", Epoch: epoch, Alone: true})
		b.step(Authorities{Unit: "c1", Is: Foreign})
		if !b.HeldAlone("c1") {
			t.Errorf("epoch %d: forgotten as it ended", epoch)
		}
		all := b.Known().Clone()
		b.step(HeadIn{ID: other.Node, Known: all, Applied: all})
		b.wait(time.Second)
		if b.HeldAlone("c1") {
			t.Errorf("epoch %d: remembered though all have landed it", epoch)
		}
	}
}

// wonBy is a changeset of the other node with the branch of c1 that it won. The verdict's maker
// knew terms up to that epoch.
func wonBy(epoch uint64) ChangesetIn {
	line := signature.Dot{Actor: other, Seq: 9}
	ev := changesetOf(9, map[signature.Path]signature.Version{"c1": othersVersion(4, folder()), "c1/theirs": othersVersion(5, file("theirs", 0o644))})
	ev.Changeset.Units = []signature.UnitState{{Name: "c1", Branch: line, Whole: true, Verdict: signature.Verdict{
		Round: 1, Dot: signature.Dot{Actor: other, Seq: 8}, Winner: other.Node, Branch: line, Epoch: epoch,
	}}}
	return ev
}

// Both sides of a cut decide for the holder, which begins a branch from the lesser verdict. Then this node takes over. The
// former holder ignores the new split at first, and later records one that lacks itself. Each would leave that to the other.
func TestSplitIsToldAgainAcrossBranches_I8(t *testing.T) {
	b := inTerm(t, 5)
	b.step(Authorities{Unit: "c1", Is: Foreign})
	b.step(lateOf(b, 6, 0))
	b.step(Decided{Unit: "c1", Case: b.SplitCase("c1"), Winner: other.Node})
	b.step(TermBegun{Unit: "c1", Epoch: 7})
	ours := b.Units()[0].UnitState
	b.units.splits["c1"].mergeSplit(b.now, signature.Split{Round: 2, Parties: []signature.Party{{Actor: other, Base: 2}}})

	ev := changesetOf(9, nil)
	ev.Changeset.Known[b.cfg.Self] = b.Seq()
	ev.Changeset.Units = []signature.UnitState{{
		Name: "c1", Branch: signature.Dot{Actor: other, Seq: 8}, Whole: true, Verdict: ours.Verdict,
		Split: signature.Split{Round: 2, Parties: ours.Split.Parties, Found: signature.VersionVector{other: 9}},
	}}
	b.step(ev)
	var answer signature.Changeset
	b.units.addStates(&answer, ev.Changeset.Known)
	told := answer.Units
	if len(told) != 1 || len(told[0].Split.Parties) != 2 {
		t.Fatalf("it is told %+v", told)
	}

	ev.Changeset.Known[b.cfg.Self], ev.Changeset.Units[0].Split.Parties = b.Seq(), told[0].Split.Parties
	if b.step(ev); b.Seq() != ev.Changeset.Known[b.cfg.Self] {
		t.Error("it is told again, though it knows all parties")
	}
}

// A verdict covers the terms that its maker knew. It does not undo a later term that began without
// it: the last holder wins, whichever is heard of first.
func TestVerdictWithoutTheLatestTerm_I9(t *testing.T) {
	begins := TermBegun{Unit: "c1", Epoch: 7}
	for name, tt := range map[string]struct {
		then []Event // after the unit was held here by epoch 5
		wins bool
	}{
		"it comes in the term":                {[]Event{begins, wonBy(5)}, true},
		"it comes as the term is granted":     {[]Event{wonBy(5), begins}, true},
		"its maker knew of the term":          {[]Event{begins, wonBy(7)}, false},
		"the term goes on after a restart":    {[]Event{wonBy(5), Authorities{Unit: "c1", Is: Author, Held: true, Epoch: 7}}, false},
		"without a majority nobody can say":   {[]Event{TermBegun{Unit: "c1", Epoch: 7, Alone: true}, wonBy(5)}, false},
		"it was made in that of a later term": {[]Event{begins, wonBy(8)}, false},
	} {
		b := inTerm(t, 5)
		b.step(Authorities{Unit: "c1", Is: Foreign})
		for _, ev := range tt.then {
			b.step(ev)
		}
		b.wait(2 * time.Second)
		last := b.Decisions("c1")
		if won := len(last) > 0 && last[len(last)-1].Winner == b.cfg.Self.Node && b.SplitBlocks("c1") == ""; won != tt.wins {
			t.Errorf("%s: won here: %v; held: %q; decided: %+v", name, won, b.SplitBlocks("c1"), last)
		}
		if r, _ := b.ix.Get("c1/theirs"); (len(r.Versions) == 0) != tt.wins {
			t.Errorf("%s: listed: %+v", name, r.Versions)
		}
	}
}

// A node on a verdict's branch that hears of a later term merges none of it, and knows that the
// unit is split: it might be the next holder.
func TestLaterTermIsHeardOf_I9(t *testing.T) {
	b := leasedBench(t)
	b.step(wonBy(5))
	third := signature.Actor{Node: signature.NodeID{3}, Incarnation: 1}
	b.step(PeerUp{ID: third.Node, Known: signature.VersionVector{third: 2}})
	for _, epoch := range []uint64{5, 6} {
		b.step(ChangesetIn{From: third.Node, Changeset: signature.Changeset{Known: signature.VersionVector{third: epoch}, Units: []signature.UnitState{{
			Name: "c1", Divergences: []signature.Divergence{{Actor: third, Unreachable: other.Node, Seq: epoch, Announced: epoch, Epoch: epoch}},
		}}}})
		if _, undecided := b.SplitWaits("c1"); undecided != (epoch > 5) {
			t.Errorf("epoch %d: split: %v", epoch, undecided)
		}
	}
}

// Who begins a term while others' split is not decided is one of its sides, and the last to
// hold the unit.
func TestTermBegunInASplit_I9(t *testing.T) {
	b := leasedBench(t)
	third := signature.Actor{Node: signature.NodeID{3}, Incarnation: 1}
	ev := changesetOf(3, map[signature.Path]signature.Version{"c1": othersVersion(3, folder())})
	ev.Changeset.Known[third] = 2
	ev.Changeset.Units = []signature.UnitState{{
		Name: "c1",
		Divergences: []signature.Divergence{
			{Actor: other, Unreachable: third.Node, Seq: 2, Announced: 2, Epoch: 5},
			{Actor: third, Unreachable: other.Node, Seq: 2, Announced: 2, Epoch: 6},
		},
		Split: signature.Split{Round: 1, Found: signature.VersionVector{other: 3}, Parties: []signature.Party{{Actor: other}, {Actor: third}}},
	}}
	b.step(ev)
	b.step(TermBegun{Unit: "c1", Epoch: 7})
	b.wait(2 * time.Second)
	if ds := b.Decisions("c1"); len(ds) != 1 || ds[0].Winner != b.cfg.Self.Node {
		t.Errorf("decided: %+v", ds)
	}
}

// The first copy of a winning variant is not swapped in. If a term begins before it is complete, the rest must not follow later.
func TestTermBegunInTheFirstCopyOfABranch_I9(t *testing.T) {
	b := leasedBench(t)
	ev := changesetOf(5, map[signature.Path]signature.Version{"c1": othersVersion(2, folder()), "c1/late": othersVersion(3, file("late", 0o644))})
	branch := signature.Dot{Actor: other, Seq: 5}
	verdict := signature.Verdict{Round: 1, Dot: signature.Dot{Actor: other, Seq: 4}, Winner: other.Node, Branch: branch, Epoch: 6}
	ev.Changeset.Units = []signature.UnitState{{Name: "c1", Branch: branch, Whole: true, Verdict: verdict}}
	b.step(ev)
	b.wait(time.Second)
	b.put("c1", folder(), 1, 2)
	b.did(Done)
	b.step(TermBegun{Unit: "c1", Epoch: 7})
	b.wait(2 * time.Second)
	if r, _ := b.ix.Get("c1/late"); b.SplitBlocks("c1") != "" || len(r.Versions) > 0 {
		t.Errorf("held: %q; listed: %+v", b.SplitBlocks("c1"), r.Versions)
	}
}

// A unit frozen since a handover is overtaken by a later holder that did not know all of it, even
// if that changed nothing. Not so if the heir was last, or the other term was earlier. Simulated
// with seed 11404611461883817075.
func TestOvertakenWhileItStoodFrozen_I9(t *testing.T) {
	for _, tt := range []struct {
		name  string
		epoch uint64 // of the other node's term
		knew  bool   // all that was done here
		heir  signature.NodeID
		want  bool
	}{
		{"a later term without it", 8, false, signature.NodeID{3}, true},
		{"a later term of who knew all", 8, true, signature.NodeID{3}, false},
		{"a later term of who was to take it over", 8, false, other.Node, false},
		{"an earlier term", 6, false, signature.NodeID{3}, false},
	} {
		b := inTerm(t, 7)
		b.step(Authorities{Unit: "c1", Is: Author}) // handed on
		known := uint64(0)
		if tt.knew {
			known = b.Seq()
		}
		ev := lateOf(b, tt.epoch, known)
		ev.Changeset.Paths = nil
		b.step(ev)
		if got := b.Overtaken("c1", tt.heir); got != tt.want {
			t.Errorf("%s: %v", tt.name, got)
		}
	}
}

// A change on a former holder, after all have let go, does not make its old variant a part of the later term.
func TestFormerHolderKeepsItsEpoch_I9(t *testing.T) {
	b := inTerm(t, 5)
	b.step(Unreachable{IDs: []signature.NodeID{{9}}})
	b.step(Authorities{Unit: "c1", Is: Author})
	b.step(lateOf(b, 7, 0))
	made := b.Counters().VersionsMade
	b.put("c1/touched", file("touched", 0o644), 5, 1)
	b.step(Hinted{Paths: []signature.Path{"c1/touched"}})
	if b.Counters().VersionsMade == made {
		t.Fatal("the change was not recorded before the verdict")
	}
	b.wait(2 * time.Second)
	if ds := b.Decisions("c1"); len(ds) != 1 || ds[0].Winner != other.Node {
		t.Errorf("decided: %+v", ds)
	}
}
