package replica

import (
	"slices"
	"testing"
	"time"

	"github.com/clsync/clsync/signature"
)

// refuses lets the only peer say that it does not have what it is asked for, for so long.
func (b *bench) refuses(d time.Duration) {
	b.t.Helper()
	refuse := func(fx Effects) (next []Event) {
		for _, f := range fx.Fetch {
			ev := Fetched{Batch: f.Batch}
			for _, it := range f.Items {
				ev.Items = append(ev.Items, FetchedItem{FetchItem: it, Outcome: NotHere})
			}
			next = append(next, ev)
		}
		for _, task := range fx.Store {
			next = append(next, storedOne(task, !task.Asks()))
		}
		return next
	}
	var events []Event
	if b.fetch != nil { // asked for in a step
		events, b.fetch = refuse(Effects{Fetch: []FetchTask{*b.fetch}}), nil
	}
	for end := b.now.Add(d); b.now.Before(end); b.now = b.now.Add(10 * time.Millisecond) {
		for events = append(events, Tick{}); len(events) > 0; events = events[1:] {
			events = append(events, refuse(b.Step(b.now, events[0]))...)
		}
	}
}

// A content that was lost with its author's disk is waited for until an operator gives it up. Then
// what is on this disk takes its place, and a conflict over it can be decided.
func TestMissingContent_I1(t *testing.T) {
	old, lost := file("old", 0o644), file("lost", 0o644)
	for name, tt := range map[string]struct {
		here   *signature.Signature // what is on the disk
		listed []signature.Version  // beside the lost one
		loses  bool                 // the lost one is older than what was made here at the same time
		want   signature.Signature
	}{
		"an older state stands here": {here: &old, want: old},
		"nothing stands here":        {want: signature.Signature{Type: signature.Absent}},
		"a newer one was made here":  {here: &old, loses: true, want: old},
		"another version is listed": {listed: []signature.Version{othersVersion(1, signature.Signature{Type: signature.Symlink, Target: "x"})},
			want: signature.Signature{Type: signature.Symlink, Target: "x"}},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBench(t)
			if tt.here != nil {
				b.put("f", *tt.here, 7, 1)
				b.step(Hinted{Paths: []signature.Path{"f"}})
				b.wait(time.Second)
			}
			v := othersVersion(2, lost)
			v.Stamp = b.now.Add(time.Minute).UnixNano()
			known := signature.VersionVector{other: 2, b.cfg.Self: b.Seq()}
			if tt.loses {
				v.Stamp, known = 2, signature.VersionVector{other: 2}
			}
			b.step(ChangesetIn{From: other.Node, Changeset: signature.Changeset{Known: known, Paths: []signature.PathVersions{{Path: "f", Versions: append([]signature.Version{v}, tt.listed...)}}}})
			b.refuses(20 * time.Second)
			if all := b.Missing(b.now, 10); len(all) != 0 {
				t.Errorf("said too early: %+v", all)
			}
			early, _ := b.StatusOf(b.now, "f")
			b.refuses(time.Minute)
			if late, _ := b.StatusOf(b.now, "f"); tt.here != nil && !tt.loses && (early != InFlight || late != CannotApply) {
				t.Errorf("it stands as %d, then as %d", early, late)
			}
			all := b.Missing(b.now, 10)
			if len(all) != 1 || all[0].Version != v || all[0].Sibling == (tt.listed == nil && !tt.loses) || !all[0].Instead.SameContent(tt.want) {
				t.Fatalf("missing: %+v", all)
			}
			before := b.Seq()
			fx := b.Step(b.now, Accept{Paths: []signature.Path{"other", "f"}, Asker: 7})
			if b.apply = fx.Apply; !slices.Equal(fx.Accepted, []Accepted{{Asker: 7, Made: 1}}) {
				t.Errorf("answers %+v", fx.Accepted)
			}
			r := b.get("f")
			if len(r.Versions) != 1 || !r.Versions[0].Sig.SameContent(tt.want) || r.Versions[0].Dot.Actor != b.cfg.Self || b.Seq() != before+1 {
				t.Errorf("f is %+v", r)
			}
			if len(b.Missing(b.now, 10)) != 0 {
				t.Error("still missing")
			}
			if tt.listed != nil {
				b.did(Done)
			}
			if b.State().Pending+b.State().Conflicts != 0 {
				t.Errorf("undone: %+v", b.State())
			}
		})
	}
}

