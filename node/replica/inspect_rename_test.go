package replica

import (
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/index"
)

// openStore returns an index that finds contents among many.
func openStore(t *testing.T) *index.Store {
	store, err := index.Open(t.TempDir(), index.Proof{BootID: "boot", Mount: 1})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := store.Close(); err != nil {
			t.Error(err)
		}
	})
	return store
}

// If more files are renamed than fit into a batch, each move goes with its own deletion. Otherwise
// an inspection would take our move for a user's deletion.
func TestLargeRename_I2(t *testing.T) {
	store := openStore(t)
	const n = applyBatch + 1000
	is := map[signature.Path]signature.Version{}
	for i := range uint64(n) {
		from, to := signature.Path(fmt.Sprintf("z%05d", i)), signature.Path(fmt.Sprintf("a%05d", i))
		v := othersVersion(i+1, file(string(from), 0o644))
		store.Put(signature.Record{Path: from, Versions: []signature.Version{v}, Applied: signature.Applied{Version: v, Form: signature.Plain},
			OnDisk: v.Sig, Stat: signature.Stat{Ino: i + 10, Links: 1}})
		is[to] = othersVersion(n+i+1, v.Sig)
		is[from] = othersVersion(2*n+i+1, signature.Signature{Type: signature.Absent})
	}
	c := New(Config{Self: signature.Actor{Node: signature.NodeID{1}, Incarnation: 1}}, store, Start{Known: signature.VersionVector{other: n}})
	c.Step(epoch, PeerUp{ID: other.Node})
	fx := c.Step(epoch, changesetOf(3*n, is))
	deletes, moves := map[signature.Path]bool{}, 0
	for _, task := range fx.Apply {
		deletes[task.Path] = !task.Target.Exists()
	}
	for _, task := range fx.Apply {
		if task.Source == FromMove {
			moves++
			if !deletes[task.Name] {
				t.Fatalf("%s is moved to %s without its own delete in a batch of %d", task.Name, task.Path, len(fx.Apply))
			}
		}
	}
	if moves != applyBatch {
		t.Errorf("%d are moved, not %d", moves, applyBatch)
	}
}

// The new folders of renamed files may not fit into the first batch. The old names wait for them.
func TestLargeRenameFetchesNothing(t *testing.T) {
	const n = applyBatch + 10
	c, fx := joiningOn(openStore(t), n)
	runOut(c, fx, func(Event) {})
	is := map[signature.Path]signature.Version{"z": othersVersion(3*n+1, signature.Signature{Type: signature.Folder})}
	for seq := uint64(1); seq <= n; seq++ {
		from := fmt.Sprintf("f%03d", seq)
		to := "g" + from
		if seq == n {
			to = "z/" + from
		}
		is[signature.Path(to)] = othersVersion(n+seq, file(from, 0o644))
		is[signature.Path(from)] = othersVersion(2*n+seq, signature.Signature{Type: signature.Absent})
	}
	before := c.Counters().Fetches
	runOut(c, c.Step(epoch, changesetOf(3*n+1, is)), func(Event) {})
	if more := c.Counters().Fetches - before; before == 0 || more > 0 || c.State().Pending > 0 {
		t.Errorf("%d fetches, %+v", more, c.State())
	}
}

func TestFormerNameIsPassedOnIfItsStatIsSettled(t *testing.T) {
	for inspected, settled := range map[int64]bool{1: false, int64(time.Hour): true} {
		b := newBench(t)
		stat := signature.Stat{Ino: 7, Links: 1, CTime: 1, Inspected: inspected}
		was := signature.Record{Path: "old/f", Applied: signature.Applied{Form: signature.Local}, OnDisk: file("text", 0o644), Stat: stat}
		b.ix.Put(was)
		var former *Former
		for _, task := range b.Step(b.now, Scanned{Folder: "new", Entries: []Entry{{"new/f", stat}}}).Inspect {
			if task.Path == "new/f" {
				former = task.Former
			}
		}
		if (former != nil) != settled || settled && *former != (Former{was.OnDisk, stat}) {
			t.Errorf("settled is %v, and the task has %+v", settled, former)
		}
	}
}

