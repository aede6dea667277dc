package replica

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/index"
)

const testWindow = 8

func connectedCore(window int) *Core { return connectedOn(index.NewMemory(), window) }

func connectedOn(ix Index, window int) *Core {
	c := New(Config{Self: signature.Actor{Node: signature.NodeID{1}, Incarnation: 1}, Window: window}, ix, Start{})
	c.Step(epoch, PeerUp{ID: other.Node})
	return c
}

// joining returns a core that has just learned of n new files, named in the order of their dots.
func joining(n uint64) (*Core, Effects) { return joiningOn(index.NewMemory(), n) }

func joiningOn(ix Index, n uint64) (*Core, Effects) {
	c := connectedOn(ix, testWindow)
	ev := changesetOf(n, nil)
	for seq := uint64(1); seq <= n; seq++ {
		name := fmt.Sprintf("f%03d", seq)
		ev.Changeset.Add(signature.PathVersions{Path: signature.Path(name), Versions: []signature.Version{othersVersion(seq, file(name, 0o644))}})
	}
	return c, c.Step(epoch, ev)
}

// runOut does all that a core asks for without time passing. before may change each event.
func runOut(c *Core, fx Effects, before func(Event)) {
	ino := uint64(1 << 20)
	for events := append(perfect(fx, epoch, &ino), Tick{}); len(events) > 0; {
		before(events[0])
		fx = c.Step(epoch, events[0])
		if events = append(events[1:], perfect(fx, epoch, &ino)...); fx.Wake.Equal(epoch) {
			events = append(events, Tick{})
		}
	}
}

func TestShelvedFilesArePending_I12(t *testing.T) {
	const n = 200
	c, fx := joining(n)
	restarted := New(c.cfg, c.ix, Start{Known: c.Known()})
	for _, c := range []*Core{c, restarted} {
		status, _ := c.StatusOf(epoch, "f200")
		if s := c.State(); s.Pending != n || s.PendingBytes != 4*n || status != InFlight || len(c.pending.all) > testWindow {
			t.Fatalf("%+v, status %v, %d in memory", s, status, len(c.pending.all))
		}
		if !c.lacksContent("f001") || !c.lacksContent("f200") || c.lacksContent("f201") {
			t.Error("the wrong paths lack a content")
		}
	}
	runOut(c, fx, func(Event) {
		if in, left := len(c.pending.all), c.State().Pending; in > testWindow || int(c.Applied()[other]) > n-left {
			t.Fatalf("%d in memory, %d pending, applied %v", in, left, c.Applied())
		}
	})
	if s := c.State(); s != (State{}) || c.Applied()[other] != n {
		t.Errorf("in the end: %+v, applied %v", s, c.Applied())
	}
}

func TestMissingContentsDoNotHoldUpTheShelf_I12(t *testing.T) {
	c, fx := joining(100)
	runOut(c, fx, func(ev Event) {
		got, _ := ev.(Fetched)
		for i, it := range got.Items {
			if it.Dot.Seq <= 3*testWindow {
				got.Items[i].Outcome = NotHere
			}
		}
	})
	if s := c.State(); s.Pending != 3*testWindow {
		t.Errorf("%+v", s)
	}
}

// joiningUnits is joining for the units a and b, each of n files. The files of b have the later dots.
func joiningUnits(n uint64) (*Core, Effects) {
	c := connectedCore(testWindow)
	c.cfg.Unit = firstName
	ev := changesetOf(2*n+2, nil)
	for i, unit := range []signature.Path{"a", "b"} {
		folder := signature.Signature{Type: signature.Folder, Mode: 0o755}
		ev.Changeset.Add(signature.PathVersions{Path: unit, Versions: []signature.Version{othersVersion(2*n+1+uint64(i), folder)}})
		for seq := uint64(i)*n + 1; seq <= uint64(i+1)*n; seq++ {
			name := fmt.Sprintf("f%03d", seq)
			ev.Changeset.Add(signature.PathVersions{Path: unit + "/" + signature.Path(name), Versions: []signature.Version{othersVersion(seq, file(name, 0o644))}})
		}
	}
	return c, c.Step(epoch, ev)
}

