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

// If more files are renamed than fit into a batch, each move goes with its own deletion. Otherwise
// an inspection would take our move for a user's deletion.
func TestLargeRename_I2(t *testing.T) {
	store, err := index.Open(t.TempDir(), index.Proof{BootID: "boot", Mount: 1}) // that finds contents among many
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := store.Close(); err != nil {
			t.Error(err)
		}
	})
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
	c, fx := joining(n)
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
		"gone, who knows how":    {"", Hinted{Paths: f, Now: true}, vanishedMin},
		"renamed":                {"g", Hinted{Paths: []signature.Path{"f", "g"}, Now: true}, 0},
		"an editor's backup":     {"f~", Hinted{Paths: []signature.Path{"f", "f~"}, Now: true}, vanishedMin},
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
