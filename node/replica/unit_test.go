package replica

import (
	"strings"
	"testing"
	"time"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/index"
)

func firstName(p signature.Path) (string, bool) {
	name, _, _ := strings.Cut(string(p), "/")
	return name, true
}

// Nothing is applied into a blocked unit, fetched for it or moved out of it. All else goes on, and
// so does the unit once it is unblocked.
func TestGate(t *testing.T) {
	now := time.Unix(1e9, 0)
	c := New(Config{Self: signature.Actor{Node: signature.NodeID{1}, Incarnation: 1}, Unit: firstName}, index.NewMemory(), Start{})
	folder := signature.Signature{Type: signature.Folder, Mode: 0o755}
	link := signature.Signature{Type: signature.Symlink, Target: "one"}
	file := signature.Signature{Type: signature.File, Size: 1, Hash: hashOf("x")}
	c.Step(now, BlockUnits{Reasons: map[string]string{"a": "runs here"}})
	c.Step(now, PeerUp{ID: other.Node, Applied: signature.VersionVector{other: 9}})
	fx := c.Step(now, changesetOf(5, map[signature.Path]signature.Version{
		"a": othersVersion(1, folder), "a/l": othersVersion(2, link), "a/f": othersVersion(3, file),
		"b": othersVersion(4, folder), "b/l": othersVersion(5, link),
	}))
	if len(fx.Fetch) > 0 {
		t.Errorf("fetched for a unit whose gate is shut: %v", fx.Fetch)
	}
	if did := carryOut(c, now, fx); len(did) != 2 || !did["b"] || !did["b/l"] {
		t.Fatalf("applied %v", did)
	}
	if part := c.Progress("a", signature.VersionVector{other: 2}); part.Pending != 3 || part.Behind != 2 || part.PendingBytes != 1 || c.Progress("b", nil).Pending != 0 {
		t.Errorf("beneath a: %+v, beneath b: %+v", part, c.Progress("b", nil))
	}
	fx = c.Step(now, BlockUnits{})
	if len(fx.Fetch) != 1 {
		t.Errorf("open, and fetched: %v", fx.Fetch)
	}
	if did := carryOut(c, now, fx); len(did) != 2 || !did["a"] || !did["a/l"] {
		t.Fatalf("applied %v", did)
	}
}

// Where nothing changes any more nothing rests: neither what was to be gathered nor
// what was hot.
func TestQuiesce(t *testing.T) {
	now := time.Unix(1e9, 0)
	c := New(Config{Self: signature.Actor{Node: signature.NodeID{1}, Incarnation: 1}, Delay: time.Minute, Unit: firstName}, index.NewMemory(), Start{})
	c.inspector.hot["a/hot"] = heat{last: now, delay: time.Hour}
	fx := c.Step(now, Hinted{Paths: []signature.Path{"a/x", "a/hot", "b/x"}})
	if len(fx.Inspect) > 0 {
		t.Fatalf("looked at once: %v", fx.Inspect)
	}
	inspections := c.Step(now, Quiesce{Folder: "a", On: true}).Inspect
	asked := map[signature.Path]bool{}
	for _, task := range inspections {
		asked[task.Path] = true
		if !task.Quiet {
			t.Errorf("%s is said to change", task.Path)
		}
	}
	if !asked["a/x"] || !asked["a/hot"] || asked["b/x"] {
		t.Errorf("looked at %v", asked)
	}
	if part := c.Inspecting("a"); part.Uninspected != len(inspections) {
		t.Errorf("%+v, of %d looks", part, len(inspections))
	}
}
