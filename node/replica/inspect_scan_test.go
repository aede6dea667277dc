package replica

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/index"
)

// A blank is a core whose index knows nothing of its disk, and to which a peer offers a new file.
type blank struct {
	*Core
	now     time.Time
	fetched bool
	applies []ApplyTask
	answer  func(InspectTask) InspectResult // nil: the inspection hangs
}

func newBlank(answer func(InspectTask) InspectResult) *blank {
	b := &blank{Core: New(Config{Self: duoA}, index.NewMemory(), Start{Unscanned: true}), now: epoch, answer: answer}
	v := duoVersion(signature.Dot{Actor: duoB, Seq: 1}, "theirs")
	k := signature.VersionVector{duoB: 1}
	b.step(PeerUp{ID: duoB.Node, Known: k, Applied: k})
	b.step(ChangesetIn{From: duoB.Node, Changeset: signature.Changeset{Known: k, Paths: []signature.PathVersions{{Path: "wanted", Versions: []signature.Version{v}}}}})
	return b
}

func (b *blank) step(ev Event) {
	fx := b.does(ev)
	for len(fx.Inspect) > 0 && b.answer != nil {
		var seen Inspected
		for _, t := range fx.Inspect {
			seen.Results = append(seen.Results, b.answer(t))
		}
		fx = b.does(seen)
	}
}

func (b *blank) does(ev Event) Effects {
	fx := b.Step(b.now, ev)
	b.fetched, b.applies = b.fetched || len(fx.Fetch) > 0, append(b.applies, fx.Apply...)
	return fx
}

func (b *blank) wait(d time.Duration) {
	for end := b.now.Add(d); b.now.Before(end); {
		b.now = b.now.Add(100 * time.Millisecond)
		b.step(Tick{})
	}
}

// The first scan finds a file that never rests, cannot be read, or changes at each inspection. That
// does not keep the node from fetching.
func TestOneRestlessFileHoldsUpNoFetch_I1(t *testing.T) {
	changes := int64(0)
	for name, answer := range map[string]func(InspectTask) InspectResult{
		"being written": func(t InspectTask) InspectResult { return InspectResult{Task: t, Later: 500 * time.Millisecond} },
		"unreadable": func(t InspectTask) InspectResult {
			return InspectResult{Task: t, Found: signature.Inspection{Path: t.Path, Err: errors.New("input/output error")}}
		},
		"hot": func(t InspectTask) InspectResult {
			changes++
			l := signature.Inspection{Path: t.Path, Sig: duoVersion(signature.Dot{}, "x").Sig}
			l.Sig.Size, l.Stat = changes, signature.Stat{Ino: 7, CTime: changes, Inspected: changes, Links: 1}
			return InspectResult{Task: t, Found: l}
		},
	} {
		b := newBlank(answer)
		step := func() {
			b.step(Hinted{Paths: []signature.Path{"log"}})
			b.wait(100 * time.Millisecond)
		}
		for range 20 {
			step()
		}
		b.step(Scanned{Entries: []Entry{{Path: "log"}}})
		if b.fetched {
			t.Errorf("%s: fetched before the disk was scanned", name)
		}
		b.step(ScanDone{})
		for range 50 {
			step()
			if b.Backlog() == 0 {
				b.step(Hinted{Paths: []signature.Path{"log"}})
			}
		}
		if !b.fetched {
			t.Errorf("%s: nothing is fetched", name)
		}
	}
}

// A file that never rests delays no others, but nothing is applied to its own path. If the node
// were killed then, the file would pass for a user's change of what was applied, and win (seed
// 18036752606740734592).
func TestNothingIsAppliedToWhatNoLookHasFound_I5(t *testing.T) {
	b := newBlank(func(t InspectTask) InspectResult { return InspectResult{Task: t, Later: 500 * time.Millisecond} })
	gone := signature.Version{Dot: signature.Dot{Actor: duoB, Seq: 2}, Sig: signature.Signature{Type: signature.Absent}, Stamp: 1}
	b.step(ChangesetIn{From: duoB.Node, Changeset: signature.Changeset{Known: signature.VersionVector{duoB: 2}, Paths: []signature.PathVersions{{Path: "log", Versions: []signature.Version{gone}}}}})
	b.step(Scanned{Entries: []Entry{{Path: "log"}}})
	b.step(ScanDone{})
	b.wait(20 * time.Second)
	if len(b.applies) > 0 {
		t.Errorf("applied is %+v", b.applies)
	}
}

