package sim

import (
	"testing"
	"time"
)

// TestSimFresh begins with another history every time; the one that fails is named with
// the command that plays it again.
func TestSimFresh(t *testing.T) {
	for _, among := range []fault{0, clean} {
		must(t, run{from: uint64(time.Now().UnixNano()), count: 600, among: among})
	}
}
