package replica

import (
	"slices"
	"testing"
	"time"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/index"
)

// renamedUnseen is a bench whose user has just renamed the folder old, which has the files f and g. The name link is a hard link of g.
func renamedUnseen(t *testing.T) *bench {
	b := newBench(t)
	b.put("old", signature.Signature{Type: signature.Folder}, 7, 2)
	b.put("old/f", file("f", 0o644), 8, 1)
	b.put("old/g", file("g", 0o644), 9, 2)
	b.put("link", file("g", 0o644), 9, 2)
	b.step(Hinted{Paths: []signature.Path{"link", "old/f", "old/g"}})
	b.step(ScanDone{Path: "old"})
	for range 2 {
		b.wait(time.Second)
		b.step(Acked{ID: other.Node, OK: true})
	}
	for _, p := range []signature.Path{"", "/f", "/g"} {
		b.disk["new"+p] = b.disk["old"+p]
		delete(b.disk, "old"+p)
	}
	return b
}

// renaming is renamedUnseen after the monitor's hints.
func renaming(t *testing.T) *bench {
	b := renamedUnseen(t)
	b.step(Hinted{Paths: []signature.Path{"new", "old"}, Deep: true})
	return b
}

// announced scans the new name, and returns the rename that is opened after that, or nil.
func (b *bench) announced(meanwhile func()) *signature.Rename {
	scan := Scanned{Folder: "new"}
	for _, p := range []signature.Path{"new/f", "new/g", "new/h"} {
		if found, ok := b.disk[p]; ok {
			scan.Entries = append(scan.Entries, Entry{p, found.Stat})
		}
	}
	b.step(scan)
	b.step(ScanDone{Path: "new"})
	if meanwhile != nil && b.OpenRename() == nil {
		meanwhile()
	}
	for end := b.now.Add(time.Second); b.OpenRename() == nil && b.now.Before(end); {
		b.wait(1)
	}
	return b.OpenRename()
}

// A folder that was renamed twice has the ctime of the second time. Its deletion must not win over changes made in between.
func TestRenameIsDatedWhenTheOldNameWent(t *testing.T) {
	b := renamedUnseen(t)
	first, second := b.now.Add(-time.Second).UnixNano(), b.now.UnixNano()
	b.changed = Span{first, first}
	b.step(Hinted{Paths: []signature.Path{"old"}, Deep: true})
	b.changed = Span{second, second}
	b.step(Hinted{Paths: []signature.Path{"new"}, Deep: true})
	if m := b.announced(nil); m == nil || m.Stamp != first {
		t.Errorf("the rename is %+v, want the stamp %d", m, first)
	}
}

// A folder is often filled under one name, and then given another.
func TestHotFolderIsRenamedAsAWhole(t *testing.T) {
	b := renamedUnseen(t)
	b.inspector.hot["old"] = heat{last: b.now, delay: hotMax}
	both := []signature.Path{"new", "old"}
	b.step(Hinted{Paths: both, Moved: both, Deep: true})
	if b.announced(nil) == nil {
		t.Error("no rename was opened")
	}
}

// The symlink is a change of its own, whether the rename is announced or given up.
func TestFolderThatLeavesASymlink(t *testing.T) {
	for _, changed := range []bool{false, true} {
		b := renamedUnseen(t)
		b.put("old", symlink("new"), 11, 1)
		if changed {
			b.put("new/f", file("other", 0o644), 8, 1)
		}
		b.step(Hinted{Paths: []signature.Path{"new", "old"}, Deep: true})
		m := b.announced(nil)
		b.step(RenameDone{})
		b.step(ScanDone{Path: "new"})
		b.wait(time.Second)
		if r := b.get("old"); (m == nil) != changed || r.OnDisk.Type != signature.Symlink || b.get("old/g").OnDisk.Exists() {
			t.Errorf("with a changed file %v: the rename is %+v, and the old name has %+v", changed, m, r)
		}
	}
}

// The peers would otherwise show a state under the new name that it never had, or be without the old name during a deployment.
func TestOnlyAFolderAtRestIsAnnounced(t *testing.T) {
	for name, user := range map[string]func(b *bench) (later func()){
		"nothing":         func(*bench) func() { return nil },
		"changed one":     func(b *bench) func() { b.put("new/f", file("other", 0o644), 8, 1); return nil },
		"deleted one":     func(b *bench) func() { delete(b.disk, "new/g"); return nil },
		"added one":       func(b *bench) func() { b.put("new/h", file("h", 0o644), 10, 1); return nil },
		"has an old peer": func(b *bench) func() { b.step(PeerUp{ID: signature.NodeID{9}, FirstRelease: true}); return nil },
		"remove a link on a peer": func(b *bench) func() {
			return func() {
				b.receive(1, map[signature.Path]signature.Version{"link": {Dot: signature.Dot{Actor: other, Seq: 1}, Sig: signature.Signature{Type: signature.Absent}, Stamp: b.now.UnixNano()}})
			}
		},
		"put another in its place": func(b *bench) func() {
			return func() {
				b.wait(renameRest / 2)
				b.put("old", signature.Signature{Type: signature.Folder}, 11, 2)
				b.step(Hinted{Paths: []signature.Path{"old"}})
			}
		},
	} {
		b := renaming(t)
		m := b.announced(user(b))
		if b.step(RenameDone{}); (m != nil) != (name == "nothing") || !b.isRecordedFolder("new") {
			t.Errorf("the user did %s: %+v, and the new name has %+v", name, m, b.get("new"))
		}
	}
}