func TestShelvedFilesCountInTheirUnit_I12(t *testing.T) {
	const n = 200
	c, fx := joiningUnits(n)
	for covered := range n + 1 {
		k := signature.VersionVector{other: uint64(n + covered)}
		coming, _ := c.Unstaged("b", k)
		if b := c.Progress("b", k); b.Pending != n+1 || b.PendingBytes != 4*n || b.Behind != covered || b.Nowhere != 0 || b.Queued != (covered > 0) || coming != covered {
			t.Fatalf("%d are covered: %d are coming, %+v", covered, coming, b)
		}
	}
	later := epoch.Add(time.Minute)
	restarted := New(c.cfg, c.ix, Start{Known: c.Known()})
	restarted.Step(later, Tick{})
	if b := restarted.Progress("b", c.Known()); b.Behind != n+1 || b.Nowhere != n || !b.Since.Equal(later) || !restarted.pending.shelf.byUnit["b"].since.Equal(later) {
		t.Errorf("restarted without a peer: %+v", b)
	}
	runOut(c, fx, func(Event) {
		a, b := c.Progress("a", nil), c.Progress("b", nil)
		if in := len(c.pending.all); in > testWindow+1 || a.Pending+b.Pending != c.State().Pending || b.Pending > 0 && c.Unshared("b").IsZero() {
			t.Fatalf("%d in memory, %+v, %+v", in, a, b)
		}
	})
	if s := c.State(); s != (State{}) || len(c.pending.shelf.byUnit) > 0 {
		t.Errorf("in the end: %+v, %+v", s, c.pending.shelf)
	}
}

func TestAllInTakesAUnitOffTheShelf(t *testing.T) {
	const n = 50
	c, _ := joiningUnits(n)
	c.now = epoch.Add(time.Minute)
	all := c.pending.allIn("b")
	for p, d := range all {
		if !d.since.Equal(epoch) {
			t.Errorf("%s is pending since %v", p, d.since)
		}
	}
	if a := c.pending.shelf.byUnit["a"].count; len(all) != n+1 || a == 0 || a != c.pending.shelf.count {
		t.Errorf("%d paths of b; of %d shelved, %d are of a", len(all), c.pending.shelf.count, a)
	}
}

// shelving has the new files of a changeset shelved, and lets them stay there: the window is full and the peer is gone.
func (b *bench) shelving(ev ChangesetIn) {
	b.cfg.Window = 1
	b.step(PeerDown{ID: other.Node})
	ev.Changeset.Known[other]++
	first := signature.PathVersions{Path: "a", Versions: []signature.Version{othersVersion(ev.Changeset.Known[other], file("a", 0o644))}}
	ev.Changeset.Paths = slices.Insert(ev.Changeset.Paths, 0, first)
	b.step(ev)
}

func TestShelvedChangesAreApartFromANewTerm_I9(t *testing.T) {
	b := inTerm(t, 5)
	b.step(Authorities{Unit: "c1", Is: Foreign})
	if b.shelving(lateOf(b, 6, b.Seq())); b.pending.shelf.count != 1 {
		t.Fatalf("%d are shelved", b.pending.shelf.count)
	}
	if b.step(TermBegun{Unit: "c1", Epoch: 7}); b.Counters().Splits != 1 {
		t.Errorf("no split: %+v", b.Counters())
	}
}

// The winner differs by one new file.
func TestSwapWaitsForShelvedFiles_I9(t *testing.T) {
	b := apart(t)
	ev := newBranch(9)
	ev.Changeset.Known[b.cfg.Self] = b.Seq()
	ev.Changeset.Paths = slices.Insert(ev.Changeset.Paths, 1, signature.PathVersions{Path: "c/f", Versions: b.get("c/f").Versions})
	if b.shelving(ev); !b.HasLost("c") {
		t.Errorf("it goes on without a swap: %q", b.SplitBlocks("c"))
	}
}

