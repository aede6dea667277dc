package replica

import (
	"fmt"
	"testing"
	"time"

	"github.com/clsync/clsync/signature"
)

// A spool is a bench whose folder d gets many new files with each Hinted.
type spool struct {
	*bench
	rounds [][]signature.Path
	ino    uint64
}

const (
	spoolRound = 200 * time.Millisecond
	spoolFiles = 8 // in each round
)

func newSpool(t *testing.T) *spool {
	s := &spool{bench: newBench(t), ino: 100}
	s.cfg.Flood = spoolFiles
	s.put("d", signature.Signature{Type: signature.Folder}, 1, 2)
	s.put("d/old", file("old", 0o644), 2, 1)
	s.step(Hinted{Paths: []signature.Path{"d/old"}})
	s.step(ScanDone{Path: "d"})
	s.wait(2 * mustLast)
	return s
}

// create makes a file and returns its event.
func (s *spool) create(p signature.Path) Hinted {
	s.ino++
	s.put(p, file(string(p), 0o644), s.ino, 1)
	return Hinted{Paths: []signature.Path{p}, Now: true}
}

// round makes files. If life is not 0, it deletes those of so many rounds before.
func (s *spool) round(life int) Hinted {
	ev, made := Hinted{Now: true}, []signature.Path(nil)
	for i := range spoolFiles {
		made = append(made, s.create(signature.Path(fmt.Sprintf("d/%03d-%03d", len(s.rounds), i))).Paths...)
	}
	if old := len(s.rounds) - life; life > 0 && old >= 0 {
		ev.Unlinked = s.rounds[old]
	}
	for _, p := range ev.Unlinked {
		delete(s.disk, p)
	}
	s.rounds, ev.Paths = append(s.rounds, made), append(append(ev.Paths, ev.Unlinked...), made...)
	return ev
}

func (s *spool) run(d time.Duration, life int) {
	for range d / spoolRound {
		s.wait(spoolRound)
		s.step(s.round(life))
	}
}

func (s *spool) has(p signature.Path) bool { return s.get(p).OnDisk.Exists() }

func (s *spool) hasLatest() bool { return s.has(s.rounds[len(s.rounds)-1][0]) }

func TestShortLivedFilesOfAFloodMakeNoVersions(t *testing.T) {
	s := newSpool(t)
	s.run(2*mustLast, 5)
	before := s.Counters().VersionsMade
	s.run(2*mustLast, 5)
	if made := s.Counters().VersionsMade - before; made != 0 {
		t.Errorf("%d versions", made)
	}
	s.wait(spoolRound)
	tail := s.rounds[len(s.rounds)-2][1:] // too few to go on with the flood
	for _, p := range tail {
		delete(s.disk, p)
	}
	s.step(Hinted{Paths: tail, Unlinked: tail, Now: true})
	if s.wait(floodGap); !s.hasLatest() {
		t.Error("what is left is not recorded when the flood is over")
	}
	if s.wait(mustLast); s.State().Dirty+s.State().Vanished+len(s.inspector.hints)+len(s.inspector.floods) != 0 {
		t.Errorf("not at rest: %+v, %d hints", s.State(), len(s.inspector.hints))
	}
}

func TestFileInAFloodIsRecordedOnceItHasLasted(t *testing.T) {
	s := newSpool(t)
	s.run(time.Second, 2)
	for range mustLast / spoolRound {
		if s.step(s.create("d/log")); s.has("d/log") { // further writes do not make it younger
			t.Fatal("recorded early")
		}
		s.run(spoolRound, 2)
	}
	if !s.has("d/log") {
		t.Error("not recorded")
	}
}

func TestUnlinkInAFloodBeginsTheWaitAgain(t *testing.T) {
	s := newSpool(t)
	s.run(time.Second, 2)
	for range 10 {
		ev := s.create("d/again")
		ev.Unlinked = ev.Paths
		s.step(ev)
		if s.run(time.Second, 2); s.has("d/again") {
			t.Fatal("recorded")
		}
	}
}

func TestWhatAFloodDoesNotDelay(t *testing.T) {
	for name, change := range map[string]func(*spool) signature.Path{
		"a change of a recorded file": func(s *spool) signature.Path {
			s.step(s.create("d/old"))
			return "d/old"
		},
		"a new file in another folder": func(s *spool) signature.Path {
			s.step(s.create("f"))
			return "f"
		},
		"a new subfolder with a file": func(s *spool) signature.Path {
			s.put("d/sub", signature.Signature{Type: signature.Folder}, 3, 2)
			ev := s.create("d/sub/f")
			ev.Paths = append(ev.Paths, "d/sub")
			s.step(ev)
			return "d/sub"
		},
		"a file that the first scan finds": func(s *spool) signature.Path {
			s.inspector.firstScan.running = true
			s.step(s.create("d/new"))
			return "d/new"
		},
		"a file that came before the clock was set back": func(s *spool) signature.Path {
			s.inspector.noteEvents(s.now.Add(time.Hour), s.create("d/new"))
			s.step(Hinted{Paths: []signature.Path{"d/new"}})
			return "d/new"
		},
		"a rename": func(s *spool) signature.Path {
			ev := s.create("d/new")
			ev.Moved = ev.Paths
			s.step(ev)
			return "d/new"
		},
		"a name that a peer has made too": func(s *spool) signature.Path {
			s.receive(1, map[signature.Path]signature.Version{"d/new": othersVersion(1, file("theirs", 0o644))})
			s.step(s.create("d/new"))
			return "d/new"
		},
	} {
		s := newSpool(t)
		s.run(time.Second, 2)
		if p := change(s); s.get(p).OnDisk != s.disk[p].Sig {
			t.Errorf("%s waits", name)
		}
	}
}