// Two links on a rolled-back disk have no applied version that names their group. The versions that
// replace their missing contents do. Simulated with seed 16299810095894849528.
func TestMissingContentOfLinks(t *testing.T) {
	b := newBench(t)
	lost := othersVersion(1, file("lost", 0o644))
	link := othersVersion(2, lost.Sig)
	link.Sig.Group = lost.Dot
	versions := map[signature.Path]signature.Version{"f": lost, "g": link}
	b.receive(2, versions)
	b.put("f", file("old", 0o644), 7, 2)
	b.put("g", file("old", 0o644), 7, 2)
	b.adrift = signature.Mismatch{Is: true, Old: epoch.Add(time.Minute).UnixNano()}
	b.restart()
	b.scanned()
	b.fetch = nil // from before the restart
	b.receive(2, versions)
	b.refuses(2 * time.Minute)
	b.step(Accept{Paths: []signature.Path{"f", "g"}})
	f, g := b.get("f").Versions[0], b.get("g").Versions[0]
	if f.Case != signature.Overriding || g.Case != signature.Overriding || groupName(f) != groupName(g) {
		t.Errorf("linked here, and f is %+v, g is %+v", f, g)
	}
}

// A node that returns with a content that was given up keeps it, and so does one with another older
// state: also if there is a sibling, or a verdict over both.
func TestAcceptedElsewhereIsKept_I2(t *testing.T) {
	accepted := othersVersion(1, signature.Signature{Type: signature.Absent})
	accepted.Case = signature.Overriding
	beside := othersVersion(2, file("beside", 0o644))
	beside.Stamp = epoch.Add(time.Hour).UnixNano()
	verdict := othersVersion(3, signature.Signature{Type: signature.Absent})
	verdict.Case = caseOf([]signature.Version{beside, accepted})
	for name, versions := range map[string][]signature.Version{"alone": {accepted}, "beside another": {beside, accepted}, "a verdict": {verdict}} {
		t.Run(name, func(t *testing.T) {
			b := newBench(t)
			b.put("f", file("the only copy", 0o644), 7, 1)
			b.step(Hinted{Paths: []signature.Path{"f"}})
			b.wait(time.Second)
			b.step(ChangesetIn{From: other.Node, Changeset: signature.Changeset{Known: signature.VersionVector{other: 3, b.cfg.Self: b.Seq()}, Paths: []signature.PathVersions{{Path: "f", Versions: versions}}}})
			if b.fetch != nil {
				b.step(Fetched{Batch: b.fetch.Batch, Items: []FetchedItem{{FetchItem: b.fetch.Items[0], Outcome: Got}}})
			}
			if len(b.apply) != 1 || b.apply[0].Keep == nil || b.apply[0].Keep.Sig.Hash != hashOf("the only copy") {
				t.Errorf("applies %+v", b.apply)
			}
		})
	}
}

// The tombstone that gave up a content may be pruned before its node has the tree again. What the
// others had applied before is deleted like anything else.
func TestForgoneBelowTheFloorIsKept_I2(t *testing.T) {
	for _, applied := range []bool{false, true} {
		b := newBench(t)
		b.put("f", file("the only copy", 0o644), 7, 1)
		b.step(Hinted{Paths: []signature.Path{"f"}})
		b.wait(time.Second)
		if k := b.Known().Clone(); applied {
			b.step(HeadIn{ID: other.Node, Known: k, Applied: k})
		}
		known := signature.VersionVector{other: 1, b.cfg.Self: b.Seq()}
		b.step(HeadIn{ID: other.Node, Known: known, Applied: known})
		b.step(ChangesetIn{From: other.Node, Changeset: signature.Changeset{Known: known, Pruned: signature.VersionVector{other: 1}}})
		if len(b.apply) != 1 || b.apply[0].Target.Exists() || (b.apply[0].Keep == nil) != applied {
			t.Errorf("landed elsewhere: %t, applies %+v", applied, b.apply)
		}
	}
}

