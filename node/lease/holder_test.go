package lease

import (
	"testing"
	"time"

	"github.com/clsync/clsync/signature"
)

// However many units a node holds, it wakes four times in a sixth of the term, and renews none later than that.
func TestRenewalsComeTogether(t *testing.T) {
	c := Config{Name: "a", Members: []string{"a"}, TTL: 15 * time.Second}
	wakes := map[time.Duration]bool{}
	for now := time.Hour; now < time.Hour+c.TTL/6; now += 7 * time.Millisecond {
		h := NewHolder(c, Unit{Tree: "lxc", Name: "c1"})
		for fx := h.Claim(now, false); len(fx.Asks) > 0; {
			fx = h.Answered(now, "a", fx.Asks[0].Round, Answer{Yes: true})
		}
		at, _ := h.Wake()
		if wakes[at] = true; at <= now || at > now+c.TTL/6 || len(h.Tick(at).Asks) != 1 {
			t.Fatalf("claimed at %v, it wakes at %v", now, at)
		}
	}
	if len(wakes) != 4 {
		t.Errorf("%d wakes", len(wakes))
	}
}

// A daemon that has restarted can hand a unit on before it has claimed it again.
func TestGrantFromBeforeARestartIsPassedOn(t *testing.T) {
	a, b, c := signature.NodeID{1}, signature.NodeID{2}, signature.NodeID{3}
	u, members, ttl := Unit{Tree: "lxc", Name: "c1"}, []string{"a", "b", "c"}, 15*time.Second
	v := NewVoter(0, VoterConfig{Self: b, Name: "b", Members: members, TTL: ttl}, Memory{Known: true, Members: members, Grants: map[Unit]Grant{u: {Epoch: 5, Holder: a, TTL: ttl}}})
	h := NewHolder(Config{Self: a, Name: "a", Members: members, TTL: ttl}, u)
	h.Resume(0, false, 5)
	h.Yield(0, b)
	v.Answer(time.Second, a, h.Decline(0, 5, b).Asks[1].Ask)
	for id, want := range map[signature.NodeID]bool{b: true, c: false} {
		if got, _ := v.Answer(time.Second, id, Ask{Verb: Query, Unit: u, TTL: ttl, Members: members}); got.Yes != want {
			t.Errorf("%v is answered %+v", id, got)
		}
	}
}

// A voter returns after the last regular renewal that could have saved the lease.
func TestReturningVoterIsAskedAtOnce(t *testing.T) {
	c := Config{Name: "a", Members: []string{"a"}, TTL: 15 * time.Second}
	h, now := NewHolder(c, Unit{Tree: "lxc", Name: "c1"}), time.Hour
	answer := func(fx Effects) {
		for len(fx.Asks) > 0 {
			fx = h.Answered(now, "a", fx.Asks[0].Round, Answer{Yes: true})
		}
	}
	answer(h.Claim(now, false))
	if h.Hasten(); len(h.Tick(now).Asks) > 0 {
		t.Error("a lease that was just granted is renewed")
	}
	for range 3 {
		now, _ = h.Wake()
		h.Tick(now)
	}
	giveUp, _ := h.Wake()
	now = giveUp - time.Millisecond
	h.Hasten()
	answer(h.Tick(now))
	if fx := h.Tick(giveUp); fx.GiveUp || h.Left(now) != Usable(c.TTL) {
		t.Errorf("gives up: %v, with %v left", fx.GiveUp, h.Left(now))
	}
}
