package replica

import (
	"errors"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/clsync/clsync/signature"
)

// Metadata set in place through one name changes the other too. If that name's own apply failed and
// it has another version by now, this is still no user's change (seed 722778), even across a crash.
func TestAmendShowsUnderAnotherName(t *testing.T) {
	for _, crash := range []bool{false, true} {
		b, group := linkedPair(t)
		b.receive(3, map[signature.Path]signature.Version{"a": grouped(3, file("one", 0o755), group)})
		b.did(Busy)
		b.receive(4, map[signature.Path]signature.Version{"b": grouped(4, file("one", 0o755), group)})
		if len(b.apply) != 1 || b.apply[0].Path != "b" || b.apply[0].Source != NoContent {
			t.Fatalf("asked for %+v", b.apply)
		}
		b.receive(5, map[signature.Path]signature.Version{"a": othersVersion(5, file("two", 0o755))})
		b.now = b.now.Add(time.Second)
		b.put("a", file("one", 0o755), 7, 2)
		b.put("b", file("one", 0o755), 7, 2)
		if crash {
			b.restart()
		} else {
			b.did(Done)
		}
		b.wait(time.Second)
		b.made(0, "after the apply")
		if r := b.get("a"); r.Applied.Version.Dot.Seq != 3 {
			t.Errorf("crash %v: a holds %v", crash, r.Applied)
		}
	}
}

// A user overwrites a linked file with what a peer has written too, and only one name has been inspected since. The other's
// former content is gone, so a conflict must not wait for it.
func TestAmendHidesNoWriteUnderAnotherName_I12(t *testing.T) {
	b, group := linkedPair(t)
	both := func(s signature.Signature) {
		b.now = b.now.Add(time.Second)
		b.put("a", s, 7, 2)
		b.put("b", s, 7, 2)
	}
	both(file("gone", 0o644))
	b.step(Hinted{Paths: []signature.Path{"a", "b"}})
	b.wait(time.Second)
	both(file("same", 0o644))
	inspections := b.Step(b.now, Hinted{Paths: []signature.Path{"a", "b"}, Now: true}).Inspect
	b.Step(b.now, b.results(inspections[:1]))
	theirs := file("same", 0o644)
	theirs.MTime = b.now.Add(time.Hour).UnixNano()
	ofA, ofB := grouped(3, theirs, group), grouped(4, theirs, group)
	ofA.Stamp, ofB.Stamp = theirs.MTime, theirs.MTime
	tasks := b.Step(b.now, changesetOf(4, map[signature.Path]signature.Version{"a": ofA, "b": ofB})).Apply
	if len(tasks) == 0 || tasks[0].Path != "a" || tasks[0].Source != NoContent {
		t.Fatalf("asked for %+v", tasks)
	}
	both(theirs)
	var ev Applied
	for _, task := range tasks {
		ev.Results = append(ev.Results, ApplyResult{Task: task, Outcome: Changed, Found: b.inspect(task.Path, signature.Signature{}, signature.Stat{})})
	}
	ev.Results[0].Outcome = Done
	b.step(ev)
	b.step(b.results(inspections[1:]))
	if b.wait(time.Second); len(b.apply) > 0 {
		b.did(Changed)
	}
	if r := b.get("b"); slices.ContainsFunc(r.Versions, func(v signature.Version) bool { return v.Sig.Hash == hashOf("gone") }) {
		t.Error("b still has a version of that content")
	}
}

