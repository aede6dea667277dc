package replica

import (
	"testing"
	"time"

	"github.com/clsync/clsync/signature"
)

// afterStop returns a node that has started again and is scanning its disk. Its peer has all that it had recorded.
func afterStop(t *testing.T, absent bool) unitBench {
	b := newUnitBench(t)
	b.startAgain(Start{Absent: absent, Members: map[signature.NodeID]signature.VersionVector{other.Node: b.Known().Clone()}})
	return b
}

func (b unitBench) startAgain(s Start) {
	if s.Known = b.Known(); s.Known[b.cfg.Self] > 0 {
		s.Seq = b.Seq()
	}
	b.Core = New(b.cfg, b.ix, s)
	b.step(Hinted{Paths: []signature.Path{""}, Deep: true})
	b.step(PeerUp{ID: other.Node, Known: s.Members[other.Node].Clone(), Applied: s.Members[other.Node].Clone()})
}

// changedMeanwhile is the news of a peer that has made a folder in c1 while it had lost this node.
func changedMeanwhile(b unitBench) ChangesetIn {
	ev := takenOver(b, false)
	ev.Changeset.Runs = nil
	ev.Changeset.Known = signature.VersionVector{other: 5}
	ev.Changeset.Known.Join(b.Members()[other.Node])
	return ev
}

func TestChangesOfAnAbsenceAreASide_I9(t *testing.T) {
	for _, tt := range []struct{ absent, foundFirst bool }{{true, true}, {true, false}, {false, true}, {false, false}} {
		b := afterStop(t, tt.absent)
		events := []Event{changedMeanwhile(b), b.write("c1/meanwhile")}
		if tt.foundFirst {
			events[0], events[1] = events[1], events[0]
		}
		for _, ev := range append(events, ScanDone{}) {
			b.step(ev)
			b.wait(200 * time.Millisecond)
		}
		if split, merged := b.Undecided("c1"), len(b.apply) > 0; split != tt.absent || merged == split {
			t.Errorf("%+v: split: %v; it applies %v", tt, split, b.apply)
		}
	}
}

// The server has died before it could send a change, and has been rebooted.
func TestUnsentChangesOfAnAbsenceAreASide_I9(t *testing.T) {
	for _, arrived := range []bool{false, true} {
		b := newUnitBench(t)
		reported := b.Known().Clone()
		b.step(b.write("c1/last"))
		b.cfg.Self.Incarnation++
		b.startAgain(Start{Absent: true, Members: map[signature.NodeID]signature.VersionVector{other.Node: reported}})
		news := changedMeanwhile(b)
		if arrived {
			news.Changeset.Known.Join(b.Known())
		}
		if b.step(news); b.Undecided("c1") == arrived {
			t.Errorf("the change had arrived: %v; split: %v", arrived, b.Undecided("c1"))
		}
	}
}

func TestUnchangedUnitFollowsAfterAnAbsence_I12(t *testing.T) {
	for name, meanwhile := range map[string]func(unitBench){
		"nothing": func(unitBench) {},
		"its folder's time": func(b unitBench) {
			b.put("c1", signature.Signature{Type: signature.Folder, MTime: 5}, 1000000, 2)
			b.step(Hinted{Paths: []signature.Path{"c1"}, Now: true})
		},
		"a neighbour's file that is still being read": func(b unitBench) { b.Step(b.now, b.write("c2/large")) },
	} {
		b := afterStop(t, true)
		b.step(changedMeanwhile(b))
		meanwhile(b)
		b.wait(time.Second)
		if part := b.Progress("c1", b.Known()); len(b.apply) > 0 || !part.Queued || !part.Scanning {
			t.Errorf("%s: before the end of the scan it applies %v, and has %+v", name, b.apply, part)
		}
		b.step(ScanDone{})
		if b.wait(time.Second); len(b.apply) == 0 || b.Undecided("c1") {
			t.Errorf("%s: it applies %v; split: %v", name, b.apply, b.Undecided("c1"))
		}
	}
}

func TestAbsenceLastsUntilAUnitIsInspected_I9(t *testing.T) {
	b := afterStop(t, true)
	b.step(changedMeanwhile(b))
	reading := b.Step(b.now, b.write("c1/large")).Inspect
	b.step(ScanDone{})
	putOff := b.results(reading)
	putOff.Results[0] = InspectResult{Task: reading[0], Later: time.Second, Delayed: true} // as by big_delay
	b.step(putOff)
	b.now = b.now.Add(2 * time.Second)
	reading = b.Step(b.now, Tick{}).Inspect
	if b.wait(time.Second); len(reading) == 0 || len(b.apply) > 0 || !b.Progress("c1", nil).Scanning {
		t.Fatalf("%d inspections, %d applies", len(reading), len(b.apply))
	}
	if b.step(b.results(reading)); !b.Undecided("c1") {
		t.Error("no split")
	}
}

// The monitor has yet to report what was written during the pause. A scan that was under way may have passed it.
func TestChangesOfAPauseAreASide_I9(t *testing.T) {
	for _, scanning := range []bool{false, true} {
		b := afterStop(t, false)
		if !scanning {
			b.step(ScanDone{})
		}
		b.step(b.write("c1/log"))
		b.step(HeadIn{ID: other.Node, Known: b.Known().Clone(), Applied: b.Known().Clone()})
		b.wait(time.Minute)
		news, late := changedMeanwhile(b), b.write("c1/log")
		b.scans = nil
		b.step(PeerDown{ID: other.Node, Absent: true})
		b.step(PeerUp{ID: other.Node, Known: news.Changeset.Known.Clone(), Applied: news.Changeset.Known.Clone()})
		if b.step(news); scanning {
			b.step(ScanDone{})
		}
		reading := b.Step(b.now, late).Inspect
		b.step(ScanDone{})
		if b.wait(time.Second); len(b.scans) != 1 || len(b.apply) > 0 || b.Undecided("c1") {
			t.Fatalf("scanning %v: it scans %q and applies %v; split: %v", scanning, b.scans, b.apply, b.Undecided("c1"))
		}
		if b.step(b.results(reading)); !b.Undecided("c1") {
			t.Errorf("scanning %v: no split", scanning)
		}
	}
}

// The scan may take longer than points may be overdue. The copy must stay at its point all that time.
func TestPointWaitsForTheScanAfterAnAbsence_I9(t *testing.T) {
	f := newIdleCopy()
	f.do(PeerDown{ID: benchPeer.Node, Absent: true})
	f.do(PeerUp{ID: benchPeer.Node})
	cs := f.changeset()
	seq := uint64(f.seq)
	cs.Units = []signature.UnitState{{Name: wholeTree, Divergences: []signature.Divergence{{Actor: benchPeer, Unreachable: benchSelf.Node, Seq: seq, Announced: seq}}}}
	f.do(ChangesetIn{From: benchPeer.Node, Changeset: cs})
	f.change("a")
	f.point()
	f.wait(2 * PointsOverdue)
	f.is(t, "during the scan", true, 1)
	f.do(ScanDone{})
	f.is(t, "after it", true, 0)
}

func TestChangeAfterAnAbsenceIsNoSide(t *testing.T) {
	b := afterStop(t, true)
	b.step(ScanDone{})
	b.step(b.write("c1/later"))
	if b.step(changedMeanwhile(b)); b.Undecided("c1") {
		t.Error("split")
	}
}
