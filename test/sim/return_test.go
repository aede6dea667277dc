package sim

import (
	"flag"
	"math/rand/v2"
	"strings"
	"testing"
)

var returnSeed = flag.Uint64("sim.return", 0, "play this return alone")

// A way is how a node comes back from an image.
type way struct {
	name        string
	disk, index bool // what is as it was in the image
}

var ways = []way{
	{name: "disk and index are old", disk: true, index: true},
}

// back plays a history in which one node is imaged and later comes back as it was
// then, when the others have gone on and tombstones are long gone.
func back(seed uint64, w way, trace *strings.Builder) (s *sim) {
	rng := rand.New(rand.NewPCG(seed, 6))
	s = newSim(history{nodes: 2 + rng.IntN(3)}, rng, trace)
	defer func() {
		if r := recover(); r != nil {
			if _, ok := r.(failed); !ok {
				panic(r)
			}
		}
	}()
	busy := func(moves int) {
		for range moves {
			s.rng = rng
			s.move([]moveKind{useMove, useMove, runMove, runMove, waitMove, cutMove, healMove, scanMove}[rng.IntN(8)], rng)
		}
	}
	rest := func() {
		s.rng = rng
		s.settle(rng)
		s.calm = false
	}
	busy(20)
	rest()
	n := s.nodes[rng.IntN(len(s.nodes))]
	im := imageOf(n)
	s.say("image of n%d", n.id)
	busy(20)
	rest()
	n.crash()
	if !w.disk {
		im.disk = nil
	}
	if !w.index {
		im.ix = nil
	}
	n.restoreImage(im)
	if rng.IntN(2) == 0 {
		busy(10) // while it is away; also on its own disk
		for o := range s.nodes {
			if o != n.id && rng.IntN(2) == 0 {
				l, _ := s.link(n.id, o)
				l.cut = true // meets some before others
			}
		}
	}
	s.say("n%d comes back: %s", n.id, w.name)
	n.actor.Incarnation++
	s.restart(n, rng)
	busy(10)
	rest()
	return s
}

func TestReturn_I5_I11(t *testing.T) {
	for _, w := range ways {
		t.Run(strings.ReplaceAll(w.name, " ", "_"), func(t *testing.T) {
			from, to := uint64(1), uint64(200)
			if *returnSeed != 0 {
				from, to = *returnSeed, *returnSeed
			}
			dropped := uint64(0)
			for seed := from; seed <= to; seed++ {
				s := back(seed, w, nil)
				if s.failure != "" {
					var trace strings.Builder
					back(seed, w, &trace)
					t.Fatalf("seed %d\n%s\nseed %d: %s", seed, trace.String(), seed, s.failure)
				}
				for _, n := range s.nodes {
					dropped += n.core.Counters().TombstonesDropped
				}
			}
			if dropped == 0 {
				t.Error("no tombstone was ever dropped: this shows nothing")
			}
			t.Logf("%d tombstones dropped", dropped)
		})
	}
}
