package replica

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/clsync/clsync/signature"
)

// A folder may have two inspections running: its own, and one with a child. After the first has
// answered, an apply still overtakes the second. Our apply changed its time, which is no change
// (I3).
func TestEachLookIsOvertaken_I3(t *testing.T) {
	b := newBench(t)
	folder := signature.Signature{Type: signature.Folder, Mode: 0o755, MTime: epoch.UnixNano()}
	b.put("d", folder, 7, 1)
	b.put("d/x", symlink("one"), 8, 1)
	b.receive(2, map[signature.Path]signature.Version{"d": othersVersion(1, folder), "d/x": othersVersion(2, symlink("one"))})
	b.did(Done)
	b.wait(time.Second)

	var asked [][]InspectTask
	step := func(ev Event) Effects {
		fx := b.Step(b.now, ev)
		if len(fx.Inspect) > 0 {
			asked = append(asked, fx.Inspect)
		}
		return fx
	}
	answer := func() {
		var ev Inspected
		for _, task := range asked[0] {
			ev.Results = append(ev.Results, InspectResult{Task: task, Found: b.inspect(task.Path, task.OnDisk, task.Stat)})
		}
		asked = asked[1:]
		step(ev)
	}
	step(Hinted{Paths: []signature.Path{"d"}})
	b.put("d/x", symlink("two"), 9, 1)
	step(Hinted{Paths: []signature.Path{"d/x"}})
	answer()
	step(Hinted{Paths: []signature.Path{"d"}})
	fx := step(changesetOf(3, map[signature.Path]signature.Version{"d/y": othersVersion(3, symlink("y"))}))
	if len(fx.Apply) != 1 || len(asked) == 0 {
		t.Fatalf("%d looks are under way, applied is %v", len(asked), fx.Apply)
	}
	b.put("d/y", symlink("y"), 10, 1)
	step(Applied{Results: []ApplyResult{{Task: fx.Apply[0], Found: b.inspect("d/y", signature.Signature{}, signature.Stat{})}}})
	moved := folder
	moved.MTime++
	b.put("d", moved, 7, 1) // during the other inspections; our apply has set it back since
	for n := len(asked); n > 0; n-- {
		answer()
	}
	if r := b.get("d"); r.Versions[0].Dot.Actor != other {
		t.Errorf("lists %v, which nobody made", r.Versions[0])
	}
}

// A local source that differs from its record is inspected, since nothing else may ever report it.
func TestSourceThatMovedIsLookedAt(t *testing.T) {
	b := newBench(t)
	v := othersVersion(1, file("one", 0o644))
	b.put("a", v.Sig, 7, 1)
	b.receive(1, map[signature.Path]signature.Version{"a": v})
	b.step(Hinted{Paths: []signature.Path{"a"}})
	b.wait(time.Second)
	b.put("a", file("two", 0o644), 7, 1) // no event tells
	b.receive(2, map[signature.Path]signature.Version{"c": othersVersion(2, file("one", 0o644))})
	if len(b.apply) != 1 || b.apply[0].Name != "a" {
		t.Fatalf("applies %+v", b.apply)
	}
	b.did(NoSource)
	if got := b.get("a").OnDisk.Hash; got != hashOf("two") {
		t.Errorf("a is remembered with %v", got)
	}
}

// An interrupted apply did not keep a content that no version had. If a peer's chmod brings that
// content back, the apply is still no user's change (seed 1795372967337255920).
func TestListedAfterTheCrash(t *testing.T) {
	b := newBench(t)
	one, two := othersVersion(1, file("one", 0o644)), othersVersion(2, symlink("two"))
	b.put("a", one.Sig, 7, 1)
	b.receive(1, map[signature.Path]signature.Version{"a": one})
	b.step(Hinted{Paths: []signature.Path{"a"}})
	b.receive(2, map[signature.Path]signature.Version{"a": two})
	if len(b.apply) != 1 || b.apply[0].Keep != nil {
		t.Fatalf("applies %+v", b.apply)
	}
	b.disk["a"] = signature.Inspection{Err: errors.New("not now")} // so that the changeset is first
	b.restart()
	b.step(ChangesetIn{From: other.Node, Changeset: signature.Changeset{Known: signature.VersionVector{other: 3}, Paths: []signature.PathVersions{
		{Path: "a", Versions: []signature.Version{othersVersion(3, file("one", 0o600)), two}}}}})
	b.put("a", two.Sig, 8, 1)
	for range 20 {
		b.wait(time.Second)
		for _, task := range b.asked {
			b.step(storedOne(task, false)) // the store does not have it
		}
		b.asked = nil
	}
	b.made(0, "after the crash")
}