func TestWhenADeletionWaits(t *testing.T) {
	f := []signature.Path{"f"}
	for name, c := range map[string]struct {
		to    signature.Path
		event Event
		waits time.Duration
	}{
		"unlinked":               {"", Hinted{Paths: f, Unlinked: f, Now: true}, 0},
		"unlinked during a scan": {"", Hinted{Paths: f, Unlinked: f, Deep: true, Now: true}, unlinkedMax},
		"gone, who knows how":    {"", Hinted{Paths: f, Now: true}, hintGap + vanishedMin},
		"gone in a quiet tree":   {"", Hinted{Paths: f}, vanishedMin},
		"moved out of the tree":  {"", Hinted{Paths: f, Moved: f, Now: true}, vanishedMin},
		"renamed":                {"g", Hinted{Paths: []signature.Path{"f", "g"}, Now: true}, 0},
		"an editor's backup":     {"f~", Hinted{Paths: []signature.Path{"f", "f~"}, Moved: f, Now: true}, vanishedMin},
		"found by a scan":        {"d/f", Scanned{Folder: "d", Entries: []Entry{{"d/f", signature.Stat{Ino: 7, Links: 1}}}}, 0},
	} {
		b := newBench(t)
		b.put("f", file("text", 0o644), 7, 1)
		b.step(Hinted{Paths: f})
		b.wait(time.Second)
		b.put("d", signature.Signature{Type: signature.Folder}, 8, 2)
		b.disk[c.to] = b.disk["f"]
		delete(b.disk, "f")
		began := b.now
		for b.step(c.event); b.get("f").OnDisk.Exists() && b.now.Sub(began) < time.Minute; {
			b.wait(1)
		}
		if took := b.now.Sub(began); took != c.waits {
			t.Errorf("%s: recorded after %v, not %v", name, took, c.waits)
		}
	}
}

// An upload is renamed with its last bytes. A new file that merely reuses the inode of a large one is no new name.
func TestOldNameOfAGrownFileGoesWithItsNewOne(t *testing.T) {
	f, both := []signature.Path{"f"}, []signature.Path{"f", "g"}
	for together, ev := range map[bool]Hinted{true: {Paths: both, Moved: both, Now: true}, false: {Paths: both, Unlinked: f, Now: true}} {
		b := newBench(t)
		put := func(p signature.Path, size int64) {
			sig := file(string(p), 0o644)
			sig.Size = size
			b.disk[p] = signature.Inspection{Sig: sig, Stat: signature.Stat{Ino: 7, Links: 1, Size: size, CTime: b.now.UnixNano()}}
		}
		put("f", largeFile)
		b.step(Hinted{Paths: f})
		b.wait(time.Second)
		put("g", largeFile+1)
		delete(b.disk, "f")
		if b.step(ev); !b.get("g").OnDisk.Exists() || b.get("f").OnDisk.Exists() == together {
			t.Errorf("together %v: %+v", together, b.get("f"))
		}
	}
}

// What takes the name of something that was renamed waits for the scan that may find the new name.
func TestWhenAReplacementWaits(t *testing.T) {
	p, small, large := []signature.Path{"p"}, file("text", 0o644), file("text", 0o644)
	large.Size = defaultSmallFile
	folder, symlink := signature.Signature{Type: signature.Folder}, signature.Signature{Type: signature.Symlink, Target: "new"}
	for name, c := range map[string]struct {
		was     signature.Signature
		scanned signature.Path // without end
		event   Hinted
		waits   time.Duration
		before  func(*bench)
	}{
		"a folder":                  {folder, "new", Hinted{Moved: p, Deep: true}, vanishedMax, nil},
		"a renamed file":            {large, "new", Hinted{Moved: p}, unlinkedMax, nil},
		"an unlinked file":          {large, "new", Hinted{Unlinked: p}, unlinkedMax, nil},
		"a file that kept its name": {large, "new", Hinted{}, 0, nil},
		"a small file":              {small, "new", Hinted{Moved: p}, 0, nil},
		"a scan of the whole tree":  {large, "", Hinted{Moved: p}, 0, nil},
		"a file in a frozen unit":   {large, "new", Hinted{Moved: p}, 0, func(b *bench) { b.step(Quiesce{On: true}) }},
		"a folder that an interrupted apply has replaced": {folder, "new", Hinted{}, 0, func(b *bench) {
			b.ledger["p"] = signature.JournalEntry{Path: "p", Version: othersVersion(1, symlink), Form: signature.Plain, Target: symlink}
			b.restart()
		}},
	} {
		b := newBench(t)
		if b.put("p", c.was, 7, 1); c.was == folder {
			b.put("p/f", large, 8, 1)
		}
		b.step(Hinted{Paths: []signature.Path{"p", "p/f"}})
		b.wait(time.Second)
		for _, scanned := range b.scans {
			b.step(ScanDone{Path: scanned})
		}
		clear(b.disk)
		b.put("p", symlink, 9, 1)
		b.now = b.now.Add(time.Second) // its stat is settled: in a frozen unit it is inspected until then, and this clock stands still
		if c.before != nil {
			c.before(b)
		}
		b.step(Hinted{Paths: []signature.Path{c.scanned}, Deep: true})
		began := b.now
		c.event.Paths, c.event.Now = p, true
		for b.step(c.event); b.get("p").OnDisk != symlink && b.now.Sub(began) < time.Minute; {
			b.wait(1)
			b.step(Hinted{Paths: p, Now: true}) // further events make it neither shorter nor longer
		}
		if took := b.now.Sub(began); took != c.waits || b.get("p/f").OnDisk.Exists() {
			t.Errorf("%s: recorded after %v, not %v: %+v", name, took, c.waits, maps.Collect(b.records()))
		}
	}
}

