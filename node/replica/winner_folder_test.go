package replica

import (
	"fmt"
	"testing"
	"time"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/index"
)

// A folder's tombstone was pruned with its metadata, and a node returns with a new file in that
// folder. The folder is recorded again at once as that disk has it, so no disk gets default
// metadata. The same holds if the tombstone remains and the file implies the folder.
func TestAnOrphanedFolderKeepsItsFacts_I1_I2(t *testing.T) {
	onlyMetadata := signature.Metadata{Mode: 0o750, UID: 7, MTime: 5, Xattrs: "the disk keeps none"}
	folder := signature.Version{Dot: signature.Dot{Actor: duoB, Seq: 1}, Stamp: 1, Sig: signature.Signature{Type: signature.Folder, Metadata: onlyMetadata}}
	tombstone := signature.Version{Dot: signature.Dot{Actor: duoB, Seq: 2}, Stamp: 2, Sig: signature.Signature{Type: signature.Absent, FormerFolder: signature.FormerFolder{Set: true, Metadata: onlyMetadata}}}
	for _, held := range []signature.Applied{{Version: folder, Form: signature.Plain}, {Version: tombstone, Form: signature.Implied}} {
		for _, seen := range []bool{false, true} {
			ix := index.NewMemory()
			own := duoVersion(signature.Dot{Actor: duoA, Seq: 1}, "own")
			stat := signature.Stat{Ino: 3, CTime: 1, Inspected: 1e9, Links: 1}
			onDisk := folder.Sig
			onDisk.Xattrs = ""
			ix.Put(signature.Record{Path: "d", Versions: []signature.Version{held.Version}, Applied: held, OnDisk: onDisk, Stat: stat})
			ix.Put(signature.Record{Path: "d/x", Versions: []signature.Version{own}, Applied: signature.Applied{Version: own, Form: signature.Plain}, OnDisk: own.Sig, Stat: stat})
			c := New(Config{Self: duoA}, ix, Start{Seq: 1, Known: signature.VersionVector{duoA: 1, duoB: 2}})
			whole := &signature.LeafSet{}
			whole.Put(signature.LeafOf("d"))
			k := signature.VersionVector{duoB: 9}
			fx := c.Step(epoch, ChangesetIn{From: duoB.Node, Changeset: signature.Changeset{Known: k, Pruned: k, Whole: whole}})
			for n := 0; len(fx.Inspect) > 0 && n < 5; n++ {
				if len(fx.Apply) > 0 {
					t.Fatalf("applies %+v", fx.Apply[0])
				}
				var ev Inspected
				for _, task := range fx.Inspect {
					l := signature.Inspection{Path: task.Path, Sig: task.OnDisk, Stat: task.Stat, Unchanged: !seen}
					ev.Results = append(ev.Results, InspectResult{Task: task, Found: l})
				}
				fx = c.Step(epoch.Add(time.Second), ev)
			}
			if len(fx.Apply) > 0 {
				t.Fatalf("applies %+v", fx.Apply[0])
			}
			if r := c.get("d"); len(r.Versions) != 1 || r.Versions[0].Dot.Actor != duoA || r.Versions[0].Sig.Metadata != onlyMetadata {
				t.Errorf("held %v, read anew %v: d lists %+v", held.Form, seen, r.Versions)
			}
			if s := c.State(); s.Pending > 0 {
				t.Errorf("held %v, read anew %v: %d pending", held.Form, seen, s.Pending)
			}
		}
	}
}

// The same if the peers have a file in its place that replaced no folder. A user's change in the
// folder causes this, so it is no echo. Simulated with seed 9362998616004442236.
func TestAnOrphanedFolderBesideAFileIsNoEcho_I3(t *testing.T) {
	b := newBench(t)
	folder := othersVersion(1, signature.Signature{Type: signature.Folder, Mode: 0o750, MTime: 1})
	inner := othersVersion(2, file("inner", 0o644))
	b.put("d", folder.Sig, 5, 1)
	b.put("d/x", inner.Sig, 6, 1)
	b.receive(2, map[signature.Path]signature.Version{"d": folder, "d/x": inner})
	b.wait(contentWait)
	b.did(Done)
	b.step(Hinted{Paths: []signature.Path{"d/x"}})
	b.wait(time.Second)
	b.put("d/x", file("inner", 0o600), 6, 1)
	gone := othersVersion(3, signature.Signature{Type: signature.Absent})
	b.receive(4, map[signature.Path]signature.Version{"d": othersVersion(4, file("new", 0o644)), "d/x": gone})
	b.did(Changed)
	b.made(2, "of what was changed, and its folder")
	if r := b.get("d"); len(r.Versions) != 2 || r.Applied.Version.Sig != folder.Sig {
		t.Errorf("d is %+v", r)
	}
	if n := b.Counters().Echoes; n > 0 {
		t.Errorf("%d echoes are counted", n)
	}
}

