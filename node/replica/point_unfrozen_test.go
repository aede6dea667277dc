package replica

import (
	"fmt"
	"io/fs"
	"strings"
	"testing"
	"time"

	"github.com/clsync/clsync/signature"
)

// A unitBench is a bench in which each name at the top is a unit. The units c1 and c2 have a file, and are at rest.
type unitBench struct{ *bench }

func newUnitBench(t *testing.T) unitBench {
	b := unitBench{newBench(t)}
	b.startAndScan()
	b.step(ScanDone{})
	for i, u := range []signature.Path{"c1", "c2"} {
		b.put(u, signature.Signature{Type: signature.Folder}, uint64(1000000+i), 2)
		b.step(b.write(u + "/old"))
		b.step(ScanDone{Path: u})
	}
	b.wait(time.Minute)
	return b
}

// startAndScan starts the daemon, and leaves its scan running.
func (b unitBench) startAndScan() {
	b.restart()
	b.cfg.Unit = func(p signature.Path) (string, bool) {
		name, _, _ := strings.Cut(string(p), "/")
		return name, true
	}
	b.step(Hinted{Paths: []signature.Path{""}, Deep: true})
}

// write makes files a moment later, and returns their event.
func (b unitBench) write(paths ...signature.Path) Hinted {
	b.now = b.now.Add(time.Millisecond)
	for _, p := range paths {
		b.put(p, file(fmt.Sprint(p, b.now), 0o644), uint64(len(b.disk)), 1)
	}
	return Hinted{Paths: paths, Now: true}
}

// startsWithPoint starts a unit, which is noticed while its first change is inspected.
func (b unitBench) startsWithPoint(name string) bool {
	first := b.write(signature.Path(name + "/pid"))
	b.Step(b.now, first)
	b.Step(b.now, Started{Unit: name, Fresh: true})
	return len(b.Following(name).Run.Point) > 0
}

func TestPartlyRecordedUnitIsNoPoint_I9(t *testing.T) {
	edit := func(b unitBench) { b.step(b.write("c1/config")) }
	delayed := func(b unitBench, p signature.Path) {
		b.cfg.Delay = time.Minute
		b.step(b.write(p))
		b.cfg.Delay = 0
	}
	yield := func(b unitBench, meanwhile ...Event) { // during the scan after a restart
		b.startAndScan()
		b.step(Await{Folder: "c1", On: true})
		for _, ev := range append(meanwhile, Await{Folder: "c1"}) {
			b.Step(b.now, ev)
		}
	}
	scanned := ScanDone{Path: "c1", Express: true}
	for name, c := range map[string]struct {
		before func(unitBench)
		point  bool
	}{
		"at rest":                          {func(unitBench) {}, true},
		"an edit was just recorded":        {edit, true},
		"it has had its own scan":          {func(b unitBench) { yield(b, scanned) }, true},
		"its own scan was given up":        {func(b unitBench) { yield(b) }, false},
		"what that found is not read yet":  {func(b unitBench) { yield(b, b.write("c1/db"), scanned) }, false},
		"it was changed after that":        {func(b unitBench) { yield(b, scanned); edit(b) }, false},
		"a later change waits":             {func(b unitBench) { edit(b); delayed(b, "c1/db") }, true},
		"an earlier change waits":          {func(b unitBench) { delayed(b, "c1/db"); edit(b) }, false},
		"an earlier one of another unit":   {func(b unitBench) { delayed(b, "c2/db"); edit(b) }, true},
		"a scan has begun since":           {func(b unitBench) { edit(b); b.step(Hinted{Paths: []signature.Path{""}, Deep: true}) }, true},
		"a scan has found the first files": {func(b unitBench) { b.step(Hinted{Paths: []signature.Path{"c1"}, Deep: true}); edit(b) }, false},
		"a large file is still being read": {func(b unitBench) { b.Step(b.now, Hinted{Paths: b.write("c1/db").Paths}); edit(b) }, false},
		"a file was too busy to be read": {func(b unitBench) {
			seen := b.results(b.Step(b.now, Hinted{Paths: b.write("c1/db").Paths}).Inspect)
			seen.Results[0].Later = time.Minute
			b.step(seen)
			edit(b)
		}, false},
		"a file cannot be read": {func(b unitBench) {
			b.disk["c1/db"] = signature.Inspection{Err: fs.ErrPermission}
			b.step(Hinted{Paths: []signature.Path{"c1/db"}, Now: true})
			edit(b)
		}, true},
		"a deletion waits in case it is a rename": {func(b unitBench) {
			delete(b.disk, "c1/old")
			b.step(Hinted{Paths: []signature.Path{"c1/old"}})
			edit(b)
		}, false},
		"a scan has missed a file after an edit": {func(b unitBench) {
			b.step(Hinted{Paths: []signature.Path{"c1"}, Deep: true})
			edit(b)
			b.now = b.now.Add(time.Millisecond)
			delete(b.disk, "c1/old")
			b.step(Hinted{Paths: []signature.Path{"c1/old"}})
			b.step(ScanDone{Path: "c1"})
		}, false},
		"a change has waited for the voters": {func(b unitBench) {
			b.cfg.Leased = true
			edit(b)
			b.Step(b.now, Authorities{Unit: "c1", Is: Author, Held: true, Epoch: 1})
		}, false},
		"the daemon has started, and found nothing": {func(b unitBench) { b.startAndScan(); b.step(ScanDone{}) }, true},
		"the daemon has started, and reads what it has found": {func(b unitBench) {
			b.startAndScan()
			b.Step(b.now, Hinted{Paths: b.write("c1/db").Paths})
			b.step(ScanDone{})
		}, false},
		"it has just stopped, during a scan": {func(b unitBench) {
			b.step(Started{Unit: "c1", Fresh: true})
			b.step(Hinted{Paths: []signature.Path{""}, Deep: true})
			edit(b)
			b.step(Stopped{Unit: "c1"})
		}, true},
	} {
		t.Run(name, func(t *testing.T) {
			b := newUnitBench(t)
			c.before(b)
			if got := b.startsWithPoint("c1"); got != c.point {
				t.Errorf("a point: %v; %+v", got, b.State())
			}
		})
	}
	if newUnitBench(t).startsWithPoint("c3") {
		t.Error("a unit without any version is a point")
	}
}

