package replica

import (
	"testing"
	"time"

	"github.com/clsync/clsync/signature"
)

// asksToDecide returns how often a decision is asked for from these events on, within a while.
func (b *bench) asksToDecide(d time.Duration, first ...Event) (n int) {
	for _, ev := range first {
		n += len(b.Step(b.now, ev).Decide)
	}
	for end := b.now.Add(d); b.now.Before(end); b.now = b.now.Add(100 * time.Millisecond) {
		n += len(b.Step(b.now, Tick{}).Decide)
	}
	return n
}

// reported is a changeset of a node that has found the split of c as well, between these nodes.
func reported(by signature.Actor, parties ...signature.Actor) ChangesetIn {
	s := signature.Split{Round: 1, Found: signature.VersionVector{by: 9}}
	k := signature.VersionVector{by: 9}
	for _, a := range parties {
		s.Parties = append(s.Parties, signature.Party{Actor: a})
		k[a] = max(k[a], 2)
	}
	return ChangesetIn{From: by.Node, Changeset: signature.Changeset{Known: k, Units: []signature.UnitState{{Name: "c", Split: s}}}}
}

// Each node that finds a split says so, some of them late. It is the same one: nobody is
// asked again, and what came of it stays.
func TestLateReportOfASplit_I8(t *testing.T) {
	b := apart(t)
	b.step(theirs(true))
	if n := b.asksToDecide(2 * time.Second); n != 1 {
		t.Fatalf("asked %d times", n)
	}
	b.step(Decided{Unit: "c", Case: b.SplitCase("c"), Why: "left to the operator"})
	held := b.SplitBlocks("c")
	b.step(PeerUp{ID: third.Node})
	b.step(reported(third, signature.Actor{Node: signature.NodeID{1}, Incarnation: 1}, other))
	if n := b.asksToDecide(2 * time.Second); n != 0 {
		t.Errorf("asked %d times more", n)
	}
	if now := b.SplitBlocks("c"); now != held {
		t.Errorf("was %q, is %q", held, now)
	}
	// A further party makes it another case.
	b.step(reported(third, third, other))
	if n := b.asksToDecide(2 * time.Second); n != 1 {
		t.Errorf("with a further party asked %d times", n)
	}
}

// A node that has changed nothing leaves the decision to one that has, however low its ID
// is: no party can be passed over, so all agree on who is the first of them.
func TestPartyDecides_I8(t *testing.T) {
	b := apart(t)
	fourth := signature.Actor{Node: signature.NodeID{4}, Incarnation: 1}
	b.step(PeerUp{ID: third.Node})
	b.step(reported(third, third, fourth))
	if n := b.asksToDecide(2 * time.Second); n != 0 {
		t.Errorf("asked %d times while a party is there", n)
	}
	if n := b.asksToDecide(2*time.Second, PeerDown{ID: third.Node}); n != 1 {
		t.Errorf("asked %d times while none is: who is waited for must be said", n)
	}
}

// Who has just come may bring the changes of a further party.
func TestSplitWaitsForWhatPeersBring_I8(t *testing.T) {
	b := apart(t)
	b.step(PeerUp{ID: third.Node, Known: signature.VersionVector{third: 4}})
	b.step(theirs(true))
	if n := b.asksToDecide(5 * time.Second); n != 0 {
		t.Errorf("asked %d times before all is known", n)
	}
	if n := b.asksToDecide(time.Second, ChangesetIn{From: third.Node, Changeset: signature.Changeset{Known: signature.VersionVector{third: 4}}}); n != 1 {
		t.Errorf("asked %d times then", n)
	}
	// One that never tells is not waited for.
	b = apart(t)
	b.step(PeerUp{ID: third.Node, Known: signature.VersionVector{third: 4}})
	b.step(theirs(true))
	if n := b.asksToDecide(splitTimeout + time.Second); n != 1 {
		t.Errorf("asked %d times in the end", n)
	}
}

