package verdict

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
)

// splitAt is when the partition of these tests began; now is when the facts were gathered.
var (
	splitAt = time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)
	now     = splitAt.Add(time.Hour)
)

// at returns the time so many seconds after the partition began.
func at(s float64) *time.Time {
	t := splitAt.Add(time.Duration(s * float64(time.Second)))
	return &t
}

// side makes a side with a good clock that ran nothing.
func side(name string, changes ...Change) Side {
	s := Side{Name: name, Nodes: []string{name}, ID: "id-" + name, Since: at(0), Ran: RanNo,
		Clock: &Clock{Now: now, Error: Seconds(time.Millisecond)}}
	s.Take(slices.Values(changes))
	return s
}

func split(sides ...Side) Facts {
	return Facts{Schema: Schema, Case: "c", Attempt: 1, Node: "a", Tree: "lxc", Root: "/lxc", Unit: "c1", Path: "/lxc/c1", Class: Classify(sides), Sides: sides}
}

func edit(path string, seen float64) Change {
	return Change{Path: Name(path), Kind: Edited, Seen: at(seen), Mtime: at(seen), Size: 10}
}

// Each case is decided as told, whichever side comes first.
func TestNewest(t *testing.T) {
	ahead := func(s Side, by, err time.Duration) Side {
		s.Clock = &Clock{Now: now.Add(by), Ahead: Seconds(by), Error: Seconds(err)}
		return s
	}
	dateOnly := func(path string, mtime *time.Time) Change {
		return Change{Path: Name(path), Kind: Edited, Mtime: mtime, Size: 1}
	}
	with := func(s Side, f func(*Side)) Side { f(&s); return s }
	for _, tt := range []struct {
		name string
		a, b Side
		win  string // empty: Hold
		why  string // part of the reason
	}{
		{"the later change", side("a", edit("etc/x", 10)), side("b", edit("etc/y", 20)), "b", "etc/y on b"},
		{"a later log is noise", side("a", edit("db/data", 10)), side("b", edit("etc/y", 5), edit("rootfs/var/log/syslog", 3000)), "a", "db/data on a"},
		{"a later cache, lock, pid and editor's file are noise", side("a", edit("db/data", 10)),
			side("b", edit("etc/y", 5), edit("home/u/.cache/q/w", 99), edit("var/cache/x", 99), edit("srv/x.pid", 99), edit("srv/.x.swp", 99), edit("srv/lock", 99)), "a", "db/data"},
		{"package files are noise", side("a", edit("db/data", 10)),
			side("b", edit("etc/y", 5), Change{Path: "usr/bin/tool", Kind: Created, Seen: at(99), Mtime: at(-1e6), Size: 9}), "a", "db/data"},
		{"an old date with fractions is a package's not", side("a", edit("db/data", 10)),
			side("b", Change{Path: "usr/bin/tool", Kind: Created, Seen: at(99), Mtime: at(-1e6 + .25), Size: 9}), "b", "usr/bin/tool"},
		{"noise alone is no second side", side("a", edit("db/data", 10)), side("b", edit("var/log/x", 3000)), "a", "noise"},
		{"nor is nothing", side("a", edit("db/data", 10)), side("b"), "a", "noise"},
		{"a folder shows only what is in it", side("a", edit("db/data", 10)), side("b", edit("etc/y", 5), Change{Path: "etc", Kind: Metadata, Folder: true, Seen: at(99)}), "a", "db/data"},
		{"noise against noise", side("a", edit("var/log/x", 10)), side("b", edit("var/log/x", 20)), "b", "nothing but noise"},
		{"nothing at all", side("a"), side("b"), "", "no side changed"},
		{"a deletion has its time", side("a", edit("x", 10)), side("b", Change{Path: "x", Kind: Deleted, Seen: at(11)}), "b", "x on b"},
		{"the journal goes before the file's date", side("a", Change{Path: "x", Kind: Edited, Seen: at(10), Mtime: at(3000)}), side("b", edit("y", 20)), "b", "y on b"},
		{"the file's date, where there is no other", side("a", dateOnly("x", at(10))), side("b", dateOnly("y", at(20))), "b", "y on b"},
		{"a date brought along is no time", side("a", dateOnly("x", at(-5.5))), side("b", edit("y", 20)), "", "a: of none of its changes"},
		{"nor is one in the future", side("a", dateOnly("x", at(1e9))), side("b", edit("y", 20)), "", "a: of none of its changes"},
		{"clocks are corrected", ahead(side("a", edit("x", 30)), 20*time.Second, time.Millisecond), side("b", edit("y", 20)), "b", "y on b"},
		{"within the error it is a tie: more changes", ahead(side("a", edit("x", 20.05)), 0, 50*time.Millisecond), side("b", edit("y", 20), edit("z", 1)), "b", "of one time"},
		{"then more bytes", side("a", Change{Path: "x", Kind: Edited, Seen: at(5), Size: 100}), side("b", edit("y", 5)), "a", "of one time"},
		{"then the lower node ID", side("a", edit("x", 5)), side("b", edit("y", 5)), "a", "of one time"},
		{"skew over the limit", ahead(side("a", edit("x", 30)), 2*time.Minute, 0), side("b", edit("y", 20)), "", "clock of a"},
		{"an error over the limit", ahead(side("a", edit("x", 30)), 0, time.Minute), side("b", edit("y", 20)), "", "ahead"},
		{"a clock that was not measured", with(side("a", edit("x", 30)), func(s *Side) { s.Clock = nil }), side("b", edit("y", 20)), "", "a: its clock"},
		{"which does not matter if the other did nothing", with(side("a", edit("x", 30)), func(s *Side) { s.Clock = nil }), side("b"), "a", ""},
		{"one holds the lease", side("a", edit("x", 30)), with(side("b", edit("var/log/x", 20)), func(s *Side) { s.Lease = true }), "b", "it holds the lease"},
		{"both held the lease", with(side("a", edit("x", 30)), func(s *Side) { s.Lease = true }), with(side("b", edit("y", 20)), func(s *Side) { s.Lease = true }), "", "a and b held the lease"},
		{"one name for two sides", side("a", edit("x", 30)), with(side("b", edit("y", 20)), func(s *Side) { s.Nodes = []string{"b", "a"} }), "", `"a" stands for two`},
		{"one ID for two sides", side("a", edit("x", 30)), with(side("b", edit("y", 20)), func(s *Side) { s.ID = "id-a" }), "", `stands for two`},
	} {
		t.Run(tt.name, func(t *testing.T) {
			for _, f := range []Facts{split(tt.a, tt.b), split(tt.b, tt.a)} {
				got := Decide(Policy{}, f)
				if got.Winner != tt.win || (got.Outcome == Win) != (tt.win != "") || !strings.Contains(got.Reason, tt.why) {
					t.Errorf("%s %q: %s; want %q, %q", got.Outcome, got.Winner, got.Reason, tt.win, tt.why)
				}
				if got.Outcome == Win && len(got.Decided) > 0 && got.Decided[0].Side != got.Winner {
					t.Errorf("the first path that decided is of %s", got.Decided[0].Side)
				}
			}
		})
	}
}

