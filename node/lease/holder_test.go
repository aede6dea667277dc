package lease

import (
	"testing"
	"time"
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
