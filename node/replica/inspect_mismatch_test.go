package replica

import (
	"errors"
	"maps"
	"testing"
	"time"

	"github.com/clsync/clsync/signature"
)

// settled is a bench that holds what its disk shows: of p, q and d/r the newest version.
func settled(t *testing.T) *bench {
	b := newBench(t)
	versions := map[signature.Path]signature.Version{
		"d": othersVersion(1, signature.Signature{Type: signature.Folder, Mode: 0o755, MTime: 1}),
		"p": othersVersion(2, file("new p", 0o644)), "q": othersVersion(3, file("q", 0o644)), "d/r": othersVersion(4, file("r", 0o644))}
	ino := uint64(5)
	for _, p := range []signature.Path{"d", "p", "q", "d/r"} {
		ino++
		b.put(p, versions[p].Sig, ino, 1)
	}
	b.receive(4, versions)
	b.wait(contentWait)
	b.did(Done)
	b.step(Hinted{Paths: []signature.Path{"d", "p", "q", "d/r"}})
	b.wait(time.Second)
	b.made(0, "to begin with")
	if b.State().Pending != 0 {
		t.Fatalf("not held: %+v, %+v", b.State(), maps.Collect(b.records()))
	}
	return b
}

// scanned plays a scan of the whole disk.
func (b *bench) scanned() {
	b.t.Helper()
	for _, dir := range []signature.Path{"d", ""} {
		if dir != "" && b.disk[dir].Sig.Type != signature.Folder {
			continue
		}
		ev := Scanned{Folder: dir}
		for p, l := range b.disk {
			if parent, _ := p.Parent(); parent == dir {
				ev.Entries = append(ev.Entries, Entry{Path: p, Stat: l.Stat})
			}
		}
		b.step(ev)
	}
	b.step(ScanDone{})
	b.wait(time.Second)
}

// carriesOut does whatever the core asks to be applied, and returns it.
func (b *bench) carriesOut() map[signature.Path]ApplyTask {
	b.t.Helper()
	all := map[signature.Path]ApplyTask{}
	for ino := uint64(100); len(b.apply) > 0; ino++ {
		ev := Applied{}
		for _, task := range b.apply {
			all[task.Path] = task
			if task.Target.Exists() {
				b.put(task.Path, task.Target, ino, 1)
			} else {
				delete(b.disk, task.Path)
			}
			ev.Results = append(ev.Results, ApplyResult{Task: task, Kept: task.Keep != nil, Found: b.inspect(task.Path, signature.Signature{}, signature.Stat{})})
		}
		b.apply = nil
		b.step(ev)
	}
	return all
}

// The disk was rolled back, the index was not. An old file makes no version, is kept, and gives way
// to the winning version or is removed. So is one that seems newer only by an mtime from another
// node. Simulated with seed 9951176573643585558.
func TestTreePutBack_I5(t *testing.T) {
	b := settled(t)
	old := file("old p", 0o644)
	b.put("p", old, 21, 1)
	b.put("gone", file("deleted since", 0o644), 22, 1)
	delete(b.disk, "d")
	delete(b.disk, "d/r")
	later := file("made after that", 0o644)
	later.MTime = epoch.Add(time.Hour).UnixNano()
	ahead := later
	ahead.Hash = hashOf("made where the clock is ahead")
	b.put("ahead", ahead, 24, 1)
	b.now = epoch.Add(30 * time.Minute)
	b.put("ahead, copied back", ahead, 25, 1)
	b.now = epoch.Add(time.Hour)
	b.put("edit", later, 23, 1)
	b.adrift = signature.Mismatch{Is: true, Old: epoch.Add(time.Minute).UnixNano()}
	b.restart()
	b.scanned()
	b.made(1, "of what was made after the disk was put back")
	if b.Mismatch().Is {
		t.Error("the disk was looked through, and the index does not count yet")
	}
	tasks := b.carriesOut()
	if gone := tasks["gone"]; gone.Target.Type != signature.Absent || gone.Keep == nil || gone.Keep.Sig.Hash != hashOf("deleted since") {
		t.Errorf("what was deleted long ago: %+v", gone)
	}
	for _, p := range []signature.Path{"ahead", "ahead, copied back"} {
		if ahead := tasks[p]; ahead.Target.Type != signature.Absent || ahead.Keep == nil {
			t.Errorf("what another node, whose clock is ahead, had dated: %s: %+v", p, ahead)
		}
	}
	if _, ok := tasks["q"]; ok {
		t.Error("what is as it was is applied")
	}
	r, _ := b.ix.Get("p")
	if b.fetch == nil || r.Versions[0].Dot.Seq != 2 || !r.OnDisk.SameContent(old) {
		t.Errorf("asks for %+v; p is %+v", b.fetch, r)
	}
	if r, _ := b.ix.Get("d/r"); len(r.Versions) != 1 || !r.Versions[0].Sig.Exists() {
		t.Errorf("d/r, which is absent, is %+v", r)
	}
}

