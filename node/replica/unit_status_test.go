package replica

import (
	"slices"
	"testing"
	"time"

	"github.com/clsync/clsync/signature"
)

// A verdict is remembered with its reason, told with the unit, and not lost with the
// next ones until there are too many.
func TestDecisionsAreRemembered_I8(t *testing.T) {
	b := apart(t)
	b.step(theirs(true))
	b.decidedFor(other.Node)
	said := b.Decisions("c")
	if len(said) != 1 || said[0].Winner != other.Node || said[0].Why != "test" || said[0].When != b.now.UnixNano() || said[0].Dot.Actor.Node != (signature.NodeID{1}) {
		t.Fatalf("remembers %+v", said)
	}
	if cs := b.nextChangeset(); len(cs.Units) != 1 || !slices.Equal(cs.Units[0].Decisions, said) {
		t.Errorf("tells %+v", cs.Units)
	}
	later := signature.UnitState{Name: "c"}
	for i := range uint64(signature.MaxDecisions) {
		d := signature.Decision{Round: i + 2, Dot: signature.Dot{Actor: third, Seq: i + 1}, Winner: third.Node, Why: "later"}
		later.Decisions = append(later.Decisions, d)
		later.Verdict = signature.Verdict{Round: d.Round, Dot: d.Dot, Winner: d.Winner}
	}
	b.step(ChangesetIn{From: other.Node, Changeset: signature.Changeset{Known: signature.VersionVector{third: signature.MaxDecisions}, Units: []signature.UnitState{later}}})
	if now := b.Decisions("c"); !slices.Equal(now, later.Decisions) {
		t.Errorf("remembers %+v", now)
	}
}

// A node that disowns its changes says by its new name what it has decided, and what that
// was stays known.
func TestDisownedDecision_I8(t *testing.T) {
	b := apart(t)
	b.step(theirs(true))
	b.decidedFor(other.Node)
	b.disowned(signature.VersionVector{})
	said := b.Decisions("c")
	if len(said) != 1 || said[0].Why != "test" || said[0].Dot.Actor.Incarnation != 2 {
		t.Errorf("remembers %+v", said)
	}
}

// A unit is behind since its first pending change arrived, whatever came to the same path later.
func TestUnitIsBehindSince(t *testing.T) {
	b := apart(t)
	if since := b.Progress("c", nil).Since; !since.IsZero() {
		t.Errorf("behind since %v with nothing pending", since)
	}
	b.step(BlockUnits{Reasons: map[string]string{"c": "runs here"}})
	came := b.now
	b.step(theirs(false))
	b.wait(3 * time.Second)
	b.step(changesetOf(9, map[signature.Path]signature.Version{"c/g": othersVersion(9, file("again", 0o644))}))
	if since := b.Progress("c", nil).Since; !since.Equal(came) {
		t.Errorf("behind since %v, want %v", since, came)
	}
}
