package replica

import (
	"testing"
	"time"

	"github.com/clsync/clsync/signature"
)

// A new name is not of a group of which another name shows the same on an inode of its
// own: records would link the two, and no apply would (seed 603645 with deafness).
func TestGroupOfOneInodeAlone(t *testing.T) {
	b, group := linkedPair(t)
	r := b.get("a")
	r.Stat.Ino = 9 // our apply copied it, since b had another content then
	b.put("a", r.OnDisk, 9, 1)
	r.Stat = b.inspect("a", signature.Signature{}, signature.Stat{}).Stat
	b.ix.Put(r)
	b.put("b", r.OnDisk, 7, 2)
	b.put("c", r.OnDisk, 7, 2)
	b.step(Hinted{Paths: []signature.Path{"c"}})
	b.wait(time.Second)
	of := func(p signature.Path) signature.Dot { return groupName(b.get(p).Versions[0]) }
	if of("c") == group || of("b") != of("c") || of("a") != group {
		t.Errorf("a is of the group %v, b of %v, c of %v", of("a"), of("b"), of("c"))
	}
}

// A user takes a name away, or puts another file there, right after an apply has linked it
// with a: it keeps no new name of that inode out of the group. Else the two would be links on
// this disk alone. Simulated with seed 16364667345257694015.
func TestNameTakenRightAfterItWasLinked_I1(t *testing.T) {
	for _, tt := range []struct {
		name string
		user func(*bench)
	}{
		{"renamed", func(*bench) {}},
		{"renamed, and another file stands there", func(b *bench) { b.put("z", file("new", 0o644), 9, 1) }},
	} {
		t.Run(tt.name, func(t *testing.T) {
			b := newBench(t)
			one := othersVersion(1, file("one", 0o644))
			b.put("a", one.Sig, 7, 1)
			b.receive(1, map[signature.Path]signature.Version{"a": one})
			b.step(Hinted{Paths: []signature.Path{"a"}})
			b.wait(time.Second)
			b.receive(2, map[signature.Path]signature.Version{"z": grouped(2, one.Sig, one.Dot)})
			b.put("a", one.Sig, 7, 2)
			b.put("b", one.Sig, 7, 2) // was z
			tt.user(b)
			b.now = b.now.Add(time.Second)
			tasks := b.Step(b.now, Hinted{Paths: []signature.Path{"a", "b"}}).Inspect
			linked := ApplyResult{Task: b.apply[0], Outcome: Done, Found: b.inspect("z", signature.Signature{}, signature.Stat{})}
			tasks = append(tasks, b.Step(b.now, Applied{Results: []ApplyResult{linked}}).Inspect...)
			var seen Inspected // of a and b before that of z
			for _, task := range tasks {
				seen.Results = append(seen.Results, InspectResult{Task: task, Found: b.inspect(task.Path, task.OnDisk, task.Stat)})
			}
			b.step(seen)
			b.wait(time.Second)
			if of := groupName(b.get("b").Versions[0]); of != one.Dot {
				t.Errorf("b is of the group %v, and a of %v", of, groupName(b.get("a").Versions[0]))
			}
		})
	}
}

// A user puts a copy of its own in the place of a name that was just linked: it is linked
// again, or is of the group no longer.
func TestCopyInPlaceOfANameJustLinked_I1(t *testing.T) {
	b := newBench(t)
	one := othersVersion(1, file("one", 0o644))
	b.put("a", one.Sig, 7, 1)
	b.receive(1, map[signature.Path]signature.Version{"a": one})
	b.step(Hinted{Paths: []signature.Path{"a"}})
	b.wait(time.Second)
	b.receive(2, map[signature.Path]signature.Version{"z": grouped(2, one.Sig, one.Dot)})
	b.did(Done) // and z is gone
	b.put("z", one.Sig, 9, 1)
	b.step(Hinted{Paths: []signature.Path{"z"}})
	b.wait(time.Second)
	if b.State().Pending == 0 && groupName(b.get("z").Versions[0]) == one.Dot {
		t.Error("the records link a and z, and this disk does not")
	}
}

