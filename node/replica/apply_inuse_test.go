package replica

import (
	"testing"
	"time"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/index"
)

// What a program works with stays when another node deletes it. Nobody waits for that, nothing is
// sent of it meanwhile, and it goes once the use has ended.
func TestInUse(t *testing.T) {
	now := time.Unix(1e9, 0)
	c := New(Config{Self: signature.Actor{Node: signature.NodeID{1}, Incarnation: 1}}, index.NewMemory(), Start{})
	c.Step(now, PeerUp{ID: other.Node})
	carryOut(c, now, c.Step(now, changesetOf(1, map[signature.Path]signature.Version{"sock": othersVersion(1, signature.Signature{Type: signature.Socket})})))
	fx := c.Step(now, changesetOf(2, map[signature.Path]signature.Version{"sock": othersVersion(2, signature.Signature{Type: signature.Absent})}))
	made, tries := c.count.VersionsMade, 0
	for range 100 {
		if len(fx.Apply) > 0 {
			tries++
			fx = c.Step(now, Applied{Results: []ApplyResult{{Task: fx.Apply[0], Outcome: InUse, Found: signature.Inspection{Path: "sock", Sig: signature.Signature{Type: signature.Socket}}}}})
			if s := c.State(); !c.pending.applied().CoversAll(c.known) || s.Pending+s.Stuck > 0 {
				t.Fatalf("try %d: others wait: %+v", tries, s)
			}
		}
		now = now.Add(5 * time.Second)
		if fx = c.Step(now, Hinted{Paths: []signature.Path{"sock"}}); len(fx.Inspect) > 0 && len(fx.Apply) == 0 {
			t.Fatalf("looked at: %+v", fx.Inspect)
		}
	}
	if tries < 5 || tries > 20 || c.count.VersionsMade != made {
		t.Errorf("%d tries, %d versions made", tries, c.count.VersionsMade-made)
	}
	for range 20 {
		if carryOut(c, now, fx)["sock"] {
			break
		}
		now = now.Add(5 * time.Second)
		fx = c.Step(now, Tick{})
	}
	if r := c.get("sock"); r.OnDisk.Exists() || len(c.applier.uses) > 0 {
		t.Errorf("it is still there: %+v, %v", r, c.applier.uses)
	}
}
