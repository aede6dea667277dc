package replica

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/index"
)

// A path's status comes with its reason, and OutOfSync names every path that is not in sync.
func TestStanding(t *testing.T) {
	now := time.Unix(1e9, 0)
	c := New(Config{Self: signature.Actor{Node: signature.NodeID{1}, Incarnation: 1}, Unit: firstName,
		Ignored: func(p signature.Path, _ bool) bool { return p == "left" }}, index.NewMemory(), Start{})
	file := func(s string) signature.Signature {
		return signature.Signature{Type: signature.File, Size: 1, Hash: hashOf(s)}
	}
	folder := signature.Signature{Type: signature.Folder, Mode: 0o755}
	c.Step(now, BlockUnits{Reasons: map[string]string{"shut": "runs here"}})
	c.Step(now, PeerUp{ID: other.Node, Applied: signature.VersionVector{other: 9}})
	fx := c.Step(now, changesetOf(6, map[signature.Path]signature.Version{
		"here": othersVersion(1, folder), "shut": othersVersion(2, folder), "left": othersVersion(3, file("left")),
		"comes": othersVersion(4, file("comes")), "nowhere": othersVersion(5, file("nowhere")),
	}))
	now = now.Add(contentWait)
	if did := carryOut(c, now, c.Step(now, Tick{})); len(did) != 1 || !did["here"] {
		t.Fatalf("applied %v", did)
	}
	for _, f := range fx.Fetch {
		for _, it := range f.Items {
			if it.Path == "nowhere" {
				c.Step(now, Fetched{Batch: f.Batch, Items: []FetchedItem{{FetchItem: it, Outcome: NotHere}}})
			}
		}
	}
	c.Step(now, Hinted{Paths: []signature.Path{"new"}})
	for p, want := range map[signature.Path]struct {
		standing PathStatus
		why      string
	}{
		"here": {InSync, ""}, "shut": {Deferred, "runs here"}, "left": {Ignored, "ignored"}, "comes": {InFlight, "not landed"},
		"nowhere": {InFlight, "not landed"}, "new": {InFlight, "inspected"}, "never heard of": {InSync, ""},
	} {
		got, why := c.StatusOf(now, p)
		if got != want.standing || !strings.Contains(why, want.why) {
			t.Errorf("%s: %d (%s), want %d (%s)", p, got, why, want.standing, want.why)
		}
	}
	all := func(signature.Path) bool { return true }
	if odd, more := c.OutOfSync(10, all); more || !slices.Equal(odd, []signature.Path{"comes", "nowhere", "shut"}) {
		t.Errorf("odd: %q, more %v", odd, more)
	}
	for range 20 { // the same two each time
		if odd, more := c.OutOfSync(2, all); !more || !slices.Equal(odd, []signature.Path{"comes", "shut"}) {
			t.Fatalf("odd, two at the most: %q, more %v", odd, more)
		}
	}
	if odd, _ := c.OutOfSync(10, func(p signature.Path) bool { return p == "comes" }); len(odd) != 1 {
		t.Errorf("odd, beneath: %q", odd)
	}
}

func TestUnrecordedLeavesOutLaterEvents(t *testing.T) {
	now := time.Unix(1e9, 0)
	c := New(Config{Self: signature.Actor{Node: signature.NodeID{1}, Incarnation: 1}, Unit: firstName, Delay: time.Minute,
		Ignored: func(signature.Path, bool) bool { return false }}, index.NewMemory(), Start{})
	all := func(signature.Path) bool { return true }
	if got, more := c.Unrecorded(now, 2, all); !more || len(got) > 0 {
		t.Errorf("before the first scan: %q, more %v", got, more)
	}
	c.Step(now, ScanDone{})
	c.Step(now, Hinted{Paths: []signature.Path{"log", "new", "other"}, Now: true})
	c.Step(now.Add(time.Second), Hinted{Paths: []signature.Path{"log", "later"}, Now: true})
	if got, more := c.Unrecorded(now, 2, all); more || !slices.Equal(got, []signature.Path{"new", "other"}) {
		t.Errorf("%q, more %v", got, more)
	}
	if got, more := c.Unrecorded(now, 1, all); !more || len(got) != 1 {
		t.Errorf("one at most: %q, more %v", got, more)
	}
}

// The monitor gathers a stream of new folders like any other, so whoever awaits it must know of that.
func TestDeepHintIsAnEvent(t *testing.T) {
	b := newBench(t)
	at := b.now
	if b.step(Hinted{Paths: []signature.Path{"new"}, Deep: true}); !b.LastEvent().Equal(at) {
		t.Errorf("the last event was at %v, not %v", b.LastEvent(), at)
	}
}