// peerOf returns a peer that has all that b had before its rename, and whose index the caller may change before the start.
func peerOf(b *bench, prepare func(*index.Memory, signature.VersionVector)) *Core {
	ix, known := index.NewMemory(), b.Known().Clone()
	for _, r := range b.records() {
		ix.Put(r)
	}
	prepare(ix, known)
	return New(Config{Self: other}, ix, Start{Known: known})
}

func TestRenameIsFollowed_I1(t *testing.T) {
	third := signature.Actor{Node: signature.NodeID{3}, Incarnation: 1}
	replace := func(p signature.Path, s signature.Signature) func(*index.Memory, signature.VersionVector) {
		return func(ix *index.Memory, known signature.VersionVector) {
			v := signature.Version{Dot: signature.Dot{Actor: third, Seq: 2}, Sig: s}
			ix.Put(signature.Record{Path: p, Versions: []signature.Version{v}, Applied: signature.Applied{Version: v, Form: signature.Plain}, OnDisk: s})
			known[third] = 2
		}
	}
	for name, prepare := range map[string]func(*index.Memory, signature.VersionVector){
		"the same":                  func(*index.Memory, signature.VersionVector) {},
		"a change elsewhere":        replace("elsewhere", file("x", 0o644)),
		"another version":           replace("old/f", file("f", 0o600)),
		"a further file":            replace("old/h", file("h", 0o644)),
		"a tombstone at a new name": replace("new/f", signature.Signature{Type: signature.Absent}),
		"less knowledge":            func(_ *index.Memory, known signature.VersionVector) { delete(known, third) },
	} {
		b := renaming(t)
		m := b.announced(nil)
		b.known[third] = 1
		since, c := b.Known().Clone(), peerOf(b, prepare)
		b.step(RenameDone{})
		fx := c.Step(epoch, RenameIn{From: m.First.Actor.Node, Rename: *m, Since: since})
		if follows := name == "the same" || name == "a change elsewhere"; (c.RenameTask() != nil) != follows || (len(fx.Refusals) == 0) != follows {
			t.Errorf("with %s: task %v, refusals %v", name, c.RenameTask(), fx.Refusals)
		}
		if c.RenameTask() == nil {
			continue
		}
		if fx = c.Step(epoch, RenameDone{Renamed: true}); len(fx.Acks) != 1 || !c.Applied().CoversAll(b.Known()) {
			t.Errorf("with %s: acks %v, applied %v", name, fx.Acks, c.Applied())
		}
		for p, r := range b.records() {
			if !slices.Equal(c.get(p).Versions, r.Versions) {
				t.Errorf("with %s: %s has %+v, and at its author %+v", name, p, c.get(p).Versions, r.Versions)
			}
		}
		if groupName(c.get("new/g").Versions[0]) != groupName(c.get("link").Versions[0]) {
			t.Errorf("with %s: the hard link is broken", name)
		}
	}
}

func TestOwnRenameThatDoesNotFit_I11(t *testing.T) {
	b := renaming(t)
	b.announced(nil).Sum[0]++
	if fx := b.Step(b.now, RenameDone{}); len(fx.Notices) != 1 || !fx.Notices[0].Own {
		t.Errorf("notices %+v", fx.Notices)
	}
}

// A crash may have come before the parents had their times again.
func TestInterruptedRenameIsNoChange_I3(t *testing.T) {
	b := renaming(t)
	m := b.announced(nil)
	c := peerOf(b, func(*index.Memory, signature.VersionVector) {})
	c.Step(epoch, RenameIn{From: m.First.Actor.Node, Rename: *m, Since: b.Known()})
	if fx := c.Step(epoch, RenameDone{Renamed: true, Interrupted: true}); len(fx.Journal) != 2 || len(fx.Inspect) != 2 {
		t.Errorf("journal %+v, inspections %+v", fx.Journal, fx.Inspect)
	}
}

// An index from a backup may have an open rename. A journal entry would date what is found at its names as a new
// change, which then wins over its deletion elsewhere.
func TestInterruptedRenameOfAnEarlierIndex_I5(t *testing.T) {
	b := renaming(t)
	m := b.announced(nil)
	was := peerOf(b, func(*index.Memory, signature.VersionVector) {})
	c := New(Config{Self: other}, was.ix, Start{Known: was.Known(), Rename: m, Mismatch: signature.Mismatch{Is: true}})
	if fx := c.Step(epoch, RenameDone{Renamed: true, Interrupted: true}); len(fx.Journal) > 0 || !c.isRecordedFolder("new") {
		t.Errorf("journal %+v, and the new name has %+v", fx.Journal, c.get("new"))
	}
}

func TestWhetherARenameWasDone_I5(t *testing.T) {
	const isFolder, isFile = 0o040000, 0o100000
	ours, another, none := signature.Stat{Ino: 7, Mode: isFolder}, signature.Stat{Ino: 8, Mode: isFolder}, signature.Stat{}
	for name, c := range map[string]struct {
		from, to signature.Stat
		done     bool
	}{
		"not begun":                    {ours, none, false},
		"the new name was taken":       {ours, another, false},
		"done":                         {none, ours, true},
		"done, the old name is taken":  {another, ours, true},
		"deleted under either name":    {none, none, true},
		"deleted, a file has its ino":  {signature.Stat{Ino: 7, Mode: isFile}, none, true},
		"not begun, on another disk":   {another, none, false},
		"done, and now on another one": {none, another, true},
	} {
		if got := (RenameTask{Stat: ours}).WasDone(c.from, c.to); got != c.done {
			t.Errorf("%s: %v", name, got)
		}
	}
}
