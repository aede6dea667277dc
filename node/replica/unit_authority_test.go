package replica

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/index"
)

// leasedBench is a bench of which a tree's folders at the top are units with leases.
func leasedBench(t *testing.T) *bench {
	b := &bench{t: t, ix: index.NewMemory(), now: epoch, disk: map[signature.Path]signature.Inspection{}, ledger: map[signature.Path]signature.JournalEntry{}}
	b.Core = New(Config{Self: signature.Actor{Node: signature.NodeID{1}, Incarnation: 1}, Leased: true, Unit: containers}, b.ix, Start{Known: signature.VersionVector{}})
	b.step(PeerUp{ID: other.Node, Known: signature.VersionVector{}, Applied: signature.VersionVector{}})
	return b
}

// containers are the units of leasedBench: folders at the top whose names begin with c.
func containers(p signature.Path) (string, bool) {
	name, _, _ := strings.Cut(string(p), "/")
	return name, strings.HasPrefix(name, "c")
}

func folder() signature.Signature {
	return signature.Signature{Type: signature.Folder, Mode: 0o755, MTime: epoch.UnixNano()}
}

// What is changed in a unit waits until it is known that it may become a version, and
// this is asked for once.
func TestDoubtfulChangeWaits(t *testing.T) {
	b := leasedBench(t)
	b.put("c1", folder(), 1, 2)
	b.put("c1/own", file("own", 0o644), 2, 1)
	b.put("loose", file("loose", 0o644), 3, 1)
	var asked []string
	var ev Event = Hinted{Paths: []signature.Path{"c1", "c1/own", "loose"}}
	for range 10 {
		fx := b.Step(b.now, ev)
		asked = append(asked, fx.FindAuthority...)
		var seen Inspected
		for _, task := range fx.Inspect {
			seen.Results = append(seen.Results, InspectResult{Task: task, Found: b.inspect(task.Path, task.OnDisk, task.Stat)})
		}
		if ev = seen; len(fx.Inspect) == 0 {
			b.now = b.now.Add(time.Second)
			ev = Tick{}
		}
	}
	if !slices.Equal(asked, []string{"c1"}) {
		t.Errorf("asked about %q", asked)
	}
	b.made(1, "while it is not known: what lies in no unit")
	b.step(Authorities{Unit: "c2", Is: Author})
	b.wait(time.Second)
	b.made(1, "while it is known of another unit")
	all := func(signature.Path) bool { return true }
	if odd, _ := b.OutOfSync(10, all); !slices.Equal(odd, []signature.Path{"c1", "c1/own"}) {
		t.Errorf("named as odd: %q", odd)
	}
	if got, why := b.StatusOf(b.now, "c1/own"); got != LocalOnly || !strings.Contains(why, "not known yet") {
		t.Errorf("stands as %d (%s)", got, why)
	}
	b.step(Authorities{Unit: "c1", Is: Author})
	b.wait(time.Second)
	b.made(3, "once it is held here")

	// Doubt comes back, and so does the question.
	b.step(Authorities{Unit: "c1", Is: AuthorityUnknown})
	b.put("c1/own", file("more", 0o644), 4, 1)
	asked = nil
	fx := b.Step(b.now, Hinted{Paths: []signature.Path{"c1/own"}})
	fx = b.Step(b.now, Inspected{[]InspectResult{{Task: fx.Inspect[0], Found: b.inspect("c1/own", signature.Signature{}, signature.Stat{})}}})
	if !slices.Equal(fx.FindAuthority, []string{"c1"}) {
		t.Errorf("asked about %q", fx.FindAuthority)
	}
	b.made(3, "in doubt again")
}

