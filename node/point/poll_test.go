package point

import (
	"slices"
	"testing"
	"time"
)

func TestPollBacksOffUntilAChange(t *testing.T) {
	p := poll{changed: time.Hour, asked: time.Hour + runsEvery}
	var pauses []float64
	for range 6 {
		pauses, p.asked = append(pauses, (p.due()-p.asked).Seconds()), p.due()
	}
	if want := []float64{2, 4, 8, 16, 30, 30}; !slices.Equal(pauses, want) {
		t.Errorf("pauses of %v s, want %v", pauses, want)
	}
	if p.changed = p.asked + time.Second; p.due() > p.changed {
		t.Errorf("after a change the pause goes on for %v", p.due()-p.changed)
	}
}
