package replica

import (
	"slices"
	"testing"
	"time"

	"github.com/clsync/clsync/signature"
)

// A node has a new disk, a new index, and a saved term of c1. It must not delete the unit on all nodes.
func TestEmptyDiskNeverWins_I2(t *testing.T) {
	b := leasedBench(t)
	b.Core = New(b.cfg, b.ix, Start{Known: signature.VersionVector{}, Unscanned: true})
	ev := wonBy(6)
	ev.Changeset.Units[0].Divergences = []signature.Divergence{{Actor: other, Unreachable: b.cfg.Self.Node, Seq: 9, Announced: 9, Epoch: 6}}
	b.step(BlockUnits{map[string]string{"c1": "its lease was held here"}})
	b.step(PeerUp{ID: other.Node, Known: ev.Changeset.Known, Applied: ev.Changeset.Known})
	b.step(ev)
	b.step(Authorities{Unit: "c1", Is: Author, Held: true, Epoch: 7})
	if _, undecided := b.SplitWaits("c1"); undecided {
		t.Fatal("the saved term makes a split")
	}

	b.units.recordSplit(b.now, b.units.splits["c1"], []signature.Party{{Actor: other}, {Actor: b.cfg.Self}}, &Effects{})
	b.step(Hinted{Paths: []signature.Path{""}, Deep: true})
	b.step(ScanDone{})
	for range 5 {
		b.wait(time.Second)
	}
	if all := b.Decisions("c1"); len(all) != 2 || all[0].Winner != b.cfg.Self.Node || all[1].Winner != other.Node || !isLive(b.get("c1")) {
		t.Errorf("c1 has the versions %v after %+v", b.get("c1").Versions, all)
	}
}

// emptyWinner has nothing on its disk, knows the other node's variant of a unit, and has just won against the given parties.
// Its index is not new: the daemon has been restarted since the disk was replaced.
func emptyWinner(t *testing.T, unit string, parties ...signature.Actor) (*bench, *splitUnit) {
	b := leasedBench(t)
	if unit == wholeTree {
		b.cfg.Unit = func(signature.Path) (string, bool) { return wholeTree, true }
	}
	b.step(Hinted{Paths: []signature.Path{""}, Deep: true})
	b.step(ScanDone{})
	b.step(BlockUnits{map[string]string{unit: "its lease was held here"}})
	b.receive(9, map[signature.Path]signature.Version{"c1": othersVersion(4, folder()), "c1/theirs": othersVersion(5, file("theirs", 0o644))})
	u := b.units.ensure(unit)
	for _, a := range parties {
		b.units.recordSplit(b.now, u, []signature.Party{{Actor: a}}, &Effects{})
	}
	b.units.declareWinner(b.now, u, b.cfg.Self.Node, "", &Effects{})
	return b, u
}

func TestEmptyWinnerCedes_I2(t *testing.T) {
	later := signature.Actor{Node: signature.NodeID{9}, Incarnation: 1}
	for _, tt := range []struct {
		name, unit string
		parties    []signature.Actor
		want       signature.Actor
	}{
		{"after a restart", "c1", []signature.Actor{other}, other},
		{"as the only party", "c1", nil, other},
		{"the whole tree", wholeTree, []signature.Actor{other}, other},
		{"to the latest term", "c1", []signature.Actor{other, later}, later},
	} {
		b, u := emptyWinner(t, tt.unit, tt.parties...)
		u.diverge(divergenceKey{later, other.Node}, divergence{seq: 1, announced: 1, epoch: 3})
		if b.wait(time.Second); u.verdict.Winner != tt.want.Node || !isLive(b.get("c1/theirs")) {
			t.Errorf("%s: c1/theirs has the versions %v after %+v", tt.name, b.get("c1/theirs").Versions, u.history)
		}
	}
}

func TestEmptyVariantMayWin_I9(t *testing.T) {
	b, u := emptyWinner(t, "c1", other)
	b.units.noteClaim("c1")
	if b.wait(time.Second); u.branch.IsZero() {
		t.Errorf("after a claim: %+v", u.history)
	}

	b, u = emptyWinner(t, wholeTree, other)
	deletion := signature.Version{Dot: b.newDot(&Effects{}), Sig: signature.Signature{Type: signature.Absent}}
	b.Core.put(signature.Record{Path: "last", Versions: []signature.Version{deletion}, Applied: signature.Applied{Version: deletion, Form: signature.Plain}})
	if b.wait(time.Second); u.branch.IsZero() {
		t.Errorf("after a deletion: %+v", u.history)
	}
}

func TestEmptyWinnerWaitsForAServer_I2(t *testing.T) {
	b, u := emptyWinner(t, "c1")
	b.step(PeerDown{ID: other.Node})
	if b.wait(time.Second); !u.branch.IsZero() || b.Settles("c1") {
		t.Fatalf("it does not wait: %q", u.whyBlocked())
	}
	b.step(PeerUp{ID: other.Node, Known: b.known, Applied: b.known})
	if u.verdict.Winner != other.Node {
		t.Errorf("the decisions are %+v", u.history)
	}
}

func TestVerdictIsNotCededBack_I8(t *testing.T) {
	b, u := emptyWinner(t, "c1", other)
	b.wait(time.Second)
	b.step(Decided{Unit: "c1", Case: u.verdict.Case, Winner: b.cfg.Self.Node}) // as the other would, with an empty disk too
	b.wait(time.Second)
	if i := slices.IndexFunc(u.history, func(d signature.Decision) bool { return d.Winner == other.Node }); i != len(u.history)-2 || u.branch.IsZero() {
		t.Errorf("the decisions are %+v", u.history)
	}
}
