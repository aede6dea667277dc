package replica

import (
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/clsync/clsync/signature"
)

// A node is killed as it is about to delete f, which is not inspected yet. Then b arrives with that
// content. If f were moved there, it would vanish without an apply of its own, and pass for a
// user's deletion once it has another version (seed 9951176573643592311).
func TestNoMoveFromWhereACrashCutShort_I3(t *testing.T) {
	b := newBench(t)
	one := othersVersion(1, file("one", 0o644))
	b.put("f", one.Sig, 7, 1)
	b.receive(1, map[signature.Path]signature.Version{"f": one})
	b.step(Hinted{Paths: []signature.Path{"f"}})
	b.wait(time.Second)
	b.receive(2, map[signature.Path]signature.Version{"f": othersVersion(2, signature.Signature{Type: signature.Absent})})
	if len(b.apply) != 1 || len(b.ledger) != 1 {
		t.Fatalf("asked for %+v", b.apply)
	}
	c := New(Config{Self: signature.Actor{Node: signature.NodeID{1}, Incarnation: 1}}, b.ix,
		Start{Known: b.Known(), Journal: slices.Collect(maps.Values(b.ledger))})
	fx := c.Step(b.now, changesetOf(3, map[signature.Path]signature.Version{"b": othersVersion(3, one.Sig)}))
	if len(fx.Apply) != 1 || fx.Apply[0].Path != "b" || fx.Apply[0].Source != FromCopy {
		t.Errorf("asked for %+v", fx.Apply)
	}
}

// A new file and its folder make one batch, but the folder does not wait long for it.
func TestFolderWaitsForItsFile(t *testing.T) {
	for _, arrives := range []bool{true, false} {
		c, _ := joining(0)
		ev := changesetOf(2, nil)
		ev.Changeset.Add(signature.PathVersions{Path: "d", Versions: []signature.Version{othersVersion(1, signature.Signature{Type: signature.Folder})}})
		ev.Changeset.Add(signature.PathVersions{Path: "d/f", Versions: []signature.Version{othersVersion(2, file("x", 0o644))}})
		fx := c.Step(epoch, ev)
		if len(fx.Apply) > 0 || !fx.Wake.Equal(epoch.Add(contentWait)) {
			t.Fatalf("at first: %+v", fx)
		}
		at, next, want := fx.Wake, Event(Tick{}), 1
		if arrives {
			at, next, want = epoch, perfect(fx, epoch, new(uint64))[0], 2
		}
		if fx = c.Step(at, next); len(fx.Apply) != want {
			t.Errorf("after %T: %+v", next, fx.Apply)
		}
	}
}

// Each apply is followed by a full batch of new paths with earlier names.
func TestLateNameDoesNotStarve_I12(t *testing.T) {
	c := connectedCore(0)
	var seq, ino uint64
	flood := func(names ...signature.Path) Effects {
		versions := map[signature.Path]signature.Version{}
		for i := range uint64(applyBatch) {
			names = append(names, signature.Path(fmt.Sprint(seq+i)))
		}
		for _, p := range names {
			seq++
			versions[p] = othersVersion(seq, signature.Signature{Type: signature.Folder})
		}
		return c.Step(epoch, changesetOf(seq, versions))
	}
	underWay := perfect(flood("z"), epoch, &ino)
	for range maxPassedOver + 1 {
		underWay = append(underWay, perfect(flood(), epoch, &ino)...)
		underWay = append(underWay[1:], perfect(c.Step(epoch, underWay[0]), epoch, &ino)...)
	}
	if !c.get("z").OnDisk.Exists() {
		t.Error("it still waits")
	}
}
