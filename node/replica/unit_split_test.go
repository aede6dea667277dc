package replica

import (
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/index"
)

var third = signature.Actor{Node: signature.NodeID{3}, Incarnation: 1}

// apart is a bench whose node has changed c/f of unit c while the other node was lost.
func apart(t *testing.T) *bench {
	b := &bench{t: t, ix: index.NewMemory(), now: epoch, disk: map[signature.Path]signature.Inspection{}, ledger: map[signature.Path]signature.JournalEntry{}}
	b.Core = New(Config{Self: signature.Actor{Node: signature.NodeID{1}, Incarnation: 1}, Unit: firstName}, b.ix, Start{Known: signature.VersionVector{}})
	b.step(Unreachable{IDs: []signature.NodeID{other.Node}})
	b.put("c", signature.Signature{Type: signature.Folder, Mode: 0o750}, 1, 1)
	b.put("c/f", file("ours", 0o644), 2, 1)
	b.step(Hinted{Paths: []signature.Path{"c", "c/f"}})
	b.wait(time.Second)
	b.made(2, "to begin with")
	b.step(PeerUp{ID: other.Node})
	b.step(Unreachable{})
	return b
}

// theirs is a changeset of the other node, which has changed c/g; marked: while we were
// unreachable.
func theirs(marked bool) ChangesetIn {
	ev := changesetOf(2, map[signature.Path]signature.Version{
		"c": othersVersion(1, signature.Signature{Type: signature.Folder, Mode: 0o750}), "c/g": othersVersion(2, file("theirs", 0o644)),
	})
	u := signature.UnitState{Name: "c"}
	if marked {
		u.Divergences = []signature.Divergence{{Actor: other, Unreachable: signature.NodeID{1}, Seq: 2, Announced: 2}}
	}
	ev.Changeset.Units = []signature.UnitState{u}
	return ev
}

// Divergences that name each other are a split. If one side has none, different paths merge as
// usual.
func TestSplitIsWhatMarksSay_I9(t *testing.T) {
	for _, marked := range []bool{true, false} {
		b := apart(t)
		b.step(theirs(marked))
		if held := b.SplitBlocks("c"); (held != "") != marked {
			t.Errorf("marked %v: held %q", marked, held)
		}
		if asked := b.fetch != nil; asked == marked {
			t.Errorf("marked %v: asked for contents %v", marked, asked)
		}
	}
}

// A third node that hears of both sides indirectly blocks the unit too: the split travels with the
// version vector.
func TestSplitIsTold_I9(t *testing.T) {
	b := apart(t)
	b.step(PeerUp{ID: third.Node, Known: signature.VersionVector{}})
	b.step(Acked{ID: third.Node, OK: true})
	fx := b.Step(b.now, theirs(true))
	for _, out := range fx.Changesets {
		if len(out.Changeset.Units) != 1 || out.Changeset.Units[0].Split.Round != 1 || len(out.Changeset.Units[0].Split.Parties) != 2 {
			t.Errorf("%v is told %+v", out.To, out.Changeset.Units)
		}
	}
	if len(fx.Changesets) == 0 {
		t.Error("nobody is told")
	}
}

// decidedFor has the split decided, and returns what is to be carried out then.
func (b *bench) decidedFor(winner signature.NodeID) Effects {
	b.t.Helper()
	return b.Step(b.now, Decided{Unit: "c", Case: b.SplitCase("c"), Winner: winner, Why: "test"})
}

// The lowest node is asked once; the winner's branch has what is on its disk, and nothing else.
func TestWinnerListsItsDisk_I8_I9(t *testing.T) {
	b := apart(t)
	b.step(theirs(true))
	asked := 0
	for range 30 {
		b.now = b.now.Add(100 * time.Millisecond)
		asked += len(b.Step(b.now, Tick{}).Decide)
	}
	if asked != 1 {
		t.Errorf("asked %d times", asked)
	}
	b.decidedFor(signature.NodeID{1})
	if held := b.SplitBlocks("c"); held != "" {
		t.Errorf("held: %s", held)
	}
	var versions []signature.Path
	for p, r := range b.records() {
		if len(r.Versions) > 0 {
			versions = append(versions, p)
		}
	}
	if !slices.Equal(versions, []signature.Path{"c", "c/f"}) {
		t.Errorf("lists %v", versions)
	}
	// What still arrives of the other side is void.
	late := theirs(true)
	late.Changeset.Known = signature.VersionVector{other: 3}
	late.Changeset.Paths = append(late.Changeset.Paths, signature.PathVersions{Path: "c/late", Versions: []signature.Version{othersVersion(3, file("late", 0o644))}})
	b.step(late)
	if r, ok := b.ix.Get("c/late"); ok {
		t.Errorf("listed: %+v", r)
	}
	if !b.Known().Covers(signature.Dot{Actor: other, Seq: 3}) {
		t.Error("its knowledge does not count")
	}
}

