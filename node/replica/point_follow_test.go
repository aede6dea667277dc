package replica

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/index"
)

// An idleCopy has a tree that is one unit, which runs on its peer. Its disk and its peer do at once
// what they are asked for, but for the paths in blocked.
type idleCopy struct {
	*Core
	now     time.Time
	seq     int
	ino     uint64
	blocked []signature.Path
	refuses bool // the peer has no content
	failing bool // the disk takes applies, and then cannot be read
}

func newIdleCopy() *idleCopy {
	f := &idleCopy{now: epoch, Core: New(Config{Self: benchSelf, Unit: func(signature.Path) (string, bool) { return wholeTree, true }}, index.NewMemory(), Start{})}
	f.do(PeerUp{ID: benchPeer.Node})
	f.change("old")
	f.point()
	return f
}

func (f *idleCopy) do(ev Event) {
	for events := []Event{ev}; len(events) > 0; {
		if done, ok := events[0].(Applied); ok {
			for i, r := range done.Results {
				if slices.Contains(f.blocked, r.Task.Path) {
					done.Results[i].Outcome = Blocked
				} else if f.failing {
					done.Results[i].Found = signature.Inspection{Path: r.Task.Path, Err: syscall.EIO}
				}
			}
		}
		if done, ok := events[0].(Inspected); ok && f.failing {
			for i, r := range done.Results {
				done.Results[i].Found = signature.Inspection{Path: r.Task.Path, Err: syscall.EIO}
			}
		}
		if done, ok := events[0].(Fetched); ok && f.refuses {
			for i := range done.Items {
				done.Items[i].Outcome = NotHere
			}
		}
		fx := f.Step(f.now, events[0])
		events = append(events[1:], perfect(fx, f.now, &f.ino)...)
		for _, u := range fx.Sync {
			events = append(events, Synced{Unit: u, OK: true})
		}
	}
}

func (f *idleCopy) wait(d time.Duration) {
	f.now = f.now.Add(d)
	f.do(Tick{})
}

func (f *idleCopy) changeset() signature.Changeset {
	f.seq++
	return signature.Changeset{Known: signature.VersionVector{benchPeer: uint64(f.seq)}}
}

func (f *idleCopy) change(p signature.Path) { f.changeTo(p, benchVersion(f.seq+1, signature.File).Sig) }

func (f *idleCopy) changeTo(p signature.Path, sig signature.Signature) {
	cs := f.changeset()
	v := benchVersion(f.seq, sig.Type)
	v.Sig = sig
	cs.Paths = []signature.PathVersions{{Path: p, Versions: []signature.Version{v}}}
	f.do(ChangesetIn{From: benchPeer.Node, Changeset: cs})
}

func (f *idleCopy) point() { f.pointOf(wholeTree) }

func (f *idleCopy) pointOf(unit string) {
	cs := f.changeset()
	cs.Runs = []signature.Run{{Unit: unit, Node: benchPeer.Node, Round: uint64(f.seq), Running: true, Point: cs.Known}}
	f.do(ChangesetIn{From: benchPeer.Node, Changeset: cs})
}

func (f *idleCopy) is(t *testing.T, when string, consistent bool, pending int) {
	t.Helper()
	if is := f.Following(wholeTree); is.Guarded() != consistent || f.State().Pending != pending {
		t.Fatalf("%s: %d pending, %+v", when, f.State().Pending, is)
	}
}

func TestPointsAreOverdue(t *testing.T) {
	f := newIdleCopy()
	f.change("a")
	f.do(PeerDown{ID: benchPeer.Node})
	f.wait(2 * PointsOverdue)
	f.do(PeerUp{ID: benchPeer.Node})
	f.wait(PointsOverdue - time.Second)
	f.is(t, "the time without a session does not count", true, 1)
	f.wait(time.Second)
	f.is(t, "overdue", false, 0)
	f.point()
	f.change("b")
	f.is(t, "after the next point", true, 1)
}

