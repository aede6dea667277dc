package replica

import (
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/clsync/clsync/signature"
)

func deepHint(paths ...signature.Path) Hinted { return Hinted{Paths: paths, Deep: true} }

// besideAScan has a scan of c1 running, and the express scan of the awaited c2 done.
func besideAScan(b unitBench) {
	b.step(deepHint("c1"))
	b.step(Await{Folder: "c2", On: true})
	if !b.inspector.expressScans.names("c2") || b.Inspecting("c2").Scans == 0 {
		b.t.Fatal("no express scan is awaited")
	}
	b.step(ScanDone{Path: "c2", Express: true})
}

func TestAwaitedUnitWaitsForItsOwnScans_I9_I12(t *testing.T) {
	for name, tt := range map[string]struct {
		then  func(unitBench)
		waits bool
	}{
		"a folder of the neighbour": {func(b unitBench) { b.step(deepHint("c1/d")) }, false},
		"another awaited unit":      {func(b unitBench) { b.step(Await{Folder: "c3", On: true}) }, false},
		"a folder of its own":       {func(b unitBench) { b.step(deepHint("c2/d")) }, true},
		"lost events":               {func(b unitBench) { b.step(deepHint("")) }, true},
		"awaited by another too":    {func(b unitBench) { besideAScan(b); b.step(Await{Folder: "c2"}) }, false},
		"no longer awaited":         {func(b unitBench) { b.step(Await{Folder: "c2"}) }, true},
		"the scan after a restart":  {func(b unitBench) { b.startAndScan(); besideAScan(b) }, false},
		"the scan for a new index":  {func(b unitBench) { b.startAndScan(); b.inspector.firstScan.running = true; besideAScan(b) }, true},
		"a folder that no scan has read": {func(b unitBench) {
			b.step(Await{Folder: "c3", On: true})
			b.put("c2/d", signature.Signature{Type: signature.Folder}, 77, 2)
			b.step(Hinted{Paths: []signature.Path{"c2/d"}})
		}, true},
	} {
		b := newUnitBench(t)
		besideAScan(b)
		if tt.then(b); (b.Inspecting("c2").Scans > 0) != tt.waits {
			t.Errorf("%s: it waits for %d scans", name, b.Inspecting("c2").Scans)
		}
	}
}

func TestAwaitedUnitsAreScannedSideBySide_I12(t *testing.T) {
	b := newUnitBench(t)
	units := numbered("u%d-%d", MaxExpressScans+2)
	for i, u := range units {
		if got := b.Step(b.now, Await{Folder: u, On: true}).ExpressScans; (len(got) == 1) != (i < MaxExpressScans) {
			t.Fatalf("for unit %d it scans %q", i, got)
		}
	}
	for _, u := range units[1:3] {
		if next := b.Step(b.now, ScanDone{Path: u, Express: true}).ExpressScans; len(next) != 1 || b.Inspecting(string(u)).Scans > 0 {
			t.Errorf("after %s it scans %q", u, next)
		}
	}
	if b.Inspecting(string(units[0])).Scans == 0 {
		t.Error("the end of another scan has ended the first")
	}
}

func TestAwaitedDeletionPassesAScan_I12(t *testing.T) {
	for name, tt := range map[string]struct {
		files  int
		size   int64
		then   Event
		passes bool
	}{
		"a small folder":    {3, 1, Tick{}, true},
		"many files":        {fetchFiles, 1, Tick{}, false},
		"large files":       {3, fetchBytes / 2, Tick{}, false},
		"a scan of its own": {3, 1, deepHint("c2/new"), false},
		"nobody waits":      {3, 1, Await{Folder: "c2"}, false},
	} {
		b := newUnitBench(t)
		paths := numbered("c2/d/%d-%d", tt.files)
		b.put("c2/d", signature.Signature{Type: signature.Folder}, 77, 2)
		for i, p := range paths {
			sig := file(string(p), 0o644)
			sig.Size = tt.size
			b.put(p, sig, uint64(100+i), 1)
		}
		b.step(Hinted{Paths: paths})
		b.step(ScanDone{Path: "c2/d"})
		b.wait(5 * time.Second)
		besideAScan(b)
		b.step(tt.then)
		for _, p := range append(paths, "c2/d") {
			delete(b.disk, p)
		}
		b.step(Hinted{Paths: []signature.Path{"c2/d"}})
		if b.wait(time.Second); b.get(paths[0]).OnDisk.Exists() == tt.passes {
			t.Errorf("%s: recorded is %v", name, !tt.passes)
		}
	}
}

