package replica

import (
	"errors"
	"fmt"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/index"
)

var other = signature.Actor{Node: signature.NodeID{2}, Incarnation: 1}

// changesetOf is a changeset of another node's versions, in order of their seq.
func changesetOf(known uint64, versions map[signature.Path]signature.Version) ChangesetIn {
	ev := ChangesetIn{From: other.Node, Changeset: signature.Changeset{Known: signature.VersionVector{other: known}}}
	for p, v := range versions {
		ev.Changeset.Paths = append(ev.Changeset.Paths, signature.PathVersions{Path: p, Versions: []signature.Version{v}})
	}
	slices.SortFunc(ev.Changeset.Paths, func(a, b signature.PathVersions) int { return a.Versions[0].Dot.Compare(b.Versions[0].Dot) })
	return ev
}

func othersVersion(seq uint64, s signature.Signature) signature.Version {
	return signature.Version{Dot: signature.Dot{Actor: other, Seq: seq}, Stamp: int64(seq), Sig: s}
}

// carryOut answers an apply as a disk does that takes everything, and returns what was asked for.
func carryOut(c *Core, now time.Time, fx Effects) map[signature.Path]bool {
	did := map[signature.Path]bool{}
	for len(fx.Apply) > 0 {
		var ev Applied
		for i, task := range fx.Apply {
			did[task.Path] = true
			m := signature.Stat{Ino: uint64(100 + i), CTime: 1, Inspected: int64(time.Hour), Links: 1}
			ev.Results = append(ev.Results, ApplyResult{Task: task, Outcome: Done, Found: signature.Inspection{Path: task.Path, Sig: task.Target, Stat: m}})
		}
		fx = c.Step(now, ev)
	}
	return did
}

// A folder that was removed on a receive-only node comes back with what others change
// beneath it, also where nothing about the folder itself has changed.
func TestReceiveOnlyFolderComesBack(t *testing.T) {
	now := time.Unix(1e9, 0)
	c := New(Config{Self: signature.Actor{Node: signature.NodeID{1}, Incarnation: 1}, ReceiveOnly: true}, index.NewMemory(), Start{})
	folder := signature.Signature{Type: signature.Folder, Mode: 0o755}
	link := signature.Signature{Type: signature.Symlink, Target: "one"}
	c.Step(now, PeerUp{ID: other.Node})
	fx := c.Step(now, changesetOf(3, map[signature.Path]signature.Version{"d": othersVersion(1, folder), "d/e": othersVersion(2, folder), "d/e/l": othersVersion(3, link)}))
	if did := carryOut(c, now, fx); len(did) != 3 {
		t.Fatalf("applied %v", did)
	}
	fx = c.Step(now, Hinted{Paths: []signature.Path{"d"}})
	for range 10 { // until the inspection that counts
		var ev Inspected
		for _, task := range fx.Inspect {
			ev.Results = append(ev.Results, InspectResult{Task: task, Found: signature.Inspection{Path: task.Path, Sig: signature.Signature{Type: signature.Absent}}})
		}
		if fx = c.Step(now, ev); len(fx.Inspect) == 0 && !fx.Wake.IsZero() {
			now = fx.Wake
			fx = c.Step(now, Tick{})
		}
	}
	if got := c.Local(); len(got) != 3 {
		t.Fatalf("changed here: %v", got)
	}
	link.Target = "two"
	did := carryOut(c, now, c.Step(now, changesetOf(4, map[signature.Path]signature.Version{"d/e/l": othersVersion(4, link)})))
	if !did["d"] || !did["d/e"] || !did["d/e/l"] || c.State().Pending != 0 {
		t.Errorf("applied %v, %d pending", did, c.State().Pending)
	}
}

// A path that is ignored from now on is no longer stuck, whether its apply or its inspection
// failed.
func TestIgnoredIsNotStuck(t *testing.T) {
	now := time.Unix(1e9, 0)
	ignored := false
	c := New(Config{Self: signature.Actor{Node: signature.NodeID{1}, Incarnation: 1},
		Ignored: func(signature.Path, bool) bool { return ignored }}, index.NewMemory(), Start{})
	c.Step(now, PeerUp{ID: other.Node})
	fx := c.Step(now, changesetOf(1, map[signature.Path]signature.Version{"l": othersVersion(1, signature.Signature{Type: signature.Symlink, Target: "x"})}))
	c.Step(now, Applied{Results: []ApplyResult{{Task: fx.Apply[0], Outcome: Blocked, Err: errors.New("immutable")}}})
	fx = c.Step(now, Hinted{Paths: []signature.Path{"secret"}})
	var ev Inspected
	for _, task := range fx.Inspect {
		ev.Results = append(ev.Results, InspectResult{Task: task, Found: signature.Inspection{Path: task.Path, Err: errors.New("denied")}})
	}
	c.Step(now, ev)
	if got := c.Stuck(); len(got) != 2 {
		t.Fatalf("stuck: %+v", got)
	}
	ignored = true
	c.Step(now, Rules{})
	c.Step(now.Add(time.Minute), Tick{})
	if got := c.Stuck(); len(got) != 0 {
		t.Errorf("stuck: %+v", got)
	}
}

