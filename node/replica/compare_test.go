package replica

import (
	"strings"
	"testing"
	"time"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/index"
)

// A duo is two cores that hear each other at once.
type duo struct {
	t     *testing.T
	now   time.Time
	core  [2]*Core
	ix    [2]*index.Memory
	node  [2]signature.NodeID
	cuts  []signature.Changeset
	alarm []Notice
	queue []func()
}

var (
	duoA = signature.Actor{Node: signature.NodeID{1}, Incarnation: 1}
	duoB = signature.Actor{Node: signature.NodeID{2}, Incarnation: 1}
)

func duoVersion(d signature.Dot, text string) signature.Version {
	s := signature.Signature{Type: signature.Absent}
	if text != "" {
		s = signature.Signature{Type: signature.File, Size: int64(len(text)), Hash: hashOf(text)}
	}
	return signature.Version{Dot: d, Sig: s, Stamp: int64(d.Seq)}
}

// side makes one of the cores with these versions and an empty disk.
func (d *duo) side(i int, a signature.Actor, k signature.VersionVector, versions map[signature.Path]signature.Version) {
	d.ix[i] = index.NewMemory()
	for p, v := range versions {
		d.ix[i].Put(signature.Record{Path: p, Versions: []signature.Version{v}})
	}
	d.node[i] = a.Node
	d.core[i] = New(Config{Self: a}, d.ix[i], Start{Seq: k[a], Known: k})
}

func (d *duo) up() {
	for i := range d.core {
		o := d.core[1-i]
		d.send(i, PeerUp{ID: d.node[1-i], Known: o.Known().Clone(), Applied: o.Applied(), Digest: o.Digest()})
	}
	d.run()
}

// step plays an event, and then all that comes of it, in order.
func (d *duo) step(i int, ev Event) {
	d.send(i, ev)
	d.run()
}

func (d *duo) run() {
	for len(d.queue) > 0 {
		f := d.queue[0]
		d.queue = d.queue[1:]
		f()
	}
}

func (d *duo) send(to int, ev Event) { d.queue = append(d.queue, func() { d.take(to, ev) }) }

// take carries out what goes from one to the other; nothing else is done.
func (d *duo) take(i int, ev Event) {
	fx := d.core[i].Step(d.now, ev)
	d.alarm = append(d.alarm, fx.Notices...)
	to := 1 - i
	for range fx.Acks {
		d.send(to, Acked{ID: d.node[i], OK: true})
	}
	for _, c := range fx.Changesets {
		d.cuts = append(d.cuts, c.Changeset)
		d.send(to, ChangesetIn{From: d.node[i], Changeset: c.Changeset})
	}
	if fx.Heads {
		c := d.core[i]
		d.send(to, HeadIn{ID: d.node[i], Known: c.Known().Clone(), Applied: c.Applied(), Digest: c.Digest()})
	}
	for _, s := range fx.Sums {
		d.send(to, Sums{From: d.node[i], Sums: s.Sums})
	}
	for _, m := range fx.Differ {
		d.send(to, Differ{From: d.node[i], Leaves: m.Leaves, Empty: m.Empty})
	}
}

func (d *duo) tick(after time.Duration) {
	d.now = d.now.Add(after)
	d.step(0, Tick{})
	d.step(1, Tick{})
}

func (d *duo) versions(i int, p signature.Path) string {
	var dots []string
	r, _ := d.ix[i].Get(p)
	for _, v := range r.Versions {
		dots = append(dots, v.Dot.String())
	}
	return strings.Join(dots, " ")
}

func (d *duo) wantSame(p signature.Path, want signature.Dot) {
	d.t.Helper()
	for i := range d.core {
		if got := d.versions(i, p); got != want.String() {
			d.t.Errorf("side %d lists %q for %s, want %v", i, got, p, want)
		}
	}
}