// An apply has linked b with a when the node is killed. Before that is inspected, new metadata
// arrives for a. Set in place it would change b too, and pass for a user's change if b has another
// version by then (seed 322803027).
func TestAmendBesideAnUntoldLink_I3(t *testing.T) {
	b := newBench(t)
	one := othersVersion(1, file("one", 0o644))
	b.put("a", one.Sig, 7, 1)
	b.receive(1, map[signature.Path]signature.Version{"a": one})
	b.step(Hinted{Paths: []signature.Path{"a"}})
	b.wait(time.Second)
	b.receive(2, map[signature.Path]signature.Version{"b": grouped(2, one.Sig, one.Dot)})
	if len(b.apply) != 1 || b.apply[0].Source != FromLink {
		t.Fatalf("asked for %+v", b.apply)
	}
	c := New(Config{Self: signature.Actor{Node: signature.NodeID{1}, Incarnation: 1}}, b.ix,
		Start{Known: b.Known(), Journal: slices.Collect(maps.Values(b.ledger))})
	fx := c.Step(b.now, changesetOf(3, map[signature.Path]signature.Version{"a": othersVersion(3, file("one", 0o755))}))
	if len(fx.Apply) != 1 || fx.Apply[0].Path != "a" || fx.Apply[0].Source != FromCopy {
		t.Errorf("asked for %+v", fx.Apply)
	}
}

// The same, where the apply has replaced b, and then both names get the same new metadata.
func TestAmendBesideAnUntoldReplacement_I3(t *testing.T) {
	b, group := linkedPair(t)
	b.receive(3, map[signature.Path]signature.Version{"b": othersVersion(3, file("", 0o644))})
	if len(b.apply) != 1 || b.apply[0].Path != "b" {
		t.Fatalf("asked for %+v", b.apply)
	}
	c := New(Config{Self: signature.Actor{Node: signature.NodeID{1}, Incarnation: 1}}, b.ix,
		Start{Known: b.Known(), Journal: slices.Collect(maps.Values(b.ledger))})
	both := map[signature.Path]signature.Version{"a": grouped(4, file("one", 0o755), group), "b": grouped(5, file("one", 0o755), group)}
	fx := c.Step(b.now, changesetOf(5, both))
	if len(fx.Apply) != 1 || len(fx.Journal) != 1 || fx.Journal[0].Path != "a" {
		t.Errorf("asked for %+v, with the journal %+v", fx.Apply, fx.Journal)
	}
}

// The same, where both names were to be changed and one of them failed.
func TestAmendOfTwoNamesFailsAtOne(t *testing.T) {
	b, group := linkedPair(t)
	b.receive(4, map[signature.Path]signature.Version{"a": grouped(3, file("one", 0o755), group), "b": grouped(4, file("one", 0o755), group)})
	if len(b.apply) != 2 {
		t.Fatalf("asked for %+v", b.apply)
	}
	tasks := b.apply
	b.receive(5, map[signature.Path]signature.Version{"a": othersVersion(5, file("two", 0o755))})
	b.now = b.now.Add(time.Second)
	b.put("a", file("one", 0o755), 7, 2)
	b.put("b", file("one", 0o755), 7, 2)
	ev := Applied{}
	for _, task := range tasks {
		r := ApplyResult{Task: task, Outcome: Done, Found: b.disk[task.Path]}
		if task.Path == "a" {
			r.Outcome = Busy
		}
		ev.Results = append(ev.Results, r)
	}
	b.apply = nil
	b.step(ev)
	b.wait(time.Second)
	b.made(0, "after the apply")
}

// A user links b with a while we set new metadata on a, so b has first the old and then the new.
// The link is the user's only change (seed 6351903161477612859).
func TestLinkedWhileAmended_I3(t *testing.T) {
	b := newBench(t)
	one := othersVersion(1, file("one", 0o644))
	b.put("a", one.Sig, 7, 1)
	b.receive(1, map[signature.Path]signature.Version{"a": one})
	b.step(Hinted{Paths: []signature.Path{"a"}})
	b.wait(time.Second)
	b.receive(2, map[signature.Path]signature.Version{"a": othersVersion(2, file("one", 0o755))})
	if len(b.apply) != 1 || b.apply[0].Source != NoContent {
		t.Fatalf("asked for %+v", b.apply)
	}
	b.put("a", one.Sig, 7, 2)
	b.put("b", one.Sig, 7, 2)
	b.step(Hinted{Paths: []signature.Path{"b"}})
	b.wait(time.Second)
	b.put("a", file("one", 0o755), 7, 2)
	b.put("b", file("one", 0o755), 7, 2)
	b.did(Done)
	b.wait(time.Second)
	b.made(1, "of b")
	if r := b.get("b"); len(r.Versions) != 1 || r.Versions[0].Sig.Mode != 0o755 {
		t.Errorf("b lists %v", r.Versions)
	}
}