// A file whose ctime lies ahead, since the clock was set back, is not read over and over.
func TestCTimeAhead(t *testing.T) {
	now := time.Unix(1e9, 7) // not in whole seconds: that would be another disk
	for _, tt := range []struct {
		ctime time.Duration
		again bool
	}{{-time.Second, false}, {-time.Millisecond, true}, {time.Second, true}, {time.Hour, false}} {
		c := New(Config{Self: signature.Actor{Node: signature.NodeID{1}, Incarnation: 1}}, index.NewMemory(), Start{})
		at, inspections := now, 0
		fx := c.Step(at, Hinted{Paths: []signature.Path{"l"}})
		for range 20 {
			var ev Inspected
			for _, task := range fx.Inspect {
				inspections++
				m := signature.Stat{CTime: at.Add(tt.ctime).UnixNano(), Inspected: at.UnixNano(), Ino: 7, Links: 1}
				ev.Results = append(ev.Results, InspectResult{Task: task, Found: signature.Inspection{Path: task.Path, Sig: signature.Signature{Type: signature.Symlink, Target: "x"}, Stat: m}})
			}
			if len(ev.Results) > 0 {
				c.Step(at, ev)
			}
			at = at.Add(100 * time.Millisecond)
			fx = c.Step(at, Tick{})
		}
		if inspections > 1 != tt.again {
			t.Errorf("ctime %s from the look: %d looks", tt.ctime, inspections)
		}
	}
}

// A version that is not on the disk is needed; a replaced one is not.
func TestNeeds(t *testing.T) {
	b := newBench(t)
	b.put("f", file("mine", 0o644), 7, 1)
	b.step(Hinted{Paths: []signature.Path{"f"}})
	b.wait(time.Second)
	theirs := othersVersion(1, file("theirs", 0o644))
	b.receive(1, map[signature.Path]signature.Version{"f": theirs})
	for _, c := range []struct {
		p       signature.Path
		content string
		want    bool
	}{{"f", "theirs", true}, {"f", "mine", false}, {"f", "older", false}, {"g", "theirs", false}} {
		if got := b.Needs(c.p, file(c.content, 0o600)); got != c.want {
			t.Errorf("%s needs %s: %v", c.p, c.content, got)
		}
	}
}

// A mount beneath a tree is this machine's own and no problem. A peer's change that cannot be
// applied there is one.
func TestMountIsNotStuck(t *testing.T) {
	mounted := fmt.Errorf("look at up: %w", signature.ErrMount)
	link, folder := signature.Signature{Type: signature.Symlink, Target: "x"}, signature.Signature{Type: signature.Folder}
	for hidden, of := range map[string]struct {
		peer    signature.Signature
		applied bool
		want    PathStatus
	}{
		"nothing known":     {want: InSync},
		"an applied change": {link, true, Ignored},
		"a pending folder":  {folder, false, Ignored},
		"a pending change":  {link, false, CannotApply},
	} {
		now := time.Unix(1e9, 0)
		c := New(Config{Self: signature.Actor{Node: signature.NodeID{1}, Incarnation: 1}}, index.NewMemory(), Start{})
		// step answers all that follows from an event.
		step := func(ev Event) {
			for events, n := []Event{ev}, 0; len(events) > 0; events, n = events[1:], n+1 {
				if n > 20 {
					t.Fatalf("over %s the mount is tried without pause", hidden)
				}
				fx := c.Step(now, events[0])
				for _, task := range fx.Inspect {
					events = append(events, Inspected{Results: []InspectResult{{Task: task, Found: signature.Inspection{Path: "up", Err: mounted}}}})
				}
				for _, task := range fx.Apply {
					res := ApplyResult{Task: task, Outcome: Done, Found: signature.Inspection{Path: "up", Sig: link}}
					if !of.applied {
						res = ApplyResult{Task: task, Outcome: Blocked, Err: mounted, Found: signature.Inspection{Path: "up", Err: mounted}}
					}
					events = append(events, Applied{Results: []ApplyResult{res}})
				}
			}
		}
		if of.peer.Exists() {
			step(PeerUp{ID: other.Node})
			step(changesetOf(1, map[signature.Path]signature.Version{"up": othersVersion(1, of.peer)}))
		}
		step(Quiesce{On: true})
		for range 3 {
			now = now.Add(time.Minute)
			step(Hinted{Paths: []signature.Path{"up"}})
		}
		if got, _ := c.StatusOf(now, "up"); got != of.want || len(c.Stuck()) > 0 != (of.want == CannotApply) {
			t.Errorf("over %s: status %d, stuck %+v", hidden, got, c.Stuck())
		}
		if s := c.State(); s.Dirty+s.Inspecting > 0 || s.Pending > 0 != (of.want == CannotApply) {
			t.Errorf("over %s the mount is waited for: %+v", hidden, s)
		}
	}
}

