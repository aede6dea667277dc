package replica

import (
	"testing"
	"time"

	"github.com/clsync/clsync/signature"
)

// afterDeath returns a node without leases that has died while c1 ran, and is scanning its disk. It has not recorded c1/late.
func afterDeath(t *testing.T) unitBench {
	b := newUnitBench(t)
	b.step(Started{Unit: "c1", Fresh: true})
	b.write("c1/late")
	b.Core = New(b.cfg, b.ix, Start{Seq: b.Seq(), Known: b.Known(), Points: b.Points(), Units: b.Units()})
	b.step(Hinted{Paths: []signature.Path{""}, Deep: true})
	b.step(PeerUp{ID: other.Node, Known: b.Known().Clone(), Applied: b.Known().Clone()})
	return b
}

// takenOver is the news of a peer that has run c1, and made a folder in it.
func takenOver(b unitBench, running bool) ChangesetIn {
	ev := changesetOf(5, map[signature.Path]signature.Version{"c1/theirs": othersVersion(5, folder())})
	ev.Changeset.Known.Join(b.Known())
	ev.Changeset.Runs = []signature.Run{{Unit: "c1", Node: other.Node, Round: 9, Running: running}}
	ev.Changeset.Units = []signature.UnitState{{Name: "c1", Divergences: []signature.Divergence{{Actor: other, Unreachable: b.cfg.Self.Node, Seq: 5, Announced: 5}}}}
	return ev
}

func TestLastChangesOfADeadNodeAreASide_I9(t *testing.T) {
	for _, tt := range []struct{ foundFirst, running bool }{{true, true}, {true, false}, {false, true}, {false, false}} {
		b := afterDeath(t)
		events := []Event{takenOver(b, tt.running), Hinted{Paths: []signature.Path{"c1/late"}, Now: true}}
		if tt.foundFirst {
			events[0], events[1] = events[1], events[0]
		}
		for _, ev := range events {
			b.step(ev)
			b.wait(200 * time.Millisecond)
		}
		sides := b.SplitSides("c1")
		if len(b.apply) > 0 || len(sides) != 2 || len(sides[0].Changes) != 1 || len(sides[1].Changes) != 1 {
			t.Errorf("%+v: it applies %v, and has the sides %+v", tt, b.apply, sides)
		}
	}
}

func TestDeadNodeWithoutLastChangesFollows_I9(t *testing.T) {
	for name, end := range map[string]Event{"the run has ended": Stopped{Unit: "c1"}, "the scan has ended": ScanDone{}} {
		b := afterDeath(t)
		delete(b.disk, "c1/late")
		b.step(takenOver(b, false))
		b.step(end)
		b.wait(time.Second)
		if len(b.apply) != 1 || b.Undecided("c1") {
			t.Errorf("%s: it applies %v; split: %v", name, b.apply, b.Undecided("c1"))
		}
	}
}
