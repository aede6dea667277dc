package replica

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/clsync/clsync/signature"
)

// The rig's peer is the author. These are further nodes.
var thirdNode, fourthNode = signature.NodeID{3}, signature.NodeID{4}

const bulk = 1000

// A relayRig notes what the core sends to the third and the fourth node. Neither answers.
type relayRig struct {
	*rig
	sent  []int // the paths of each changeset for the third
	asked []signature.NodeID
}

func newRelayRig(t *testing.T, third PeerUp) *relayRig {
	g := &relayRig{rig: newRig(t)}
	g.seen = func(fx Effects) {
		for _, c := range fx.Changesets {
			if c.To == thirdNode {
				g.sent = append(g.sent, c.Changeset.Len())
			}
		}
		g.asked = append(g.asked, fx.AskRelay...)
	}
	third.ID = thirdNode
	g.play(third)
	g.wait(time.Second)
	g.sent = nil
	return g
}

// learn merges the author's changes from one seq to another.
func (g *relayRig) learn(from, to int) {
	cs := signature.Changeset{Known: signature.VersionVector{benchPeer: uint64(to)}}
	for seq := from; seq <= to; seq++ {
		cs.Add(signature.PathVersions{Path: signature.Path(fmt.Sprint("f", seq)), Versions: []signature.Version{benchVersion(seq, signature.File)}})
	}
	g.play(HeadIn{ID: benchPeer.Node, Known: cs.Known, Applied: cs.Known})
	g.play(ChangesetIn{From: benchPeer.Node, Changeset: cs})
}

func (g *relayRig) tells(id signature.NodeID, seq int) {
	g.play(HeadIn{ID: id, Known: signature.VersionVector{benchPeer: uint64(seq)}})
}

// changeHere makes n versions here.
func (g *relayRig) changeHere(n int) {
	var ev Inspected
	for i := range n {
		p := signature.Path(fmt.Sprint("own", i))
		found := signature.Inspection{Path: p, Sig: file(string(p), 0o644), Stat: signature.Stat{Ino: uint64(1<<20 + i), Links: 1, CTime: 1, Inspected: g.now.UnixNano()}}
		ev.Results = append(ev.Results, InspectResult{Task: InspectTask{Path: p}, Found: found})
	}
	g.play(ev)
}

func TestWhenChangesAreRelayed_I3(t *testing.T) {
	for name, c := range map[string]struct {
		third PeerUp
		play  func(*relayRig)
		after time.Duration
		paths int
	}{
		"a few":                    {PeerUp{}, func(g *relayRig) { g.learn(1, 5) }, relayWait, 5},
		"a few with one of ours":   {PeerUp{}, func(g *relayRig) { g.learn(1, 5); g.changeHere(1) }, 0, 6},
		"a bulk":                   {PeerUp{}, func(g *relayRig) { g.learn(1, bulk) }, relayWait + bulk*relayWaitEach, bulk},
		"a bulk with one of ours":  {PeerUp{}, func(g *relayRig) { g.learn(1, bulk); g.changeHere(1) }, relayWait + bulk*relayWaitEach, bulk + 1},
		"a larger bulk of ours":    {PeerUp{}, func(g *relayRig) { g.learn(1, bulk); g.changeHere(bulk + 1) }, 0, 2*bulk + 1},
		"a bulk that is asked for": {PeerUp{}, func(g *relayRig) { g.learn(1, bulk); g.play(RelayAsked{thirdNode}) }, 0, bulk},
		"ours after the bulk":      {PeerUp{}, func(g *relayRig) { g.learn(1, bulk); g.changeHere(1); g.tells(thirdNode, bulk) }, 0, 1},
		"ours during a flood": {PeerUp{}, func(g *relayRig) {
			g.learn(1, bulk)
			g.changeHere(1)
			g.learn(bulk+1, 2*bulk)
			g.tells(thirdNode, bulk)
		}, 0, bulk + 1},
		"a bulk for the first release": {PeerUp{FirstRelease: true}, func(g *relayRig) { g.learn(1, bulk) }, relayWait, bulk},
	} {
		t.Run(name, func(t *testing.T) {
			g := newRelayRig(t, c.third)
			if c.play(g); c.after > 0 {
				if g.wait(c.after - time.Millisecond); g.sent != nil {
					t.Fatalf("sent early: %v", g.sent)
				}
				g.wait(2 * time.Millisecond)
			}
			if !slices.Equal(g.sent, []int{c.paths}) {
				t.Errorf("changesets of %v paths, want one of %d", g.sent, c.paths)
			}
		})
	}
}

func TestNothingIsRelayedToAPeerThatKeepsUp_I3(t *testing.T) {
	g := newRelayRig(t, PeerUp{})
	for seq := 1; seq < 100; seq++ {
		g.learn(seq, seq)
		g.tells(thirdNode, seq-1)
		g.wait(relayWait / 4)
	}
	if g.sent != nil {
		t.Errorf("changesets of %v paths", g.sent)
	}
}

func TestOnePeerIsAskedForARelay_I1(t *testing.T) {
	g := newRelayRig(t, PeerUp{})
	g.play(PeerUp{ID: fourthNode})
	expect := func(when string, want ...signature.NodeID) {
		t.Helper()
		g.asked = nil
		if g.wait(10 * time.Second); !slices.Equal(g.asked, want) {
			t.Errorf("%s: asked %v, want %v", when, g.asked, want)
		}
	}
	g.tells(thirdNode, 5)
	expect("for a few changes")
	g.tells(benchPeer.Node, 2*bulk)
	g.tells(thirdNode, bulk)
	g.tells(fourthNode, 2*bulk)
	expect("while the author is connected")
	g.play(PeerDown{ID: benchPeer.Node})
	expect("without the author", fourthNode)
	g.play(ChangesetIn{From: fourthNode})
	expect("after a changeset that does not have them", fourthNode)
	g.play(PeerDown{ID: fourthNode})
	expect("without the one that was asked", thirdNode)
	g.play(PeerUp{ID: benchPeer.Node})
	g.play(PeerUp{ID: thirdNode, Known: signature.VersionVector{benchPeer: bulk}})
	expect("when the author has lost its index", thirdNode)
	g.play(PeerUp{ID: thirdNode, Known: signature.VersionVector{benchPeer: bulk}, FirstRelease: true})
	expect("of the first release")
}