// A path that is applied again in the step that clears it stays in the journal (seed 1200054898).
func TestClearedAndEnteredAtOnce(t *testing.T) {
	b := newBench(t)
	link := func(seq uint64, to string) map[signature.Path]signature.Version {
		return map[signature.Path]signature.Version{"l": othersVersion(seq, signature.Signature{Type: signature.Symlink, Target: to})}
	}
	b.receive(1, link(1, "one"))
	b.receive(2, link(2, "two"))
	b.put("l", signature.Signature{Type: signature.Symlink, Target: "one"}, 7, 1)
	b.did(Done)
	if len(b.apply) != 1 || b.apply[0].Version.Dot.Seq != 2 {
		t.Fatalf("asked for %+v", b.apply)
	}
	if b.ledger["l"].Version.Dot.Seq != 2 {
		t.Errorf("the ledger has %+v", b.ledger)
	}
	b.put("l", signature.Signature{Type: signature.Symlink, Target: "two"}, 8, 1)
	b.restart()
	b.receive(3, link(3, "three"))
	b.wait(time.Second)
	b.made(0, "after the crash")
}

// We apply a version whose author's clock is ahead, and the node is killed. A user who changes or
// removes it before any inspection has replaced it, although that looks like a change of the
// previous file. The version must neither win nor be lost.
func TestChangedAfterACrash_I5_I2(t *testing.T) {
	link := func(to string) signature.Signature { return signature.Signature{Type: signature.Symlink, Target: to} }
	for _, deleted := range []bool{false, true} {
		b := newBench(t)
		b.put("l", link("one"), 7, 1)
		b.receive(1, map[signature.Path]signature.Version{"l": othersVersion(1, link("one"))})
		b.did(Done)
		ahead := othersVersion(2, link("two"))
		ahead.Stamp = epoch.Add(time.Hour).UnixNano()
		b.receive(2, map[signature.Path]signature.Version{"l": ahead})
		if len(b.apply) != 1 {
			t.Fatalf("asked for %+v", b.apply)
		}
		want := link("three")
		b.put("l", want, 9, 1)
		if deleted {
			want = signature.Signature{Type: signature.Absent}
			delete(b.disk, "l")
		}
		b.restart()
		b.wait(time.Second)
		for len(b.apply) > 0 { // on the previous file
			b.did(Changed)
			b.wait(time.Second)
		}
		b.made(1, "after the crash")
		if r := b.get("l"); len(r.Versions) != 2 || r.Versions[0].Sig.Type != want.Type || r.Versions[0].Sig.Target != want.Target {
			t.Errorf("deleted %v: listed are %+v", deleted, r.Versions)
		}
	}
}