// Nor does it, if the others' version came while the apply was under way, before the crash
// (seed 9883429138095649025).
func TestListedBeforeTheCrash_I3(t *testing.T) {
	b := newBench(t)
	one, two := othersVersion(1, file("one", 0o644)), othersVersion(2, symlink("two"))
	b.put("a", one.Sig, 7, 1)
	b.receive(1, map[signature.Path]signature.Version{"a": one})
	b.step(Hinted{Paths: []signature.Path{"a"}})
	b.receive(2, map[signature.Path]signature.Version{"a": two})
	if len(b.apply) != 1 || b.apply[0].Keep != nil {
		t.Fatalf("applies %+v", b.apply)
	}
	b.step(ChangesetIn{From: other.Node, Changeset: signature.Changeset{Known: signature.VersionVector{other: 3}, Paths: []signature.PathVersions{
		{Path: "a", Versions: []signature.Version{othersVersion(3, file("one", 0o600)), two}}}}})
	b.put("a", two.Sig, 8, 1)
	b.restart()
	b.wait(time.Second)
	if len(b.asked) > 0 {
		t.Errorf("asked the store for %+v", b.asked)
	}
	b.made(0, "after the crash")
}

// sameSecond is a node whose disk keeps whole seconds and shows, at p, a file that others made in
// the middle of one; two is another content as it shows it.
func sameSecond(t *testing.T, p signature.Path) (b *bench, two signature.Signature) {
	b = newBench(t)
	b.now = epoch.Truncate(time.Second)
	one, two := file("one", 0o644), file("two", 0o644)
	one.MTime, two.MTime = b.now.UnixNano(), b.now.UnixNano()
	v := othersVersion(1, one)
	v.Sig.MTime += int64(500 * time.Millisecond)
	b.put(p, one, 7, 1)
	b.receive(1, map[signature.Path]signature.Version{p: v})
	b.step(Hinted{Paths: []signature.Path{p}})
	b.did(Done)
	b.wait(time.Second)
	b.made(0, "of what others have")
	return b, two
}

// On a disk with whole seconds, an edit may leave the time unchanged, and the peers keep its
// fraction. Another file of that second has none (seed 20201467).
func TestAnotherFileOfTheSameSecond(t *testing.T) {
	for _, ino := range []uint64{7, 8} {
		b, two := sameSecond(t, "p")
		want := b.get("p").Versions[0].Sig.MTime
		b.put("p", two, ino, 1)
		b.step(Hinted{Paths: []signature.Path{"p"}})
		b.wait(time.Second)
		if ino != 7 {
			want = two.MTime
		}
		if r := b.get("p"); len(r.Versions) != 1 || r.Versions[0].Sig.MTime != want {
			t.Errorf("inode %d: listed are %+v, not of %d", ino, r.Versions, want)
		}
	}
}

