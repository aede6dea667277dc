package replica

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/index"
)

// A newcomer brings a copy of what was replaced and deleted here. It is refused, and only as a
// newcomer's: who has joined and puts an old file back has changed it.
func TestOldCopyIsRefused(t *testing.T) {
	for _, tt := range []struct {
		name    string
		kase    signature.Case
		began   time.Duration
		content string
		refused bool
	}{
		{"old copy", signature.Preexisting, time.Minute, "one", true},
		{"another content", signature.Preexisting, time.Minute, "own", false},
		{"put back by a user", signature.Case{}, time.Minute, "one", false},
		{"of one who joined long ago", signature.Preexisting, -48 * time.Hour, "one", false},
	} {
		for _, deleted := range []bool{false, true} {
			b := newBench(t)
			b.put("f", file("one", 0o644), 7, 1)
			b.step(Hinted{Paths: []signature.Path{"f"}})
			b.wait(time.Second)
			if b.put("f", file("two", 0o644), 7, 1); deleted {
				delete(b.disk, "f")
			}
			b.step(Hinted{Paths: []signature.Path{"f"}})
			b.wait(time.Second)
			is := b.get("f").Versions[0]

			by := signature.Actor{Node: signature.NodeID{9}, Incarnation: signature.NewIncarnation(b.now.Add(tt.began), 1)}
			v := signature.Version{Dot: signature.Dot{Actor: by, Seq: 1}, Sig: file(tt.content, 0o644), Stamp: is.Stamp + 1e9, Case: tt.kase}
			b.step(ChangesetIn{From: other.Node, Changeset: signature.Changeset{Known: signature.VersionVector{by: 1},
				Paths: []signature.PathVersions{{Path: "f", Versions: []signature.Version{v}}}}})
			r := b.get("f")
			refused := len(r.Versions) == 1 && r.Versions[0].Sig.Bare() == is.Sig.Bare() && r.Versions[0].Case == signature.Overriding
			if refused != tt.refused {
				t.Errorf("%s (deleted: %v): lists %v", tt.name, deleted, r.Versions)
			}
		}
	}
}

// A file that is replaced every day is known in each of its states for more than 30 days. Beyond the
// limit, those that lasted only a moment are forgotten.
func TestOldContentsOfAMonth(t *testing.T) {
	const day = int64(24 * time.Hour)
	var f PathHistory
	for d := range int64(31) {
		f.addContent(file(fmt.Sprint("day ", d), 0o644), signature.Record{}, d*day)
		for i := range int64(5) {
			f.addContent(file(fmt.Sprint("moment ", d, i), 0o644), signature.Record{}, d*day+i+1)
		}
	}
	for d := range 31 {
		if h := file(fmt.Sprint("day ", d), 0o644).Hash; !slices.ContainsFunc(f.Contents, func(c OldContent) bool { return c.Hash == h }) {
			t.Errorf("day %d is forgotten", d)
		}
	}
	if len(f.Contents) != MaxOldContents {
		t.Errorf("%d contents are remembered", len(f.Contents))
	}
}

// A file snapshot has no ctime. Taken for an old copy, a new file with a former content would be deleted.
func TestSnapshotIsNoOldCopy_I2(t *testing.T) {
	began := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	c := New(Config{Self: signature.Actor{Node: signature.NodeID{1}, Incarnation: signature.NewIncarnation(began, 1)}}, index.NewMemory(), Start{Unscanned: true})
	for ctime, want := range map[int64]bool{began.UnixNano() - 1: true, began.UnixNano(): false, 0: false} {
		found := signature.Inspection{Path: "f", Sig: file("one", 0o644), Stat: signature.Stat{Ino: 7, CTime: ctime}}
		if got := c.conflicts.isPreexisting(signature.Record{Path: "f"}, found); got != want {
			t.Errorf("with ctime %d it is preexisting: %v", ctime, got)
		}
	}
}

// A newcomer's copy wins by its stamp. The original is decided for at once, and stays on its disk, if the copy would change
// its time or its links. A faithful copy costs no version.
func TestOriginalKeepsItsTimeAndLinks(t *testing.T) {
	for name, tt := range map[string]struct {
		kase     signature.Case
		later    int64
		links    uint32
		verdicts uint64
	}{
		"another time":    {signature.Preexisting, 1, 1, 1},
		"hard links":      {signature.Preexisting, 0, 2, 1},
		"a faithful copy": {signature.Preexisting, 0, 1, 0},
		"a user's touch":  {signature.Case{}, 1, 1, 0},
	} {
		b := newBench(t)
		b.put("f", file("one", 0o644), 7, tt.links)
		b.step(Hinted{Paths: []signature.Path{"f"}})
		b.wait(time.Second)
		original := b.get("f").Versions[0]

		by := signature.Actor{Node: other.Node, Incarnation: signature.NewIncarnation(b.now.Add(time.Minute), 1)}
		v := signature.Version{Dot: signature.Dot{Actor: by, Seq: 1}, Sig: original.Sig, Stamp: original.Stamp + 1, Case: tt.kase}
		v.Sig.MTime += tt.later
		b.step(ChangesetIn{From: other.Node, Changeset: signature.Changeset{Known: signature.VersionVector{by: 1},
			Paths: []signature.PathVersions{{Path: "f", Versions: []signature.Version{v}}}}})
		if got := b.Counters().Verdicts; got != tt.verdicts {
			t.Fatalf("%s: %d verdicts", name, got)
		}
		if is := b.get("f").Versions[0]; tt.verdicts > 0 && (is.Sig.Bare() != original.Sig || groupName(is) != original.Dot || len(b.apply) > 0) {
			t.Errorf("%s: the verdict is %+v, and it applies %+v", name, is, b.apply)
		}
	}
}

