package signature

import (
	"maps"
	"math/rand/v2"
	"testing"

	"github.com/clsync/clsync/signature/wire"
)

// Vectors share the order of their actors, although the next may have more, fewer or as many others.
func TestLongVectorsAreEncodedWhole(t *testing.T) {
	random, k := rand.New(rand.NewPCG(1, 2)), VersionVector{}
	draw := func() Actor { return Actor{NodeID{byte(random.IntN(3))}, random.Uint64N(longVector)} }
	for range 2000 {
		k[draw()] = random.Uint64N(3)
		delete(k, draw())
		r := wire.NewReader(wire.Encode(0, func(w *wire.Writer) { WriteVersionVector(w, k) }))
		if got := ReadVersionVector(r); r.Err() != nil || !maps.Equal(got, k) {
			t.Fatalf("wrote %v, read %v: %v", k, got, r.Err())
		}
	}
}
