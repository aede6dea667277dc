package lease

import (
	"testing"
	"time"

	"github.com/clsync/clsync/signature"
)

// A voter that has learned a higher epoch of another unit still names this unit's holder: the node
// that takes the unit over needs to know it.
func TestHeldBy(t *testing.T) {
	a, b := signature.NodeID{1}, signature.NodeID{2}
	u := Unit{Tree: "lxc", Name: "c1"}
	c := VoterConfig{Self: b, Name: "b", Members: []string{"a", "b"}, TTL: 15 * time.Second}
	v := NewVoter(0, c, Memory{Known: true, Members: c.Members, Floor: 9, Grants: map[Unit]Grant{u: {Epoch: 5, Holder: a, TTL: c.TTL}}})
	got, _ := v.Answer(time.Second, b, Ask{Verb: Query, Unit: u, TTL: c.TTL, Members: c.Members})
	if got.Why != Held || got.Holder != a || got.Epoch != 5 || got.Left != 14*time.Second {
		t.Errorf("answered %+v", got)
	}
}