// A file that the winner still has after a pruned deletion becomes a new version: peers may know
// the old one by its dot, and a dot names one version.
func TestWinnerListsWhatAFloorRemoved_I9(t *testing.T) {
	b := apart(t)
	was := b.get("c/f").Versions[0]
	b.step(theirs(true))
	r := b.get("c/f")
	r.Versions = nil
	b.keepUnshared(&r)
	b.Core.put(r)
	b.decidedFor(signature.NodeID{1})
	now := b.get("c/f").Versions
	if len(now) != 1 || !now[0].Sig.SameContent(was.Sig) || groupName(now[0]) != was.Dot || now[0].Dot == was.Dot {
		t.Errorf("%+v was listed, and is %+v", was, now)
	}
}

// A node may win while it waits for a swap, and has then recorded none of its changes. Names of one file must stay that.
func TestWinnerKeepsUnrecordedLinks_I1_I9(t *testing.T) {
	b := apart(t)
	b.step(theirs(true))
	link := func(p signature.Path, sig signature.Signature, ino uint64) {
		b.put(p, sig, ino, 3)
		b.recorder.noteUnversioned(b.get(p), b.inspect(p, signature.Signature{}, signature.Stat{}))
	}
	link("c/a", file("ours", 0o644), 2) // c/f has a version
	link("c/z", file("ours", 0o644), 2)
	link("c/m", file("new", 0o644), 9)
	link("c/n", file("new", 0o644), 9)
	b.decidedFor(signature.NodeID{1})
	group := func(p signature.Path) signature.Dot { return groupName(b.get(p).Versions[0]) }
	if group("c/a") != group("c/f") || group("c/z") != group("c/f") || group("c/m") != group("c/n") || group("c/m") == group("c/f") {
		t.Errorf("wrong links: %+v", maps.Collect(b.records()))
	}
}

// In a blocked unit a user removes or replaces a folder, as the peers have. Its children are absent
// then, even if they are never inspected. Simulated with seed 5351790567163218313.
func TestNothingIsBeneathWhatOthersRemoved_I8_I9(t *testing.T) {
	for _, now := range []signature.Signature{{Type: signature.Absent}, file("instead", 0o644)} {
		b := newBench(t)
		b.Core = New(Config{Self: signature.Actor{Node: signature.NodeID{1}, Incarnation: 1}, Unit: firstName}, b.ix, Start{Known: signature.VersionVector{}})
		folder := signature.Signature{Type: signature.Folder, Mode: 0o750}
		b.put("c", folder, 1, 1)
		b.put("c/d", folder, 2, 1)
		b.put("c/d/x", file("x", 0o644), 3, 1)
		b.step(Hinted{Paths: []signature.Path{"c", "c/d", "c/d/x"}})
		b.wait(time.Second)
		known := b.Known().Clone()
		b.step(Unreachable{IDs: []signature.NodeID{other.Node}})
		b.put("c/f", file("ours", 0o644), 4, 1)
		b.step(Hinted{Paths: []signature.Path{"c/f"}})

		gone := now
		gone.FormerFolder = signature.FormerFolder{Set: true, Metadata: folder.Metadata}
		ev := changesetOf(2, map[signature.Path]signature.Version{"c/d/x": othersVersion(1, signature.Signature{Type: signature.Absent}), "c/d": othersVersion(2, gone)})
		ev.Changeset.Known.Join(known)
		ev.Changeset.Units = []signature.UnitState{{Name: "c", Divergences: []signature.Divergence{{Actor: other, Unreachable: signature.NodeID{1}, Seq: 2, Announced: 2}}}}
		b.step(PeerUp{ID: other.Node})
		b.step(ev)
		if b.SplitBlocks("c") == "" {
			t.Fatal("no split")
		}
		delete(b.disk, "c/d")
		delete(b.disk, "c/d/x")
		if now.Exists() {
			b.put("c/d", now, 5, 1)
		}
		b.step(Hinted{Paths: []signature.Path{"c/d"}})
		b.wait(time.Second)
		b.decidedFor(signature.NodeID{1})
		if r, _ := b.ix.Get("c/d/x"); len(r.Versions) > 0 || r.OnDisk.Exists() {
			t.Errorf("%v in place of its folder: %+v", now.Type, r)
		}
	}
}

