package sim

import (
	"flag"
	"fmt"
	"testing"
)

var simDigests = flag.Uint64("sim.digests", 0, "print a digest of so many histories of each kind")

// TestDigests prints how each history went and ended. A change that only moves or renames code
// leaves the output as it was.
func TestDigests(t *testing.T) {
	if *simDigests == 0 {
		t.Skip("prints the digests that -sim.digests asks for")
	}
	for kind, r := range []run{{}, {among: allFaults}, {units: true}, {leases: true}} {
		for seed := uint64(1); seed <= *simDigests; seed++ {
			s := play(r.draw(seed), nil)
			if s.failure != "" {
				t.Fatalf("kind %d, seed %d: %s", kind, seed, s.failure)
			}
			fmt.Printf("%d %d %x %x\n", kind, seed, s.fingerprint(), s.nodes[0].core.Digest())
		}
	}
}
