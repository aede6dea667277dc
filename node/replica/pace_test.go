package replica

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/clsync/clsync/signature"
)

// Paths that cannot go on are out of the way of other changes, and are applied once the cause has gone.
func TestStuckPathsBurdenNoStep_I12(t *testing.T) {
	refuse := func(typ signature.Type) func(Event) {
		return func(ev Event) {
			applied, _ := ev.(Applied)
			for i, res := range applied.Results {
				if res.Task.Target.Type == typ {
					applied.Results[i] = ApplyResult{Task: res.Task, Outcome: Blocked, Err: errors.New("read-only")}
				} else if typ == signature.Folder {
					applied.Results[i] = ApplyResult{Task: res.Task, Outcome: NoParent}
				}
			}
		}
	}
	answer := func(outcome FetchOutcome, err error) func(Event) {
		return func(ev Event) {
			fetched, _ := ev.(Fetched)
			for i := range fetched.Items {
				fetched.Items[i].Outcome, fetched.Items[i].Err = outcome, err
			}
		}
	}
	const n = 500
	for name, fail := range map[string]func(Event){
		"the disk refuses them":         refuse(signature.File),
		"the disk refuses their folder": refuse(signature.Folder),
		"staging is full":               answer(Failed, errors.New("no space")),
		"the peer lacks them":           answer(NotHere, nil),
	} {
		g := newRig(t)
		g.fail = fail
		g.receive(n, func(int, *signature.Version) {})
		for seq := range uint64(2) {
			fetched := g.fetched
			g.play(HeadIn{ID: benchPeer.Node, Known: g.known, Applied: signature.VersionVector{benchPeer: n + 1, other: seq + 1}})
			if considered := len(g.pending.ready) + g.pending.lacking[Small].Len(); len(g.pending.all) < n || considered > 0 || g.fetched > fetched {
				t.Errorf("%s: of %d pending paths, each step considers %d, and a head has %d asked for", name, len(g.pending.all), considered, g.fetched-fetched)
			}
			g.wait(time.Minute + time.Millisecond)
		}
		g.fail = func(Event) {}
		if g.wait(time.Minute); len(g.pending.all)+g.pending.resting.len()+len(g.pending.unmade) > 0 {
			t.Errorf("%s: afterwards %+v", name, g.State())
		}
	}
}

// A refused content is asked for at once when a peer may have got it.
func TestNewsOfAPeerEndsTheRest(t *testing.T) {
	known := signature.VersionVector{benchPeer: 2, other: 1}
	for _, ev := range []Event{PeerUp{ID: signature.NodeID{3}, Known: known}, HeadIn{ID: benchPeer.Node, Known: known, Applied: known}} {
		g := newRig(t)
		g.fail = func(ev Event) {
			if fetched, ok := ev.(Fetched); ok {
				fetched.Items[0].Outcome = NotHere
			}
		}
		g.receive(1, func(int, *signature.Version) {})
		g.wait(time.Minute + time.Millisecond)
		g.fail = func(Event) {}
		if g.play(ev); len(g.pending.all) > 0 {
			t.Errorf("after %T: %+v", ev, g.State())
		}
	}
}

// Each loser is stored in a step of its own. Those steps must not go through all other conflicts.
func TestManyConflictsTakeLinearWork_I12(t *testing.T) {
	work := func(n int) int {
		g := newRig(t)
		cs := signature.Changeset{Known: signature.VersionVector{benchPeer: uint64(n), {Node: signature.NodeID{3}}: uint64(n)}}
		for i := range n {
			winner, loser := benchVersion(i+1, signature.File), benchVersion(i+1, signature.File)
			loser.Dot.Actor, loser.Stamp, loser.Sig.Hash = signature.Actor{Node: signature.NodeID{3}}, loser.Stamp-1, hashOf(fmt.Sprint("loser", i))
			cs.Paths = append(cs.Paths, signature.PathVersions{Path: signature.Path(fmt.Sprintf("%05d", i)), Versions: []signature.Version{winner, loser}})
		}
		g.play(HeadIn{ID: benchPeer.Node, Known: cs.Known, Applied: cs.Known})
		g.play(ChangesetIn{From: benchPeer.Node, Changeset: cs})
		if g.wait(time.Minute); g.count.Verdicts != uint64(n) || len(g.fetcher.staged) > 0 {
			t.Errorf("%d verdicts on %d conflicts; %d contents stay staged", g.count.Verdicts, n, len(g.fetcher.staged))
		}
		return g.ix.reads
	}
	if few, many := work(250), work(1000); many > 5*few {
		t.Errorf("%d records are read for 250 conflicts, and %d for 1000", few, many)
	}
}

// A claim waits for what is queued, so it would never give up a path that counted as queued at each try.
func TestFailedPathIsNotQueued(t *testing.T) {
	g := newRig(t)
	g.cfg.Unit = firstName
	var queued []bool
	g.fail = func(ev Event) {
		applied, _ := ev.(Applied)
		for i, res := range applied.Results {
			if res.Task.Target.Type == signature.File {
				queued = append(queued, g.Progress("d", g.known).Queued)
				applied.Results[i] = ApplyResult{Task: res.Task, Outcome: Blocked, Err: errors.New("read-only")}
			}
		}
	}
	g.receive(1, func(int, *signature.Version) {})
	if g.wait(time.Minute); len(queued) < 3 || !queued[0] || slices.Contains(queued[1:], true) {
		t.Errorf("queued at each try: %v", queued)
	}
}
