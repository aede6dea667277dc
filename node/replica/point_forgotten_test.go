package replica

import (
	"testing"
	"time"

	"github.com/clsync/clsync/signature"
)

// A node with a new index hears that c1 runs on it, though it does not.
func TestForgottenRunEndsWithOneWholeCopy_I9(t *testing.T) {
	var nobody signature.NodeID
	self := leasedBench(t).cfg.Self.Node
	for _, tt := range []struct {
		name          string
		onDisk        bool
		marked        time.Duration // after the run's point
		found, winner signature.NodeID
	}{
		{name: "its disk is new", found: other.Node, winner: other.Node},
		{name: "its disk is new, and nobody has a point"},
		{name: "it ran on this disk", onDisk: true, marked: -10 * time.Second, winner: self},
		{name: "its disk is an old image", onDisk: true, marked: -time.Hour},
		{name: "its disk was restored later", onDisk: true, marked: time.Hour},
	} {
		b := leasedBench(t)
		b.Core = New(b.cfg, b.ix, Start{Known: signature.VersionVector{}, Join: []signature.NodeID{other.Node}, Marked: b.now.Add(tt.marked)})
		b.step(Authorities{Unit: "c1", Is: Author})
		if tt.onDisk {
			b.put("c1", folder(), 1, 2)
			b.step(Hinted{Paths: []signature.Path{"c1"}})
		}
		b.wait(time.Second)

		ev := wonBy(6)
		ev.Changeset.Runs = []signature.Run{{Unit: "c1", Node: self, Epoch: 7, Round: 3, Running: true, Interval: time.Second}}
		b.step(PeerUp{ID: other.Node, Known: ev.Changeset.Known, Applied: ev.Changeset.Known})
		b.step(ev)
		for range 5 {
			b.wait(time.Second)
		}
		if asks := b.FindsPoint("c1"); asks == tt.onDisk || asks && (len(b.Points()) > 0 || !b.Following("c1").Run.Running) {
			t.Errorf("%s: it asks for the point: %v; it has stored %v", tt.name, asks, b.Points())
		}
		b.step(PointFound{Unit: "c1", Node: tt.found})

		winner := nobody
		if v := b.UnitState("c1").Verdict; v.Dot.Actor == b.cfg.Self {
			winner = v.Winner
		}
		if run := b.Following("c1").Run; winner != tt.winner || run.Running {
			t.Errorf("%s: it lets %v win, and announces %+v", tt.name, winner, run)
		}
	}
}