// A change in a unit that another node holds has lost: the winning version displaces it into the
// conflict store. A path without a version stays, and is recorded when this node may author there.
func TestForeignChangeLoses_I2(t *testing.T) {
	b := leasedBench(t)
	one := othersVersion(1, file("theirs", 0o644))
	b.put("c1", folder(), 1, 2)
	b.receive(2, map[signature.Path]signature.Version{"c1": othersVersion(2, folder()), "c1/f": one})
	b.wait(contentWait)
	b.did(Done)
	fetched := func() {
		t.Helper()
		if b.fetch == nil {
			t.Fatal("nothing is fetched")
		}
		got := Fetched{Batch: b.fetch.Batch, Items: []FetchedItem{{FetchItem: b.fetch.Items[0], Outcome: Got}}}
		b.fetch = nil
		b.step(got)
	}
	fetched()
	b.put("c1/f", one.Sig, 2, 1)
	b.did(Done)
	b.wait(time.Second)
	b.made(0, "to begin with")
	if b.State().Pending != 0 {
		t.Fatalf("not held: %v", maps.Collect(b.records()))
	}
	b.step(Authorities{Unit: "c1", Is: Foreign})

	b.put("c1/f", file("late line", 0o644), 3, 1)
	b.put("c1/new", file("new", 0o644), 4, 1)
	b.step(Hinted{Paths: []signature.Path{"c1/f", "c1/new"}})
	b.wait(2 * time.Second)
	b.made(0, "in a unit that another holds")
	if b.State().Local != 2 || b.State().Pending != 1 {
		t.Fatalf("%+v", b.State())
	}
	fetched()
	if len(b.apply) != 1 || b.apply[0].Path != "c1/f" || b.apply[0].Keep == nil {
		t.Fatalf("apply %+v", b.apply)
	}
	b.put("c1/f", one.Sig, 5, 1)
	b.did(Done)
	b.wait(time.Second)
	if b.State().Local != 1 || b.State().Pending != 0 {
		t.Errorf("%+v", b.State())
	}

	b.step(Authorities{Unit: "c1", Is: Author})
	b.wait(2 * time.Second)
	b.made(1, "once it may author")
	if b.State().Local != 0 {
		t.Errorf("%+v", b.State())
	}
}

// A change that has lost is at rest, and its stat is in the index. If it may be recorded before the holder's version
// is back, it must not pass for unchanged: it would be overwritten without being kept.
func TestForeignChangeAtRestIsRecorded_I2(t *testing.T) {
	b := leasedBench(t)
	one := othersVersion(1, file("theirs", 0o644))
	b.put("c1", folder(), 1, 2)
	b.put("c1/f", one.Sig, 2, 1)
	b.receive(2, map[signature.Path]signature.Version{"c1": othersVersion(2, folder()), "c1/f": one})
	b.step(Hinted{Paths: []signature.Path{"c1/f"}})
	b.step(Authorities{Unit: "c1", Is: Foreign})

	b.put("c1/f", file("own", 0o644), 3, 1)
	b.now = b.now.Add(time.Minute)
	b.step(Hinted{Paths: []signature.Path{"c1/f"}})
	b.wait(time.Second)
	if r := b.get("c1/f"); !r.Stat.Settled() || r.Applied.Form != signature.Local {
		t.Fatalf("noted as %+v", r)
	}
	answer := func(fx Effects) (ev Inspected) {
		for _, task := range fx.Inspect {
			ev.Results = append(ev.Results, InspectResult{Task: task, Found: b.inspect(task.Path, task.OnDisk, task.Stat)})
		}
		return ev
	}
	b.inspector.markDirtyNow("c1/f")
	late := answer(b.Step(b.now, Tick{}))
	b.step(Authorities{Unit: "c1", Is: Author})
	again := answer(b.Step(b.now, late))
	if !b.recorder.isPostponed("c1/f") {
		t.Fatal("an inspection that began earlier has ended its wait")
	}
	b.step(again)
	b.wait(2 * time.Second)
	b.made(1, "once it may author")
}

// The daemon died between retryLocal and the inspection that it had asked for.
func TestForeignChangeIsKeptAfterACrash_I2(t *testing.T) {
	b := leasedBench(t)
	b.put("c1", file("own", 0o644), 1, 1)
	theirs := othersVersion(1, signature.Signature{Type: signature.Symlink, Target: "x"})
	b.ix.Put(signature.Record{Path: "c1", Versions: []signature.Version{theirs}, OnDisk: b.disk["c1"].Sig, Stat: b.disk["c1"].Stat})
	b.Core = New(b.cfg, b.ix, Start{Known: signature.VersionVector{other: 1}})
	if tasks := b.Step(b.now, Tick{}).Apply; len(tasks) != 1 || tasks[0].Keep == nil {
		t.Errorf("applied by %+v", tasks)
	}
}