func TestManyReplacedFilesWaitToTheEndOfTheScan(t *testing.T) {
	b, large, ev := newBench(t), file("text", 0o644), Hinted{Now: true}
	large.Size = defaultSmallFile
	for i := range uint64(longBacklog + 1) {
		ev.Paths = append(ev.Paths, signature.Path(fmt.Sprint(i)))
		b.put(ev.Paths[i], large, 10+i, 1)
	}
	b.step(ev)
	b.wait(time.Second)
	for i, p := range ev.Paths {
		b.put(p, file("stub", 0o644), uint64(1000+i), 1)
	}
	ev.Moved = ev.Paths
	b.step(Hinted{Paths: []signature.Path{"new"}, Deep: true})
	b.step(ev)
	b.wait(vanishedMax / 2)
	b.made(longBacklog+1, "during the scan")
	b.step(ScanDone{Path: "new"})
	b.made(2*(longBacklog+1), "at its end")
}

// The old name of a folder waits for as long as a slow scan finds its files under the new one, but not for other work.
func TestSlowRenameIsNoDeletion(t *testing.T) {
	const files, each = 20, 5 * time.Second
	b, folder := newBench(t), signature.Signature{Type: signature.Folder}
	name := func(dir string, i uint64) signature.Path { return signature.Path(fmt.Sprintf("%s/f%d", dir, i)) }
	b.put("old", folder, 1, 2)
	for i := range uint64(files + 1) {
		b.put(name("old", i), file(fmt.Sprint(i), 0o644), 10+i, 1)
		b.step(Hinted{Paths: []signature.Path{name("old", i)}})
	}
	b.wait(time.Second)
	clear(b.disk)
	b.put("new", folder, 1, 2)
	b.step(Hinted{Paths: []signature.Path{"old", "new"}, Deep: true})
	find := func(i uint64) {
		p := name("new", i)
		b.put(p, file(fmt.Sprint(i), 0o644), 10+i, 1)
		b.step(Hinted{Paths: []signature.Path{p}})
		b.wait(each)
	}
	for i := range uint64(files) {
		if find(i); !b.get(name("old", files)).OnDisk.Exists() {
			t.Fatalf("the rest is deleted after %d files", i+1)
		}
	}
	for i := range uint64(vanishedMax / each) {
		find(100 + i)
	}
	if b.get("old").OnDisk.Exists() {
		t.Error("the deletion waits for new files")
	}
}

// When a name leaves an inode, another name has a stale stat unless it was inspected afterwards.
func TestNewNameIsInspectedAgainOnlyIfItWasALink(t *testing.T) {
	for links, again := range map[uint32]bool{1: false, 2: true} {
		b := newBench(t)
		b.put("f", file("text", 0o644), 7, 1)
		b.wait(time.Second)
		b.step(Hinted{Paths: []signature.Path{"f"}})
		b.put("g", file("text", 0o644), 7, links)
		delete(b.disk, "f")
		b.wait(time.Second)
		var seen Inspected
		for _, task := range b.Step(b.now, Hinted{Paths: []signature.Path{"f", "g"}}).Inspect {
			seen.Results = append(seen.Results, InspectResult{Task: task, Found: b.inspect(task.Path, task.OnDisk, task.Stat)})
		}
		next := b.Step(b.now, seen).Inspect
		if b.get("f").OnDisk.Exists() || slices.ContainsFunc(next, func(t InspectTask) bool { return t.Path == "g" }) != again {
			t.Errorf("g was seen with %d links; then come %+v", links, next)
		}
	}
}