// A user replaces a file by a folder with the former folder's metadata, and adds a child, which is
// recorded first. The folder is the user's and replaces the file, whose version would otherwise
// outlive its content. Simulated with seed 13937 and all faults.
func TestFolderLikeAnImpliedOneIsTheUsers_I1(t *testing.T) {
	b := newBench(t)
	folder := signature.Signature{Type: signature.Folder, Mode: 0o755, MTime: epoch.UnixNano()}
	b.put("d", folder, 7, 1)
	b.step(Hinted{Paths: []signature.Path{"d"}})
	b.wait(time.Second)
	delete(b.disk, "d")
	b.put("d", file("one", 0o644), 8, 1)
	b.step(Hinted{Paths: []signature.Path{"d"}})
	b.wait(time.Second)
	b.made(2, "of a folder, and a file in its place")
	b.put("d", folder, 9, 1)
	b.put("d/x", symlink("x"), 10, 1)
	b.step(Hinted{Paths: []signature.Path{"d", "d/x"}})
	b.wait(time.Second)
	if r := b.get("d"); len(r.Versions) != 1 || r.Versions[0].Sig.Type != signature.Folder {
		t.Errorf("d lists %+v", r.Versions)
	}
}

// A write gives two links the content that a third name of their group has on its own inode. On a
// disk with whole seconds they get its metadata too, and would be linked with it everywhere but
// here. Simulated with seed 6374113702160188840 and all faults.
func TestAlikeOnACoarseDiskIsNotLinked(t *testing.T) {
	b := newBench(t)
	b.now = epoch.Truncate(time.Second)
	onDisk := func(content string) signature.Signature {
		s := file(content, 0o644)
		s.MTime = b.now.UnixNano()
		return s
	}
	versions := map[signature.Path]signature.Version{}
	hold := func(p signature.Path, seq uint64, content string, ino uint64, links uint32) {
		v := othersVersion(seq, onDisk(content))
		v.Sig.MTime += int64(500 * time.Millisecond)
		if a, ok := versions["a"]; ok {
			v.Sig.Group = a.Dot
		}
		versions[p] = v
		b.put(p, onDisk(content), ino, links)
		b.ix.Put(signature.Record{Path: p, Versions: []signature.Version{v}, Applied: signature.Applied{Version: v, Form: signature.Plain}, OnDisk: onDisk(content), Stat: b.disk[p].Stat})
	}
	hold("a", 1, "one", 8, 1)
	hold("b", 2, "two", 9, 2)
	hold("d", 3, "two", 9, 2)
	b.restart()
	one := onDisk("one")
	b.now = b.now.Add(time.Millisecond)
	b.put("b", one, 9, 2)
	b.put("d", one, 9, 2)
	b.step(Hinted{Paths: []signature.Path{"b", "d"}})
	b.wait(time.Second)
	first := func(p signature.Path) signature.Version { return b.get(p).Versions[0] }
	if of := groupName(first("b")); !first("b").Sig.SameContent(one) || of == versions["a"].Dot || groupName(first("d")) != of {
		t.Errorf("a is of %v; listed are %+v and %+v", versions["a"].Dot, first("b"), first("d"))
	}
}

// A file is written within the second of its mtime, and linked. The new name is inspected first and
// still gets the file's time, or the two would be linked only here (seed 4201368581689653206).
func TestWrittenAndLinkedWithinASecond_I1(t *testing.T) {
	b, two := sameSecond(t, "d")
	b.put("a", two, 7, 2)
	b.put("d", two, 7, 2)
	b.step(Hinted{Paths: []signature.Path{"a", "d"}})
	b.wait(time.Second)
	a, d := b.get("a").Versions[0], b.get("d").Versions[0]
	if a.Sig.Bare() != d.Sig.Bare() || groupName(a) != groupName(d) {
		t.Errorf("listed are %+v and %+v", a, d)
	}
}

// A file is written between an apply and its inspection, within the second that the apply gave it.
// It keeps the peers' time, like any edit of that second, or two names of one inode would differ
// (seed 1922096568407014467). A finer disk has the user's time.
func TestWrittenWithinTheSecondOfAnApply_I1(t *testing.T) {
	for _, ctime := range []time.Duration{0, 300 * time.Millisecond} {
		b, two := sameSecond(t, "p")
		v := othersVersion(2, b.get("p").Versions[0].Sig)
		v.Sig.Mode, two.Mode = 0o600, 0o600
		b.receive(2, map[signature.Path]signature.Version{"p": v})
		want := v.Sig.MTime
		if b.now = b.now.Add(ctime); ctime > 0 {
			want = two.MTime
		}
		b.put("p", two, 7, 1)
		b.did(Done)
		b.wait(time.Second)
		b.made(1, "of the edit")
		if r := b.get("p"); len(r.Versions) != 1 || !r.Versions[0].Sig.SameContent(two) || r.Versions[0].Sig.MTime != want {
			t.Errorf("ctime %v: listed are %+v, not of %d", ctime, r.Versions, want)
		}
	}
}