// A node without memory records a folder with its first child, even if a tombstone keeps the same
// metadata, since that may be pruned elsewhere. So it does if the folder has default metadata.
// Simulated with seed 9362998616004440123.
func TestFolderOfATombstoneIsMadeAnew_I1(t *testing.T) {
	onlyMetadata := signature.Metadata{Mode: 0o750, MTime: 1}
	for name, d := range map[string]struct {
		facts  signature.Metadata
		listed map[signature.Path]signature.Version
	}{
		"its tombstone is listed": {onlyMetadata, map[signature.Path]signature.Version{
			"d": othersVersion(1, signature.Signature{Type: signature.Absent, FormerFolder: signature.FormerFolder{Set: true, Metadata: onlyMetadata}})}},
		"nothing is": {signature.Metadata{Mode: 0o755}, nil},
	} {
		b := newBench(t)
		b.unseen = true
		b.restart()
		b.receive(1, d.listed)
		b.put("d", signature.Signature{Type: signature.Folder, Metadata: d.facts}, 5, 1)
		b.put("d/x", file("x", 0o644), 6, 1)
		var seen Inspected
		for _, task := range b.Step(b.now, Hinted{Paths: []signature.Path{"d/x"}}).Inspect {
			seen.Results = append(seen.Results, InspectResult{Task: task, Found: b.inspect(task.Path, task.OnDisk, task.Stat)})
		}
		b.Step(b.now, seen)
		for _, p := range []signature.Path{"d", "d/x"} {
			if r := b.get(p); len(r.Versions) != 1 || r.Versions[0].Sig != b.disk[p].Sig {
				t.Errorf("%s: %s lists %+v", name, p, r.Versions)
			}
		}
	}
}

// A folder that the peers deleted is not recorded again for a new child while it is still applied:
// its tombstone waits for this node. The tombstone may be pruned if the deletion was applied and a
// user restored the folder. Simulated with seed 14004685083278169168.
func TestHeldFolderOfATombstoneIsNoEcho_I3(t *testing.T) {
	folder := othersVersion(1, signature.Signature{Type: signature.Folder, Mode: 0o750, MTime: 1})
	gone := othersVersion(2, signature.Signature{Type: signature.Absent, FormerFolder: signature.FormerFolder{Set: true, Metadata: folder.Sig.Metadata}})
	for applied, want := range map[bool]uint64{false: 1, true: 2} {
		b := newBench(t)
		b.put("d", folder.Sig, 5, 1)
		b.receive(1, map[signature.Path]signature.Version{"d": folder})
		b.did(Done)
		b.receive(2, map[signature.Path]signature.Version{"d": gone})
		if applied {
			delete(b.disk, "d")
			b.did(Done)
			b.put("d", folder.Sig, 6, 1)
		}
		b.put("d/x", file("x", 0o644), 7, 1)
		if !applied {
			b.did(NotEmpty)
		}
		b.step(Hinted{Paths: []signature.Path{"d/x"}})
		b.made(want, fmt.Sprintf("landed %v", applied))
	}
}

// A folder has no version left and is being removed here when a user adds a child. The child is
// recorded with the folder, and not before. Simulated with seed 33099.
func TestFoundWhileItsFolderIsRemoved_I1(t *testing.T) {
	b := newBench(t)
	folder := othersVersion(1, signature.Signature{Type: signature.Folder, Mode: 0o750, MTime: 1})
	b.put("d", folder.Sig, 5, 1)
	b.receive(1, map[signature.Path]signature.Version{"d": folder})
	b.did(Done)
	b.wait(time.Second)
	gone := changesetOf(2, nil)
	gone.Changeset.Pruned = gone.Changeset.Known.Clone()
	b.step(gone)
	if len(b.apply) != 1 || b.apply[0].Target.Exists() {
		t.Fatalf("applies %+v", b.apply)
	}
	b.put("d/x", file("x", 0o644), 6, 1)
	b.step(Hinted{Paths: []signature.Path{"d/x"}})
	b.made(0, "while its folder is being removed")
	b.did(NotEmpty)
	b.wait(time.Second)
	b.made(2, "once that has failed")
	if r := b.get("d"); len(r.Versions) != 1 || r.Versions[0].Sig != folder.Sig {
		t.Errorf("d lists %+v", r.Versions)
	}
}

// A node that was removed here is let in by a third, which keeps a folder's tombstone for it and
// relays its change in that folder. We have no metadata for the folder, and no changeset would
// bring it. So we ask the third node, also in a later session, but only if the folder has no
// version. Simulated with seed 93000010717 and a removal: one node had other metadata than the rest
// for ever.
func TestWhoKeptAFoldersFactsIsAsked_I1(t *testing.T) {
	file := duoVersion(signature.Dot{Actor: duoB, Seq: 1}, "changed")
	folder := signature.Version{Dot: signature.Dot{Actor: duoB, Seq: 2}, Sig: signature.Signature{Type: signature.Folder}}
	for _, versions := range []bool{false, true} {
		pruned := signature.VersionVector{duoA: 3}
		c := New(Config{Self: duoA}, index.NewMemory(), Start{Seq: 4, Known: signature.VersionVector{duoA: 4}, Pruned: pruned})
		cs := signature.Changeset{Known: signature.VersionVector{duoA: 3, duoB: 2}, Paths: []signature.PathVersions{{Path: "d/x", Versions: []signature.Version{file}}}}
		if versions {
			cs.Paths = append(cs.Paths, signature.PathVersions{Path: "d", Versions: []signature.Version{folder}})
		}
		all := signature.VersionVector{duoA: 4, duoB: 2}
		asked := func(fx Effects) bool {
			return len(fx.Changesets) == 1 && fx.Changesets[0].Changeset.Whole != nil && fx.Changesets[0].Changeset.Whole.Has(signature.LeafOf("d"))
		}
		c.Step(epoch, PeerUp{ID: yardC, Known: all})
		if got := asked(c.Step(epoch, ChangesetIn{From: yardC, Changeset: cs})); got == versions {
			t.Errorf("d is listed: %v, and asked for: %v", versions, got)
		}
		c.Step(epoch, PeerDown{ID: yardC})
		if got := asked(c.Step(epoch, PeerUp{ID: yardC, Known: all})); got == versions {
			t.Errorf("in the next session: d is listed: %v, and asked for: %v", versions, got)
		}
	}
}
