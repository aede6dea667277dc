package replica

import (
	"io/fs"
	"testing"
	"time"

	"github.com/clsync/clsync/signature"
)

func TestFlushWaitsForNoticedChanges_I2(t *testing.T) {
	notice := func(b unitBench, p signature.Path) InspectTask {
		ev := b.write(p)
		ev.Now = true
		return b.Step(b.now, ev).Inspect[0]
	}
	tell := func(b unitBench, is Authority) { b.step(Authorities{Unit: "c1", Is: is}) }
	behind := func(b unitBench) {
		b.step(PeerUp{ID: other.Node, Known: signature.VersionVector{}, Applied: signature.VersionVector{}})
		b.receive(1, map[signature.Path]signature.Version{"c1/theirs": othersVersion(1, file("theirs", 0o644))})
	}
	firstScan := func(b unitBench) { b.step(deepHint("")); b.inspector.firstScan.running = true }
	for name, tt := range map[string]struct {
		then             func(unitBench)
		neverHeld, waits bool
	}{
		"at rest":                       {then: func(unitBench) {}},
		"a file is being read":          {then: func(b unitBench) { notice(b, "c1/old") }, waits: true},
		"a neighbour's is":              {then: func(b unitBench) { notice(b, "c2/old") }},
		"it changed after the question": {then: func(b unitBench) { b.wait(2 * time.Second); notice(b, "c1/old") }},
		"it waits for the voters":       {then: func(b unitBench) { b.step(b.write("c1/old")) }, waits: true},
		"another node holds the unit":   {then: func(b unitBench) { tell(b, Foreign); notice(b, "c1/old") }},
		"only a recheck is left":        {then: func(b unitBench) { tell(b, Author); b.step(b.write("c1/old")) }},
		"a new folder":                  {then: func(b unitBench) { b.step(deepHint("c1/d")) }, waits: true},
		"the scan of the tree":          {then: func(b unitBench) { b.step(deepHint("")) }, neverHeld: true},
		"the first scan of a new unit":  {then: firstScan, neverHeld: true, waits: true},
		"the first scan of a new node":  {then: firstScan},
		"events while it applies":       {then: func(b unitBench) { behind(b); notice(b, "c1/old") }},
		"a change while it applies":     {then: func(b unitBench) { behind(b); b.step(b.write("c1/old")) }, waits: true},
		"a file may have been renamed": {then: func(b unitBench) {
			delete(b.disk, "c1/old")
			b.step(Hinted{Paths: []signature.Path{"c1/old"}})
		}, waits: true},
		"a large file is put off": {then: func(b unitBench) {
			b.step(Inspected{[]InspectResult{{Task: notice(b, "c1/old"), Later: time.Minute}}})
		}, waits: true},
		"a file cannot be read": {then: func(b unitBench) {
			b.step(Inspected{[]InspectResult{{Task: notice(b, "c1/old"), Found: signature.Inspection{Err: fs.ErrPermission}}}})
		}},
	} {
		b := newUnitBench(t)
		b.cfg.Leased = true
		f := Flush{Unit: "c1", Until: b.now.Add(time.Second), NeverHeld: tt.neverHeld}
		if tt.then(b); b.IsFlushed(f) == tt.waits {
			t.Errorf("%s: flushed is %v", name, tt.waits)
		}
	}
}

// That scan takes the place of those of the new folders.
func TestFlushOfAWholeTreeWaitsForItsScanAmongChanges_I2(t *testing.T) {
	b := newUnitBench(t)
	b.cfg.Leased, b.cfg.Unit = true, func(signature.Path) (string, bool) { return wholeTree, true }
	f := Flush{Unit: wholeTree, Until: b.now}
	if b.step(deepHint("")); !b.IsFlushed(f) {
		t.Error("it waits without a sign of a change")
	}
	if b.step(Authorities{Unit: wholeTree, Is: Author}); b.IsFlushed(f) {
		t.Error("it does not wait while changes are being found")
	}
}
