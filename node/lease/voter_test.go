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

func TestGrantIsAssumedUntilItsHolderIsHeard(t *testing.T) {
	a, b, heir := signature.NodeID{1}, signature.NodeID{2}, signature.NodeID{3}
	u := Unit{Tree: "lxc", Name: "c1"}
	c := VoterConfig{Self: b, Name: "b", Members: []string{"a", "b"}, TTL: 15 * time.Second}
	for name, tt := range map[string]struct {
		ask     Ask
		assumed bool
	}{
		"query":                {Ask{Verb: Query}, true},
		"release of another":   {Ask{Verb: Release, Epoch: 4}, true},
		"renewal":              {Ask{Verb: Claim, Epoch: 5}, false},
		"release with an heir": {Ask{Verb: Release, Epoch: 5, Heir: heir}, false},
	} {
		v := NewVoter(0, c, Memory{Known: true, Members: c.Members, Grants: map[Unit]Grant{u: {Epoch: 5, Holder: a, TTL: c.TTL}}})
		tt.ask.Unit, tt.ask.TTL, tt.ask.Members = u, c.TTL, c.Members
		v.Answer(time.Second, a, tt.ask)
		got, _ := v.Answer(2*time.Second, b, Ask{Verb: Query, Unit: u, TTL: c.TTL, Members: c.Members})
		if got.Why != Held || got.Assumed != tt.assumed {
			t.Errorf("after a %s it answered %+v", name, got)
		}
	}
}