// A winner that knows nothing of its disk scans it before it starts the branch. Ignored paths keep
// their versions.
func TestWinnerWithoutMemory_I8_I12(t *testing.T) {
	b := &bench{t: t, ix: index.NewMemory(), now: epoch, disk: map[signature.Path]signature.Inspection{}, ledger: map[signature.Path]signature.JournalEntry{}}
	was := signature.Actor{Node: signature.NodeID{1}, Incarnation: 1}
	anew := signature.Actor{Node: was.Node, Incarnation: 2}
	b.Core = New(Config{Self: anew, Unit: firstName, Ignored: func(p signature.Path, _ bool) bool { return p == "c/ignored" }}, b.ix, Start{Known: signature.VersionVector{}, Join: []signature.NodeID{other.Node}, Unscanned: true})
	b.step(PeerUp{ID: other.Node})
	ev := theirs(false)
	ev.Changeset.Paths = append(ev.Changeset.Paths, signature.PathVersions{Path: "c/ignored", Versions: []signature.Version{othersVersion(3, file("left out", 0o644))}})
	ev.Changeset.Known = signature.VersionVector{other: 9, was: 4}
	ev.Changeset.Units = []signature.UnitState{{Name: "c", Split: signature.Split{Round: 1, Found: signature.VersionVector{other: 5}, Parties: []signature.Party{{Actor: was}, {Actor: other}}},
		Verdict: signature.Verdict{Round: 1, Dot: signature.Dot{Actor: other, Seq: 8}, Winner: was.Node}}}
	b.step(ev)
	b.recorder.learned(b.now, other.Node, &wakeup{})
	b.step(Tick{})
	if u := b.units.splits["c"]; !u.verdict.Branch.IsZero() || u.why == "" {
		t.Fatalf("begins a line with its disk unseen: held %q", b.SplitBlocks("c"))
	}
	b.put("c", signature.Signature{Type: signature.Folder, Mode: 0o750}, 1, 1)
	b.step(Hinted{Paths: []signature.Path{"c"}})
	b.wait(time.Second)
	b.step(ScanDone{})
	b.wait(time.Second)
	if held := b.SplitBlocks("c"); held != "" {
		t.Fatalf("held: %s", held)
	}
	for p, want := range map[signature.Path]int{"c": 1, "c/ignored": 1, "c/g": 0} {
		if r, _ := b.ix.Get(p); len(r.Versions) != want {
			t.Errorf("%s: listed %d times, not %d", p, len(r.Versions), want)
		}
	}
}

// newBranch is a changeset with the branch of the other node, the winner.
func newBranch(known uint64) ChangesetIn {
	ev := theirs(false)
	dot := signature.Dot{Actor: other, Seq: known}
	ev.Changeset.Known = signature.VersionVector{other: known, {Node: signature.NodeID{1}, Incarnation: 1}: 4}
	ev.Changeset.Units = []signature.UnitState{{Name: "c", Branch: dot, Whole: true, Verdict: signature.Verdict{
		Round: 1, Dot: signature.Dot{Actor: other, Seq: known - 1}, Winner: other.Node, Branch: dot,
	}}}
	return ev
}