// Such a disk has a file in the place of a folder, and it can be inspected only after the first scan. What
// the index has beneath it is missing then, and not deleted. Simulated with seed 14421543860984796577.
func TestFileForAFolderIsFoundLate_I11(t *testing.T) {
	b := settled(t)
	delete(b.disk, "d/r")
	b.disk["d"] = signature.Inspection{Err: errors.New("input/output error")}
	b.adrift = signature.Mismatch{Is: true, Old: epoch.Add(time.Minute).UnixNano()}
	b.restart()
	b.scanned()
	b.put("d", file("before the folder", 0o644), 21, 1)
	b.wait(time.Minute)
	b.made(0, "of what came back with the disk")
	if r := b.get("d/r"); r.OnDisk.Exists() || !r.Versions[0].Sig.Exists() {
		t.Errorf("d/r is %+v", r)
	}
}

// A file on such a disk that can be inspected only after the first scan is still old, also after a
// restart. One that was copied there since is not, whatever its mtime. Simulated with seed
// 14004685083278148023.
func TestTreePutBackAndFoundLate_I5(t *testing.T) {
	for _, again := range []bool{false, true} {
		b := newBench(t)
		old := file("deleted since", 0o644)
		b.disk["gone"] = signature.Inspection{Err: errors.New("input/output error")}
		b.adrift = signature.Mismatch{Is: true, Old: epoch.Add(time.Minute).UnixNano()}
		b.restart()
		b.scanned()
		if b.adrift = b.Mismatch(); b.adrift.Is || b.adrift.Old == 0 {
			t.Errorf("the index is %+v", b.adrift)
		}
		b.put("gone", old, 22, 1)
		b.now = epoch.Add(time.Hour)
		b.put("copied", file("copied", 0o644), 23, 1)
		if again {
			b.restart()
		}
		b.scanned()
		b.made(1, "of what was copied there")
		if gone := b.carriesOut()["gone"]; gone.Target.Type != signature.Absent || gone.Keep == nil || gone.Keep.Sig.Hash != old.Hash {
			t.Errorf("another life: %v: what was deleted long ago: %+v", again, gone)
		}
		if r := b.get("copied"); len(r.Versions) != 1 || b.Mismatch() != (signature.Mismatch{}) {
			t.Errorf("another life: %v: what was copied there is %+v; the index is %+v", again, r, b.Mismatch())
		}
	}
}

// Nor is newer what others had dated by a clock that is ahead, and have replaced since.
// Simulated with seed 9951176573643600521.
func TestTreePutBackWithOthersAhead_I5(t *testing.T) {
	b := newBench(t)
	gone := othersVersion(1, signature.Signature{Type: signature.Absent})
	gone.Stamp = epoch.Add(time.Hour).UnixNano()
	b.receive(1, map[signature.Path]signature.Version{"f": gone})
	theirs := file("made where the clock is ahead", 0o644)
	theirs.MTime = gone.Stamp - 1
	b.now = epoch.Add(2 * time.Hour) // when the disk was restored, file by file
	b.put("f", theirs, 9, 1)
	b.adrift = RolledBack(b.ix, epoch.UnixNano(), epoch.Add(time.Minute).UnixNano(), b.now.UnixNano())
	b.restart()
	b.scanned()
	b.made(0, "of what others have deleted since")
}

// Such a disk may be as it was between two changes within one tick, which have the same stat.
// Simulated with seed 9362998616004510032.
func TestTreePutBackBetweenTwoChanges_I1(t *testing.T) {
	b := settled(t)
	b.step(Hinted{Paths: []signature.Path{"p", "q"}}) // late enough for stats to settle
	b.wait(time.Second)
	between := b.disk["p"]
	between.Sig = file("old p", 0o644)
	b.disk["p"] = between
	tick := between.Stat.CTime + int64(between.Stat.Tick())
	if RolledBack(b.ix, tick+1, b.now.UnixNano(), b.now.UnixNano()); !b.get("p").Stat.Settled() {
		t.Error("a mark of long before proves nothing")
	}
	b.adrift = RolledBack(b.ix, tick, b.now.UnixNano(), b.now.UnixNano())
	b.restart()
	b.scanned()
	b.made(0, "of what had been replaced")
	if r := b.get("p"); b.State().Pending != 1 || !r.OnDisk.SameContent(between.Sig) {
		t.Errorf("%d are wanted; p is %+v", b.State().Pending, r)
	}
	if r := b.get("q"); r.Applied.Version != r.Versions[0] || len(b.apply) > 0 {
		t.Errorf("q, which is as it was, is %+v; applies %+v", r, b.apply)
	}
}