// Each of a row of rotated logs takes the content of one that the same batch replaces.
func TestRotationFetchesNothing(t *testing.T) {
	b := holding(t, map[signature.Path]string{"log.1": "one", "log.2": "two", "log.3": "three"})
	b.receive(23, map[signature.Path]signature.Version{"log.1": othersVersion(20, file("two", 0o644)), "log.2": othersVersion(21, file("one", 0o644)),
		"log.3": othersVersion(22, file("two", 0o644)), "log.4": othersVersion(23, file("three", 0o644))})
	from := map[signature.Path]signature.Path{}
	for _, task := range b.apply {
		if task.Source == FromCopy {
			from[task.Path] = task.Name
		}
	}
	if !maps.Equal(from, map[signature.Path]signature.Path{"log.1": "log.2", "log.2": "log.1", "log.3": "log.2", "log.4": "log.3"}) {
		t.Errorf("copied are %v", from)
	}
}

// rename renames a file, and adds that to an event.
func (b *bench) rename(ev *Hinted, from, to signature.Path) {
	b.put(to, b.disk[from].Sig, b.disk[from].Stat.Ino, 1)
	delete(b.disk, from)
	ev.Paths, ev.Moved, ev.Now = append(ev.Paths, from, to), append(ev.Moved, from, to), true
	ev.Renamed = append(ev.Renamed, Renamed{from, to})
}

func TestBothNamesOfARenameAreInOneBatch(t *testing.T) {
	for _, prefix := range []signature.Path{"a", "z"} {
		files := map[signature.Path]string{}
		for i := range inspectBatch + 10 {
			files[signature.Path(fmt.Sprint("m", i))] = fmt.Sprint(i)
		}
		b, ev := holding(t, files), Hinted{}
		for p := range files {
			b.rename(&ev, p, prefix+p)
		}
		inspected := 0
		for _, next := range []Event{ev, Tick{}} {
			has := map[signature.Path]bool{}
			for _, task := range b.Step(b.now, next).Inspect {
				has[task.Path] = true
			}
			for p := range files {
				if has[p] != has[prefix+p] {
					t.Fatalf("%s and %s are in different batches", p, prefix+p)
				}
			}
			inspected += len(has)
		}
		if inspected != 2*len(files) {
			t.Errorf("%d inspections for %d files", inspected, len(files))
		}
	}
}

// Each file of rotated folders takes the name of the next. If a batch ended within such a chain, the peers would lose a content.
func TestChainOfRenamesIsInOneBatch_I1(t *testing.T) {
	const chains, length = 700, 5
	name := func(chain, i int) signature.Path { return signature.Path(fmt.Sprint(i, ".", chain)) }
	files := map[signature.Path]string{}
	for n := range chains * (length - 1) {
		files[name(n%chains, n/chains)] = fmt.Sprint(n)
	}
	b, ev := holding(t, files), Hinted{}
	for n := len(files) - 1; n >= 0; n-- {
		b.rename(&ev, name(n%chains, n/chains), name(n%chains, n/chains+1))
	}
	ev.Paths = append(ev.Paths, "0x") // it is due with the first batch, which has no room for it
	batchOf := map[signature.Path]int{}
	for i, next := range []Event{ev, Tick{}} {
		for _, task := range b.Step(b.now, next).Inspect {
			batchOf[task.Path] = 1 + i
		}
	}
	if len(batchOf) != chains*length+1 {
		t.Errorf("%d of %d paths are inspected", len(batchOf), chains*length+1)
	}
	for _, m := range ev.Renamed {
		if batchOf[m.From] != batchOf[m.To] {
			t.Fatalf("%v are in the batches %d and %d", m, batchOf[m.From], batchOf[m.To])
		}
	}
}