// A change replaces all lesser siblings of its content. One that keeps folder metadata would
// otherwise outlive its content, and no verdict could be made (seed 3002480).
func TestChangeReplacesLesserOnesOfItsContent(t *testing.T) {
	b := newBench(t)
	lesser, greater := othersVersion(1, symlink("x")), othersVersion(2, symlink("x"))
	lesser.Sig.FormerFolder = signature.FormerFolder{Set: true, Mode: 0o711}
	b.put("d", symlink("x"), 7, 1)
	b.step(ChangesetIn{From: other.Node, Changeset: signature.Changeset{Known: signature.VersionVector{other: 2},
		Paths: []signature.PathVersions{{Path: "d", Versions: []signature.Version{greater, lesser}}}}})
	b.did(Done)
	if r := b.get("d"); r.Applied.Version != greater {
		t.Fatalf("held %v of %v", r.Applied, r.Versions)
	}
	b.put("d", symlink("y"), 8, 1)
	b.step(Hinted{Paths: []signature.Path{"d"}})
	if r := b.get("d"); len(r.Versions) != 1 || r.Versions[0].Sig.Target != "y" || r.Versions[0].Sig.FormerFolder != lesser.Sig.FormerFolder {
		t.Errorf("lists %v", r.Versions)
	}
}

// A disk that keeps no parts of a second does not take them from a file that is renamed or
// linked there: the two names would be links on that disk alone (seed 4001090).
func TestNewNameKeepsWhatTheDiskDoesNot(t *testing.T) {
	b := newBench(t)
	exact := othersVersion(1, file("x", 0o644))
	exact.Sig.MTime += 1234
	onDisk := exact.Sig
	onDisk.MTime = onDisk.MTime / 1e6 * 1e6
	b.put("a", exact.Sig, 7, 1)
	b.receive(1, map[signature.Path]signature.Version{"a": exact})
	b.step(Hinted{Paths: []signature.Path{"a"}})
	r := b.get("a")
	r.OnDisk = onDisk
	b.put("a", onDisk, 7, 2)
	b.put("b", onDisk, 7, 2)
	b.ix.Put(r)
	b.step(Hinted{Paths: []signature.Path{"b"}})
	if v := b.get("b").Versions[0]; v.Sig.MTime != exact.Sig.MTime || v.Sig.Group != exact.Dot {
		t.Errorf("the new name has %v, of a file with %v", v, exact)
	}
	// Also over an existing file (seed 369800650).
	b.put("c", file("other", 0o644), 8, 1)
	b.step(Hinted{Paths: []signature.Path{"c"}})
	b.put("c", onDisk, 7, 3)
	b.step(Hinted{Paths: []signature.Path{"c"}})
	b.wait(time.Second)
	if v := b.get("c").Versions[0]; v.Sig.MTime != exact.Sig.MTime {
		t.Errorf("a file that was replaced by it has %v, of one with %v", v, exact)
	}
	// And where an apply has just removed that (seed 405789222725760657).
	b.put("d", file("other", 0o644), 9, 1)
	b.step(Hinted{Paths: []signature.Path{"d"}})
	gone := othersVersion(2, signature.Signature{Type: signature.Absent})
	gone.Stamp = b.now.Add(time.Hour).UnixNano()
	b.step(ChangesetIn{From: other.Node, Changeset: signature.Changeset{Known: signature.VersionVector{other: 2, b.cfg.Self: b.Seq()}, Paths: []signature.PathVersions{{Path: "d", Versions: []signature.Version{gone}}}}})
	b.put("d", onDisk, 7, 4)
	b.did(Done)
	b.wait(time.Second)
	if v := b.get("d").Versions[0]; v.Sig.MTime != exact.Sig.MTime {
		t.Errorf("a name made where an apply removed a file has %v, of one with %v", v, exact)
	}
}

// A version of its own group is not adopted on an inode with another name, even if that link was
// not inspected yet (seed 125137945).
func TestLinkedSinceTheLookIsNotAdopted(t *testing.T) {
	b, _ := linkedPair(t)
	r := b.get("b")
	r.Stat.Links = 1
	b.ix.Put(r)
	b.receive(3, map[signature.Path]signature.Version{"b": othersVersion(3, r.OnDisk)})
	if len(b.apply) != 1 || b.apply[0].Path != "b" || b.apply[0].Source != FromCopy {
		t.Errorf("applies %+v, and holds %v", b.apply, b.get("b").Applied)
	}
}

