package sim

import (
	"math/rand/v2"
	"testing"
)

// A daemon that was started anew and cut off claims again what it held. Once an operator has let
// the unit go, it does so no more: nobody would ever let that go (seed 3134539974410705046).
func TestLetGoWhileItIsClaimedAgain(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 1))
	s := newSim(history{nodes: 3, unit: folderUnit, leases: leaseRule{is: true}}, rng, nil)
	defer func() {
		if s.failure != "" {
			t.Error(s.failure)
		}
	}()
	defer s.over()
	defer s.caught()
	s.calm, s.asTold = true, true
	until := func(is func() bool) {
		for !is() {
			if !s.one(rng) || s.steps > maxSteps {
				s.fail("goes on otherwise: %s", s.busy())
			}
		}
	}
	n := s.units[0].tenants[0]
	n.operate(func(wait waiter) {
		if n.claim(wait) {
			n.run()
		}
	})
	until(func() bool { return n.lease.runs })
	n.crash()
	n.start()
	n.operate(n.stopAll)
	until(func() bool { return n.lease.note.epoch == 0 })
	s.join()
	end := s.now.Add(2 * leaseTTL)
	until(func() bool { return n.lease.holds || len(n.courses) == 0 || s.now.After(end) })
	if n.lease.holds {
		t.Error("the unit is held that was let go")
	}
}
