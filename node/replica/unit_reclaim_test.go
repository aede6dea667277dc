package replica

import (
	"testing"
	"time"

	"github.com/clsync/clsync/signature"
)

// A node with a new index holds c1 by its saved term, and hears of a branch whose latest term is some node's.
func TestOnlyARunningHolderReclaims_I9(t *testing.T) {
	for _, tt := range []struct {
		name               string
		ours, live, onDisk bool
		lost, reclaims     bool
	}{
		{name: "it runs", ours: true, live: true, onDisk: true, reclaims: true},
		{name: "its lease is not renewed", ours: true, onDisk: true},
		{name: "its disk is empty", ours: true, live: true},
		{name: "another node has held it since", live: true, onDisk: true, lost: true},
	} {
		b := leasedBench(t)
		b.Core = New(b.cfg, b.ix, Start{Known: signature.VersionVector{}, Join: []signature.NodeID{other.Node}})
		b.step(Authorities{Unit: "c1", Is: Author, Held: true, Epoch: 7, Live: tt.live})
		if tt.onDisk {
			b.put("c1", folder(), 1, 2)
			b.step(Hinted{Paths: []signature.Path{"c1"}})
		}
		b.wait(time.Second)

		ev, last := wonBy(6), signature.Divergence{Actor: other, Unreachable: b.cfg.Self.Node, Seq: 9, Announced: 9, Epoch: 8}
		if tt.ours {
			last = signature.Divergence{Actor: signature.Actor{Node: b.cfg.Self.Node, Incarnation: 77}, Unreachable: other.Node, Seq: 1, Announced: 1, Epoch: 7}
			ev.Changeset.Known[last.Actor] = 1
		}
		ev.Changeset.Units[0].Divergences = []signature.Divergence{last}
		b.step(PeerUp{ID: other.Node, Known: ev.Changeset.Known, Applied: ev.Changeset.Known})
		b.step(ev)
		for range 5 {
			b.wait(time.Second)
		}
		if reclaims := b.Branch("c1").Actor == b.cfg.Self; reclaims != tt.reclaims || b.HasLost("c1") != tt.lost {
			t.Errorf("%s: a branch begins here: %v; it has lost: %v", tt.name, reclaims, b.HasLost("c1"))
		}
	}
}

// A former holder returns, and the winning branch arrives before its core hears of the saved term.
func TestBeatenTermDoesNotBeginAgain_I8(t *testing.T) {
	b := inTerm(t, 5)
	b.step(Authorities{Unit: "c1"}) // as after a restart
	ev := wonBy(6)
	ev.Changeset.Known[b.cfg.Self] = b.Seq()
	ev.Changeset.Units[0].Divergences = []signature.Divergence{{Actor: other, Unreachable: b.cfg.Self.Node, Seq: 9, Announced: 9, Epoch: 6}}
	b.step(ev)
	b.step(Authorities{Unit: "c1", Is: Author, Held: true, Epoch: 5})
	if !b.HasLost("c1") {
		t.Errorf("c1 is blocked by %q", b.SplitBlocks("c1"))
	}
}