// A version in conflict is deleted by a user; before anybody has seen it, a delete by
// others is to be applied, and the power goes. The content is nowhere then, and the
// version must not stay (seed 1795353521427050519). If it was the apply, the content is
// in the conflict store, and the version must stay.
func TestDeletedBeforeItCouldBeKept(t *testing.T) {
	for _, byUser := range []bool{true, false} {
		b := newBench(t)
		b.put("f", file("mine", 0o644), 7, 1)
		b.step(Hinted{Paths: []signature.Path{"f"}})
		b.wait(time.Second)
		mine := b.get("f").Applied.Version
		gone := othersVersion(1, signature.Signature{Type: signature.Absent})
		gone.Stamp = b.now.UnixNano()
		b.receive(1, map[signature.Path]signature.Version{"f": gone})
		if len(b.apply) != 1 || b.apply[0].Keep == nil {
			t.Fatalf("asked for %+v", b.apply)
		}
		delete(b.disk, "f")
		b.restart()
		b.step(Tick{})
		if len(b.asked) != 1 || !b.asked[0].Asks() || b.asked[0].Version.Sig.Hash != mine.Sig.Hash {
			t.Fatalf("asked the store for %+v", b.asked)
		}
		b.step(storedOne(b.asked[0], !byUser))
		if byUser { // it is still wanted; there is nothing to be displaced
			b.did(Done)
		}
		b.wait(time.Second)
		r := b.get("f")
		if _, stays := r.Find(mine.Dot); stays == byUser {
			t.Errorf("by a user %v: listed %v", byUser, r.Versions)
		}
		want := uint64(0)
		if byUser {
			want = 1
		}
		b.made(want, "after the crash")
		if len(b.ledger) > 0 {
			t.Errorf("the ledger has %+v", b.ledger)
		}
	}
}

// A loser's content that no peer has may have come into the own store since it was
// asked for there: from where it rested while somebody had it open.
func TestOwnStoreIsAskedAgain(t *testing.T) {
	b := newBench(t)
	b.put("f", signature.Signature{Type: signature.Symlink, MTime: epoch.UnixNano(), Target: "x"}, 7, 1)
	b.step(Hinted{Paths: []signature.Path{"f"}})
	b.wait(time.Second)
	b.receive(1, map[signature.Path]signature.Version{"f": othersVersion(1, file("loser", 0o644))})
	b.wait(time.Second)
	for range 3 {
		if len(b.asked) != 1 || !b.asked[0].Asks() {
			t.Fatalf("asked the store for %+v", b.asked)
		}
		task := b.asked[0]
		b.asked = nil
		b.step(storedOne(task, false))
		if b.fetch == nil {
			t.Fatal("asked no peer")
		}
		it := b.fetch.Items[0]
		b.step(Fetched{Batch: b.fetch.Batch, Items: []FetchedItem{{FetchItem: it, Outcome: NotHere}}})
		b.fetch = nil
		b.wait(10 * time.Second)
	}
	b.made(1, "while it is nowhere")
	b.step(storedOne(b.asked[0], true))
	b.wait(time.Second)
	b.made(2, "with the verdict")
}

// A node that was to decide and is not any more fetches nothing for it: nobody would
// take what comes, and it would be asked for again and again.
func TestNotElectedAnyMore(t *testing.T) {
	b := newBench(t)
	b.put("f", signature.Signature{Type: signature.Symlink, MTime: epoch.UnixNano(), Target: "x"}, 7, 1)
	b.step(Hinted{Paths: []signature.Path{"f"}})
	b.wait(time.Second)
	loser := othersVersion(1, file("loser", 0o644))
	b.receive(1, map[signature.Path]signature.Version{"f": loser})
	b.wait(time.Second)
	b.step(storedOne(b.asked[0], false))
	if b.fetch == nil {
		t.Fatal("asked no peer")
	}
	batch, it := b.fetch.Batch, b.fetch.Items[0]
	lower := signature.Actor{Node: signature.NodeID{0, 1}, Incarnation: 1}
	third := signature.Version{Dot: signature.Dot{Actor: lower, Seq: 1}, Sig: signature.Signature{Type: signature.Absent}, Stamp: 2}
	all := signature.VersionVector{other: 1, lower: 1}
	b.step(PeerUp{ID: lower.Node, Known: all, Applied: all})
	b.step(ChangesetIn{From: lower.Node, Changeset: signature.Changeset{Known: all, Paths: []signature.PathVersions{{Path: "f", Versions: []signature.Version{third, loser}}}}})
	b.fetch = nil
	b.step(Fetched{Batch: batch, Items: []FetchedItem{{FetchItem: it, Outcome: Got}}})
	b.wait(time.Second)
	if b.fetch != nil {
		t.Errorf("fetched once more: %+v", b.fetch)
	}
	b.step(PeerDown{ID: lower.Node})
	b.wait(time.Second)
	if b.fetch == nil {
		t.Error("not fetched when it is to decide again")
	}
}