// What a disk that keeps milliseconds has made of a folder's time may pass for what one of
// 10 ms makes of the next: it is applied all the same, once (seed 5532038596207469034).
func TestOlderTimeOnACoarseDisk_I1(t *testing.T) {
	begin := epoch.Truncate(time.Second)
	folder := func(after time.Duration) signature.Signature {
		return signature.Signature{Type: signature.Folder, Mode: 0o755, MTime: begin.Add(after).UnixNano()}
	}
	one, two := othersVersion(1, folder(70765*time.Microsecond)), othersVersion(3, folder(74765*time.Microsecond))
	for _, crash := range []bool{false, true} {
		b := newBench(t)
		b.now = begin.Add(70 * time.Millisecond)
		b.put("d", folder(70*time.Millisecond), 7, 1)
		b.receive(1, map[signature.Path]signature.Version{"d": one})
		b.did(Done)
		if b.State().Pending > 0 {
			t.Fatal("a disk that keeps milliseconds looks changed")
		}
		if !crash { // otherwise it is interrupted before it began
			b.receive(2, map[signature.Path]signature.Version{"l": othersVersion(2, symlink("x"))})
		}
		b.receive(3, map[signature.Path]signature.Version{"d": two})
		if crash {
			b.apply = nil
			b.restart()
		} else {
			b.step(Hinted{Paths: []signature.Path{"d"}})
			b.put("l", symlink("x"), 8, 1)
			b.did(Done)
		}
		b.wait(time.Second)
		if len(b.apply) != 1 || b.apply[0].Version != two {
			t.Errorf("crash %v: applies %+v", crash, b.apply)
			continue
		}
		b.put("d", folder(74*time.Millisecond), 7, 1)
		b.did(Done)
		b.wait(time.Second)
		if len(b.apply) > 0 || b.State().Pending > 0 {
			t.Errorf("crash %v: applies %+v once more", crash, b.apply)
		}
		b.made(0, "of what others have")
	}
}

// A user's folder of a whole 10 ms passes for what a disk that keeps no more has made of the
// others', which is a little later. Its time is set all the same, and tells what the disk
// keeps: once, whatever that is (seed 10777683329391891856).
func TestNearlyTheOthersTime_I1(t *testing.T) {
	begin := epoch.Truncate(time.Second)
	folder := func(after time.Duration) signature.Signature {
		return signature.Signature{Type: signature.Folder, Mode: 0o755, MTime: begin.Add(after).UnixNano()}
	}
	theirs := othersVersion(1, folder(394*time.Millisecond))
	for _, crash := range []bool{false, true} {
		for _, kept := range []time.Duration{390 * time.Millisecond, 394 * time.Millisecond} {
			b := newBench(t)
			b.now = begin.Add(390 * time.Millisecond)
			b.put("d", folder(390*time.Millisecond), 7, 1)
			b.receive(1, map[signature.Path]signature.Version{"d": theirs})
			if crash {
				b.apply = nil
				b.restart()
			} else {
				b.did(Changed)
			}
			b.wait(time.Second)
			if len(b.apply) != 1 || b.apply[0].Version != theirs {
				t.Errorf("crash %v: applies %+v", crash, b.apply)
				continue
			}
			b.put("d", folder(kept), 7, 1)
			b.did(Done)
			b.wait(time.Second)
			if len(b.apply) > 0 || b.State().Pending > 0 {
				t.Errorf("crash %v, kept %v: applies %+v once more", crash, kept, b.apply)
			}
			b.made(0, "of what others have")
		}
	}
}