// A content that found no room is asked for again at once, and its failure counts again only when that try has failed too.
func TestRetryUnit(t *testing.T) {
	b := inTerm(t, 5)
	b.step(Authorities{Unit: "c1", Is: Foreign})
	b.step(lateOf(b, 6, b.Seq()))
	refuse := func() {
		b.step(Fetched{Batch: b.fetch.Batch, Items: []FetchedItem{{FetchItem: b.fetch.Items[0], Outcome: Failed, Err: signature.ErrReserve}}})
	}
	expect := func(when string, fetching int, retrying bool) {
		t.Helper()
		if p := b.Progress("c1", nil); p.Fetching != fetching || len(p.Stuck) != 1 || !p.Stuck[0].Refused || p.Stuck[0].Retrying != retrying {
			t.Fatalf("%s: %+v", when, p)
		}
	}
	refuse()
	b.step(RetryUnit{Unit: "c2"})
	expect("for another unit", 0, false)
	b.step(RetryUnit{Unit: "c1"})
	expect("during the try", 1, true)
	refuse()
	expect("after the try", 0, false)
}

// A peer's change is not applied onto a path that cannot be read. Whoever waits for it must hear that.
func TestChangeOntoAnUnreadablePathIsRefused(t *testing.T) {
	b := inTerm(t, 5)
	b.step(Authorities{Unit: "c1", Is: Foreign})
	b.disk["c1/late"] = signature.Inspection{Err: syscall.EIO}
	b.step(Hinted{Paths: []signature.Path{"c1/late"}})
	b.wait(2 * unreadAfter)
	isRefused := func() bool {
		return slices.ContainsFunc(b.Progress("c1", nil).Stuck, func(s Stuck) bool { return s.Refused })
	}
	if isRefused() {
		t.Error("refused, although nothing is pending")
	}
	if b.step(lateOf(b, 6, b.Seq())); !isRefused() {
		t.Errorf("not refused: %+v", b.Progress("c1", nil))
	}
	delete(b.disk, "c1/late")
	b.step(RetryUnit{Unit: "c1"})
	if b.wait(signature.Tick); isRefused() {
		t.Errorf("not tried again: %+v", b.Progress("c1", nil))
	}
}

// A deleted folder has a file that a program here has long had open. Both go soon after its close.
func TestCloseEndsThePause(t *testing.T) {
	b, gone := newBench(t), signature.Signature{Type: signature.Absent}
	folder := signature.Signature{Type: signature.Folder, Mode: 0o755}
	b.put("d", folder, 6, 2)
	b.put("d/f", file("one", 0o644), 7, 1)
	b.step(Hinted{Paths: []signature.Path{"d", "d/f"}})
	b.wait(time.Second)
	ev := changesetOf(2, map[signature.Path]signature.Version{"d/f": othersVersion(1, gone), "d": othersVersion(2, gone)})
	ev.Changeset.Known.Join(b.Known())
	b.step(ev)
	work := func(d time.Duration, open bool) (tries int) {
		for end := b.now.Add(d); b.now.Before(end); b.wait(10 * time.Millisecond) {
			var done Applied
			for _, task := range b.apply {
				outcome := Done
				if _, filled := b.disk["d/f"]; task.Path == "d" && filled {
					outcome = NotEmpty
				} else if tries++; open {
					outcome = Busy
				} else {
					delete(b.disk, task.Path)
				}
				done.Results = append(done.Results, ApplyResult{Task: task, Outcome: outcome, Found: b.inspect(task.Path, signature.Signature{}, signature.Stat{})})
			}
			if b.apply = nil; len(done.Results) > 0 {
				b.step(done)
			}
		}
		return tries
	}
	if tries := work(30*time.Second, true); tries < 2 || tries > 10 {
		t.Errorf("the open file was tried %d times", tries)
	}
	b.step(Hinted{Paths: []signature.Path{"d/f"}})
	if work(time.Second, false); len(b.disk) > 0 {
		t.Errorf("a second after the close, the disk has %+v", b.disk)
	}
}