func TestTreeWithUnitsHasNoFloods(t *testing.T) {
	s := newSpool(t)
	s.Core = New(Config{Self: s.cfg.Self, Flood: spoolFiles, Unit: func(signature.Path) (string, bool) { return "", false }}, s.ix, Start{Seq: s.Seq(), Known: s.Known()})
	if s.run(time.Second, 2); !s.hasLatest() {
		t.Error("it waits")
	}
}

func TestBurstIsNoFlood(t *testing.T) {
	s := newSpool(t)
	for range 3 {
		if s.run(2*spoolRound, 0); !s.hasLatest() {
			t.Fatal("it waits")
		}
		s.wait(floodGap)
	}
}

func TestFloodOfFilesThatStayWaitsOnlyAtFirst(t *testing.T) {
	s := newSpool(t)
	if s.run(time.Second, 0); s.hasLatest() {
		t.Fatal("no flood")
	}
	s.run(mustLast, 0)
	for i, round := range s.rounds {
		if !s.has(round[0]) {
			t.Fatalf("round %d of %d waits", i, len(s.rounds))
		}
	}
	// Deleting the oldest files says nothing against the new ones.
	if s.run(2*mustLast, int(mustLast/spoolRound)+2); !s.hasLatest() {
		t.Error("it waits again")
	}
	if s.run(time.Second, 2); s.hasLatest() {
		t.Error("it does not wait when files become short-lived")
	}
}

func TestFloodThatResumesHoldsAtOnce(t *testing.T) {
	s := newSpool(t)
	s.run(time.Second, 2)
	s.wait(time.Second)
	if s.run(spoolRound, 2); s.hasLatest() {
		t.Error("it is taken for a burst")
	}
}

// A starved node may have thousands of inspections under way when it learns of a flood.
func TestFloodOvertakesRunningInspections(t *testing.T) {
	s := newSpool(t)
	var seen Inspected
	for range 3 {
		s.now = s.now.Add(spoolRound)
		for _, task := range s.Step(s.now, s.round(0)).Inspect {
			seen.Results = append(seen.Results, InspectResult{Task: task, Found: s.inspect(task.Path, task.OnDisk, task.Stat)})
		}
	}
	if s.step(seen); s.has(s.rounds[0][0]) {
		t.Error("recorded")
	}
	if s.wait(floodGap); !s.has(s.rounds[0][0]) {
		t.Error("not recorded after the flood")
	}
}

// The hints of a starved node are late too.
func TestFloodOutlastsAPauseUnderABacklog(t *testing.T) {
	s := newSpool(t)
	s.run(time.Second, 2)
	var other Hinted
	for i := range 2 * longBacklog {
		other.Paths = append(other.Paths, s.create(signature.Path(fmt.Sprintf("f%03d", i))).Paths...)
	}
	s.Step(s.now, other) // and these inspections are not answered
	if s.wait(3 * floodGap); s.hasLatest() {
		t.Error("the flood is over")
	}
	if s.wait(mustLast); !s.hasLatest() {
		t.Error("the flood does not end")
	}
}

// Otherwise the peers would pull their brakes, or delete what they are about to need.
func TestCopiesInAFloodAreRecordedBeforeTheirOriginalsGo(t *testing.T) {
	s := newSpool(t)
	gone := Hinted{Now: true}
	for i := range 2 * longBacklog {
		gone.Paths = append(gone.Paths, s.create(signature.Path(fmt.Sprintf("f%03d", i))).Paths...)
	}
	s.step(gone)
	s.wait(time.Second)
	s.run(time.Second, 2)
	s.step(s.create("d/copy"))
	for _, p := range gone.Paths {
		delete(s.disk, p)
	}
	gone.Unlinked = gone.Paths
	s.step(gone)
	for range mustLast / spoolRound {
		if !s.has("f000") && !s.has("d/copy") {
			t.Fatal("the deletion comes first")
		}
		s.run(spoolRound, 2)
	}
	if s.run(spoolRound, 2); s.has("f000") {
		t.Error("the deletion still waits")
	}
}

// An undo elsewhere waits for a moment without deletions. A spool must have such moments.
func TestOnlyRecordedFilesCountAsDeletions(t *testing.T) {
	s := newSpool(t)
	s.run(2*mustLast, 2)
	s.step(s.round(2))
	if s.MayHaveDeletions() {
		t.Error("files count that were never recorded")
	}
	s.cfg.Delay = time.Second
	delete(s.disk, "d/old")
	s.step(Hinted{Paths: []signature.Path{"d/old"}, Unlinked: []signature.Path{"d/old"}, Now: true})
	for n := 0; s.has("d/old"); n++ {
		if !s.MayHaveDeletions() || n == 100 {
			t.Fatalf("after %d rounds it is not recorded; said to wait: %v", n, s.MayHaveDeletions())
		}
		s.wait(spoolRound)
	}
	s.wait(2 * mustLast)
	if s.MayHaveDeletions() {
		t.Error("it counts after it was recorded")
	}
}