func TestOtherPolicies(t *testing.T) {
	a, b := side("a", edit("x", 30), edit("var/log/1", 1), edit("var/log/2", 2)), side("b", edit("y", 20), edit("z", 3))
	b.Nodes = []string{"b", "c"}
	quiet := side("q", edit("var/log/x", 1))
	for _, tt := range []struct {
		policy string
		f      Facts
		win    string
	}{
		{"most-changes", split(a, b), "b"}, {"most-changes", split(side("q"), quiet), ""},
		{"prefer:a", split(a, b), "a"}, {"prefer:c", split(a, b), "b"}, {"prefer:d", split(a, b), ""},
		{"manual", split(a, b), ""}, {"/bin/true", split(a, b), ""}, {"prefer:a", split(a), ""},
	} {
		p, err := ParsePolicy(tt.policy)
		if err != nil || p.String() != tt.policy {
			t.Errorf("%s is read as %s, %v", tt.policy, p, err)
		}
		if got := Decide(p, tt.f); got.Winner != tt.win || (got.Outcome == Win) != (tt.win != "") || got.Reason == "" {
			t.Errorf("%s: %s %q: %s; want %q", tt.policy, got.Outcome, got.Winner, got.Reason, tt.win)
		}
	}
	for _, bad := range []string{"", "Newest", "prefer", "prefer:", "bin/x", "/a/../b", "/a\x00b"} {
		if p, err := ParsePolicy(bad); err == nil {
			t.Errorf("%q is read as %s", bad, p)
		}
	}
}