// A name is linked with an equal file, which a node with a slow clock edits meanwhile. The edit
// wins: a change of links alone is no newer than what it replaces (seed 10777683329391906245).
func TestLinkIsNoNewerThanItsFile_I5(t *testing.T) {
	one := file("one", 0o644)
	held := func() *bench {
		b := newBench(t)
		b.put("a", one, 7, 1)
		b.put("c", one, 8, 1)
		b.receive(2, map[signature.Path]signature.Version{"a": othersVersion(1, one), "c": stamped(2, one, epoch)})
		b.step(Hinted{Paths: []signature.Path{"a", "c"}})
		b.wait(time.Second)
		b.made(0, "to begin with")
		return b
	}
	here, there := held(), held()
	here.put("a", one, 7, 2)
	here.put("c", one, 7, 2)
	there.put("c", file("two", 0o644), 8, 1)
	for _, b := range []*bench{here, there} {
		b.step(Hinted{Paths: []signature.Path{"c"}})
		b.made(1, "of what a user did")
	}
	link, edit := here.get("c").Versions[0], there.get("c").Versions[0]
	if link.Sig.Group.IsZero() || link.Stamp <= epoch.UnixNano() || edit.Stamp <= link.Stamp {
		t.Errorf("linked: %+v, edited: %+v", link, edit)
	}
}

func stamped(seq uint64, s signature.Signature, at time.Time) signature.Version {
	v := othersVersion(seq, s)
	v.Stamp = at.UnixNano()
	return v
}

// The index has a, b and c on one inode, where c does not belong. But a user has removed c, and
// applies to b must not overtake that inspection for ever.
func TestLinkBesideARemovedName_I1(t *testing.T) {
	b := newBench(t)
	one := othersVersion(1, file("x", 0o644))
	two, three := grouped(2, one.Sig, one.Dot), othersVersion(3, one.Sig)
	b.put("a", one.Sig, 7, 2)
	b.put("b", one.Sig, 7, 2)
	for p, v := range map[signature.Path]signature.Version{"a": one, "b": two, "c": three} {
		r := signature.Record{Path: p, Versions: []signature.Version{v}, Applied: signature.Applied{Version: v, Form: signature.Plain}, OnDisk: one.Sig, Stat: b.disk["a"].Stat}
		if p != "a" {
			r.Applied.Version = partlyApplied(v)
		}
		b.ix.Put(r)
	}
	b.restart()
	applies := 0
	for ; len(b.apply) > 0 && applies < 10; applies++ {
		var ev Applied
		for _, task := range b.apply {
			r := ApplyResult{Task: task, Outcome: Done, Found: b.inspect(task.Path, signature.Signature{}, signature.Stat{})}
			if task.Path == "c" {
				r.Outcome = Changed
			}
			ev.Results = append(ev.Results, r)
		}
		b.apply = nil
		b.step(ev)
		b.wait(time.Second)
	}
	if s := b.State(); applies == 0 || applies == 10 || s.Pending > 0 || s.Dirty > 0 {
		t.Errorf("after %d applies: %+v", applies, s)
	}
	b.made(1, "of c")
}