// A former holder's last write has replaced a content that no peer has fetched. Nobody could restore that.
func TestForeignChangeReplacesAnUnsharedVersion_I1(t *testing.T) {
	b := leasedBench(t)
	b.put("c1", folder(), 1, 2)
	for i, is := range []Authority{Author, Foreign} {
		b.step(Authorities{Unit: "c1", Is: is})
		b.put("c1/f", file(fmt.Sprint("line ", i), 0o644), 2, 1)
		b.step(Hinted{Paths: []signature.Path{"c1/f"}})
		b.wait(time.Minute)
		b.made(2, "until it may author again")
	}
	b.step(Authorities{Unit: "c1", Is: Author})
	b.wait(time.Second)
	if r := b.get("c1/f"); len(r.Versions) != 1 || r.Versions[0].Sig != b.disk["c1/f"].Sig {
		t.Errorf("recorded as %+v", r)
	}
}

// A node without a majority may wait for days, and must not inspect the same changes all that time.
func TestPostponedChangesComeToRest_I12(t *testing.T) {
	t.Run("a new folder", func(t *testing.T) {
		b := leasedBench(t)
		b.put("c1", folder(), 1, 2)
		b.put("c1/f", file("own", 0o644), 2, 1)
		for range 3 {
			b.step(Hinted{Paths: []signature.Path{"c1/f"}})
			b.wait(time.Second)
			if b.inspector.scans.isBusy() {
				b.step(ScanDone{Path: "c1"})
			}
		}
		if len(b.scans) != 1 {
			t.Errorf("scans %q", b.scans)
		}
		b.step(Authorities{Unit: "c1", Is: Author})
		b.wait(time.Second)
		if b.made(2, "once it may author"); len(b.scans) != 2 {
			t.Errorf("scans %q", b.scans)
		}
	})
	t.Run("hard links", func(t *testing.T) {
		b := leasedBench(t)
		write := func(content string) {
			b.put("c1/a", file(content, 0o644), 2, 2)
			b.put("c1/b", file(content, 0o644), 2, 2)
		}
		b.step(Authorities{Unit: "c1", Is: Author})
		b.put("c1", folder(), 1, 2)
		write("old")
		b.step(Hinted{Paths: []signature.Path{"c1/a", "c1/b"}})
		b.wait(time.Second)
		b.made(3, "to begin with")

		b.step(Authorities{Unit: "c1", Is: AuthorityUnknown})
		write("new")
		b.step(Hinted{Paths: []signature.Path{"c1/a"}}) // fails if the inspections do not end
		b.wait(time.Second)
		b.step(Authorities{Unit: "c1", Is: Author})
		b.wait(time.Second)
		b.made(5, "once it may author")
	})
}

// Nothing else would tell a restarted node that the holder has let go.
func TestRejectedChangesAskAfterARestart_I1(t *testing.T) {
	b := leasedBench(t)
	b.step(Authorities{Unit: "c1", Is: Foreign})
	b.put("c1", folder(), 1, 2)
	b.step(Hinted{Paths: []signature.Path{"c1"}})
	b.wait(time.Second)

	b.Core = New(b.cfg, b.ix, Start{Known: b.Known()})
	if fx := b.Step(b.now, Tick{}); !slices.Equal(fx.FindAuthority, []string{"c1"}) {
		t.Errorf("asked about %q", fx.FindAuthority)
	}
	b.step(Authorities{Unit: "c1", Is: Foreign})
	if fx := b.Step(b.now, Authorities{Unit: "c1"}); !slices.Equal(fx.FindAuthority, []string{"c1"}) {
		t.Errorf("asked about %q when the answer had expired", fx.FindAuthority)
	}
	b.applier.active["c1"] = true // the answer comes during an apply, and no other follows
	b.step(Authorities{Unit: "c1", Is: Author})
	delete(b.applier.active, "c1")
	b.wait(time.Second)
	b.made(1, "once it may author")
	if fx := b.Step(b.now, Authorities{Unit: "c1"}); len(fx.FindAuthority) > 0 {
		t.Errorf("asked about %q again", fx.FindAuthority)
	}
}

