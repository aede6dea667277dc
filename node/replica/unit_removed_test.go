package replica

import (
	"testing"

	"github.com/clsync/clsync/signature"
)

// A removed node never answers, and never begins a branch. Its removal also takes our divergences from it.
func TestRemovedNodeIsNoSide_I8(t *testing.T) {
	for _, theirs := range []uint64{0, 4, 7} {
		b := inTerm(t, 5)
		b.step(lateOf(b, theirs, 0))
		b.step(PeerDown{ID: other.Node})
		if theirs == 0 { // the policy is asked already
			b.now = b.now.Add(2 * splitWait)
			b.Step(b.now, Tick{})
		}
		b.step(NodeRemoved{ID: other.Node})
		b.wait(2 * splitWait)
		if ds := b.Decisions("c1"); len(ds) != 1 || ds[0].Winner != b.cfg.Self.Node || b.SplitBlocks("c1") != "" {
			t.Errorf("against the epoch %d: %q after %+v", theirs, b.SplitBlocks("c1"), ds)
		}
	}
}

// The winner of a split dies, the unit is taken over, and the dead node is removed at once. No divergence has the new epoch then.
func TestTakeOverFromARemovedWinner_I9(t *testing.T) {
	b := inTerm(t, 5)
	b.step(lateOf(b, 7, 0))
	b.step(Authorities{Unit: "c1", Is: Foreign})
	b.wait(2 * splitWait)
	b.step(PeerDown{ID: other.Node})
	b.step(TermBegun{Unit: "c1", Epoch: 8})
	if ds := b.Decisions("c1"); len(ds) != 1 || ds[0].Winner != other.Node || !b.Undecided("c1") {
		t.Fatalf("%q after %+v", b.SplitBlocks("c1"), ds)
	}
	b.step(NodeRemoved{ID: other.Node})
	b.wait(2 * splitWait)
	if ds := b.Decisions("c1"); len(ds) != 2 || ds[1].Winner != b.cfg.Self.Node || b.SplitBlocks("c1") != "" {
		t.Errorf("%q after %+v", b.SplitBlocks("c1"), ds)
	}
}

// Without its epoch a party must not win against a node that may have held the unit since.
func TestPartyWithoutEpochDoesNotBeatATerm_I9(t *testing.T) {
	b := inTerm(t, 5)
	u := b.units.splits["c1"]
	clear(u.divergences)
	u.diverge(divergenceKey{other, b.cfg.Self.Node}, newDivergence(2, 2, 7, false))
	b.units.recordSplit(b.now, u, []signature.Party{{Actor: b.cfg.Self}}, &Effects{})
	b.wait(2 * splitWait)
	if ds := b.Decisions("c1"); len(ds) > 0 {
		t.Errorf("decided: %+v", ds)
	}
}