// Names that are found on one inode are of one group, whatever they were before.
func TestGroupsOfOneInode(t *testing.T) {
	groups := func(b *bench, ps ...signature.Path) {
		b.t.Helper()
		of := map[signature.Dot]bool{}
		for _, p := range ps {
			r := b.get(p)
			if len(r.Versions) != 1 {
				b.t.Errorf("%s lists %v", p, r.Versions)
				continue
			}
			of[groupName(r.Versions[0])] = true
		}
		if len(of) != 1 {
			b.t.Errorf("%v are of the groups %v", ps, of)
		}
	}
	// A name whose first name is only thought to be there (seed 900008204).
	t.Run("of a name that has left", func(t *testing.T) {
		b := newBench(t)
		b.put("a", file("x", 0o644), 7, 1)
		b.step(Hinted{Paths: []signature.Path{"a"}})
		b.wait(time.Second)
		b.disk = map[signature.Path]signature.Inspection{}
		b.put("f", file("x", 0o644), 7, 1) // renamed
		b.step(Hinted{Paths: []signature.Path{"f"}})
		b.wait(time.Second)
		b.put("f", file("x", 0o644), 7, 2)
		b.put("d", file("x", 0o644), 7, 2) // linked
		b.step(Hinted{Paths: []signature.Path{"d"}})
		b.wait(time.Second)
		groups(b, "d", "f")
		b.made(4, "a, f, d, and that a is gone")
	})
	// A name that stays where it is joins none that has left unnoticed.
	t.Run("not of one that has left", func(t *testing.T) {
		b := newBench(t)
		b.put("a", file("x", 0o644), 7, 1)
		b.step(Hinted{Paths: []signature.Path{"a"}})
		b.wait(time.Second)
		b.disk = map[signature.Path]signature.Inspection{}
		b.put("f", file("x", 0o644), 7, 1)
		b.step(Hinted{Paths: []signature.Path{"f"}})
		mine := b.get("f").Applied.Version
		b.now = b.now.Add(5 * time.Millisecond) // before a was missed
		b.put("f", file("x", 0o644), 7, 2)
		b.put("d", file("x", 0o644), 7, 2)
		b.step(Hinted{Paths: []signature.Path{"f"}})
		b.wait(50 * time.Millisecond)
		if now := b.get("f").Applied.Version; now != mine {
			t.Errorf("f was %v and is %v", mine, now)
		}
	})
	// Nor one that is about to leave its group by a pending version.
	t.Run("not of one that is about to change", func(t *testing.T) {
		b, group := linkedPair(t)
		b.put("a", file("one", 0o644), 7, 2)
		b.put("b", file("one", 0o644), 7, 2)
		b.step(Hinted{Paths: []signature.Path{"a", "b"}})
		b.receive(3, map[signature.Path]signature.Version{"b": grouped(3, file("one", 0o755), group)})
		b.did(Busy)
		b.receive(5, map[signature.Path]signature.Version{"a": othersVersion(4, file("one", 0o644)), "b": grouped(5, file("one", 0o644), othersVersion(4, signature.Signature{}).Dot)})
		if r := b.get("a"); r.Applied.Version.Dot.Seq != 4 || b.State().Pending != 1 {
			t.Fatalf("a holds %v, %d pending", r.Applied, b.State().Pending)
		}
		b.wait(time.Second)
		b.made(0, "since")
	})
	// A name that goes and comes back before it was missed (seed 1200039419).
	t.Run("of a name that came back", func(t *testing.T) {
		b := newBench(t)
		b.put("b", file("x", 0o644), 7, 1)
		b.step(Hinted{Paths: []signature.Path{"b"}})
		b.wait(time.Second)
		b.disk = map[signature.Path]signature.Inspection{}
		b.put("a", file("x", 0o644), 7, 1)
		b.step(Hinted{Paths: []signature.Path{"a"}})
		b.wait(time.Second)
		b.put("a", file("x", 0o644), 7, 2)
		b.put("b", file("x", 0o644), 7, 2)
		b.step(Hinted{Paths: []signature.Path{"a", "b"}})
		b.wait(time.Second)
		groups(b, "a", "b")
		b.made(3, "a, b, and one of them once more")
	})
}

// The same for the name that it was linked to, whose stat still shows a single link.
func TestCopyInPlaceOfANameJustLinkedTo_I1(t *testing.T) {
	b := newBench(t)
	one := othersVersion(1, file("one", 0o644))
	b.put("d", one.Sig, 7, 1)
	b.receive(1, map[signature.Path]signature.Version{"d": one})
	b.step(Hinted{Paths: []signature.Path{"d"}})
	b.wait(time.Second)
	b.receive(2, map[signature.Path]signature.Version{"a": grouped(2, one.Sig, one.Dot)})
	b.put("a", one.Sig, 7, 2)
	b.put("d", one.Sig, 9, 1)
	b.did(Done)
	b.step(Hinted{Paths: []signature.Path{"d"}})
	b.wait(time.Second)
	b.made(1, "after the copy")
	if groupName(b.get("d").Versions[0]) == one.Dot {
		t.Error("d is still a link of a")
	}
}