func TestNameThatGetsASuffix(t *testing.T) {
	for _, editor := range []bool{false, true} {
		b, ev := holding(t, map[signature.Path]string{"f": "text"}), Hinted{}
		b.rename(&ev, "f", "f,S")
		b.step(ev)
		b.now = b.now.Add(vanishedMin / 2)
		b.step(Tick{})
		b.made(0, "while the old name may come back")
		if editor {
			b.put("f", file("other text", 0o644), 20, 1)
			b.step(Hinted{Paths: []signature.Path{"f"}, Now: true})
		} else {
			b.now = b.now.Add(vanishedMin / 2)
			b.step(Tick{})
		}
		if b.made(2, "together"); b.get("f").OnDisk.Exists() != editor {
			t.Errorf("editor is %v, and f has %+v", editor, b.get("f").OnDisk)
		}
	}
}

// swapped is a bench with the folders cur and new, each with a file, whose user has just renamed cur to old and new to cur.
func swapped(t *testing.T) *bench {
	b, folder := newBench(t), signature.Signature{Type: signature.Folder}
	for i, p := range []signature.Path{"cur", "new"} {
		b.put(p, folder, uint64(1+i), 2)
		b.put(p+"/f", file(string(p), 0o644), uint64(10+i), 1)
		b.step(Hinted{Paths: []signature.Path{p + "/f"}})
		b.step(ScanDone{Path: p})
	}
	b.wait(time.Second)
	for _, p := range []signature.Path{"", "/f"} {
		b.disk["old"+p], b.disk["cur"+p] = b.disk["cur"+p], b.disk["new"+p]
		delete(b.disk, "new"+p)
	}
	b.scans = nil
	return b
}

// deploying is swapped after the monitor's hints and the scan of old.
func deploying(t *testing.T) *bench {
	b := swapped(t)
	if b.step(Hinted{Paths: []signature.Path{"cur", "new", "old"}, Deep: true}); !slices.Equal(b.scans, []signature.Path{"old", "cur", "new"}) {
		t.Fatalf("scans %v", b.scans)
	}
	if tasks := b.listed("old"); len(tasks) > 0 {
		t.Fatalf("%s does not wait for the scan of cur", tasks[0].Path)
	}
	return b
}

// listed returns what is inspected after a scan has found the file f in a folder.
func (b *bench) listed(folder signature.Path) []InspectTask {
	return b.Step(b.now, Scanned{Folder: folder, Entries: []Entry{{folder + "/f", b.disk[folder+"/f"].Stat}}}).Inspect
}

func TestSwappedFoldersAreNotRead(t *testing.T) {
	b := deploying(t)
	var paths []signature.Path
	for _, task := range b.listed("cur") {
		sig := b.disk[task.Path].Sig
		if paths = append(paths, task.Path); sig.Type == signature.File && (task.Former == nil || task.Former.OnDisk != sig) {
			t.Errorf("%s was %+v", task.Path, task.Former)
		}
	}
	if !slices.Equal(paths, []signature.Path{"cur/f", "new/f", "old/f", "cur", "new", "old"}) {
		t.Errorf("inspected together are %v", paths)
	}
}

// scanningAll is swapped in a scan of the whole tree, as after a restart, that has come as far as cur.
func scanningAll(t *testing.T) *bench {
	b := swapped(t)
	b.step(Hinted{Paths: []signature.Path{""}, Deep: true})
	if tasks := b.listed("cur"); len(tasks) > 0 {
		t.Fatalf("%s does not wait for the rest of the scan", tasks[0].Path)
	}
	return b
}

func TestSwapThatOnlyAScanFindsIsNotRead(t *testing.T) {
	b, files := scanningAll(t), 0
	for _, task := range b.listed("old") {
		if sig := b.disk[task.Path].Sig; sig.Type == signature.File && task.Former != nil && task.Former.OnDisk == sig {
			files++
		}
	}
	if files != 2 {
		t.Errorf("%d of 2 files are known by their former names", files)
	}
}

func TestReplacedFileWaitsOnlyForTheScan(t *testing.T) {
	for name, end := range map[string]func(*bench){
		"it ends":       func(b *bench) { b.step(ScanDone{}) },
		"it takes long": func(b *bench) { b.wait(vanishedMax) },
		"a hint comes":  func(b *bench) { b.step(Hinted{Paths: []signature.Path{"cur/f"}, Now: true}) },
	} {
		b := scanningAll(t)
		if end(b); b.get("cur/f").OnDisk != b.disk["cur/f"].Sig {
			t.Errorf("%s: the file is not recorded", name)
		}
	}
}

