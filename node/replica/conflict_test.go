package replica

import (
	"slices"
	"testing"
	"time"

	"github.com/clsync/clsync/signature"
)

func symlink(to string) signature.Signature {
	return signature.Signature{Type: signature.Symlink, MTime: epoch.UnixNano(), Target: to}
}

// A verdict says no more than the version it chose: a concurrent edit of that version wins over it.
func TestVerdictCarriesTheStampOfTheChosen(t *testing.T) {
	b := newBench(t)
	b.put("f", symlink("mine"), 7, 1)
	b.step(Hinted{Paths: []signature.Path{"f"}})
	b.wait(time.Second)
	chosen := othersVersion(1, symlink("theirs"))
	chosen.Stamp = b.now.UnixNano()
	b.receive(1, map[signature.Path]signature.Version{"f": chosen})
	b.put("f", symlink("theirs"), 8, 1)
	var results []ApplyResult
	for _, task := range b.apply {
		results = append(results, ApplyResult{Task: task, Outcome: Done, Kept: true, Found: b.inspect(task.Path, signature.Signature{}, signature.Stat{})})
	}
	b.step(Applied{Results: results})
	b.wait(time.Minute)
	r := b.get("f")
	if len(r.Versions) != 1 || r.Versions[0].Case == (signature.Case{}) || r.Versions[0].Sig.Target != "theirs" {
		t.Fatalf("listed %v", r.Versions)
	}
	if r.Versions[0].Stamp != chosen.Stamp {
		t.Errorf("the verdict's stamp is %d, of what it chose %d", r.Versions[0].Stamp, chosen.Stamp)
	}
	edit := othersVersion(2, symlink("edited"))
	edit.Stamp = chosen.Stamp + 1
	b.receive(2, map[signature.Path]signature.Version{"f": edit})
	if r = b.get("f"); len(r.Versions) != 2 || r.Versions[0] != edit {
		t.Errorf("shown first is %v of %d", r.Versions[0], len(r.Versions))
	}
}

// If children imply a folder where a file would win, the file's content is a loser's, and is kept
// before the verdict.
func TestFileBesideItsChildrenIsKept(t *testing.T) {
	b := newBench(t)
	loser, link, child := othersVersion(3, file("loser", 0o644)), othersVersion(2, symlink("x")), othersVersion(1, symlink("y"))
	ev := ChangesetIn{From: other.Node, Changeset: signature.Changeset{Known: signature.VersionVector{other: 3}}}
	ev.Changeset.Paths = []signature.PathVersions{{Path: "d", Versions: []signature.Version{loser, link}}, {Path: "d/e", Versions: []signature.Version{child}}}
	b.step(ev)
	b.put("d", signature.Signature{Type: signature.Folder, Mode: 0o755}, 7, 1)
	b.put("d/e", symlink("y"), 8, 1)
	b.did(Done)
	b.wait(time.Second)
	if len(b.asked) != 0 {
		t.Fatalf("its author is asked first, and this node keeps %+v", b.asked)
	}
	b.wait(electionTimeout)
	for _, what := range []signature.Type{signature.File, signature.Symlink} {
		b.made(0, "before all is kept")
		if len(b.asked) != 1 || b.asked[0].Version.Sig.Type != what {
			t.Fatalf("to be kept: %+v", b.asked)
		}
		task := b.asked[0]
		b.asked = nil
		b.step(storedOne(task, true))
		b.wait(time.Second)
	}
	b.made(1, "when all is")
	if r := b.get("d"); len(r.Versions) != 1 || r.Versions[0].Sig.Type != signature.Folder {
		t.Errorf("the verdict is %v", r.Versions)
	}
}