// A node that cannot send a content now, or has not been asked for long, may have it.
func TestFailedIsNotMissing(t *testing.T) {
	b := newBench(t)
	b.receive(1, map[signature.Path]signature.Version{"f": othersVersion(1, file("there", 0o644))})
	b.refuses(2 * time.Minute)
	if len(b.Missing(b.now, 1)) != 1 {
		t.Fatal("not missing")
	}
	if len(b.Missing(b.now.Add(time.Minute), 1)) != 0 {
		t.Error("missing by an old answer")
	}
	for b.fetch = nil; b.fetch == nil; b.now = b.now.Add(100 * time.Millisecond) {
		b.step(Tick{})
	}
	if len(b.Missing(b.now, 1)) != 1 {
		t.Error("not missing, since it has just been asked for again")
	}
	b.wait(missingFresh)
	if len(b.Missing(b.now, 1)) != 0 {
		t.Error("missing while it comes")
	}
	b.step(Fetched{Batch: b.fetch.Batch, Items: []FetchedItem{{FetchItem: b.fetch.Items[0], Outcome: Failed}}})
	if all := b.Missing(b.now, 1); len(all) != 0 {
		t.Errorf("missing, after it has failed: %+v", all)
	}
}

// A content that is being sent, or that its author has recorded again, is not missing. A node
// without peers gives it up only if it is told that nobody has it.
func TestMissingMayCome_I1(t *testing.T) {
	for name, tt := range map[string]struct {
		then func(b *bench)
		is   bool
	}{
		"nothing happens": {func(b *bench) {}, true},
		"it is being sent": {func(b *bench) {
			for b.fetch == nil {
				b.now = b.now.Add(10 * time.Millisecond)
				b.step(Tick{})
			}
			b.now = b.now.Add(missingComes + time.Second)
		}, false},
		"it is listed anew": {func(b *bench) {
			b.step(ChangesetIn{From: other.Node, Changeset: signature.Changeset{Known: signature.VersionVector{other: 2},
				Paths: []signature.PathVersions{{Path: "f", Versions: []signature.Version{othersVersion(2, file("lost", 0o644))}}}}})
		}, false},
		"the last peer goes": {func(b *bench) { b.step(PeerDown{ID: other.Node}) }, false},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBench(t)
			b.step(ChangesetIn{From: other.Node, Changeset: signature.Changeset{Known: signature.VersionVector{other: 1},
				Paths: []signature.PathVersions{{Path: "f", Versions: []signature.Version{othersVersion(1, file("lost", 0o644))}}}}})
			b.refuses(2 * time.Minute)
			tt.then(b)
			before := b.Seq()
			b.step(Accept{Paths: []signature.Path{"f"}})
			if made := b.Seq() > before; made != tt.is {
				t.Errorf("goes on without it: %v", made)
			}
		})
	}
}

func TestMissingContentInAFreeUnit_I1(t *testing.T) {
	b := leasedBench(t)
	b.receive(1, map[signature.Path]signature.Version{"c1": othersVersion(1, file("lost", 0o644))})
	b.refuses(2 * time.Minute)
	accept := func(blocked bool, want Accepted) Effects {
		t.Helper()
		all := b.Missing(b.now, 1)
		fx := b.Step(b.now, Accept{Paths: []signature.Path{"c1"}})
		if len(all) != 1 || all[0].Blocked != blocked || fx.Accepted[0] != want {
			t.Fatalf("missing %+v, answer %+v", all, fx.Accepted)
		}
		return fx
	}
	if fx := accept(false, Accepted{Again: true}); len(fx.FindAuthority) != 1 {
		t.Error("the voters are not asked")
	}
	accept(true, Accepted{Again: true})
	b.step(Authorities{Unit: "c1", Is: Foreign})
	accept(true, Accepted{})
	b.step(Authorities{Unit: "c1", Is: Author})
	accept(false, Accepted{Made: 1})
}