// The loser adopts the winner's versions, records nothing more, and asks for one swap once all
// contents are there.
func TestLoserSwaps_I9(t *testing.T) {
	b := apart(t)
	b.step(theirs(true))
	for range 8 { // so that our own seqs are as far as newBranch says
		b.now = b.now.Add(100 * time.Millisecond)
		b.step(Tick{})
	}
	ev := newBranch(9)
	ev.Changeset.Known[signature.Actor{Node: signature.NodeID{1}, Incarnation: 1}] = b.Seq()
	b.fetch = nil
	b.step(ev)
	if r, _ := b.ix.Get("c/f"); len(r.Versions) > 0 {
		t.Errorf("still listed: %+v", r.Versions)
	}
	if b.fetch == nil || b.fetch.Items[0].Path != "c/g" {
		t.Fatalf("asked for %+v", b.fetch)
	}
	made := b.Counters().VersionsMade
	b.put("c/unseen", file("unseen", 0o644), 3, 1)
	b.step(Hinted{Paths: []signature.Path{"c/unseen"}})
	b.made(made, "while it is replaced")
	it := b.fetch.Items[0]
	fx := b.Step(b.now, Fetched{Batch: b.fetch.Batch, Items: []FetchedItem{{FetchItem: it, Outcome: Got}}})
	if len(fx.Swap) != 1 || len(fx.Apply) > 0 {
		t.Fatalf("swaps %+v, applies %+v", fx.Swap, fx.Apply)
	}
	swap := fx.Swap[0]
	var paths []signature.Path
	for _, a := range swap.Tasks {
		paths = append(paths, a.Path)
	}
	if !slices.Equal(paths, []signature.Path{"c", "c/g"}) {
		t.Errorf("makes %v", paths)
	}
	clear(b.disk)
	b.put("c", othersVersion(1, signature.Signature{Type: signature.Folder, Mode: 0o750}).Sig, 7, 1)
	b.put("c/g", file("theirs", 0o644), 8, 1)
	done := Swapped{Task: swap, Done: true}
	for _, p := range paths {
		done.Found = append(done.Found, b.inspect(p, signature.Signature{}, signature.Stat{}))
	}
	b.step(done)
	b.wait(time.Second)
	b.made(made, "after it was replaced")
	if held, st := b.SplitBlocks("c"), b.State(); held != "" || st.Pending > 0 {
		t.Errorf("held %q, %+v: %v", held, st, maps.Collect(b.records()))
	}
}

// A write into a variant that has lost is displaced with it, also during a hold. It never enters
// the winner's branch.
func TestHeldLoserMakesNothing_I9(t *testing.T) {
	b := apart(t)
	b.step(theirs(true))
	b.step(HoldUnit{Unit: "c", On: true})
	ev := newBranch(9)
	ev.Changeset.Known[signature.Actor{Node: signature.NodeID{1}, Incarnation: 1}] = b.Seq()
	b.step(ev)
	made := b.Counters().VersionsMade
	b.put("c/f", file("ours, edited while held", 0o644), 2, 1)
	b.step(Hinted{Paths: []signature.Path{"c/f"}})
	b.wait(time.Second)
	b.made(made, "while held")
	if r, _ := b.ix.Get("c/f"); len(r.Versions) > 0 || r.OnDisk != b.disk["c/f"].Sig {
		t.Errorf("listed %+v, shown %+v", r.Versions, r.OnDisk)
	}
	if b.fetch != nil {
		t.Errorf("asked for %+v while held", b.fetch)
	}
	b.step(HoldUnit{Unit: "c"})
	if b.fetch == nil {
		t.Error("not let go")
	}
}

// A unit that an operator holds takes nothing in until it is let go.
func TestHoldByHand(t *testing.T) {
	b := apart(t)
	b.step(HoldUnit{Unit: "c", On: true})
	b.step(theirs(false))
	if b.fetch != nil || b.SplitBlocks("c") == "" {
		t.Errorf("fetched %+v, held %q", b.fetch, b.SplitBlocks("c"))
	}
	b.step(HoldUnit{Unit: "c"})
	if b.fetch == nil {
		t.Error("not let go")
	}
}

// No correct node sends unit state that it does not know, or only part of a new branch.
func TestBelied(t *testing.T) {
	for name, change := range map[string]func(*signature.Changeset){
		"unknown mark": func(c *signature.Changeset) {
			c.Units[0].Divergences = []signature.Divergence{{Actor: third, Unreachable: other.Node, Seq: 1, Announced: 1}}
		},
		"half a line": func(c *signature.Changeset) { c.Units[0].Whole = false },
	} {
		b := apart(t)
		ev := newBranch(9)
		ev.Changeset.Known[signature.Actor{Node: signature.NodeID{1}, Incarnation: 1}] = b.Seq()
		change(&ev.Changeset)
		fx := b.Step(b.now, ev)
		if len(fx.Acks) > 0 || len(fx.Notices) != 1 || fx.Notices[0].Kind != NoticeAlarm {
			t.Errorf("%s: %+v", name, fx.Notices)
		}
	}
}