// What a bug kept from a peer reaches it by comparison, and only the differing leaves are sent
// whole.
func TestComparisonFindsWhatWasNotSent(t *testing.T) {
	dot := func(seq uint64) signature.Dot { return signature.Dot{Actor: duoA, Seq: seq} }
	d := &duo{t: t, now: epoch}
	same := duoVersion(dot(1), "same")
	d.side(0, duoA, signature.VersionVector{duoA: 3}, map[signature.Path]signature.Version{"same": same, "p": duoVersion(dot(3), "new")})
	d.side(1, duoB, signature.VersionVector{duoA: 2}, map[signature.Path]signature.Version{"same": same, "p": duoVersion(dot(2), "old")})
	// A is told of more than B knows, so that it sends no changeset.
	d.step(0, PeerUp{ID: duoB.Node, Known: signature.VersionVector{duoA: 3}})
	d.step(0, HeadIn{ID: duoB.Node, Known: signature.VersionVector{duoA: 2}, Digest: d.core[1].Digest()})
	d.step(1, PeerUp{ID: duoA.Node, Known: signature.VersionVector{duoA: 3}, Digest: d.core[0].Digest()})
	if got := d.versions(1, "p"); got != dot(2).String() {
		t.Fatalf("B lists %q before any comparison: this test shows nothing", got)
	}
	d.step(1, Compare{})
	d.wantSame("p", dot(3))
	if !d.core[0].Known().Equal(d.core[1].Known()) || d.core[0].Digest() != d.core[1].Digest() || len(d.alarm) > 0 {
		t.Errorf("knowledge %v and %v, digests %x and %x, alarms %v", d.core[0].Known(), d.core[1].Known(), d.core[0].Digest(), d.core[1].Digest(), d.alarm)
	}
	for _, c := range d.cuts {
		if len(c.Paths) != 1 || c.Whole == nil || c.Whole.Count() != 1 {
			t.Errorf("a cut of %d listings, leaves %v", len(c.Paths), c.Whole)
		}
	}
}

// The same without an operator: when no head has shown both to agree for five minutes.
func TestComparisonEveryFewMinutes(t *testing.T) {
	d := &duo{t: t, now: epoch}
	v := duoVersion(signature.Dot{Actor: duoA, Seq: 1}, "x")
	d.side(0, duoA, signature.VersionVector{duoA: 1}, map[signature.Path]signature.Version{"p": v})
	d.side(1, duoB, signature.VersionVector{duoA: 1}, map[signature.Path]signature.Version{"p": v})
	d.up()
	d.tick(time.Hour)
	if n := d.core[0].Counters().Comparisons + d.core[1].Counters().Comparisons; n != 0 {
		t.Errorf("%d comparisons of two that agree", n)
	}
	// B says that it knows less, and takes no changeset.
	d.core[0].Step(d.now, HeadIn{ID: duoB.Node, Digest: signature.Sum{1}})
	d.tick(compareEvery - time.Second)
	if n := d.core[0].Counters().Comparisons; n != 0 {
		t.Errorf("%d comparisons too soon", n)
	}
	d.tick(2 * time.Second)
	if n := d.core[0].Counters().Comparisons; n != 1 {
		t.Errorf("%d comparisons, want 1", n)
	}
}

// Equal version vectors with different versions mean a clone, a rollback or a bug. Nothing is
// merged or dropped, and both sides say so; a change ends it.
func TestEqualKnowledgeDifferentListings_I2_I11(t *testing.T) {
	dot := func(seq uint64) signature.Dot { return signature.Dot{Actor: duoA, Seq: seq} }
	d := &duo{t: t, now: epoch}
	k := signature.VersionVector{duoA: 9}
	d.side(0, duoA, k, map[signature.Path]signature.Version{"p": duoVersion(dot(4), "a"), "only": duoVersion(dot(6), "x")})
	d.side(1, duoB, k, map[signature.Path]signature.Version{"p": duoVersion(dot(5), "b")})
	d.up()
	if a, b := d.versions(0, "p"), d.versions(1, "p"); a != dot(4).String() || b != dot(5).String() {
		t.Errorf("merged: A lists %q, B %q", a, b)
	}
	if got := d.versions(0, "only"); got != dot(6).String() {
		t.Errorf("A lists %q for what B does not list", got)
	}
	for i, c := range d.core {
		if ds := c.Disputes(); len(ds) != 2 || ds[0].Path != "only" || ds[1].Path != "p" || ds[1].Peer != d.node[1-i] {
			t.Errorf("side %d reports %+v", i, ds)
		}
	}
	if len(d.alarm) != 4 {
		t.Errorf("%d alarms, want two on each side: %v", len(d.alarm), d.alarm)
	}
	before := d.core[0].Counters().Comparisons + d.core[1].Counters().Comparisons
	d.tick(time.Second)
	if n := d.core[0].Counters().Comparisons + d.core[1].Counters().Comparisons; n != before {
		t.Errorf("%d comparisons within a second of the last", n-before)
	}
	// Somebody edits both on A.
	for i, p := range []signature.Path{"p", "only"} {
		v := duoVersion(dot(uint64(10+i)), "edited")
		r, _ := d.ix[0].Get(p)
		r.Versions = []signature.Version{v}
		d.core[0].put(r)
		d.core[0].seq, d.core[0].known[duoA] = v.Dot.Seq, v.Dot.Seq
	}
	d.core[0].headsDue = true
	d.tick(compareAgain + time.Second)
	d.wantSame("p", dot(10))
	d.wantSame("only", dot(11))
	for i, c := range d.core {
		if ds := c.Disputes(); len(ds) != 0 {
			t.Errorf("side %d still reports %+v", i, ds)
		}
	}
}

