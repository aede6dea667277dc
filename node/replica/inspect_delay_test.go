package replica

import (
	"maps"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/clsync/clsync/signature"
)

// holding is a bench that holds others' files, by path.
func holding(t *testing.T, files map[signature.Path]string) *bench {
	b := newBench(t)
	versions, ino := map[signature.Path]signature.Version{}, uint64(7)
	for p, content := range files {
		versions[p] = othersVersion(ino, file(content, 0o644))
		b.put(p, versions[p].Sig, ino, 1)
		ino++
	}
	b.receive(ino, versions)
	b.step(Hinted{Paths: slices.Collect(maps.Keys(files))})
	b.wait(time.Second)
	return b
}

// saved lets a file be written, and kept open, and returns after which time that is a version.
func (b *bench) saved(p signature.Path, content string) time.Duration {
	b.t.Helper()
	b.put(p, file(content, 0o644), 7, 1)
	began := b.now
	fx := b.Step(b.now, Hinted{Paths: []signature.Path{p}})
	for b.get(p).Versions[0].Sig.Hash != hashOf(content) {
		var seen Inspected
		for _, task := range fx.Inspect {
			s := InspectResult{Task: task, Found: b.inspect(task.Path, task.OnDisk, task.Stat)}
			if task.Path == p && task.Rewritten(s.Found.Sig) {
				s = InspectResult{Task: task, Later: task.RewriteRest(), Truncated: true}
			}
			seen.Results = append(seen.Results, s)
		}
		if len(seen.Results) > 0 {
			fx = b.Step(b.now, seen)
			continue
		}
		if b.now = b.now.Add(10 * time.Millisecond); b.now.Sub(began) > time.Minute {
			b.t.Fatal("no version is made")
		}
		fx = b.Step(b.now, Tick{})
	}
	return b.now.Sub(began)
}

// A file that its writer has truncated shows no change before he has closed it, unless he keeps
// it open for long, or nobody changes it now.
func TestTruncatedFileIsNoChangeYet_I2(t *testing.T) {
	about := func(what string, took, want time.Duration) {
		t.Helper()
		if took < want || took > want+2*time.Second {
			t.Errorf("%s: a version is made after %v, want %v", what, took, want)
		}
	}
	b := holding(t, map[signature.Path]string{"p": "a line\n"})
	about("more at its end", b.saved("p", "a line\nand one more\n"), 0)
	about("a new beginning", b.saved("p", "new"), TruncatedFor)
	about("empty", b.saved("p", ""), TruncatedFor)
	b = holding(t, map[signature.Path]string{"p": "a line\n"})
	b.step(Quiesce{On: true})
	about("frozen", b.saved("p", ""), 0)
}

// A download is looked at in vain several times before it ends. Those tries must not stretch the delay that follows it.
func TestDelayDoesNotGrowWithTheTries(t *testing.T) {
	const tries, wait = 8, 700 * time.Millisecond
	for _, delayed := range []bool{true, false} {
		b := newBench(t)
		began, tried := b.now, 0
		for fx := b.Step(b.now, Hinted{Paths: []signature.Path{"p"}}); tried <= tries; {
			if len(fx.Inspect) == 0 {
				b.now = b.now.Add(10 * time.Millisecond)
				fx = b.Step(b.now, Tick{})
				continue
			}
			seen := b.results(fx.Inspect)
			seen.Results[0].Later, seen.Results[0].Delayed = wait, delayed
			fx, tried = b.Step(b.now, seen), tried+1
		}
		if took := b.now.Sub(began); (took <= tries*wait) != delayed {
			t.Errorf("delayed: %v; %d waits of %v take %v", delayed, tries, wait, took)
		}
	}
}

// logrotate copies a log and empties it. The copy takes longer to inspect, or is put off since it is large.
func TestEmptiedLogWaitsForItsCopy(t *testing.T) {
	const copied = "log.1"
	for name, c := range map[string]struct {
		size        int64
		later       bool
		reads, want time.Duration
	}{
		"its copy is read":    {5 * copyRate, false, time.Second, time.Second},
		"its copy is put off": {5 * copyRate, true, time.Second, time.Second},
		"a read never ends":   {5 * copyRate, false, time.Hour, 5 * time.Second},
		"that of a huge log":  {500 * copyRate, false, time.Hour, TruncatedFor},
		"nothing is read":     {5 * copyRate, false, 0, 20 * time.Millisecond},
		"a small log":         {largeFile - 1, false, time.Second, 0},
	} {
		log := file("lines", 0o644)
		log.Size = c.size
		b := newBench(t)
		b.put("log", log, 7, 1)
		b.step(Hinted{Paths: []signature.Path{"log"}})
		b.wait(time.Second)
		b.put(copied, log, 8, 1)
		b.put("log", file("", 0o644), 7, 1)
		began, tasks := b.now, b.Step(b.now, Hinted{Paths: []signature.Path{"log", copied}}).Inspect
		for b.get("log").OnDisk == log && b.now.Sub(began) < time.Minute {
			var seen Inspected
			tasks = slices.DeleteFunc(tasks, func(task InspectTask) bool {
				s := InspectResult{Task: task, Found: b.inspect(task.Path, task.OnDisk, task.Stat)}
				if left := c.reads - b.now.Sub(began); task.Path == copied && left > 0 {
					if s = (InspectResult{Task: task, Later: left}); !c.later {
						return false
					}
				}
				seen.Results = append(seen.Results, s)
				return true
			})
			tasks = append(tasks, b.Step(b.now, seen).Inspect...)
			b.now = b.now.Add(10 * time.Millisecond)
		}
		if took := b.now.Sub(began); took < c.want || took > c.want+c.want/4+20*time.Millisecond {
			t.Errorf("%s: recorded after %v, not %v", name, took, c.want)
		}
	}
}