// A backup node that is promoted sends what was changed on it. What was deleted there comes back.
func TestLocalChangesOfAFormerBackupNode_I1(t *testing.T) {
	b := newBench(t)
	b.cfg.ReceiveOnly = true
	edited, deleted := othersVersion(1, file("edited", 0o644)), othersVersion(2, file("deleted", 0o644))
	b.put("edited", edited.Sig, 1, 1)
	b.put("deleted", deleted.Sig, 2, 1)
	b.receive(2, map[signature.Path]signature.Version{"edited": edited, "deleted": deleted})
	all := Hinted{Paths: []signature.Path{"edited", "deleted", "new"}}
	b.step(all)
	b.put("edited", file("own", 0o644), 1, 1)
	b.put("new", file("new", 0o644), 3, 1)
	delete(b.disk, "deleted")
	b.now = b.now.Add(time.Minute)
	b.step(all)
	b.wait(time.Minute)
	if b.made(0, "as a backup node"); b.State().Local != 3 {
		t.Fatalf("%+v", b.State())
	}

	b.Core = New(b.cfg, b.ix, Start{Known: b.Known()})
	b.step(Tick{})
	if b.wait(time.Minute); b.State().Local != 3 || b.State().Pending != 0 {
		t.Fatalf("still a backup node after a restart: %+v", b.State())
	}

	b.restart()
	b.wait(time.Minute)
	if r := b.get("edited"); len(r.Versions) != 2 || len(b.get("new").Versions) != 1 || b.State().Local != 0 {
		t.Errorf("%+v, %+v", b.State(), maps.Collect(b.records()))
	}
	if r := b.get("deleted"); !slices.Equal(r.Versions, []signature.Version{deleted}) || b.pending.all["deleted"] == nil {
		t.Errorf("the deleted file is not wanted again: %+v", r)
	}
}

// A corrupt file that waits for its repair is no local change, even if a newer version has come.
func TestCorruptFileIsNotSentAfterARestart_I2(t *testing.T) {
	b := newBench(t)
	b.put("f", file("rotten", 0o644), 1, 1)
	r := signature.Record{Path: "f", Versions: []signature.Version{othersVersion(2, file("a newer one", 0o600))},
		Applied: signature.Applied{Form: signature.Local}, OnDisk: b.disk["f"].Sig, Stat: b.disk["f"].Stat}
	b.ix.Put(r)
	b.restart()
	b.wait(time.Minute)
	b.made(0, "after a restart")
}

// A container that nobody holds is destroyed.
func TestDeletedUnitIsInspectedOnce_I12(t *testing.T) {
	const files = 100
	for name, tt := range map[string]struct {
		answerAfter time.Duration
		most        uint64 // inspections
	}{
		"the voters answer":    {time.Second, 2},
		"they answer too late": {2 * authorityWait, 2*files + 10},
	} {
		b := leasedBench(t)
		b.step(Authorities{Unit: "c1", Is: Author})
		b.put("c1", folder(), 1000, 2)
		b.step(unitBench{b}.write(numbered("c1/%d-%d", files)...))
		b.step(ScanDone{Path: "c1"})
		b.wait(time.Minute)
		b.step(Authorities{Unit: "c1"})
		before := b.Counters().Inspections

		clear(b.disk)
		b.step(Hinted{Paths: []signature.Path{"c1"}})
		if !b.units.isAsking("c1") || !b.NeedsAuthority("c1") || b.NeedsAuthority("c2") {
			t.Errorf("%s: it does not ask for c1 alone", name)
		}
		b.wait(tt.answerAfter)
		for range 5 { // renewals
			b.step(Authorities{Unit: "c1", Is: Author})
		}
		b.wait(time.Second)
		if n := b.Counters().Inspections - before; n > tt.most || b.live[""] > 0 || b.NeedsAuthority("c1") {
			t.Errorf("%s: %d inspections, and then %+v", name, n, b.State())
		}
	}
}