// While the elected node works through many conflicts, the next one leaves them to it. It takes over
// when verdicts on those stop coming, whatever comes for later ones.
func TestBacklogIsLeftToTheElectedNode_I8(t *testing.T) {
	b := newBench(t)
	seq := uint64(0)
	conflicts := func(paths ...signature.Path) {
		var cs signature.Changeset
		for _, p := range paths {
			seq += 2
			cs.Paths = append(cs.Paths, signature.PathVersions{Path: p, Versions: []signature.Version{othersVersion(seq, symlink("x")), othersVersion(seq-1, symlink("y"))}})
			b.put(p, symlink("x"), 100+seq, 1)
		}
		cs.Known = signature.VersionVector{other: seq}
		b.step(ChangesetIn{From: other.Node, Changeset: cs})
		b.did(Done)
	}
	decide := func(p signature.Path) {
		seq++
		v := othersVersion(seq, symlink("x"))
		v.Case = caseOf(b.get(p).Versions)
		b.receive(seq, map[signature.Path]signature.Version{p: v})
	}
	conflicts("a", "b", "c", "stuck")
	b.wait(6 * time.Second)
	conflicts("later")
	for _, p := range []signature.Path{"a", "b", "c"} {
		decide(p)
		if b.wait(4 * time.Second); slices.ContainsFunc(b.asked, func(s StoreTask) bool { return s.Path != "later" }) {
			t.Fatalf("after the verdict on %s this node keeps %+v", p, b.asked)
		}
	}
	b.asked = nil
	decide("later")
	if b.wait(7 * time.Second); len(b.asked) != 1 || b.asked[0].Path != "stuck" {
		t.Errorf("to be kept: %+v", b.asked)
	}
}

// If storing a loser fails twice, the elected node still decides long before the next one's turn.
func TestPassingFailureOfTheStore_I8(t *testing.T) {
	b := newBench(t)
	b.put("f", symlink("mine"), 7, 1)
	b.step(Hinted{Paths: []signature.Path{"f"}})
	b.wait(time.Second)
	loser := othersVersion(1, symlink("theirs"))
	loser.Stamp = 1
	b.receive(1, map[signature.Path]signature.Version{"f": loser})
	for _, ok := range []bool{false, false, true} {
		b.asked = nil
		if b.wait(electionTimeout / 20); len(b.asked) != 1 {
			t.Fatalf("to be kept: %+v", b.asked)
		}
		b.step(storedOne(b.asked[0], ok))
	}
	if r := b.get("f"); len(r.Versions) != 1 || !isVerdict(r.Versions[0]) {
		t.Errorf("listed %v", r.Versions)
	}
}

// The time of a folder that an apply has moved, and could not set back before the power
// went, was moved by no user. It is set back.
func TestFolderShakenByACrash(t *testing.T) {
	b := newBench(t)
	folder := signature.Signature{Type: signature.Folder, Mode: 0o755, MTime: 1}
	b.receive(1, map[signature.Path]signature.Version{"d": othersVersion(1, folder)})
	b.put("d", folder, 7, 1)
	b.did(Done)
	b.wait(time.Second)
	b.receive(2, map[signature.Path]signature.Version{"d/l": othersVersion(2, symlink("x"))})
	if len(b.apply) != 1 {
		t.Fatalf("asked for %+v", b.apply)
	}
	b.put("d/l", symlink("x"), 8, 1)
	interrupted := folder
	interrupted.MTime = 2
	b.put("d", interrupted, 7, 1)
	b.apply = nil
	b.restart()
	b.wait(time.Second)
	b.made(0, "since the crash")
	if len(b.apply) != 1 || b.apply[0].Path != "d" || b.apply[0].Target.MTime != 1 {
		t.Errorf("asked for %+v", b.apply)
	}
	if r := b.get("d/l"); r.Applied.Version.Dot.Seq != 2 {
		t.Errorf("d/l holds %v", r.Applied)
	}
}