// An apply that a crash prevented is done after the restart.
func TestCutShortBeforeItBegan(t *testing.T) {
	b := newBench(t)
	link := signature.Signature{Type: signature.Symlink, Target: "one"}
	b.put("l", link, 7, 1)
	b.step(Hinted{Paths: []signature.Path{"l"}})
	b.wait(time.Second)
	mine := b.get("l").Applied.Version
	theirs := othersVersion(1, signature.Signature{Type: signature.Symlink, Target: "two"})
	theirs.Stamp = b.now.UnixNano()
	b.receive(1, map[signature.Path]signature.Version{"l": theirs})
	b.restart()
	b.wait(time.Second)
	if len(b.apply) != 1 || b.apply[0].Version != theirs {
		t.Errorf("asked for %+v", b.apply)
	}
	b.made(0, "since the crash")
	if _, ok := b.get("l").Find(mine.Dot); !ok {
		t.Error("the other version is not listed any more")
	}
}

// A user's change passes for part of an interrupted apply. If the user reverts it, that is a change
// and no echo, although the file then equals the applied version (seed 1922096568406959021).
func TestTakenBackIsNoEcho_I3(t *testing.T) {
	b := newBench(t)
	one := othersVersion(1, file("one", 0o644))
	b.put("p", one.Sig, 7, 1)
	b.receive(1, map[signature.Path]signature.Version{"p": one})
	b.step(Hinted{Paths: []signature.Path{"p"}})
	b.wait(time.Second)
	two := othersVersion(2, file("one", 0o755))
	two.Sig.MTime = b.now.UnixNano()
	b.receive(2, map[signature.Path]signature.Version{"p": two})
	b.put("p", file("one", 0o755), 7, 1)
	b.restart()
	b.wait(time.Second)
	b.made(0, "of what the apply may have done")
	b.put("p", one.Sig, 7, 1)
	b.did(Changed)
	b.wait(time.Second)
	b.made(1+b.Counters().Verdicts, "of what the user took back")
	if n := b.Counters().Echoes; n > 0 {
		t.Errorf("%d echoes are counted", n)
	}
}

// So it is with a folder: its time, when it moves later, was moved by a user.
func TestFolderOfWhatNeverBegan(t *testing.T) {
	b := newBench(t)
	folder := signature.Signature{Type: signature.Folder, Mode: 0o755, MTime: 1}
	b.put("d", folder, 7, 1)
	b.step(Hinted{Paths: []signature.Path{"d"}})
	b.wait(time.Second)
	b.receive(1, map[signature.Path]signature.Version{"d/l": othersVersion(1, signature.Signature{Type: signature.Symlink, Target: "x"})})
	b.restart()
	b.wait(time.Second)
	b.put("d/l", signature.Signature{Type: signature.Symlink, Target: "x"}, 8, 1)
	b.did(Done)
	folder.MTime = 2
	b.put("d", folder, 7, 1)
	b.step(Hinted{Paths: []signature.Path{"d"}})
	b.wait(time.Second)
	b.made(1, "since the crash")
}