func TestClasses(t *testing.T) {
	meta := func(p string) Change { return Change{Path: Name(p), Kind: Metadata, Seen: at(1)} }
	ran := func(s Side) Side { s.Ran = RanYes; return s }
	many := make([]Change, MaxChanges+1)
	for i := range many {
		many[i] = meta(strings.Repeat("x", i+1))
	}
	for _, tt := range []struct {
		want Class
		a, b Side
	}{
		{OneSided, side("a", edit("x", 1)), side("b", edit("var/log/x", 2))},
		{OneSided, ran(side("a", edit("x", 1))), ran(side("b"))},
		{MetaOnly, side("a", meta("x")), side("b", meta("x"))},
		{Disjoint, side("a", edit("x", 1)), side("b", edit("y", 1))},
		{Overlapping, side("a", edit("x", 1), edit("y", 1)), side("b", edit("y", 1))},
		{DeleteEdit, side("a", edit("x", 1)), side("b", Change{Path: "x", Kind: Deleted, Seen: at(1)})},
		{TypeChange, side("a", edit("x", 1)), side("b", Change{Path: "y", Kind: Type, Seen: at(1)})},
		{BothRan, ran(side("a", edit("x", 1))), ran(side("b", edit("y", 1)))},
		{NotKnown, side("a", many...), side("b", edit("y", 1))},
	} {
		for _, sides := range [][]Side{{tt.a, tt.b}, {tt.b, tt.a}} {
			if got := Classify(sides); got != tt.want {
				t.Errorf("%s, want %s", got, tt.want)
			}
		}
	}
}

// Omitted changes are still counted, and the important ones are kept.
func TestListsAreBounded(t *testing.T) {
	all := []Change{edit("late", 3000)}
	for i := range 3 * MaxChanges {
		all = append(all, edit("var/log/x", 3001), edit("x", float64(i)/3))
	}
	s := side("a", all...)
	if s.Count.Real != 3*MaxChanges+1 || s.Count.Noise != 3*MaxChanges || s.Count.Edited != 6*MaxChanges+1 || len(s.Changes) != MaxChanges || s.Omitted != 5*MaxChanges+1 {
		t.Errorf("%+v, %d listed, %d not", s.Count, len(s.Changes), s.Omitted)
	}
	if s.Changes[0].Path != "late" || s.Changes[MaxChanges-1].Noise {
		t.Errorf("the first is %+v", s.Changes[0])
	}
	if got := Decide(Policy{}, split(s, side("b", edit("y", 2999)))); got.Winner != "a" {
		t.Errorf("%+v", got)
	}
}