// A peer's sums arrive while a changeset to it is in flight, and then a third node makes our pruned
// vector grow. The peer is compared again and gets its changeset, whether or not it merged the
// first.
func TestFloorGrowsDuringComparison_I1(t *testing.T) {
	for _, taken := range []bool{true, false} {
		ix := index.NewMemory()
		v := duoVersion(signature.Dot{Actor: duoA, Seq: 1}, "x")
		ix.Put(signature.Record{Path: "p", Versions: []signature.Version{v}})
		c := New(Config{Self: duoA}, ix, Start{Seq: 1, Known: signature.VersionVector{duoA: 1}})
		b, third := duoB.Node, signature.Actor{Node: signature.NodeID{3}, Incarnation: 1}
		now := epoch
		var sums, changesets int
		step := func(ev Event) (last signature.Changeset) {
			now = now.Add(10 * time.Millisecond)
			fx := c.Step(now, ev)
			sums += len(fx.Sums)
			changesets += len(fx.Changesets)
			for _, cs := range fx.Changesets {
				last = cs.Changeset
			}
			return last
		}
		step(PeerUp{ID: b})
		if changesets != 1 {
			t.Fatalf("%d cuts under way", changesets)
		}
		theirs := &signature.Sums{}
		theirs[signature.LeafOf("p")] = signature.Sum{1}
		step(Sums{From: b, Sums: theirs})
		step(ChangesetIn{From: third.Node, Changeset: signature.Changeset{Known: signature.VersionVector{third: 5}, Pruned: signature.VersionVector{third: 5}}})
		if sums != 1 {
			t.Errorf("taken %v: %d comparisons of a peer that the floor has outgrown", taken, sums)
		}
		step(Acked{ID: b, OK: taken})
		var differ signature.LeafSet
		differ.Put(signature.LeafOf("p"))
		cs := step(Differ{From: b, Leaves: differ})
		if changesets != 2 || cs.Whole == nil || !cs.Whole.Has(signature.LeafOf("p")) || cs.Pruned[third] != 5 {
			t.Errorf("taken %v: %d cuts, the last %+v", taken, changesets, cs)
		}
	}
}

// The same where whole leaves are in flight and are not merged.
func TestFloorGrowsDuringWholeCut_I1(t *testing.T) {
	ix := index.NewMemory()
	v := duoVersion(signature.Dot{Actor: duoA, Seq: 1}, "x")
	ix.Put(signature.Record{Path: "p", Versions: []signature.Version{v}})
	c := New(Config{Self: duoA}, ix, Start{Seq: 1, Known: signature.VersionVector{duoA: 1}})
	third := signature.Actor{Node: signature.NodeID{3}, Incarnation: 1}
	c.Step(epoch, PeerUp{ID: duoB.Node, Known: signature.VersionVector{duoA: 1}, Digest: c.Digest()})
	theirs := &signature.Sums{}
	theirs[signature.LeafOf("p")] = signature.Sum{1}
	if fx := c.Step(epoch, Sums{From: duoB.Node, Sums: theirs}); len(fx.Changesets) != 1 || fx.Changesets[0].Changeset.Whole == nil {
		t.Fatalf("cuts %+v", fx.Changesets)
	}
	c.Step(epoch, ChangesetIn{From: third.Node, Changeset: signature.Changeset{Known: signature.VersionVector{third: 5}, Pruned: signature.VersionVector{third: 5}}})
	fx := c.Step(epoch, Acked{ID: duoB.Node})
	if len(fx.Sums) != 1 {
		t.Fatalf("%d comparisons after the cut was not taken in", len(fx.Sums))
	}
	fx = c.Step(epoch, Differ{From: duoB.Node})
	if len(fx.Changesets) != 1 || fx.Changesets[0].Changeset.Whole == nil {
		t.Errorf("cuts %+v", fx.Changesets)
	}
}