// logrotate may make the folder for the copy first, and then only its scan finds that.
func TestEmptiedLogWaitsForANewFolder(t *testing.T) {
	b, log := newBench(t), file("lines", 0o644)
	log.Size = 5 * copyRate
	b.put("log", log, 7, 1)
	b.step(Hinted{Paths: []signature.Path{"log"}})
	b.wait(time.Second)
	b.put("log", file("", 0o644), 7, 1)
	b.step(Hinted{Paths: []signature.Path{"old"}, Deep: true})
	b.step(Hinted{Paths: []signature.Path{"log"}})
	b.wait(time.Second)
	b.made(1, "during the scan")
	b.step(ScanDone{Path: "old"})
	b.wait(time.Second)
	b.made(2, "after it")
}

// A content that an empty file replaces is kept, unless it was rotated: then the file is not
// emptied before its other name exists.
func TestEmptiedContentIsKept_I2(t *testing.T) {
	b := holding(t, map[signature.Path]string{"p": "one", "q": "one", "app.log": "lines"})
	q := b.get("q").Versions[0]
	b.receive(22, map[signature.Path]signature.Version{"q": q, "p": othersVersion(20, file("", 0o644)), "app.log": othersVersion(21, file("", 0o644)), "app.log.1": othersVersion(22, file("lines", 0o644))})
	kept := map[signature.Path]bool{}
	for range 3 {
		for _, task := range b.apply {
			if task.Path == "app.log" && b.disk["app.log.1"].Sig.Size == 0 {
				t.Error("app.log is emptied before its lines stand in app.log.1")
			}
			kept[task.Path] = task.Keep != nil && task.KeepFor == ForEmptied && task.Keep.Sig.Size > 0
			b.put(task.Path, task.Target, 100+uint64(len(kept)), 1)
		}
		if len(b.apply) > 0 {
			b.did(Done)
		}
	}
	if len(kept) != 3 || !kept["p"] || kept["app.log"] || kept["app.log.1"] {
		t.Errorf("what is applied is kept: %v", kept)
	}
}

// A large file that keeps changing makes fewer versions, the larger it is. Its first changes go at once, also after a pause.
func TestLargeFileBacksOff_I12(t *testing.T) {
	for size, every := range map[int64]time.Duration{1000: time.Second, 32 << 20: 2 * time.Second, 1 << 40: MaxChanging} {
		b := newBench(t)
		for range 2 {
			var versions []time.Duration
			began := b.now
			for i := range 30 {
				sig, made := file(b.now.String(), 0o644), b.Seq()
				sig.Size = size
				b.put("log", sig, 7, 1)
				if b.step(Hinted{Paths: []signature.Path{"log"}}); b.Seq() > made {
					versions = append(versions, b.now.Sub(began))
				}
				b.now = began.Add(time.Duration(i+1) * time.Second)
			}
			if n := len(versions); n < 2*freeVersions || versions[freeVersions-1] != (freeVersions-1)*time.Second || versions[n-1]-versions[n-2] != every {
				t.Errorf("a file of %d bytes has versions at %v", size, versions)
			}
			b.wait(time.Minute)
			b.now = b.now.Add(time.Minute)
		}
	}
}

// The monitor gathers the lines of a busy log into five hints a second, like those of a writer that waits for each to arrive.
func TestOutgrownFileBacksOff(t *testing.T) {
	for _, outgrown := range []bool{false, true} {
		b, log := newBench(t), []signature.Path{"log"}
		b.inspector.hot["log"] = heat{last: b.now.Add(-hotCalm), delay: hotCalm} // from its first lines, which were not gathered
		for i := range 100 {
			before := b.Counters().VersionsMade
			b.put("log", file(strconv.Itoa(i), 0o644), 7, 1)
			b.now = b.now.Add(30 * time.Millisecond) // so its stat is settled
			b.step(Hinted{Paths: log, Now: true})
			if b.wait(170 * time.Millisecond); outgrown && b.Counters().VersionsMade > before {
				b.step(Outgrown{Paths: log})
			}
		}
		if made := b.Counters().VersionsMade; outgrown && made > 20 || !outgrown && made < 90 {
			t.Errorf("outgrown %v: %d versions in 20 s", outgrown, made)
		}
	}
}