// What the scan found is inspected first; an inspection that hangs is not waited for for ever.
func TestUnseenDiskIsLookedThroughFirst(t *testing.T) {
	b := newBlank(nil)
	b.step(Scanned{Entries: []Entry{{Path: "wanted"}, {Path: "other"}}})
	b.step(ScanDone{})
	b.wait(firstScanTimeout - time.Second)
	if b.fetched {
		t.Fatal("fetched while the disk is looked through")
	}
	b.wait(2 * time.Second)
	if !b.fetched {
		t.Error("a look that hangs holds up every fetch")
	}
}

// A path that was inspected before its version arrived is compared with that version: a joining
// node, which may record nothing yet, does not fetch it.
func TestAJoiningNodeFetchesNothingItsDiskShows_I11(t *testing.T) {
	for _, at := range []string{"listed before the look", "listed after it"} {
		stands := duoVersion(signature.Dot{Actor: duoB, Seq: 1}, "it stands here")
		lacks := duoVersion(signature.Dot{Actor: duoB, Seq: 2}, "it does not")
		k := signature.VersionVector{duoB: 2}
		c := New(Config{Self: duoA}, index.NewMemory(), Start{Unscanned: true, Join: []signature.NodeID{duoB.Node, yardC}})
		now := epoch
		var wanted []signature.Path
		step := func(ev Event) {
			for next := []Event{ev}; len(next) > 0; next = next[1:] {
				now = now.Add(time.Millisecond)
				fx := c.Step(now, next[0])
				for _, f := range fx.Fetch {
					for _, it := range f.Items {
						wanted = append(wanted, it.Path)
					}
				}
				var seen Inspected
				for _, task := range fx.Inspect {
					l := signature.Inspection{Path: task.Path, Sig: signature.Signature{Type: signature.Absent}}
					if task.Path == "here" {
						l.Sig, l.Stat = stands.Sig, signature.Stat{Ino: 7, CTime: 1, Inspected: 1e9, Links: 1}
					}
					seen.Results = append(seen.Results, InspectResult{Task: task, Found: l})
				}
				if len(seen.Results) > 0 {
					next = append(next, seen)
				}
			}
		}
		scan := func() {
			step(Scanned{Entries: []Entry{{Path: "here"}}})
			step(ScanDone{})
		}
		learn := func() {
			step(PeerUp{ID: duoB.Node, Known: k, Applied: k})
			step(ChangesetIn{From: duoB.Node, Changeset: signature.Changeset{Known: k, Paths: []signature.PathVersions{
				{Path: "here", Versions: []signature.Version{stands}}, {Path: "there", Versions: []signature.Version{lacks}}}}})
		}
		if at == "listed after it" {
			scan()
			learn()
		} else {
			learn()
			scan()
		}
		for range 20 {
			now = now.Add(time.Second)
			step(Tick{})
		}
		if len(wanted) != 1 || wanted[0] != "there" {
			t.Errorf("%s: fetched %v, want only what is not here", at, wanted)
		}
		if r := c.get("here"); r.Applied.Version.Dot != stands.Dot {
			t.Errorf("%s: held as %+v", at, r.Applied)
		}
	}
}

// A node without memory is killed twice before its first scan is complete. What was there all along
// is no user's change of the peers' folder, and does not win (seed 4201368581689649647).
func TestKilledBeforeTheDiskWasLookedThrough_I5(t *testing.T) {
	b := newBench(t)
	b.unseen = true
	b.restart()
	b.unseen = false // it is remembered
	b.put("a", file("old", 0o644), 7, 1)
	theirs := othersVersion(1, signature.Signature{Type: signature.Folder, Mode: 0o755, MTime: 1})
	theirs.Stamp = b.now.Add(time.Second).UnixNano()
	b.receive(1, map[signature.Path]signature.Version{"a": theirs})
	b.restart()
	b.step(Tick{})
	b.restart()
	b.step(Scanned{Entries: []Entry{{Path: "a", Stat: b.disk["a"].Stat}}})
	b.step(ScanDone{})
	b.wait(time.Second)
	if r := b.get("a"); len(r.Versions) == 0 || r.Versions[0].Sig.Type != signature.Folder {
		t.Errorf("listed are %+v", r.Versions)
	}
	if b.made(1, "of what stood there"); b.Unscanned() {
		t.Error("it is looked through for ever")
	}
}