func TestStuckLandingHoldsUpNoCuts_I12(t *testing.T) {
	f := newIdleCopy()
	f.blocked = []signature.Path{"a"}
	f.change("a")
	f.point()
	f.wait(pointApplyTimeout)
	f.is(t, "nothing of the point has landed", true, 1)
	f.change("b")
	f.point()
	if f.change("c"); len(f.get("c").Versions) > 0 {
		t.Error("a cut was taken in while a point lands")
	}
	f.wait(pointApplyTimeout)
	if f.is(t, "the point has landed in part", false, 1); !f.get("c").OnDisk.Exists() {
		t.Error("the cut that has waited did not land")
	}
}

// A path stays pending until its apply is confirmed, so their count does not show that the disk has changed.
func TestUnconfirmedPartOfAPointIsNotConsistent_I9(t *testing.T) {
	f := newIdleCopy()
	f.blocked, f.failing = []signature.Path{"a"}, true
	f.change("a")
	f.change("b")
	f.point()
	f.wait(pointApplyTimeout)
	f.is(t, "b is on the disk, and a is not", false, 2)
}

// Containers have many equal files. One that waits for its point must not keep another's from deleting or emptying such a file.
func TestPointWaitsForNoNeighbour_I9(t *testing.T) {
	for name, after := range map[string]signature.Signature{"deleted": {Type: signature.Absent}, "emptied": file("", 0o644)} {
		f := &idleCopy{now: epoch, Core: New(Config{Self: benchSelf, Unit: func(p signature.Path) (string, bool) {
			name, _, _ := strings.Cut(string(p), "/")
			return name, true
		}}, index.NewMemory(), Start{})}
		f.do(PeerUp{ID: benchPeer.Node})
		f.changeTo("c1", folder())
		f.changeTo("c2", folder())
		f.changeTo("c1/log", file("equal", 0o644))
		f.pointOf("c1")
		f.pointOf("c2")
		f.changeTo("c2/log.1", file("equal", 0o644))
		f.changeTo("c1/log", after)
		f.changeTo("c1/new", file("new", 0o644))
		f.pointOf("c1")
		if is := f.Following("c1"); is.Applying || !is.Guarded() || f.get("c1/log").OnDisk.Size > 0 {
			t.Errorf("%s: %+v", name, is)
		}
		f.pointOf("c2")
		if !f.get("c2/log.1").OnDisk.Exists() {
			t.Errorf("%s: the neighbour has not got its file", name)
		}
	}
}

// Simulated with seed 5251606105665743764 and leases.
func TestPointOutlastsABriefRefusal_I9(t *testing.T) {
	f := newIdleCopy()
	f.blocked = []signature.Path{"a"}
	f.change("a")
	f.change("b")
	f.point()
	const step = 100 * time.Millisecond
	for passed := step; passed <= pointApplyTimeout; passed += step {
		if passed > pointApplyTimeout*3/4 {
			f.blocked = nil
		}
		f.wait(step)
	}
	f.is(t, "afterwards", true, 0)
}

// After a crash the index may name a content that an apply has replaced. A point that brings it back needs it in staging.
// Simulated with seed 15924378313722765718 and leases.
func TestPointWaitsForAnInterruptedApply_I9(t *testing.T) {
	f := newIdleCopy()
	was := f.get("old").OnDisk
	f.change("old")
	applied := f.get("old").Versions[0]
	f.Core = New(f.cfg, f.ix, Start{Seq: f.Seq(), Known: f.Known(), Points: f.Points(),
		Journal: []signature.JournalEntry{{Path: "old", Version: applied, Form: signature.Plain, Target: applied.Sig, KeepsNothing: true}}})
	inspect := f.Step(f.now, PeerUp{ID: benchPeer.Node}).Inspect

	cs := f.changeset()
	back := benchVersion(f.seq, signature.File)
	back.Sig = was
	cs.Paths = []signature.PathVersions{{Path: "old", Versions: []signature.Version{back}}}
	f.refuses = true
	f.do(ChangesetIn{From: benchPeer.Node, Changeset: cs})
	if f.point(); f.Following(wholeTree).Applying {
		t.Fatal("the point was begun before the disk was inspected")
	}
	found := signature.Inspection{Path: "old", Sig: applied.Sig, Stat: signature.Stat{Ino: 100, Dev: 1, CTime: 1, Inspected: f.now.UnixNano(), Links: 1}}
	f.do(Inspected{Results: []InspectResult{{Task: inspect[0], Found: found}}})
	f.is(t, "without the content", true, 1)
	f.refuses = false
	f.wait(notHereMax)
	if f.is(t, "afterwards", true, 0); f.get("old").OnDisk != was {
		t.Errorf("the disk has %+v", f.get("old").OnDisk)
	}
}