func TestChangedFilesAreShelved_I12(t *testing.T) {
	const n = 200
	c, fx := joining(n)
	runOut(c, fx, func(Event) {})
	for round, prefix := range []string{"", "edited "} { // first only the mode changes
		is, base := map[signature.Path]signature.Version{}, uint64(round+1)*n
		for seq := uint64(1); seq <= n; seq++ {
			name := fmt.Sprintf("f%03d", seq)
			is[signature.Path(name)] = othersVersion(base+seq, file(prefix+name, 0o600))
		}
		runOut(c, c.Step(epoch, changesetOf(base+n, is)), func(Event) {
			if in, left := len(c.pending.all), c.State().Pending; in > testWindow || c.Applied()[other] > base+n-uint64(left) {
				t.Fatalf("round %d: %d in memory, %d pending, applied %v", round, in, left, c.Applied())
			}
		})
		if got := c.get("f200").OnDisk; c.State() != (State{}) || got != is["f200"].Sig {
			t.Errorf("round %d: %+v, %+v", round, c.State(), got)
		}
	}
}

// renameAll has the peer give n files a prefix, or delete them if that is empty. The old names have the earlier dots.
func renameAll(c *Core, n uint64, prefix string) Effects {
	is := map[signature.Path]signature.Version{}
	for seq := uint64(1); seq <= n; seq++ {
		name := fmt.Sprintf("f%03d", seq)
		is[signature.Path(name)] = othersVersion(n+seq, signature.Signature{Type: signature.Absent})
		if prefix != "" {
			is[signature.Path(prefix+name)] = othersVersion(3*n+1-seq, file(name, 0o644))
		}
	}
	return c.Step(epoch, changesetOf(3*n, is))
}

func TestRenamesAndDeletionsAreShelved_I12(t *testing.T) {
	const n = 200
	for prefix, want := range map[string]int{"": 0, "a": n, "z": n} {
		c, fx := joining(n)
		runOut(c, fx, func(Event) {})
		fetches, moves := c.Counters().Fetches, 0
		runOut(c, renameAll(c, n, prefix), func(ev Event) {
			applied, _ := ev.(Applied)
			for _, res := range applied.Results {
				if res.Task.Source == FromMove {
					moves++
				}
			}
			if in := len(c.pending.all); in > 3*testWindow || c.State().Pending > 0 && c.Applied()[other] == 3*n {
				t.Fatalf("%q: %d in memory, %+v, applied %v", prefix, in, c.State(), c.Applied())
			}
		})
		if c.State() != (State{}) || moves != want || c.Counters().Fetches > fetches || c.get("f001").OnDisk.Exists() {
			t.Errorf("%q: %d moves, %d fetches, %+v", prefix, moves, c.Counters().Fetches-fetches, c.State())
		}
	}
}

func TestBrakedDeletionsStayOnTheShelf_I6(t *testing.T) {
	f := newFollower(t, brakeRule)
	f.window, f.core.cfg.Window = testWindow, testWindow
	f.make("a", 0, 200)
	f.remove("a", 0, 200)
	for range 2 {
		f.wait(time.Minute)
		f.want(200, 200)
		paths, by := f.core.BrakedPaths(2)
		status, _ := f.core.StatusOf(f.now, "a100")
		named, _ := f.core.OutOfSync(10, func(signature.Path) bool { return true })
		if in := len(f.core.pending.all); in > testWindow || !slices.Equal(paths, []signature.Path{"a000", "a001"}) || by[f.peer.Node] != 200 || status != Deferred || len(named) == 0 {
			t.Errorf("%d in memory; listed are %q and %q, %v; status %v", in, paths, named, by, status)
		}
		f.restart(brakeRule)
	}
	f.step(Undo{})
	if f.wait(time.Minute); f.core.State().Pending > 0 {
		t.Errorf("after undo: %+v", f.core.State())
	}
	f.want(200, 0)
}