// A folder that is to go with all that is in it is still there after a crash, and its
// time was moved by what went: that is no user's change, and it must not come back.
func TestFolderCutShortWhileItWasEmptied(t *testing.T) {
	for _, amend := range []bool{false, true} { // its metadata was to be set; it was not to be removed
		b := newBench(t)
		folder := signature.Signature{Type: signature.Folder, Mode: 0o755, MTime: 1}
		b.put("d", folder, 7, 1)
		b.put("d/l", signature.Signature{Type: signature.Symlink, Target: "x"}, 8, 1)
		b.step(Hinted{Paths: []signature.Path{"d", "d/l"}})
		b.wait(time.Second)
		b.made(2, "to begin with")
		gone := func(seq uint64) signature.Version {
			v := othersVersion(seq, signature.Signature{Type: signature.Absent})
			v.Stamp = b.now.UnixNano()
			return v
		}
		k := changesetOf(2, map[signature.Path]signature.Version{"d/l": gone(1), "d": gone(2)})
		if amend {
			v := othersVersion(2, signature.Signature{Type: signature.Folder, Mode: 0o700, MTime: 2})
			v.Stamp = b.now.UnixNano()
			k = changesetOf(2, map[signature.Path]signature.Version{"d/l": gone(1), "d": v})
		}
		k.Changeset.Known = k.Changeset.Known.Clone()
		k.Changeset.Known[signature.Actor{Node: signature.NodeID{1}, Incarnation: 1}] = b.Seq() // it has seen what it replaces
		b.step(k)
		if len(b.apply) != 2 {
			t.Fatalf("asked for %+v", b.apply)
		}
		delete(b.disk, "d/l")
		b.now = b.now.Add(time.Second)
		if amend {
			folder.Mode = 0o700 // and the time not yet
		}
		folder.MTime = b.now.UnixNano()
		b.put("d", folder, 7, 1)
		b.restart()
		b.wait(time.Second)
		b.made(0, "after the crash")
		if len(b.apply) != 1 || b.apply[0].Path != "d" {
			t.Errorf("asked for %+v", b.apply)
		}
	}
}

// What was applied before a crash and recognised after it is reported, or a peer would wait for
// ever.
func TestLandedBeforeACrashIsTold(t *testing.T) {
	b := newBench(t)
	link := signature.Signature{Type: signature.Symlink, Target: "x"}
	b.receive(1, map[signature.Path]signature.Version{"l": othersVersion(1, link)})
	if len(b.apply) != 1 {
		t.Fatalf("asked for %+v", b.apply)
	}
	b.put("l", link, 7, 1)
	b.told = nil
	b.restart()
	b.wait(time.Second)
	if b.Applied()[other] != 1 || b.told[other] != 1 {
		t.Errorf("landed %v, told %v", b.Applied(), b.told)
	}
}

// A crash came when a name had been made; the one that it is to be linked with was
// made since, on an inode of its own.
func TestMadeBeforeACrashAndNotLinked(t *testing.T) {
	b := newBench(t)
	one, two := othersVersion(1, file("x", 0o644)), othersVersion(2, file("x", 0o644))
	two.Sig.Group = one.Dot
	b.put("a", one.Sig, 8, 1)
	b.put("b", one.Sig, 9, 1)
	b.ix.Put(signature.Record{Path: "a", Versions: []signature.Version{one}})
	b.ix.Put(signature.Record{Path: "b", Versions: []signature.Version{two}, Applied: signature.Applied{Version: two, Form: signature.Plain}, OnDisk: one.Sig, Stat: b.disk["b"].Stat})
	b.ledger["a"] = signature.JournalEntry{Path: "a", Version: one, Form: signature.Plain, Target: one.Sig}
	b.restart()
	b.wait(time.Second)
	if len(b.apply) != 1 || b.apply[0].Source != FromLink || b.apply[0].Name != "b" {
		t.Errorf("asked for %+v", b.apply)
	}
}