// A user's new file in an old folder of such a disk is recorded together with the folder, even if
// that was inspected before: a peer hears of both or neither. Simulated with seed
// 399176459809127599.
func TestOldFolderWithSomethingNewer_I1(t *testing.T) {
	folder := signature.Signature{Type: signature.Folder, Mode: 0o750, MTime: 1}
	for _, before := range []bool{false, true} {
		b := newBench(t)
		b.put("d", folder, 5, 1)
		b.put("d/e", folder, 6, 1)
		b.adrift, b.unseen = signature.Mismatch{Is: true, Old: epoch.UnixNano() - 1}, true
		b.restart()
		if before {
			b.step(Hinted{Paths: []signature.Path{"d", "d/e"}})
			b.made(0, "of old folders")
		}
		b.put("d/e/x", file("newer", 0o644), 7, 1)
		var seen Inspected
		for _, task := range b.Step(b.now, Hinted{Paths: []signature.Path{"d/e/x"}}).Inspect {
			seen.Results = append(seen.Results, InspectResult{Task: task, Found: b.inspect(task.Path, task.OnDisk, task.Stat)})
		}
		b.Step(b.now, seen)
		for _, p := range []signature.Path{"d", "d/e", "d/e/x"} {
			if r, _ := b.ix.Get(p); len(r.Versions) != 1 || r.Versions[0].Sig != b.disk[p].Sig {
				t.Errorf("come across before: %v: %s lists %+v", before, p, r.Versions)
			}
		}
	}
}

// Such a folder also keeps its metadata if the peers have a file in its place that replaced no
// folder. Simulated with seed 9951176573643636285.
func TestOldFolderBesideAFile_I1(t *testing.T) {
	b := newBench(t)
	folder := signature.Signature{Type: signature.Folder, Mode: 0o750, MTime: 1}
	b.put("d", folder, 5, 1)
	b.adrift, b.unseen = signature.Mismatch{Is: true, Old: epoch.UnixNano() - 1}, true
	b.restart()
	b.step(Hinted{Paths: []signature.Path{"d"}})
	b.receive(1, map[signature.Path]signature.Version{"d": othersVersion(1, file("d", 0o644))})
	b.made(0, "of an old folder")
	b.put("d/x", file("newer", 0o644), 6, 1)
	b.step(Hinted{Paths: []signature.Path{"d/x"}})
	b.wait(time.Second)
	r := b.get("d")
	if tg, _ := b.targetOf(r); tg.Sig != folder || len(r.Versions) != 2 {
		t.Errorf("d is to show %+v, and lists %+v", tg.Sig, r.Versions)
	}
}

// The index was rolled back, the disk was not. Nothing absent counts as deleted, even if a hint
// comes before the scan, and no metadata is newer than its file. What only the disk has is a
// change, whatever its mtime.
func TestIndexPutBack_I11(t *testing.T) {
	for _, hinted := range []bool{false, true} {
		b := settled(t)
		delete(b.disk, "p")
		delete(b.disk, "d")
		delete(b.disk, "d/r")
		b.put("q", file("q", 0o600), 8, 1)
		alone := map[signature.Path]int64{"undated": 0, "ahead": epoch.Add(time.Hour).UnixNano()}
		for p, mtime := range alone {
			sig := file(string(p), 0o644)
			sig.MTime = mtime
			b.put(p, sig, 30+uint64(len(p)), 1)
		}
		b.adrift = signature.Mismatch{Is: true}
		b.restart()
		if hinted {
			b.step(Hinted{Paths: []signature.Path{"p", "d", "q"}})
			b.wait(time.Second)
		}
		b.scanned()
		for _, p := range []signature.Path{"p", "d", "d/r"} {
			if r, _ := b.ix.Get(p); len(r.Versions) != 1 || !r.Versions[0].Sig.Exists() {
				t.Errorf("hinted %v: %s is %+v", hinted, p, r)
			}
		}
		for p := range alone {
			if r, _ := b.ix.Get(p); len(r.Versions) != 1 {
				t.Errorf("hinted %v: %s is %+v", hinted, p, r)
			}
		}
		if r, _ := b.ix.Get("q"); r.Versions[0].Stamp > epoch.UnixNano() {
			t.Errorf("hinted %v: q has the stamp of now: %+v", hinted, r)
		}
		b.now = b.now.Add(time.Second)
		delete(b.disk, "q") // from here on the index counts
		b.step(Hinted{Paths: []signature.Path{"q"}})
		b.wait(time.Second)
		if r, _ := b.ix.Get("q"); r.Versions[0].Sig.Exists() {
			t.Errorf("hinted %v: a delete by a user is %+v", hinted, r)
		}
	}
}