// The new names come in bulk. The old name of the last one is deleted in a small changeset of its own.
func TestDeletionWaitsForShelvedNewName(t *testing.T) {
	const n = 200
	c, fx := joining(n)
	runOut(c, fx, func(Event) {})
	is, fetches := map[signature.Path]signature.Version{}, c.Counters().Fetches
	for seq := uint64(1); seq <= n; seq++ {
		name := fmt.Sprintf("f%03d", seq)
		is[signature.Path("z"+name)] = othersVersion(n+seq, file(name, 0o644))
	}
	first := c.Step(epoch, changesetOf(2*n, is))
	if !c.pending.shelf.has(c.get("zf200")) {
		t.Fatal("the last new name is not shelved")
	}
	deletion := map[signature.Path]signature.Version{"f200": othersVersion(2*n+1, signature.Signature{Type: signature.Absent})}
	runOut(c, c.Step(epoch, changesetOf(2*n+1, deletion)), func(Event) {})
	runOut(c, first, func(Event) {})
	if c.State() != (State{}) || c.Counters().Fetches > fetches || c.get("f200").OnDisk.Exists() || !c.get("zf200").OnDisk.Exists() {
		t.Errorf("%d fetches, %+v", c.Counters().Fetches-fetches, c.State())
	}
}

// A peakIndex calls put before each write.
type peakIndex struct {
	Index
	put func()
}

func (x peakIndex) Put(r signature.Record) {
	x.put()
	x.Index.Put(r)
}

func TestEqualTreesMeet_I12(t *testing.T) {
	const n = 200
	c, ev, found := connectedCore(testWindow), changesetOf(n, nil), Inspected{}
	for seq := uint64(1); seq <= n; seq++ {
		p := signature.Path(fmt.Sprintf("f%03d", seq))
		v := othersVersion(seq, file(string(p), 0o644))
		v.Stamp = epoch.Add(time.Hour).UnixNano() // it wins
		ev.Changeset.Add(signature.PathVersions{Path: p, Versions: []signature.Version{v}})
		stat := signature.Stat{Ino: seq, Links: 1, CTime: 1, Inspected: epoch.UnixNano()}
		found.Results = append(found.Results, InspectResult{Task: InspectTask{Path: p}, Found: signature.Inspection{Path: p, Sig: v.Sig, Stat: stat}})
	}
	c.Step(epoch, found)
	most := 0
	c.ix = peakIndex{c.ix, func() { most = max(most, len(c.pending.all)) }}
	fx := c.Step(epoch, ev)
	if most > testWindow+1 || len(fx.Apply)+len(fx.Fetch) > 0 || c.Applied()[other] != n || c.get("f200").Applied.Version.Dot.Actor != other {
		t.Errorf("up to %d in memory; %d applies, %d fetches; applied %v", most, len(fx.Apply), len(fx.Fetch), c.Applied())
	}
}

// A node joins with a copy that has other mtimes. Nothing is applied before its first scan has ended.
func TestCopyIsShelvedDuringTheFirstScan_I12(t *testing.T) {
	const n = 200
	self := signature.Actor{Node: signature.NodeID{1}, Incarnation: signature.NewIncarnation(epoch, 1)}
	c := New(Config{Self: self, Window: testWindow}, index.NewMemory(), Start{Unscanned: true})
	c.Step(epoch, PeerUp{ID: other.Node})
	ev, copies := changesetOf(n, nil), []InspectResult{}
	for seq := uint64(1); seq <= n; seq++ {
		p := signature.Path(fmt.Sprintf("f%03d", seq))
		v := othersVersion(seq, file(string(p), 0o644))
		v.Stamp = epoch.Add(-time.Hour).UnixNano()
		ev.Changeset.Add(signature.PathVersions{Path: p, Versions: []signature.Version{v}})
		found := signature.Inspection{Path: p, Sig: v.Sig, Stat: signature.Stat{Ino: seq, Links: 1, CTime: 1, Inspected: epoch.UnixNano()}}
		found.Sig.MTime++
		copies = append(copies, InspectResult{Task: InspectTask{Path: p}, Found: found})
	}
	c.Step(epoch, Hinted{Paths: []signature.Path{""}, Deep: true})
	c.Step(epoch, ev)
	for some := range slices.Chunk(copies, testWindow) {
		if c.Step(epoch, Inspected{some}); len(c.pending.all) > 2*testWindow || c.State().Pending != n {
			t.Fatalf("%d in memory; %+v", len(c.pending.all), c.State())
		}
	}
	runOut(c, c.Step(epoch, ScanDone{}), func(Event) {})
	if did := c.Counters(); c.State() != (State{}) || did.Applies != n || did.VersionsMade+did.Fetches > 0 {
		t.Errorf("in the end: %+v, %+v", c.State(), did)
	}
}