// A verdict would replace the versions of what is no unit any more, and the peers would not follow.
func TestSplitOfAFormerUnitRests_I8(t *testing.T) {
	b := apart(t)
	b.step(theirs(true))
	b.cfg.Unit = func(signature.Path) (string, bool) { return "", false }
	if n := b.asksToDecide(2 * time.Second); n != 0 {
		t.Errorf("asked %d times", n)
	}
	b.cfg.Unit = firstName
	if n := b.asksToDecide(2 * time.Second); n != 1 {
		t.Errorf("asked %d times once it is a unit again", n)
	}
}

// A node with another setting must name the peers' branch, or they ignore its changes there.
func TestBranchOfAnotherNodesUnitIsNamed_I1(t *testing.T) {
	branch := signature.Dot{Actor: other, Seq: 4}
	for _, theyKnowOurs := range []bool{true, false} {
		b := apart(t)
		b.cfg.Unit = func(signature.Path) (string, bool) { return "", false }
		ev := theirs(false)
		ev.Changeset.Units = []signature.UnitState{{Name: "c", Branch: branch, Whole: true,
			Verdict: signature.Verdict{Round: 1, Dot: signature.Dot{Actor: other, Seq: 3}, Winner: other.Node, Branch: branch}}}
		want := signature.Dot{}
		if ev.Changeset.Known[other] = branch.Seq; theyKnowOurs {
			ev.Changeset.Known[b.cfg.Self], want = b.seq, branch
		}
		b.step(ev)
		var cs signature.Changeset
		cs.Add(signature.PathVersions{Path: "c/d/f"})
		b.units.addStates(&cs, b.known)
		var named signature.Dot
		for _, s := range cs.Units {
			named = s.Branch
		}
		if named != want {
			t.Errorf("they know ours: %v; the branch is %v", theyKnowOurs, named)
		}
	}
}

// The index does not describe the disk of a unit while an apply is under way in it. Other units do not count.
func TestSplitWaitsForAppliesInItsUnit_I8(t *testing.T) {
	b := apart(t)
	b.step(theirs(true))
	b.applier.active["c/x"], b.applier.active["d/x"] = true, true
	if n := b.asksToDecide(2 * time.Second); n != 0 {
		t.Errorf("asked %d times", n)
	}
	delete(b.applier.active, "c/x")
	if n := b.asksToDecide(2 * time.Second); n != 1 {
		t.Errorf("asked %d times after the apply", n)
	}
}

func TestPartyWithoutSession_I8(t *testing.T) {
	b := apart(t)
	b.step(theirs(true))
	for _, c := range []struct {
		after Event
		want  signature.NodeID
	}{
		{Tick{}, signature.NodeID{}},
		{PeerDown{ID: other.Node}, other.Node},
		{PeerUp{ID: other.Node}, signature.NodeID{}},
		{PeerDown{ID: other.Node}, other.Node},
		{NodeRemoved{ID: other.Node}, signature.NodeID{}},
	} {
		b.step(c.after)
		if got := b.PartyWithoutSession("c"); got != c.want {
			t.Errorf("after %T: %v, want %v", c.after, got, c.want)
		}
	}
}

// Nodes that know of different parties may each take themselves for the first. A party of both refuses one of them.
func TestPartyLeavesOnlyToAnEarlierParty_I8(t *testing.T) {
	b := apart(t)
	b.step(theirs(true))
	first := signature.Actor{Node: signature.NodeID{0, 1}, Incarnation: 1}
	if b.LeavesTo("c", other.Node) || b.LeavesTo("c", first.Node) {
		t.Error("leaves it to a later party, or to a node that is none")
	}
	b.step(PeerUp{ID: first.Node})
	b.step(reported(first, first, other))
	if !b.LeavesTo("c", first.Node) {
		t.Error("does not leave it to an earlier party")
	}
}
