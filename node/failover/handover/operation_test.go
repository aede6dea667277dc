package handover

import (
	"testing"

	"github.com/clsync/clsync/node/control"
	"github.com/clsync/clsync/node/unit"
)

// Only an operation that is under way excuses a unit that runs without its lease.
func TestIsRunning(t *testing.T) {
	ops := &Operations{runs: map[unit.Name]*control.UnitRun{"c2": {}, "c4": {Running: true}}}
	for u, want := range map[unit.Name]bool{"c1": false, "c2": false, "c4": true} {
		if ops.isRunning(u) != want {
			t.Errorf("%s: want %v", u, want)
		}
	}
}