func TestNodeGoesBackToAReleaseWithoutPoints(t *testing.T) {
	f := newIdleCopy()
	f.change("a")
	f.do(PeerUp{ID: benchPeer.Node, FirstRelease: true})
	f.is(t, "afterwards", false, 0)
}

func TestStartedBesideWhatHasNotLanded_I9(t *testing.T) {
	f := newIdleCopy()
	f.change("a")
	fx := f.Step(f.now, Started{Unit: wholeTree, Fresh: true})
	if len(fx.Salvage) != 1 || fx.Salvage[0].Files[0].Path != "a" || len(fx.Apply) > 0 || !f.Undecided(wholeTree) {
		t.Errorf("split: %v, %+v", f.Undecided(wholeTree), fx)
	}
}

// A file may change again before it is fetched, and yet be in the next point as it was recorded.
func TestRefusalFromBeforeAPointDoesNotCount(t *testing.T) {
	f := newIdleCopy()
	f.refuses = true
	f.change("a")
	f.wait(time.Second)
	if _, missed := f.Unstaged(wholeTree, f.Known()); missed != 1 {
		t.Fatalf("%d missed before the point", missed)
	}
	f.point()
	if _, missed := f.Unstaged(wholeTree, f.Known()); missed != 0 {
		t.Fatalf("%d missed after one refusal", missed)
	}
	f.refuses = false
	f.wait(time.Second)
	f.is(t, "afterwards", true, 0)
}

// After a failover the unit has versions of its former holder. If such a file keeps changing, only a point gives it a new
// version. So that point must not wait for the old content.
func TestChangedFileOfAFormerHolderIsMissed_I9(t *testing.T) {
	f := newIdleCopy()
	f.refuses = true
	cs, v := f.changeset(), benchVersion(f.seq, signature.File)
	v.Dot = signature.Dot{Actor: signature.Actor{Node: signature.NodeID{0xde}, Incarnation: 1}, Seq: 1}
	cs.Known[v.Dot.Actor], cs.Paths = 1, []signature.PathVersions{{Path: "db", Versions: []signature.Version{v}}}
	f.do(PeerUp{ID: benchPeer.Node, Known: cs.Known})
	f.do(ChangesetIn{From: benchPeer.Node, Changeset: cs})
	f.wait(time.Second)
	if coming, missed := f.Unstaged(wholeTree, f.Known()); coming != 0 || missed != 1 {
		t.Errorf("%d are coming, and %d missed", coming, missed)
	}
}

// Programs rename a file by a link and an unlink. The new name needs no content of its own only as long as the old one stays.
func TestLinkLosesItsMateBeforeAPoint(t *testing.T) {
	f := newIdleCopy()
	old := f.get("old").Versions[0]
	old.Sig.Group = old.Dot
	f.changeTo("new", old.Sig)
	f.changeTo("old", signature.Signature{Type: signature.Absent})
	if coming, _ := f.Unstaged(wholeTree, f.Known()); coming > 0 {
		t.Error("the next point waits for a content that nobody fetches")
	}
	f.point()
	f.is(t, "afterwards", true, 0)
}