func TestOutstandingChanges(t *testing.T) {
	const old = "c2/old"
	for name, tt := range map[string]struct {
		do          func(unitBench)
		outstanding bool
	}{
		"it is being read": {func(b unitBench) { b.Step(b.now, b.write(old)) }, true},
		"it is delayed":    {func(b unitBench) { b.cfg.Delay = time.Second; b.step(b.write(old)) }, false},
		"it may be renamed": {func(b unitBench) {
			delete(b.disk, old)
			b.step(Hinted{Paths: []signature.Path{old}})
		}, true},
		"only a recheck is left": {func(b unitBench) { b.step(b.write(old)) }, false},
		"it keeps changing": {func(b unitBench) {
			for range 5 {
				b.step(b.write(old))
			}
		}, false},
		"it cannot be read": {func(b unitBench) {
			b.disk[old] = signature.Inspection{Err: syscall.EIO}
			b.step(Hinted{Paths: []signature.Path{old}, Now: true})
		}, false},
	} {
		b := newUnitBench(t)
		if tt.do(b); b.Inspecting("c2").Uninspected == 0 {
			t.Errorf("%s: nothing waits", name)
		}
		if got := b.Outstanding("c2"); slices.Contains(got, old) != tt.outstanding || len(b.Outstanding("c1")) > 0 {
			t.Errorf("%s: outstanding are %q, and in the neighbour %q", name, got, b.Outstanding("c1"))
		}
	}
}

func TestUnitSharesABatchWithABacklog_I12(t *testing.T) {
	awaited := Await{Folder: "c2", On: true}
	for name, tt := range map[string]struct {
		is              Event
		changes         int
		own, neighbours int // files in the first batch
	}{
		"at rest":              {Tick{}, 500, 0, inspectBatch},
		"running":              {Started{Unit: "c2"}, 500, 500, inspectBatch},
		"awaited":              {awaited, 500, 500, hurriedBatch},
		"frozen":               {Quiesce{Folder: "c2", On: true}, 500, 500, hurriedBatch},
		"a backlog of its own": {awaited, 5000, inspectBatch, inspectBatch},
	} {
		b := newUnitBench(t)
		b.step(tt.is)
		files := map[signature.Path]int{}
		for _, task := range b.Step(b.now, Hinted{Paths: append(numbered("c1/%d-%d", 5000), numbered("c2/%d-%d", tt.changes)...)}).Inspect {
			dir, _ := task.Path.Parent()
			files[dir]++
		}
		if files["c2"] != tt.own || files["c1"] != tt.neighbours {
			t.Errorf("%s: %v", name, files)
		}
	}
}

// No inspection ever ends here, as if all files were large.
func TestFewChangesPassRunningInspections_I12(t *testing.T) {
	for name, tt := range map[string]struct {
		bulk int
		few  []signature.Path
	}{
		"nothing else is due": {maxInspecting, []signature.Path{"c3"}},
		"a bystander":         {3 * maxInspecting, []signature.Path{"c3"}},
		"a unit before it":    {3 * maxInspecting, numbered("c0/%d-%d", 500)},
		"a unit after it":     {3 * maxInspecting, numbered("c2/%d-%d", 500)},
	} {
		b := newUnitBench(t)
		for _, u := range []string{"c0", "c1", "c2"} {
			b.step(Started{Unit: u})
		}
		for _, paths := range [][]signature.Path{numbered("c1/%d-%d", tt.bulk), tt.few} {
			fx := b.Step(b.now, Hinted{Paths: paths})
			for i := 0; i < 40 && !fx.Wake.IsZero(); i++ {
				b.now = fx.Wake
				fx = b.Step(b.now, Tick{})
			}
		}
		running := b.inspector.running
		if running[tt.few[len(tt.few)-1]] == 0 || countWithin(running, "c1") > maxInspecting+inspectBatch {
			t.Errorf("%s: %d inspections run, %d of them in the bulk", name, len(running), countWithin(running, "c1"))
		}
	}
}
