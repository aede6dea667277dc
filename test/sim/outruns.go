package sim

import (
	"math/rand/v2"
	"time"

	"github.com/clsync/clsync/signature"
)

// withOutruns has files change while they are served. In other histories hardly any path gets an interim version.
func withOutruns(h history) history {
	h.moves, h.outruns = h.interspersed(outrunMove, 5, 23), true
	return h
}

// outrun writes a file a few times, while its node answers no want. Other things may happen in between.
func (s *sim) outrun(n *simNode, rng *rand.Rand) {
	n = s.busiest(n, rng)
	p := s.names[rng.IntN(len(s.names))]
	for i := rng.IntN(500); i > 0 && s.one(rng); i-- {
	}
	n.slow = true
	for range 2 + rng.IntN(2) {
		if at := n.disk.names[p]; n.disk.hasParent(p) && s.mayUse(n, p) && (at == nil || at.kind == signature.File) {
			s.write(n, p, s.fresh())
		}
		for i, end := 0, s.now.Add(time.Second); i < 100 && s.now.Before(end) && s.one(rng); i++ {
		}
		if rng.IntN(4) == 0 {
			s.move(useMove, rng)
		}
	}
	n.slow = false
}

// interimAfter is for replica.Config.
func (s *sim) interimAfter() time.Duration {
	if s.outruns {
		return time.Nanosecond
	}
	return 0
}