// Facts are read as they were written, any bytes in names included.
func TestFactsAsJSON(t *testing.T) {
	s := side("b", edit("new\nline \xff\\\"", 1))
	s.Clock.Ahead, s.Lease, s.Generation = Seconds(-1234567890), true, at(-7)
	f := split(side("a", edit("x", 30)), s)
	text, err := json.Marshal(f)
	if err != nil {
		t.Fatal(err)
	}
	var back Facts
	if err := json.Unmarshal(text, &back); err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(f, back); diff != "" {
		t.Error(diff)
	}
	for _, bad := range []string{`{"sides":[{"clock":{"ahead":"1"}}]}`, `{"unit":"\\"}`} {
		if err := json.Unmarshal([]byte(bad), &Facts{}); err == nil {
			t.Errorf("%s was taken", bad)
		}
	}
}

func TestProgramsAnswer(t *testing.T) {
	b := side("b", edit("y", 20))
	b.Nodes = []string{"b", "c"}
	f := split(side("a", edit("x", 30)), b)
	for text, want := range map[string]Answer{
		"a\n": {Outcome: Win, Winner: "a", Reason: "the program says so"},
		" c ": {Outcome: Win, Winner: "b", Reason: "the program says so"},
		`{"winner":"b","note":"as\nI say\u001b[0m"}`: {Outcome: Win, Winner: "b", Reason: "as I say [0m"},
		`{"winner":"b","keep_both":true}`:            {Outcome: KeepBoth, Winner: "b", Reason: "the program says so"},
		`{"hold":true,"note":"asked"}`:               {Reason: "asked"},
		`{"defer":90}`:                               {Outcome: Defer, Defer: 90 * time.Second, Reason: "the program says so"},
	} {
		got, err := Parse([]byte(text), f)
		if diff := cmp.Diff(want, got); diff != "" || err != nil {
			t.Errorf("%q: %v\n%s", text, err, diff)
		}
	}
	for _, bad := range []string{"", "\n", "d", "a b", "a\nb", "yes", "{}", "{", `{"winner":"d"}`, `{"winner":"a","hold":true}`, `{"keep_both":true}`, `{"defer":0}`,
		`{"defer":-1}`, `{"defer":1e99}`, `{"defer":86401}`, `{"winer":"a"}`, `{"winner":"a"} b`, `["a"]`, "\x00", strings.Repeat("a", 1000)} {
		if got, err := Parse([]byte(bad), f); err == nil || got.Outcome != Hold || got.Winner != "" {
			t.Errorf("%q was taken: %+v, %v", bad, got, err)
		}
	}
}

func TestForShells(t *testing.T) {
	b := side("b", Change{Path: "y\n", Kind: Deleted, Seen: at(20.5)}, edit("var/log/x", 30))
	yes, no := true, false
	b.Majority = &yes
	b.Ran, b.Lease, b.Clock.Ahead = RanYes, true, Seconds(500*time.Millisecond)
	f := split(side("a", Change{Path: "x", Kind: Edited, Mtime: at(-1.5), Size: 7}), b)
	f.Sides[0].Majority = &no
	env := Env(f)
	for k, want := range map[string]string{"CLSYNC_SIDES": "a b", "CLSYNC_RAN": "b", "CLSYNC_LEASE": "b", "CLSYNC_MAJORITY": "b", "CLSYNC_NEWEST": "b", "CLSYNC_MOST_CHANGES": "a", "CLSYNC_UNIT": "c1", "CLSYNC_CLASS": "disjoint"} {
		if env[k] != want {
			t.Errorf("%s=%q, want %q", k, env[k], want)
		}
	}
	if env["CLSYNC_NEWEST_WHY"] != "it holds the lease" {
		t.Errorf("%q", env["CLSYNC_NEWEST_WHY"])
	}
	want := "0\t1772366398.500000000\ta\tedited\t7\t-\tx\n" +
		"1772366420.000000000\t0\tb\tdeleted\t0\t-\ty\\n\n" +
		"1772366429.500000000\t1772366430.000000000\tb\tedited\t10\tnoise\tvar/log/x\n"
	if diff := cmp.Diff(want, string(Table(f))); diff != "" {
		t.Error(diff)
	}
}