// The same for a folder that the interrupted apply made, or whose metadata it was to set (seed
// 3000004107).
func TestFolderMadeBeforeACrash(t *testing.T) {
	folder := func(mode uint32, mtime int64) signature.Signature {
		return signature.Signature{Type: signature.Folder, Mode: mode, MTime: mtime}
	}
	for name, shows := range map[string]signature.Signature{"made": folder(0o755, 9), "old facts": folder(0o700, 9)} {
		b := newBench(t)
		if name == "old facts" {
			b.receive(1, map[signature.Path]signature.Version{"d": othersVersion(1, folder(0o700, 1))})
			b.put("d", folder(0o700, 1), 7, 1)
			b.did(Done)
			b.wait(time.Second)
		}
		b.receive(3, map[signature.Path]signature.Version{"d": othersVersion(2, folder(0o755, 2)), "d/l": othersVersion(3, symlink("x"))})
		if len(b.apply) != 2 {
			t.Fatalf("asked for %+v", b.apply)
		}
		b.put("d", shows, 7, 1)
		b.put("d/l", symlink("x"), 8, 1)
		b.apply = nil
		b.restart()
		b.wait(time.Second)
		b.made(0, name)
		if len(b.apply) != 1 || b.apply[0].Path != "d" || b.apply[0].Expect != shows || b.apply[0].Target != folder(0o755, 2) {
			t.Errorf("%s: asked for %+v", name, b.apply)
		}
	}
}

// A file that takes the place of its own folder has the content of one in it: each would
// wait for the other (seed 19000004805).
func TestFileInPlaceOfItsFolder(t *testing.T) {
	b := newBench(t)
	folder := signature.Signature{Type: signature.Folder, Mode: 0o755, MTime: 1}
	v := map[signature.Path]signature.Version{"d": othersVersion(1, folder), "d/e": othersVersion(2, file("x", 0o644))}
	for p, w := range v {
		b.put(p, w.Sig, w.Dot.Seq, 1)
		b.ix.Put(signature.Record{Path: p, Versions: []signature.Version{w}, Applied: signature.Applied{Version: w, Form: signature.Plain}, OnDisk: w.Sig, Stat: b.disk[p].Stat})
	}
	b.restart()
	b.receive(4, map[signature.Path]signature.Version{"d/e": othersVersion(3, signature.Signature{Type: signature.Absent}), "d": othersVersion(4, file("x", 0o644))})
	if len(b.apply) != 1 || b.apply[0].Path != "d/e" {
		t.Errorf("asked for %+v", b.apply)
	}
}

// A user replaces a file by a folder, as a peer has. Before it is inspected, the peer's folder is
// to be applied, and the node is killed. Besides its time, only the conflict store tells the user's
// folder from ours: it lacks the file. A conflict with that file could never be decided, since its
// content is missing (seed 16052437589847786730).
func TestFolderMadeBeforeTheFileCouldBeKept(t *testing.T) {
	for _, byUser := range []bool{true, false} {
		b := newBench(t)
		b.put("d", file("mine", 0o644), 7, 1)
		b.step(Hinted{Paths: []signature.Path{"d"}})
		b.wait(time.Second)
		mine, theirs := b.get("d").Applied.Version, othersVersion(1, folder())
		theirs.Stamp = b.now.UnixNano()
		b.receive(2, map[signature.Path]signature.Version{"d": theirs, "d/l": othersVersion(2, symlink("x"))})
		if len(b.apply) != 2 || b.apply[0].Keep == nil {
			t.Fatalf("asked for %+v", b.apply)
		}
		at := folder()
		at.MTime = b.now.UnixNano()
		b.put("d", at, 8, 1)
		b.restart()
		b.step(Tick{})
		if len(b.asked) != 1 || !b.asked[0].Asks() || b.asked[0].Version != mine {
			t.Fatalf("asked the store for %+v", b.asked)
		}
		b.step(storedOne(b.asked[0], !byUser))
		b.wait(time.Second)
		if _, stays := b.get("d").Find(mine.Dot); stays == byUser {
			t.Errorf("by a user %v: listed %+v", byUser, b.get("d").Versions)
		}
	}
}