// On a disk with whole seconds, a user links a file before the result of its apply has come, and perhaps
// writes to it. Both names must get one signature, or the peers would not link them.
func TestLinkedWhileItIsApplied_I1(t *testing.T) {
	for _, content := range []string{"one", "two"} {
		b := newBench(t)
		second := epoch.Truncate(time.Second).UnixNano()
		one := othersVersion(1, file("one", 0o644))
		one.Sig.MTime = second + 646_765_433
		b.receive(1, map[signature.Path]signature.Version{"d": one})
		b.step(Fetched{Batch: b.fetch.Batch, Items: []FetchedItem{{FetchItem: b.fetch.Items[0], Outcome: Got}}})
		placed, written := file("one", 0o644), file(content, 0o644)
		placed.MTime, written.MTime = second, second
		b.put("d", placed, 7, 1)
		result := ApplyResult{Task: b.apply[0], Outcome: Done, Found: b.inspect("d", signature.Signature{}, signature.Stat{})}
		b.put("d", written, 7, 2)
		b.put("b", written, 7, 2)
		b.step(Hinted{Paths: []signature.Path{"b"}})
		b.step(Applied{Results: []ApplyResult{result}})
		b.step(Hinted{Paths: []signature.Path{"d"}})
		b.wait(time.Second)
		if x, y := b.get("b").Versions[0], b.get("d").Versions[0]; x.Sig.Bare() != y.Sig.Bare() || groupName(x) != groupName(y) {
			t.Errorf("%s: b is %+v, d is %+v", content, x, y)
		}
	}
}

// A user may have linked somebody else's file into the tree, whose rights a peer must not change.
func TestFileWithAnUnknownNameIsCopied_I7(t *testing.T) {
	for links, want := range map[uint32]Source{1: NoContent, 2: FromCopy} {
		b := newBench(t)
		one := othersVersion(1, file("one", 0o600))
		b.put("a", one.Sig, 7, links)
		b.receive(1, map[signature.Path]signature.Version{"a": one})
		b.step(Hinted{Paths: []signature.Path{"a"}})
		b.wait(time.Second)
		b.receive(2, map[signature.Path]signature.Version{"a": othersVersion(2, file("one", 0o666))})
		if len(b.apply) != 1 || b.apply[0].Source != want {
			t.Errorf("with %d links: %+v", links, b.apply)
		}
	}
}

// A file is linked and then written by its old name. The new name was inspected in between, and no event tells of it again.
// It must not wait for the next round of rechecks: a unit that starts meanwhile would have a point with two contents of one file.
func TestNewLinkIsInspectedAgainAfterALaterWrite_I9(t *testing.T) {
	b := newBench(t)
	b.put("a", file("old", 0o644), 7, 1)
	b.step(Hinted{Paths: []signature.Path{"a"}})
	b.wait(time.Second)

	b.put("a", file("old", 0o644), 7, 2)
	b.put("b", file("old", 0o644), 7, 2)
	link := b.results(b.Step(b.now, Hinted{Paths: []signature.Path{"b"}, Now: true}).Inspect)
	b.now = b.now.Add(10 * time.Millisecond)
	b.put("a", file("new", 0o644), 7, 2)
	b.put("b", file("new", 0o644), 7, 2)
	b.step(Hinted{Paths: []signature.Path{"a"}, Now: true})
	b.step(link)
	if first, second := b.get("a").Versions[0], b.get("b").Versions[0]; first.Sig.Bare() != second.Sig.Bare() || groupName(first) != groupName(second) {
		t.Errorf("a has %v, and b has %v", first, second)
	}
}

// A file is changed by its new name just after the old one was inspected. A claim on another node waits for no recheck.
func TestChangeByAnotherNameAwaitsNoRecheck_I2(t *testing.T) {
	for _, later := range []time.Duration{0, time.Millisecond} { // at 0 the ctime stays
		b := newBench(t)
		b.put("a", file("one", 0o644), 7, 1)
		b.step(Hinted{Paths: []signature.Path{"a"}, Now: true})
		b.now = b.now.Add(later)
		b.put("a", file("one", 0o600), 7, 2)
		b.put("b", file("one", 0o600), 7, 2)
		b.step(Hinted{Paths: []signature.Path{"b"}, Now: true})
		if first, second := b.get("a").Versions[0], b.get("b").Versions[0]; first.Sig.Bare() != second.Sig.Bare() || groupName(first) != groupName(second) {
			t.Errorf("%v later: a has %v, and b has %v", later, first, second)
		}
	}
}