// newcomersCopy is the changeset of a node that has just begun, up to the copy of one path.
func newcomersCopy(b *bench, seq uint64, p signature.Path, s signature.Signature, stamp int64) ChangesetIn {
	by := signature.Actor{Node: other.Node, Incarnation: signature.NewIncarnation(epoch.Add(time.Minute), 1)}
	v := signature.Version{Dot: signature.Dot{Actor: by, Seq: seq}, Sig: s, Stamp: stamp, Case: signature.Preexisting}
	return ChangesetIn{From: other.Node, Changeset: signature.Changeset{Since: b.Known().Clone(), Known: signature.VersionVector{by: seq},
		Paths: []signature.PathVersions{{Path: p, Versions: []signature.Version{v}}}}}
}

// An old copy that arrives while its path is being applied is checked afterwards.
func TestOldCopyMeetsAnApply_I4(t *testing.T) {
	b := newBench(t)
	b.put("f", file("one", 0o644), 7, 1)
	b.step(Hinted{Paths: []signature.Path{"f"}})
	b.wait(time.Second)
	deletion := changesetOf(1, map[signature.Path]signature.Version{"f": othersVersion(1, signature.Signature{Type: signature.Absent})})
	deletion.Changeset.Known.Join(b.Known())
	b.step(deletion)
	b.step(newcomersCopy(b, 1, "f", file("one", 0o644), b.now.UnixNano()))
	delete(b.disk, "f")
	b.did(Done)
	if r := b.get("f"); isLive(r) {
		t.Errorf("it lists %v", r.Versions)
	}
}

// A copy may be older than all that its node once had, so what differs in it is no change.
func TestCopyHasNoBase_I4(t *testing.T) {
	b := newBench(t)
	base, now := file("one", 0o644), file("one", 0o600)
	b.put("f", base, 7, 1)
	b.step(Hinted{Paths: []signature.Path{"f"}})
	b.wait(time.Second)
	b.step(HeadIn{ID: other.Node, Known: b.Known().Clone(), Applied: b.Known().Clone()})
	b.put("f", now, 7, 1)
	b.step(Hinted{Paths: []signature.Path{"f"}})
	b.wait(time.Second)
	b.step(newcomersCopy(b, 1, "f", but(base, func(s *signature.Signature) { s.UID = 33 }), b.now.UnixNano()))
	r := b.get("f")
	winner, _ := b.targetOf(r)
	if u := b.conflicts.rule(r, winner); u.sig.Bare() != now {
		t.Errorf("the ruling is %+v", u.sig)
	}
}

// A verdict may differ from the winning version in its links alone. They are not broken meanwhile.
func TestVerdictOnLinksAlone_I1(t *testing.T) {
	b := newBench(t)
	b.cfg.Self.Node = signature.NodeID{3}                         // so the copy's author has the first turn
	b.put("f", signature.Signature{Type: signature.Folder}, 6, 2) // so the copy lacks a former folder, and needs a verdict
	b.step(Hinted{Paths: []signature.Path{"f"}})
	for _, p := range []signature.Path{"f", "g"} {
		b.wait(time.Second)
		b.put(p, file("one", 0o644), 7, 2)
		b.step(Hinted{Paths: []signature.Path{p}})
	}
	b.wait(time.Second)
	b.step(newcomersCopy(b, 1, "f", file("one", 0o644), b.now.UnixNano()))
	if len(b.apply) > 0 {
		t.Fatalf("it applies %+v", b.apply)
	}
	b.wait(2 * mergeWait) // no verdict comes, so the copy is applied after all
	b.put("f", file("one", 0o644), 8, 1)
	b.put("g", file("one", 0o644), 7, 1)
	b.did(Done)
	b.wait(2 * electionTimeout)
	if len(b.apply) != 1 || b.apply[0].Source != FromLink || b.apply[0].Name != "g" {
		t.Errorf("after the verdict it applies %+v: %+v", b.apply, b.get("f"))
	}
}

// A newcomer may hear of a folder's deletion first. Its copy of that folder is then implied by the children, and still a copy.
func TestImpliedFolderIsPreexisting_I4(t *testing.T) {
	b := newBench(t)
	folder := signature.Signature{Type: signature.Folder, Mode: 0o755}
	b.put("d", folder, 6, 2)
	b.put("d/f", file("one", 0o644), 7, 1)
	b.now, b.unseen = b.now.Add(time.Minute), true
	b.restart()
	b.cfg.Self.Incarnation = signature.NewIncarnation(b.now, 1)
	deletion := signature.Signature{Type: signature.Absent, FormerFolder: signature.FormerFolder{Set: true, Metadata: folder.Metadata}}
	b.receive(1, map[signature.Path]signature.Version{"d": othersVersion(1, deletion)})
	b.step(Hinted{Paths: []signature.Path{"d", "d/f"}})
	if v := b.get("d").Versions[0]; v.Sig.Type != signature.Folder || v.Case != signature.Preexisting {
		t.Errorf("it records %+v", v)
	}
}

// A newcomer for ever would have the files that its users restore refused as old copies.
func TestUnreadableFolderKeepsNoNewcomer_I2(t *testing.T) {
	b := newBench(t)
	b.put("d", signature.Signature{Type: signature.Folder, Mode: 0o755, MTime: 1}, 5, 1)
	b.unseen = true
	b.restart()
	b.scannedButD()
	if b.wait(time.Second); !b.Unscanned() {
		t.Error("a restart now would forget that the copy has not been read")
	}
	if b.wait(firstScanTimeout); b.Unscanned() {
		t.Error("it stays a newcomer")
	}
}