func TestDeletedUnitIsForgotten_I12(t *testing.T) {
	b := newUnitBench(t)
	clear(b.disk)
	b.step(Hinted{Paths: []signature.Path{"c1", "c2"}})
	if b.wait(time.Minute); len(b.points.lastChanges) > 0 {
		t.Errorf("remembered: %v", b.points.lastChanges)
	}
}

func TestUnitThatAPeerDeletesIsForgotten_I12(t *testing.T) {
	b := newUnitBench(t)
	cs := signature.Changeset{Known: b.Known().Clone()}
	for _, p := range []signature.Path{"c1", "c1/old"} {
		cs.Known[other]++
		gone := signature.Version{Dot: signature.Dot{Actor: other, Seq: cs.Known[other]}, Sig: signature.Signature{Type: signature.Absent}}
		cs.Add(signature.PathVersions{Path: p, Versions: []signature.Version{gone}})
	}
	f := idleCopy{Core: b.Core, now: b.now}
	f.do(ChangesetIn{From: other.Node, Changeset: cs})
	if _, ok := b.points.lastChanges["c2"]; !ok || len(b.points.lastChanges) != 1 {
		t.Errorf("remembered: %v", b.points.lastChanges)
	}
}

func TestBusyFileMakesFewVersionsBetweenPoints(t *testing.T) {
	for _, firstRelease := range []bool{false, true} {
		b := newUnitBench(t)
		b.peers.connected[other.Node].firstRelease = firstRelease
		b.step(Started{Unit: "c1", Fresh: true, Interval: 30 * time.Second})
		versions := map[signature.Path]map[signature.Dot]bool{"c1/old": {}, "c2/old": {}}
		for range 31 {
			for p, dots := range versions {
				ev := b.write(p)
				b.now = b.now.Add(time.Second / 2)
				b.step(ev)
				dots[b.get(p).Versions[0].Dot] = true
			}
		}
		if running, idle := len(versions["c1/old"]), len(versions["c2/old"]); idle != 31 || firstRelease && running != 31 || !firstRelease && (running < 8 || running > 10) {
			t.Errorf("first release %v: %d versions in 31 s where the unit runs, and %d elsewhere", firstRelease, running, idle)
		}
		if part := b.Inspecting("c1"); !firstRelease && part.Hot != 1 {
			t.Errorf("a handover would wait for it: %+v", part)
		}
		if b.step(Reread{Among: func() []signature.Path { return []signature.Path{"c1/old"} }}); b.Inspecting("c1").Uninspected > 0 {
			t.Error("it is not read before a point")
		}
	}
}

// A freeze waits for one answer about each file of its unit that is deferred or being read.
func TestDeferredFilesAreReadBeforeAFreeze(t *testing.T) {
	b := newUnitBench(t)
	asked := func(ev Event) map[signature.Path]InspectTask {
		tasks := map[signature.Path]InspectTask{}
		for _, task := range b.Step(b.now, ev).Inspect {
			if tasks[task.Path] = task; task.OnDisk.Type == signature.Folder {
				b.step(b.results([]InspectTask{task}))
			}
		}
		return tasks
	}
	deferred := func(task InspectTask) Inspected {
		return Inspected{[]InspectResult{{Task: task, Later: time.Minute, Delayed: true}}}
	}
	first := asked(b.write("c1/big", "c1/slow", "c2/big", "c2/slow"))
	asked(deferred(first["c1/big"]))
	asked(deferred(first["c2/big"]))
	again := asked(ReadDeferred{Unit: "c1"})
	if _, other := again["c2/big"]; other || !again["c1/big"].Awaited || b.Rereading("c2") {
		t.Fatalf("asked for %+v", again)
	}
	if asked(deferred(again["c1/big"])); !b.Rereading("c1") {
		t.Error("the file that is being read is not awaited")
	}
	if asked(deferred(first["c1/slow"])); b.Rereading("c1") {
		t.Error("files that keep changing hold up the freeze")
	}
}