// runner returns a function by which the peer changes some paths, and then makes points of some units.
func (g *rig) runner() func(paths []signature.Path, kind signature.Type, points ...signature.Path) {
	seq := 0
	return func(paths []signature.Path, kind signature.Type, points ...signature.Path) {
		var cs signature.Changeset
		for _, p := range paths {
			seq++
			cs.Paths = append(cs.Paths, signature.PathVersions{Path: p, Versions: []signature.Version{benchVersion(seq, kind)}})
		}
		seq++
		cs.Known = signature.VersionVector{benchPeer: uint64(seq)}
		for _, u := range points {
			cs.Runs = append(cs.Runs, signature.Run{Unit: string(u), Node: benchPeer.Node, Round: uint64(seq), Running: true, Point: cs.Known})
		}
		g.play(ChangesetIn{From: benchPeer.Node, Changeset: cs})
	}
}

// Many idle containers are followed while another gets many files. Each must not look through those.
func TestFollowedUnitsDoNotMultiplyWork_I12(t *testing.T) {
	const files = 3000
	work := func(idle int) int {
		g, matches := newRig(t), 0
		g.cfg.Unit = topFolders(&matches)
		send := g.runner()
		units := []signature.Path{"busy"}
		for i := range idle {
			units = append(units, signature.Path(fmt.Sprint("idle", i)))
		}
		send(units, signature.Folder)
		send(nil, signature.File, units...)
		g.ix.reads, matches = 0, 0
		send(benchFiles("busy", files), signature.File)
		for _, u := range units[1:] {
			send([]signature.Path{u + "/f"}, signature.File)
		}
		for _, u := range units {
			if is := g.Following(string(u)); !is.Passed || !is.Guarded() {
				t.Errorf("%s after its change: %+v", u, is)
			}
		}
		done := g.ix.reads + matches
		if send(nil, signature.File, units...); len(g.pending.all)+g.pending.byUnit.len() > 0 {
			t.Errorf("after the next point: %+v", g.State())
		}
		return done
	}
	// A step may cost something for each unit, but not for each unit and file.
	if few, many := work(1), work(21); many-few > 5*files {
		t.Errorf("records read and paths matched: %d beside one idle unit, %d beside 21", few, many)
	}
}

func TestPointWaitsForAllThatItCovers_I9(t *testing.T) {
	f := newIdleCopy()
	f.change("a")
	cs := f.changeset()
	cs.Runs = []signature.Run{{Unit: wholeTree, Node: benchPeer.Node, Round: uint64(f.seq), Running: true,
		Point: signature.VersionVector{benchPeer: uint64(f.seq + 1)}}}
	f.do(ChangesetIn{From: benchPeer.Node, Changeset: cs})
	f.is(t, "a change of the point is missing", true, 1)
	f.change("b")
	f.is(t, "it has come", true, 0)
}

// A path that counts as refused ends each point, and only a point would apply its deletion.
func TestLateRefusalOfADeletedFileDoesNotCount_I12(t *testing.T) {
	f := newIdleCopy()
	f.refuses = true
	f.change("a")
	cs := f.changeset()
	v := benchVersion(f.seq, signature.File)
	v.Sig = signature.Signature{Type: signature.Absent}
	cs.Paths = []signature.PathVersions{{Path: "a", Versions: []signature.Version{v}}}
	f.do(ChangesetIn{From: benchPeer.Node, Changeset: cs})
	f.fetcher.notDelivered(f.now, benchPeer.Node, FetchedItem{Path: "a", Staged: true, Outcome: Failed, Err: errors.New("no room")})
	if f.wait(time.Minute); len(f.Stuck()) > 0 {
		t.Errorf("stuck: %v", f.Stuck())
	}
}

// The holder has rebooted and won a split, and dies before its variant has landed here. The branch has ended the divergences
// of its earlier actor. With that one as a party the policy would decide, and wait for the dead node.
func TestTakeoverIsDecidedByItsTerm_I9(t *testing.T) {
	f := newIdleCopy()
	f.cfg.Leased = true
	f.change("a")
	f.do(PeerDown{ID: benchPeer.Node})
	f.do(PausePoints{Unit: wholeTree, On: true})
	f.do(TermBegun{Unit: wholeTree, Epoch: 7})
	f.wait(splitWait)
	if ds := f.Decisions(wholeTree); len(ds) != 1 || ds[0].Winner != benchSelf.Node {
		t.Errorf("%q after %+v", f.SplitBlocks(wholeTree), ds)
	}
}
