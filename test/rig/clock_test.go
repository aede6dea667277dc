package rig

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/clsync/clsync/signature/clock"
)

// TestStep steps the clock there and back: the wall shows it, a stopwatch does not.
func TestStep(t *testing.T) {
	file := filepath.Join(t.TempDir(), "offset")
	t.Setenv(clockEnv, file)
	Install()
	before := clock.Now()
	if d := before.Round(0).Sub(time.Now().Round(0)).Abs(); d > time.Second {
		t.Errorf("without a file the clock is off by %v", d)
	}
	for _, step := range []time.Duration{10 * 365 * 24 * time.Hour, -10 * 365 * 24 * time.Hour, -3 * time.Second, 0} {
		if err := os.WriteFile(file, []byte(step.String()+"\n"), 0o644); err != nil {
			t.Fatal(err)
		}
		for end := time.Now().Add(5 * time.Second); ; {
			wall := clock.Now().Round(0).Sub(time.Now().Round(0)) - step
			if wall.Abs() < time.Second {
				break
			}
			if time.Now().After(end) {
				t.Fatalf("after a step of %v the wall is off by %v more", step, wall)
			}
		}
		if d := clock.Now().Sub(before); d < 0 || d > time.Minute {
			t.Errorf("after a step of %v the stopwatch shows %v", step, d)
		}
	}
}
