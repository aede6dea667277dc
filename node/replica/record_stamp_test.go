package replica

import (
	"testing"
	"time"

	"github.com/clsync/clsync/signature"
)

// What a scan finds is dated by when it was changed: later edits made elsewhere win over it.
func TestDatedByWhenItWasChanged_I5(t *testing.T) {
	const p = signature.Path("d/p")
	chmodded, touched, edited := file("one", 0o600), file("one", 0o644), file("two", 0o644)
	edited.MTime -= int64(time.Hour) // as an older file that was moved here
	for name, c := range map[string]struct {
		is    signature.Signature
		event bool          // told of it
		asked bool          // a scan or check asked for the inspection, not an event
		apply bool          // our own apply has changed the folder since
		ahead time.Duration // of ctime: the clock was set back
		want  func(change, now time.Time) int64
	}{
		"metadata":                {is: chmodded, want: ofChange},
		"metadata, clock ahead":   {is: chmodded, ahead: time.Hour, want: ofNow},
		"time":                    {is: touched, want: ofChange},
		"content":                 {is: edited, want: func(time.Time, time.Time) int64 { return edited.MTime }},
		"emptied":                 {is: file("", 0o644), want: func(time.Time, time.Time) int64 { return touched.MTime - int64(emptyBackdate) }},
		"removed":                 {want: ofChange},
		"removed, then an apply":  {apply: true, want: ofChange},
		"removed, and an event":   {event: true, want: ofChange},
		"removed during an apply": {event: true, apply: true, want: ofNow},
		"removed, and looked for": {asked: true, apply: true, want: ofChange},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBench(t)
			one := othersVersion(2, file("one", 0o644))
			folder := signature.Signature{Type: signature.Folder, Mode: 0o755, MTime: epoch.UnixNano()}
			b.put("d", folder, 6, 1)
			b.put(p, one.Sig, 7, 1)
			b.receive(2, map[signature.Path]signature.Version{"d": othersVersion(1, folder), p: one})
			b.wait(contentWait)
			b.did(Done)
			b.step(Hinted{Paths: []signature.Path{p}})
			b.wait(time.Minute)
			changed := b.now
			b.changed = Span{changed.UnixNano() + int64(c.ahead), changed.UnixNano() + int64(c.ahead)}
			if delete(b.disk, p); c.is.Exists() {
				if c.is == touched {
					c.is.MTime = changed.UnixNano()
				}
				b.put(p, c.is, 7, 1)
				l := b.disk[p]
				l.Stat.CTime += int64(c.ahead)
				b.disk[p] = l
			}
			b.now = b.now.Add(time.Minute)
			if c.apply {
				b.changed.Until = b.now.UnixNano()
			}
			found := b.now
			if c.event || c.asked {
				b.step(Hinted{Paths: []signature.Path{p}, Now: c.event})
			} else {
				ev := Scanned{Folder: "d"}
				if l, ok := b.disk[p]; ok {
					ev.Entries = append(ev.Entries, Entry{Path: p, Stat: l.Stat})
				}
				b.step(ev)
			}
			b.wait(time.Minute)
			v := b.get(p).Versions[0]
			if v.Dot.Actor == other || v.Sig.Type != max(c.is.Type, signature.Absent) {
				t.Fatalf("lists %+v", v)
			}
			if want := c.want(changed, found); v.Stamp != want {
				t.Errorf("is dated %v after the change, want %v", time.Duration(v.Stamp-changed.UnixNano()), time.Duration(want-changed.UnixNano()))
			}
		})
	}
}

// Our own applies in a folder do not change when others last changed it.
func TestHands(t *testing.T) {
	var h OwnCTimes
	at := map[signature.Path]int64{"": 1, "d": 2}
	ctime := func(p signature.Path) int64 { return at[p] }
	say := func(when string, want Span) {
		t.Helper()
		if got := h.Removed("d/gone/x", ctime); got != want {
			t.Errorf("%s: %v, want %v", when, got, want)
		}
	}
	say("at first", Span{2, 2})
	for range 2 {
		end := h.Begin([]ApplyTask{{Path: "d/x"}, {Path: "d/y"}}, ctime)
		at["d"]++
		say("while it applies", Span{2, at["d"]})
		end()
		say("after it", Span{2, at["d"]})
	}
	at["d"] = 9
	say("changed by a user", Span{9, 9})
	end := h.Begin([]ApplyTask{{Path: "d/x"}}, ctime)
	at["d"] = 5
	end()
	say("after the clock was set back", Span{5, 5})
	end = h.Begin([]ApplyTask{{Path: "d/x"}}, ctime)
	at["d"] = 7
	end()
	say("after one more apply by that clock", Span{5, 7})
	end = h.Begin([]ApplyTask{{Path: "d", Expect: signature.Signature{Type: signature.Folder}}}, ctime)
	delete(at, "d")
	end()
	say("removed", Span{1, 1})
}

func ofChange(change, _ time.Time) int64 { return change.UnixNano() }
func ofNow(_, now time.Time) int64       { return now.UnixNano() }

// A user removed f with what it had, at 10. Our apply makes f anew, before f/x is inspected.
func TestRemovalIsNotDatedByAFolderThatWeMade(t *testing.T) {
	var own OwnCTimes
	ctimes := map[signature.Path]int64{"": 10}
	ctime := func(p signature.Path) int64 { return ctimes[p] }
	end := own.Begin([]ApplyTask{{Path: "f", Target: signature.Signature{Type: signature.Folder}}}, ctime)
	ctimes[""], ctimes["f"] = 20, 20
	end()
	if got := own.Removed("f/x", ctime); got != (Span{10, 20}) {
		t.Errorf("removed within %v", got)
	}
}