// Each new file is inspected within a tick, and so once more.
func TestFrequentChangesShareTheirSecondInspections(t *testing.T) {
	const n, every = 40, 50 * time.Millisecond
	b := newBench(t)
	var wakes []time.Time
	wait := func(d time.Duration) {
		for end := b.now.Add(d); b.now.Before(end); {
			before := b.Counters().Inspections
			if b.wait(10 * time.Millisecond); b.Counters().Inspections > before {
				wakes = append(wakes, b.now)
			}
		}
	}
	for i := range uint64(n) {
		p := signature.Path(fmt.Sprint(i))
		b.put(p, file(string(p), 0o644), i+1, 1)
		b.step(Hinted{Paths: []signature.Path{p}})
		wait(every)
	}
	wait(recheckEvery)
	if len(wakes) == 0 || wakes[0].Sub(epoch) > every || len(wakes) > int(n*every/recheckEvery)+1 {
		t.Errorf("inspected again at %v", wakes)
	}
	for p, r := range b.records() {
		if !r.Stat.Settled() {
			t.Errorf("%s is not settled", p)
		}
	}
}

// vanishedInAScan returns a bench whose n files were found absent while a scan runs.
func vanishedInAScan(t *testing.T, n uint64) (*bench, []signature.Path) {
	b := newBench(t)
	var hint Hinted
	for i := range n {
		hint.Paths = append(hint.Paths, signature.Path(fmt.Sprintf("%03d", i)))
		b.put(hint.Paths[i], file(fmt.Sprint(i), 0o644), i+1, 1)
	}
	b.step(hint)
	b.wait(time.Second)
	clear(b.disk)
	b.step(Hinted{Paths: []signature.Path{""}, Deep: true})
	b.step(hint)
	b.wait(time.Second)
	return b, hint.Paths
}

// Many vanished paths wait for the end of a scan, and no longer.
func TestManyVanishedPathsAreDeletedAfterTheScan(t *testing.T) {
	const n = 2 * longBacklog
	b, _ := vanishedInAScan(t, n)
	b.made(n, "during the scan")
	b.step(ScanDone{})
	b.made(2*n, "after it")
}

// A batch takes memory for each path, and the loop does nothing else while it is recorded.
func TestMassDeletionIsRecordedInBatches_I12(t *testing.T) {
	const n, batch = 4 * longBacklog, 100
	b, paths := vanishedInAScan(t, n)
	b.cfg.Vanished = batch
	fx := b.Step(b.now, ScanDone{})
	if len(fx.Inspect) != batch || !fx.Wake.Equal(b.now) {
		t.Fatalf("%d are inspected at once, and more after %v", len(fx.Inspect), fx.Wake.Sub(b.now))
	}
	seen, last := b.results(fx.Inspect), paths[n-1]
	b.put(last, file("made again", 0o644), n+1, 1)
	b.step(seen)
	b.made(2*n, "after the last batch")
	if s := b.State(); s.Vanished > 0 || !b.get(last).OnDisk.Exists() {
		t.Errorf("%d still wait, and what was made again is %+v", s.Vanished, b.get(last))
	}
}

func TestFirstReleaseGetsAMassDeletionAtOnce_I6(t *testing.T) {
	const n, batch = 4 * longBacklog, 100
	for first, want := range map[bool]int{false: batch, true: n - n%batch} {
		b, _ := vanishedInAScan(t, n)
		b.cfg.Vanished = batch
		b.step(PeerDown{ID: other.Node})
		b.step(PeerUp{ID: other.Node, Known: b.Known().Clone(), Applied: b.Known().Clone(), FirstRelease: first})
		fx := b.Step(b.now, ScanDone{})
		for len(fx.Changesets) == 0 && len(fx.Inspect) > 0 {
			fx = b.Step(b.now, b.results(fx.Inspect))
		}
		if len(fx.Changesets) != 1 || fx.Changesets[0].Changeset.Len() != want {
			t.Errorf("first release %v: the first changeset has not %d paths: %d", first, want, b.Counters().RecordsSent)
		}
	}
}