func TestNewNameWaitsNoLongerThanTheScanOfItsOldOne(t *testing.T) {
	b := deploying(t)
	if b.step(ScanDone{Path: "old"}); !b.get("old/f").OnDisk.Exists() {
		t.Error("it is not recorded")
	}
}

// A folder is renamed while the monitor gathers hints, and the inspection of a deleted file finds that out first.
func TestFolderThatVanishedWaitsForItsHint(t *testing.T) {
	for _, hinted := range []bool{false, true} {
		b, folder := newBench(t), signature.Signature{Type: signature.Folder}
		b.put("top", folder, 1, 2)
		b.put("top/d", folder, 2, 2)
		b.put("top/d/gone", file("gone", 0o644), 3, 1)
		b.put("top/f", file("f", 0o644), 4, 1)
		b.step(Hinted{Paths: []signature.Path{"top/d/gone", "top/f"}})
		for b.State().Scans > 0 {
			b.step(ScanDone{Path: "top"})
		}
		b.wait(time.Second)
		clear(b.disk)
		if hinted {
			b.step(Hinted{Paths: []signature.Path{"top"}, Deep: true})
			b.step(ScanDone{Path: "top"})
		}
		b.step(Hinted{Paths: []signature.Path{"top/d/gone"}, Now: true})
		for _, d := range []time.Duration{2 * vanishedMin, hintGap} { // top/d waits first, and then top
			if b.wait(d); b.get("top/f").OnDisk.Exists() == hinted {
				t.Errorf("hinted is %v, and top/f has %+v", hinted, b.get("top/f").OnDisk)
			}
		}
		if b.wait(hintGap); b.get("top/f").OnDisk.Exists() {
			t.Error("it is not deleted")
		}
	}
}

// A loop that was busy asks for the last inspection before it gets to the hint.
func TestHintOvertakesTheLastInspectionOfAFolder(t *testing.T) {
	b := newBench(t)
	b.put("old", signature.Signature{Type: signature.Folder}, 1, 2)
	b.step(Hinted{Paths: []signature.Path{"old"}})
	b.step(ScanDone{Path: "old"})
	b.wait(time.Second)
	delete(b.disk, "old")
	b.step(Hinted{Paths: []signature.Path{"old"}, Now: true})
	b.now = b.now.Add(hintGap + vanishedMin)
	task := b.Step(b.now, Tick{}).Inspect[0]
	b.Step(b.now, Hinted{Paths: []signature.Path{"new", "old"}, Deep: true})
	b.Step(b.now, Inspected{Results: []InspectResult{{Task: task, Found: b.inspect("old", task.OnDisk, task.Stat)}}})
	if !task.Final || !b.get("old").OnDisk.Exists() {
		t.Errorf("deleted after %+v", task)
	}
}

func TestOfEqualFilesTheDeletedOneIsMoved(t *testing.T) {
	b := holding(t, map[signature.Path]string{"cur": "text", "new": "text"})
	b.receive(21, map[signature.Path]signature.Version{"old": othersVersion(20, file("text", 0o644)), "new": othersVersion(21, signature.Signature{Type: signature.Absent})})
	if task := b.apply[0]; task.Source != FromMove || task.Name != "new" {
		t.Errorf("%+v", task)
	}
}

// Batches go by name, so the files of cur would be replaced before those of old get their contents.
func TestReplacedContentsAreHandedOn(t *testing.T) {
	const n = applyBatch + 10
	c, is := connectedOn(openStore(t), defaultWindow), map[signature.Path]signature.Version{}
	add := func(seq uint64, folder string, i uint64, content string) {
		is[signature.Path(fmt.Sprint(folder, i))] = othersVersion(seq+i, file(fmt.Sprint(content, i), 0o644))
	}
	for i := range uint64(n) {
		add(1, "cur", i, "one")
		add(1+n, "new", i, "two")
	}
	runOut(c, c.Step(epoch, changesetOf(2*n, is)), func(Event) {})
	for i := range uint64(n) {
		add(1+2*n, "cur", i, "two")
		add(1+3*n, "old/", i, "one")
	}
	is["old"] = othersVersion(1+4*n, signature.Signature{Type: signature.Folder})
	before := c.Counters().Fetches
	runOut(c, c.Step(epoch, changesetOf(1+4*n, is)), func(Event) {})
	if more := c.Counters().Fetches - before; before == 0 || more > 0 || c.State().Pending > 0 {
		t.Errorf("%d fetches, %+v", more, c.State())
	}
}