// Nothing is recorded beneath a folder that could not be inspected.
func TestNothingBeneathWhatCannotBeRead(t *testing.T) {
	b := newBench(t)
	folder := signature.Signature{Type: signature.Folder, Mode: 0o700, MTime: 1}
	b.disk["d"] = signature.Inspection{Err: errors.New("not now")}
	b.put("d/e", folder, 8, 1)
	b.put("d/e/z", folder, 9, 1)
	b.step(Hinted{Paths: []signature.Path{"d", "d/e", "d/e/z"}})
	b.wait(time.Minute)
	b.made(0, "while d cannot be read")
	if n := b.Counters().Inspections; n > 100 {
		t.Errorf("%d looks in a minute", n)
	}
	if n := len(b.Stuck()); n != 3 {
		t.Errorf("stuck are %+v", b.Stuck())
	}
	b.put("d", folder, 7, 1)
	b.wait(30 * time.Second)
	b.made(3, "when it can")
	if n := b.State().Stuck; n != 0 {
		t.Errorf("%d are stuck still", n)
	}
}

// What is applied beneath an unknown folder goes with it (seed 1795353499300842136).
func TestHeldBeneathWhatWasNeverShown(t *testing.T) {
	folder := signature.Signature{Type: signature.Folder, Mode: 0o755}
	for _, is := range []string{"a file", "gone"} { // and cannot be made
		b := newBench(t)
		v := othersVersion(1, folder)
		b.ix.Put(signature.Record{Path: "d/e", Versions: []signature.Version{v}, Applied: signature.Applied{Version: v, Form: signature.Plain},
			OnDisk: folder, Stat: signature.Stat{Ino: 9, CTime: 1, Inspected: int64(time.Hour), Links: 1}})
		b.restart()
		outcome := Blocked
		if is == "a file" {
			b.put("d", file("x", 0o644), 10, 1)
			outcome = Changed
		}
		b.did(outcome)
		b.wait(time.Second)
		if r := b.get("d/e"); r.OnDisk.Exists() || r.Versions[0].Sig.Exists() {
			t.Errorf("d is %s: %+v", is, r)
		}
	}
}

// A folder that was removed and recreated before its children were inspected is scanned, even if it
// got the same inode (seed 8000015582).
func TestFolderMadeAnew(t *testing.T) {
	folder := signature.Signature{Type: signature.Folder, Mode: 0o755, MTime: 1}
	for _, tt := range []struct {
		ino    uint64
		missed bool
	}{{9, false}, {9, true}, {7, true}} {
		b := newBench(t)
		b.put("d", folder, 7, 1)
		b.put("d/l", symlink("x"), 8, 1)
		b.step(Hinted{Paths: []signature.Path{"d", "d/l"}})
		b.step(ScanDone{Path: "d"})
		b.wait(time.Second)
		b.scans = nil
		b.disk = map[signature.Path]signature.Inspection{}
		if tt.missed {
			b.step(Hinted{Paths: []signature.Path{"d"}})
		}
		b.put("d", folder, tt.ino, 1)
		b.step(Hinted{Paths: []signature.Path{"d"}})
		b.wait(time.Second)
		if len(b.scans) != 1 || b.scans[0] != "d" {
			t.Errorf("%+v: scans %v", tt, b.scans)
		}
	}
}

// A user recreates a folder before a peer's metadata is applied to it. An apply compares only a
// folder's metadata, and nothing else tells that the old children are gone (seed
// 13843082535075735270).
func TestFolderMadeAnewBeforeAnApply_I1(t *testing.T) {
	b := newBench(t)
	folder := signature.Signature{Type: signature.Folder, Mode: 0o755, MTime: 1}
	b.put("d", folder, 7, 1)
	b.receive(1, map[signature.Path]signature.Version{"d": othersVersion(1, folder)})
	b.did(Done)
	b.wait(time.Second)
	b.scans = nil
	folder.Mode = 0o700
	b.receive(2, map[signature.Path]signature.Version{"d": othersVersion(2, folder)})
	if len(b.apply) != 1 {
		t.Fatalf("asked for %+v", b.apply)
	}
	b.put("d", folder, 9, 1)
	b.did(Done)
	b.wait(time.Second)
	if len(b.scans) != 1 || b.scans[0] != "d" {
		t.Errorf("scans %v", b.scans)
	}
}