func TestNewFolderIsScannedOnce(t *testing.T) {
	root, found, listed := Hinted{Paths: []signature.Path{""}, Deep: true}, Hinted{Paths: []signature.Path{"d"}}, Scanned{Folder: "d"}
	for name, c := range map[string]struct {
		events []Event
		scans  []signature.Path
	}{
		"no scan runs":              {[]Event{found}, []signature.Path{"d"}},
		"read, then recorded":       {[]Event{root, listed, found, ScanDone{}}, []signature.Path{""}},
		"recorded, then read":       {[]Event{root, found, listed, ScanDone{}}, []signature.Path{""}},
		"the scan has passed it by": {[]Event{root, found, ScanDone{}}, []signature.Path{"", "d"}},
	} {
		b := newBench(t)
		b.put("d", signature.Signature{Type: signature.Folder}, 8, 2)
		for _, ev := range c.events {
			b.step(ev)
		}
		if !slices.Equal(b.scans, c.scans) || len(b.inspector.listed)+len(b.inspector.scans.unlisted) > 0 {
			t.Errorf("%s: scans %q, not %q; left %v %v", name, b.scans, c.scans, b.inspector.listed, b.inspector.scans.unlisted)
		}
	}
}

// Folders that wait are scanned together, and none that a scan above it covers.
func TestWaitingFoldersShareAScan(t *testing.T) {
	b := newBench(t)
	deep := func(ps ...signature.Path) { b.step(Hinted{Paths: ps, Deep: true}) }
	next := func(want ...signature.Path) {
		t.Helper()
		b.scans = nil
		if b.step(ScanDone{Path: "first"}); !slices.Equal(b.scans, want) {
			t.Errorf("scans %q, not %q", b.scans, want)
		}
	}
	deep("first")
	deep("b/c", "a", "a/x/y", "a-1", "b", "a", "first")
	next("a", "a-1", "b", "first")
	deep("a", "", "b")
	next("")
	var many []signature.Path
	for i := range scanBatch + 1 {
		many = append(many, signature.Path(fmt.Sprint(i)))
	}
	deep(many...)
	next(many[:scanBatch]...)
	next(many[scanBatch])
	next()
}

// A scan reports the deepest folder first. The new folders above are not inspected anew with each one.
func TestFoldersAboveAreInspectedOnce(t *testing.T) {
	const depth = 100
	b := newBench(t)
	for n := depth; n > 0; n-- {
		dir := signature.Path(strings.Repeat("d/", n)[:2*n-1])
		b.Step(b.now, Scanned{Folder: dir, Entries: []Entry{{Path: dir + "/f"}}})
	}
	if n := b.count.Inspections; n < 2*depth || n > 3*depth {
		t.Errorf("%d inspections of %d paths", n, 2*depth)
	}
}

func TestScanFindsWhatDiffers(t *testing.T) {
	b := newBench(t)
	for i, p := range []signature.Path{"b-gone", "d-same", "e-changed", "g-gone"} {
		b.put(p, file(string(p), 0o644), uint64(10+i), 1)
		b.wait(time.Second)
		b.step(Hinted{Paths: []signature.Path{p}})
	}
	changed := b.disk["e-changed"].Stat
	changed.CTime++
	var asked []signature.Path
	for _, task := range b.Step(b.now, Scanned{Entries: []Entry{{Path: "a-new"}, {Path: "c-new"}, {"d-same", b.disk["d-same"].Stat},
		{"e-changed", changed}, {Path: "h-new"}}}).Inspect {
		asked = append(asked, task.Path)
	}
	if want := []signature.Path{"a-new", "b-gone", "c-new", "e-changed", "g-gone", "h-new"}; !slices.Equal(asked, want) {
		t.Errorf("inspects %q, not %q", asked, want)
	}
}

// A folder is deleted while the first scan inspects its file. Nothing is applied until that scan ends.
func TestFirstScanEndsWithoutAVanishedFolder_I12(t *testing.T) {
	b := leasedBench(t)
	b.Core = New(b.cfg, b.ix, Start{Known: signature.VersionVector{}, Unscanned: true})
	b.step(Hinted{Paths: []signature.Path{""}, Deep: true})
	b.put("d/f", file("f", 0o644), 2, 1)
	asked := b.Step(b.now, Hinted{Paths: []signature.Path{"d/f"}}).Inspect
	for len(asked) == 0 {
		b.now = b.now.Add(10 * time.Millisecond)
		asked = b.Step(b.now, Tick{}).Inspect
	}
	b.step(ScanDone{})
	seen := b.results(asked)
	delete(b.disk, "d/f")
	b.step(seen)
	if b.wait(5 * time.Second); b.Unscanned() {
		t.Errorf("it still waits for %v", b.inspector.firstScan.left)
	}
}