// A node that was killed after the exchange, before anything was noted of it, finds it
// done, and exchanges nothing again.
func TestSwapIsRecognised_I9_I10(t *testing.T) {
	b := apart(t)
	b.step(theirs(true))
	ev := newBranch(9)
	ev.Changeset.Known[signature.Actor{Node: signature.NodeID{1}, Incarnation: 1}] = b.Seq()
	b.fetch = nil
	b.step(ev)
	it := b.fetch.Items[0]
	fx := b.Step(b.now, Fetched{Batch: b.fetch.Batch, Items: []FetchedItem{{FetchItem: it, Outcome: Got}}})
	if len(fx.Swap) != 1 {
		t.Fatalf("swaps %+v", fx.Swap)
	}
	for _, e := range fx.Journal {
		b.ledger[e.Path] = e
	}
	clear(b.disk)
	b.put("c", othersVersion(1, signature.Signature{Type: signature.Folder, Mode: 0o750}).Sig, 7, 1)
	b.put("c/g", file("theirs", 0o644), 8, 1)
	start := Start{Seq: b.Seq(), Known: b.Known(), Units: b.Units()}
	for _, e := range b.ledger {
		start.Journal = append(start.Journal, e)
	}
	b.Core = New(Config{Self: signature.Actor{Node: signature.NodeID{1}, Incarnation: 1}, Unit: firstName}, b.ix, start)
	next := []Event{PeerUp{ID: other.Node, Known: signature.VersionVector{other: 9}}}
	for range 50 {
		if len(next) == 0 {
			b.now = b.now.Add(50 * time.Millisecond)
			next = append(next, Tick{})
		}
		fx := b.Step(b.now, next[0])
		next = next[1:]
		if len(fx.Swap) > 0 {
			t.Fatalf("exchanged again: pending %v", slices.Collect(maps.Keys(b.pending.all)))
		}
		for _, task := range fx.Inspect { // one at a time
			next = append(next, Inspected{Results: []InspectResult{{Task: task, Found: b.inspect(task.Path, task.OnDisk, task.Stat)}}})
		}
	}
	if held := b.SplitBlocks("c"); held != "" {
		t.Errorf("held: %s", held)
	}
}

// A link was applied as a copy, since its mate had a newer version by then. The winner's branch has two files, like its disk.
func TestWinnerListsItsLinks_I9(t *testing.T) {
	b := apart(t)
	b.step(theirs(true))
	first, link := othersVersion(1, file("linked", 0o644)), othersVersion(2, file("linked", 0o644))
	link.Sig.Group = first.Dot
	for _, name := range []struct {
		path    signature.Path
		version signature.Version
		ino     uint64
		links   uint32
	}{{"c/copy", link, 70, 1}, {"c/x", link, 71, 3}, {"c/y", link, 71, 3}, {"c/z", first, 71, 3}} {
		b.put(name.path, first.Sig, name.ino, name.links)
		b.Core.put(signature.Record{
			Path: name.path, Versions: []signature.Version{name.version}, OnDisk: first.Sig, Stat: b.disk[name.path].Stat,
			Applied: signature.Applied{Form: signature.Plain, Version: name.version},
		})
	}
	b.decidedFor(signature.NodeID{1})
	group := func(p signature.Path) signature.Dot { return groupName(b.get(p).Versions[0]) }
	if x := group("c/x"); group("c/copy") == x || group("c/y") != x || group("c/z") != x {
		t.Errorf("groups: copy %v, x %v, y %v, z %v", group("c/copy"), x, group("c/y"), group("c/z"))
	}
	if b.pending.anyIn("c") {
		t.Error("the winner's own disk is to be changed")
	}
}

// Two applied names of one group were unlinked while one had another version. They are linked
// again.
func TestRelinked_I9(t *testing.T) {
	b := apart(t)
	first := othersVersion(3, file("linked", 0o644))
	second := othersVersion(4, file("linked", 0o644))
	second.Sig.Group = first.Dot
	for i, v := range []signature.Version{first, second} {
		r := signature.Record{Path: signature.Path([]string{"c/x", "c/y"}[i]), Versions: []signature.Version{v}, OnDisk: file("linked", 0o644)}
		r.Applied = signature.Applied{Form: signature.Plain, Version: v}
		r.Stat.Ino = uint64(70 + i)
		b.Core.put(r)
	}
	b.links.relink("c")
	if r := b.get("c/x"); !r.Applied.Version.Dot.IsZero() || b.pending.all["c/x"] == nil {
		t.Errorf("c/x stands alone: %+v", r.Applied)
	}
}
