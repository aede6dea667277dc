package lease

import (
	"fmt"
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

// Containers come and go under new names for years, while others stay.
func TestExpiredGrantsMakeRoom_I8(t *testing.T) {
	a, b := signature.NodeID{1}, signature.NodeID{2}
	c := VoterConfig{Self: b, Name: "b", Members: []string{"a", "b"}, TTL: 15 * time.Second}
	v := NewVoter(0, c, Memory{Known: true, Members: c.Members})
	ask := func(now time.Duration, from signature.NodeID, verb Verb, name string, epoch uint64) Answer {
		ans, _ := v.Answer(now, from, Ask{Verb: verb, Unit: Unit{"lxc", name}, Epoch: epoch, TTL: c.TTL, Members: c.Members})
		return ans
	}
	ask(0, a, Claim, "gone", 7)
	for i := range MaxGrants - 1 {
		ask(time.Second, a, Claim, fmt.Sprint("c", i), 1)
	}
	if got := ask(c.TTL-1, a, Claim, "new", 1); got.Why != Full {
		t.Errorf("while all grants run: %+v", got)
	}
	now := 2 * c.TTL
	if got := ask(now, a, Query, "new", 0); !got.Yes || v.mem.Forgotten != 0 {
		t.Errorf("a query: %+v, forgotten up to %d", got, v.mem.Forgotten)
	}
	if got := ask(now, a, Claim, "new", 1); !got.Yes || len(v.mem.Grants) != MaxGrants {
		t.Fatalf("after they have run out: %+v, %d grants", got, len(v.mem.Grants))
	}

	v = NewVoter(now, c, v.Memory())
	now += c.TTL
	if got := ask(now, b, Claim, "gone", 7); got.Why != Older || got.Epoch != 7 {
		t.Errorf("a forgotten epoch: %+v", got)
	}
	if got := ask(now, b, Learn, "", 0); got.Epoch != 7 {
		t.Errorf("another voter learns %+v", got)
	}
	// A node that resumes a unit must still hear who has held it meanwhile.
	if got := ask(now, b, Query, "c5", 0); got.Epoch != 1 || got.Holder != a {
		t.Errorf("a unit that is remembered: %+v", got)
	}
	if got := ask(now, b, Claim, "gone", 8); !got.Yes {
		t.Errorf("the next epoch of a forgotten unit: %+v", got)
	}
}
