package exchange

import (
	"errors"
	"testing"
	"time"
)

func TestOnlyLastingStartFailuresAreReported(t *testing.T) {
	for _, tt := range []struct {
		failed []time.Duration // in seconds
		asked  time.Duration
		want   string
	}{
		{[]time.Duration{1, 2}, 3, ""},
		{[]time.Duration{1, 2, 3}, 4, "gone"},
		{[]time.Duration{1, 2, 3}, 20, ""},
		{[]time.Duration{1, 2, 30}, 31, ""},
	} {
		var f startFailures
		for _, at := range tt.failed {
			f.add(at*time.Second, errors.New("gone"))
		}
		if got := f.why(tt.asked * time.Second); got != tt.want {
			t.Errorf("%+v: %q", tt, got)
		}
	}
}
