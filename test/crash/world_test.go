package crash

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/clsync/clsync/test/cluster"
	"github.com/clsync/clsync/test/compare"
)

const (
	connectIn  = 30 * time.Second
	convergeIn = 60 * time.Second
)

// A world is two nodes, and what was written to them.
type world struct {
	t         testing.TB
	c         *cluster.Cluster
	a, b      *cluster.Node
	hands     [2]*hand // of a and b
	round     int
	renamed   int      // files of base, by leadTo
	what      string   // what happens in this round, for messages
	unindexed bool     // b's index was taken away in this round
	both      []string // paths that were written on both nodes at once
	kept      [][]byte // and what was written there
}

func newWorld(t testing.TB, fs cluster.FS, o cluster.Options) *world {
	t.Helper()
	o.Nodes, o.FS, o.DiskSize = 2, fs, 320<<20
	if long {
		o.DiskSize = 2 << 30 // the files of a round that a crash interrupts are never removed
	}
	c := cluster.New(t, o)
	w := &world{t: t, c: c, a: c.Nodes[0], b: c.Nodes[1]}
	w.hands[0], w.hands[1] = newHand(w.a.Tree(), "a"), newHand(w.b.Tree(), "b")
	w.hands[0].safe = true
	c.WaitConnected(connectIn)
	w.hands[0].mkdir("base")
	for i := range 40 {
		w.hands[0].replace(fmt.Sprintf("base/%d", i), 3000)
	}
	c.WaitIdentical(convergeIn)
	w.hands[0].acknowledged()
	return w
}

// await waits until the other node has all that a hand wrote, and the hand's own
// says so; or until b has ended.
func (w *world) await(i int) {
	w.t.Helper()
	h, own := w.hands[i], w.node(i)
	for end := time.Now().Add(10 * time.Second); time.Now().Before(end) && h.err == nil && !w.b.Ended(0); time.Sleep(5 * time.Millisecond) {
		if !h.arrived(w.node(1 - i).Tree()) {
			continue
		}
		if t, ok := own.TryStatus(); ok && t.Queue == 0 && len(t.Peers) == 1 && t.Peers[0].Connected && t.Peers[0].Records == 0 {
			h.acknowledged()
			return
		}
	}
}

func (w *world) node(i int) *cluster.Node { return w.c.Nodes[i] }

// wrong says which paths of a hand a tree does not show in one of the states from
// the given one on.
func (w *world) wrong(i int, root string, from func(*life) int) []string {
	tree, err := compare.Scan(root, compare.Contents)
	if err != nil {
		return []string{err.Error()}
	}
	var wrong []string
	for p, l := range w.hands[i].lives {
		if s := stateOf(tree[p]); !l.allows(s, from(l)) {
			wrong = append(wrong, fmt.Sprintf("%s of %s shows %v, want one of %v", p, w.node(i).Name, s, l.states[from(l):]))
		}
	}
	slices.Sort(wrong)
	return wrong
}

// checkDisk looks at b's disk after a crash, before its daemon runs again: what was
// acknowledged is there, and nothing is torn.
func (w *world) checkDisk() {
	w.t.Helper()
	for _, s := range w.wrong(0, w.b.Tree(), func(l *life) int { return l.acked }) {
		w.t.Errorf("%s: acknowledged, or torn: %s", w.what, s)
	}
}

// unacknowledged counts the files that may have to be sent again, and names them.
func (w *world) unacknowledged() (n int64, which []string) {
	for _, p := range w.both { // to the one that shows it, and to the one that keeps it
		n, which = n+2, append(which, p)
	}
	for _, h := range w.hands {
		for p, l := range h.lives {
			if l.acked < len(l.states)-1 {
				n, which = n+1, append(which, p)
			}
		}
	}
	slices.Sort(which)
	return n, which
}

// converges starts b again and asks for all of I10.
func (w *world) converges() {
	w.t.Helper()
	bound, was := w.unacknowledged()
	before := w.a.TreeStatus().Counters["contents_sent"]
	w.b.Env = nil
	w.b.Start()
	w.c.WaitConnected(connectIn)
	w.c.WaitIdentical(convergeIn)
	for i, h := range w.hands {
		for p, l := range h.lives {
			if l.vague {
				delete(h.lives, p) // it is what it is
			}
		}
		for _, s := range w.wrong(i, w.a.Tree(), func(l *life) int { return l.floor }) {
			w.t.Errorf("%s: lost, torn or resurrected: %s", w.what, s)
		}
	}
	byA, byB := w.a.TreeStatus().Counters["contents_sent"]-before, w.b.TreeStatus().Counters["contents_sent"]
	sent := byA + byB
	// A node without any index may fetch what its scan has not come to yet.
	if sent > bound+2 && !w.unindexed {
		w.t.Errorf("%s: %d contents were sent by a and %d by b after the restart, at most %d were not acknowledged: %s", w.what, byA, byB, bound, was)
	}
	w.c.AssertNoStaging()
	w.noGrace() // what a crash left there goes into the conflict store
	w.checkKept()
	w.settled()
}

// settled takes what the trees show for what was wanted.
func (w *world) settled() {
	w.t.Helper()
	tree, err := compare.Scan(w.a.Tree(), compare.Contents)
	if err != nil {
		w.t.Fatal(err)
	}
	w.both, w.kept, w.unindexed = nil, nil, false
	for _, h := range w.hands {
		h.err = nil
		for p, l := range h.lives {
			s := stateOf(tree[p])
			l.states = []state{s}
			l.floor, l.acked = 0, 0
		}
	}
}

// checkKept looks for both contents of what was written on both nodes at once.
func (w *world) checkKept() {
	w.t.Helper()
	have := map[compare.Sum]bool{}
	for _, root := range append(w.c.Trees(), w.c.Stores()...) {
		tree, err := compare.Scan(root, compare.Contents)
		if err != nil && !errors.Is(err, os.ErrNotExist) {
			w.t.Fatal(err)
		}
		for _, e := range tree {
			have[e.Sum] = true
		}
	}
	for _, b := range w.kept {
		if s := file(b, 0); !have[s.sum] {
			w.t.Errorf("%s: a content in conflict is nowhere: %.20q", w.what, b)
		}
	}
}

// noGrace waits until nothing rests beside the trees any more.
func (w *world) noGrace() {
	w.t.Helper()
	w.c.Until("without displaced files", 15*time.Second, func() string {
		var left []string
		for _, n := range w.c.Nodes {
			names, err := filepath.Glob(n.Path(".clsync/grace/*"))
			if err != nil {
				return err.Error()
			}
			left = append(left, names...)
		}
		return strings.Join(left, "\n")
	})
}
